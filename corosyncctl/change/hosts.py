"""Runs ``corosyncctl agent`` on the nodes: locally as a child process, elsewhere over ssh."""

from __future__ import annotations

import json
import sys
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, Final

from corosyncctl.change.editor import Editor, editor
from corosyncctl.change.edits import NODES, addresses_of, name_of
from corosyncctl.change.lock import ClusterLock
from corosyncctl.change.protocol import PROTOCOL, Json
from corosyncctl.cluster.snapshot import Snapshot
from corosyncctl.ssh import Reply, Ssh
from corosyncctl.ssh import TargetHost as TargetHost
from corosyncctl.tool import Failed, printable

SECONDS: Final = {"reload": 240.0, "start": 120.0, "retire": 200.0, "report": 120.0, "device-stop": 120.0}
"""Time limits of the operations that wait for a daemon or an init system."""
DEFAULT_SECONDS: Final = 60.0
THIS_HOST: Final = TargetHost("this host", local=True)


@dataclass(frozen=True, slots=True)
class State:
    """A host's state, as the agent's ``inspect`` operation reports it."""

    version: str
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
    """The installed programs that need corosync.conf, such as pcs. Version 0.1.0 does not report them."""
    voting: dict[str, int | str] | None = None
    """votequorum's keys in force. This field and the next two are reported on request, and not before version 0.3.0."""
    previous_files: dict[str, str] = field(default_factory=dict)
    """The content of each FILE.bak, by FILE."""
    users: dict[str, str] = field(default_factory=dict)
    """The files in uidgid.d, by name."""

    @classmethod
    def from_json(cls, data: Json) -> State:
        """Parse a reply."""
        fields = {name: data[name] for name in cls.__dataclass_fields__ if name in data}
        fields["snapshot"] = data["snapshot"] and Snapshot.from_json(data["snapshot"])
        return cls(**fields)

    def file(self) -> Editor:
        """Return the file that the daemon reads. Raises Failed."""
        for path, text in self.files.items():
            return editor(path, text)
        raise Failed(f"{self.default_file} does not exist; 'corosyncctl setup' creates a cluster")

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


def known_hosts(state: State) -> list[TargetHost]:
    """Return the nodes in a host's configuration file, plus any that only its running daemon still lists."""
    hosts = []
    with suppress(Failed):  # The host has no usable configuration file.
        hosts = state.hosts()
    ids = {host.id for host in hosts}
    running = (node for node in (state.snapshot.nodes if state.snapshot else ()) if node.id not in ids)
    return hosts + [TargetHost(node.name, node.id, node.links[0].address if node.links else "") for node in running]


class Agents:
    """A client for the ``corosyncctl agent`` commands on a cluster's hosts."""

    def __init__(self, config: str = "") -> None:
        """Set the path of the configuration on every host. By default, each host uses its own."""
        self._options = [f"--config={config}"] if config else []
        self.ssh = Ssh()
        self.lock = ClusterLock(self.ssh, config)

    def ask(
        self, operation: str, requests: Mapping[TargetHost, Json], done: Callable[[TargetHost, Json], None] | None = None
    ) -> dict[TargetHost, Json]:
        """Run an operation on these hosts in parallel. A failed host's reply has the keys ``failure`` and ``unreachable``."""
        replies: dict[TargetHost, Json] = {}

        def finished(host: TargetHost, reply: Reply) -> None:
            replies[host] = _parse(reply)
            if done:
                done(host, replies[host])

        words = ["corosyncctl", "agent", operation, *self._options]
        commands = {host: [sys.executable, "-P", "-m", *words] if host.local else words for host in requests}
        inputs = {
            host: json.dumps({"protocol": PROTOCOL, "lock": self.lock.proof(host), **request}).encode()
            for host, request in requests.items()
        }
        self.ssh.run(commands, inputs, SECONDS.get(operation, DEFAULT_SECONDS), finished)
        return {host: replies[host] for host in requests}

    def states(self, hosts: Iterable[TargetHost], **request: Any) -> dict[TargetHost, State | str]:
        """Return each host's state, or why it is not known."""
        replies = self.ask("inspect", dict.fromkeys(hosts, request))
        return {host: reply.get("failure") or State.from_json(reply) for host, reply in replies.items()}

    def local_state(self) -> State:
        """Return this host's state, without comparing its file with its daemon. Raises Failed."""
        state = self.states([THIS_HOST], compare=False)[THIS_HOST]
        if isinstance(state, str):
            raise Failed(state)
        return state


def _parse(reply: Reply) -> Json:
    if reply.error:
        return {"failure": reply.error.removeprefix("corosyncctl: "), "unreachable": reply.unreachable}
    try:
        return dict(json.loads(reply.output))
    except (ValueError, TypeError):
        return {"failure": f"unexpected reply {printable(reply.output[-80:])!r}"}
