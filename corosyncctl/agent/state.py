"""A host's state: the reply to the agent's ``inspect`` operation."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field

from corosyncctl.agent.protocol import Message
from corosyncctl.cluster.prediction import keys_from
from corosyncctl.cluster.reload_preview import KEY
from corosyncctl.cluster.snapshot import Snapshot
from corosyncctl.cluster.unconfigured import NO_FILE, REJOIN, Outline, Unconfigured
from corosyncctl.cluster.versions import restart_pending
from corosyncctl.config_files.editor import Editor, editor
from corosyncctl.config_files.edits import NODES, addresses_of, name_of, settings_of
from corosyncctl.config_files.file_keys import all_keys_of
from corosyncctl.guard.facts import Dependents, Node, Nodes
from corosyncctl.pacemaker.host_files import PacemakerFiles
from corosyncctl.pacemaker.stored_cib import StoredCib
from corosyncctl.pacemaker.workload import Workload
from corosyncctl.ssh import TargetHost
from corosyncctl.tool import Failed
from corosyncd.config.knet import SECAUTH
from corosyncd.icmap.values import text_of


@dataclass(frozen=True)
class State(Message):
    """A host's daemon and files."""

    version: str
    """The running daemon, or else the installed one."""
    daemon: str
    """The daemon's state: "running", "stopped" or "hung"."""
    snapshot: Snapshot | None
    node: int | None
    files: dict[str, str]
    """The text of each configuration file, by path. There are two files if the host has both formats."""
    default_file: str
    errors: list[str]
    pending: list[str]
    """The settings that a reload would change, or the reasons why it would be refused."""
    needs_restart: list[str]
    key_file: str
    key_digest: str | None
    proxmox: bool
    needing_corosync_conf: Sequence[str] = ()
    """The installed programs that need corosync.conf, such as pcs."""
    voting: dict[str, int | str] | None = None
    """votequorum's keys in force. This field and the next two are reported with the details."""
    previous_files: dict[str, str] = field(default_factory=dict)
    """The content of each FILE.bak, by FILE."""
    users: dict[str, str] = field(default_factory=dict)
    """The files in uidgid.d, by name."""
    has_pacemaker: bool = False
    """Whether Pacemaker has a configuration here. It is reported with the details."""
    installed: str | None = None
    """The daemon that a restart would start. It is reported on request."""
    boot: str = ""
    """The host's boot id."""
    refused: Sequence[str] = ()
    """The entries of ``pending`` that are reasons for refusing a reload."""
    has_only_example: bool = False
    """Whether the one file in ``files`` is a distribution's unedited example."""
    dependents: Dependents | None = None
    """Pacemaker, sbd and DLM. They are reported with the details, or on request."""
    restart_unfinished: bool = False
    uptime: float = 0
    """The seconds since the host booted."""
    unclear_encryption: str = ""
    """Why corosyncd would refuse the file for not telling whether to encrypt, although Corosync may run with it."""
    private: bool = False
    """Whether the configuration is closed to other users."""
    cloud: str = ""
    """The provider in whose cloud the host runs, if any."""
    workload: Workload | None = None
    """Pacemaker's resources. They are reported on request, if it is running."""
    cib: StoredCib | None = None
    """The CIB on the host's disk. It is reported with the dependents."""
    pacemaker_files: PacemakerFiles | None = None
    """Pacemaker's key and the like. They are reported with the dependents, except by 3.0.0."""
    pacemaker_stopped: bool = False
    """Whether Pacemaker has resources here, but is neither running, starting nor masked. It is reported with the probe."""

    @property
    def outdated(self) -> bool:
        """Whether another daemon has been installed since the running one started."""
        return self.snapshot is not None and restart_pending(self.version, self.installed)

    @property
    def outline(self) -> Outline:
        """The cluster in the file that the daemon reads."""
        return Outline.of_settings(next((settings_of(*file) for file in self.files.items()), {}))

    def unconfigured(self, cluster: Outline) -> Unconfigured | None:
        """Return what the host has instead of this cluster's configuration; None if it has that, or its daemon runs with it."""
        if self.daemon != "stopped" and not (self.snapshot and Outline.of_snapshot(self.snapshot).lacks(cluster)):
            return None
        lack = self.outline.lacks(cluster) if self.files else NO_FILE
        needs_force = bool(self.files) and not self.has_only_example
        return Unconfigured(lack, self.daemon != "stopped", needs_force=needs_force) if lack else None

    @property
    def has_pending_encryption(self) -> bool:
        """Whether a reload of the present files would change the key, the cipher or the hash."""
        return not {KEY, "totem.crypto_cipher", "totem.crypto_hash"}.isdisjoint(self.pending)

    def changes_encryption(self, planned: Mapping[str, str]) -> bool:
        """Return whether these files have another cipher, hash or inline key than the present ones."""

        def encryption(files: Mapping[str, str]) -> list[str]:
            keys = {name: text_of(value) for name, value in all_keys_of(files).items()}
            defaults = SECAUTH if keys.get("totem.secauth") == "on" else {}
            return [keys.get(name) or defaults.get(name, "none") for name in (*SECAUTH, "totem.key")]

        return bool(all_keys_of(self.files)) and encryption(self.files) != encryption(planned)

    def file(self) -> Editor:
        """Return the file that the daemon reads. Raises Failed."""
        for path, text in self.files.items():
            return editor(path, text)
        raise Failed(f"{self.default_file} does not exist; 'corosyncctl setup' creates a cluster. To join one, {REJOIN}")

    def hosts(self) -> list[TargetHost]:
        """Return the nodes in the file, with this state's node marked as local. Raises Failed."""
        found = []
        for node in self.file().sections(NODES):
            if not node.get("nodeid", "").isdecimal():
                raise Failed(
                    f"{name_of(node)} has no nodeid in {self.file().name}; add the one that corosyncctl status --json shows"
                )
            address = next(iter(addresses_of(node).values()), "")
            found.append(TargetHost(name_of(node), int(node["nodeid"]), address, int(node["nodeid"]) == self.node))
        return found


def facts_of(states: Mapping[TargetHost, State]) -> Nodes:
    """Return the guard's facts."""
    nodes = {}
    for host, state in states.items():
        keys = keys_from(state.voting) if state.voting else all_keys_of(state.files)
        dependents = state.dependents or Dependents()
        is_running, is_hung = state.daemon != "stopped", state.daemon == "hung"
        has_blank_cib = state.cib is not None and state.cib.is_blank
        nodes[host.id] = Node(host.name, is_running, state.snapshot, keys, dependents, is_hung, has_blank_cib)
    return nodes


def with_old_agent(states: Mapping[TargetHost, State]) -> list[TargetHost]:
    """Return the hosts whose corosyncctl is 3.0.0. The inspection must have asked for the details or the dependents.

    That release cannot handle Pacemaker's key, and does not say whether it has changed corosync-qdevice.
    """
    return [host for host, state in states.items() if state.pacemaker_files is None]


def known_hosts(state: State) -> list[TargetHost]:
    """Return the nodes in a host's configuration file, plus any that only its running daemon still lists."""
    hosts = []
    with suppress(Failed):  # The host has no usable configuration file.
        hosts = state.hosts()
    ids = {host.id for host in hosts}
    running = (node for node in (state.snapshot.nodes if state.snapshot else ()) if node.id not in ids)
    return hosts + [TargetHost(node.name, node.id, node.links[0].address if node.links else "") for node in running]
