"""Refuses the hosts that a session must leave alone, whatever the command."""

from __future__ import annotations

from corosyncctl.agent.protocol import PROXMOX_FILE
from corosyncctl.agent.state import State, known_hosts
from corosyncctl.cluster.versions import is_too_old
from corosyncctl.config_files.edits import cluster_name_of
from corosyncctl.ssh import TargetHost
from corosyncctl.tool import Failed
from corosyncd import OLDEST_RELEASE


def refuse_old_release(state: State, name: str) -> None:
    """Raise Failed if a host's daemon, package or agent predates OLDEST_RELEASE.

    The inspection must have asked for ``installed``, and for the details or the dependents.
    """
    installed = state.installed or state.version
    if state.snapshot and is_too_old(state.version):
        found = f"runs {state.version}"
    elif is_too_old(installed):
        found = f"has {installed} installed"
    elif state.cib is None:  # The host runs Corosync, so only its reply shows the agent's age.
        found = "has an earlier corosyncctl"
    else:
        return
    raise Failed(f"{name} {found}; first upgrade it to {OLDEST_RELEASE}, and restart it with the corosyncctl of that release")


def refuse_proxmox(state: State, name: str) -> None:
    """Raise Failed on a host where pmxcfs would overwrite the file."""
    if state.proxmox:
        raise Failed(
            f"Proxmox VE manages the configuration of {name}: use pvecm (create, add, delnode), or edit {PROXMOX_FILE} as its "
            "manual describes"
        )


def refuse_stranger(state: State, local: State, leaver: TargetHost) -> None:
    """Raise Failed if the host that reported ``state`` is not the node ``leaver`` of the ``local`` host's cluster."""
    cluster_names = {cluster_name_of(files) for files in (state.files, local.files) if files}
    if state.node not in (None, leaver.id) or len(cluster_names) > 1 or _has_other_peers(state, local, leaver):
        raise Failed(
            f"the host that ssh reaches as {leaver.name} is another node, or belongs to another cluster; "
            f"to leave that host alone, add --skip {leaver.name}"
        )


def _has_other_peers(state: State, local: State, leaver: TargetHost) -> bool:
    """Return whether the leaver's nodelist has none of the nodes that stay. Many clusters have the default name."""
    own, staying = known_hosts(state), [host for host in known_hosts(local) if host.id != leaver.id]
    return bool(own) and not any(one.name == other.name or one.address == other.address for one in own for other in staying)
