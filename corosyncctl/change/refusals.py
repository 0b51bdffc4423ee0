"""Safety checks for a change, other than those on votes. ``replies`` are the participants' replies to ``check``."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from ipaddress import ip_address

from corosyncctl.change.edits import settings_of
from corosyncctl.change.hosts import State, TargetHost
from corosyncctl.change.operations import Checked
from corosyncctl.change.protocol import PROXMOX_FILE
from corosyncctl.cluster.restart_scope import needing_all_stopped
from corosyncctl.cluster.snapshot import ObservedNode, Snapshot
from corosyncctl.cluster.timers import DEVICE_TIMEOUT_MS
from corosyncctl.tool import Failed, listed


def refuse_proxmox(state: State, name: str) -> None:
    """Raise Failed on a host where pmxcfs would overwrite the file."""
    if state.proxmox:
        raise Failed(
            f"Proxmox VE manages the configuration of {name}: use pvecm (create, add, delnode), or edit {PROXMOX_FILE} as its "
            "manual describes"
        )


def refuse_loopback(replies: Mapping[TargetHost, Checked]) -> None:
    """Refuse loopback addresses, unless all nodes use them and share one network stack."""
    one_host = len({reply.network for reply in replies.values()}) == 1
    for host, reply in replies.items():
        addresses = [address for node in reply.addresses.values() for address in node]
        loopback = [address for address in addresses if ip_address(address.partition("%")[0]).is_loopback]
        if loopback and len(reply.addresses) > 1 and (loopback != addresses or not one_host):
            raise Failed(
                f"on {host.name}, a node's address is or resolves to {loopback[0]}, a loopback address that other hosts "
                "cannot reach; give the node's real address as NAME=ADDRESS, or correct /etc/hosts there"
            )


def refuse_isolation(files: Mapping[TargetHost, Mapping[str, str]], replies: Mapping[TargetHost, Checked]) -> None:
    """Refuse files with which a running node could not rejoin the others after a restart."""
    for host, reply in replies.items():
        if names := needing_all_stopped(reply.needs_restart, settings_of(*next(iter(files[host].items())))):
            ports = ", or move to a new link with that port" if any(name.endswith(".mcastport") for name in names) else ""
            raise Failed(
                f"{listed(names)} can change only while all nodes are stopped: {host.name} is running, and could not rejoin "
                f"after a restart. Run corosyncctl stop --all first{ports}. Otherwise, undo any such edit to the files"
            )


def refuse_device_timeout(states: Mapping[TargetHost, State], files: Mapping[TargetHost, Mapping[str, str]]) -> None:
    """Refuse a device timeout that a running corosync-qdevice would miss: it keeps polling at half of the old one."""
    for host, planned in files.items():
        view, key = states[host].snapshot, "quorum.device.timeout"
        settings = settings_of(*next(iter(planned.items())))
        if view and view.votes and view.votes.device is not None and "quorum.device.model" in settings:
            before = int((states[host].voting or {}).get(key, DEVICE_TIMEOUT_MS))
            after = int(settings.get(key, DEVICE_TIMEOUT_MS))
            if after < (lowest := before * 3 // 4):
                raise Failed(
                    f"the quorum device would lose its vote on {host.name} between polls. Lower {key} to no less than {lowest} "
                    "at a time, each followed by corosyncctl restart --all, or change it while all nodes are stopped"
                )


def refuse_bystanders(
    views: Mapping[TargetHost, Snapshot],
    replies: Mapping[TargetHost, Checked],
    assumed_down: Collection[str],
    leaver: TargetHost | None,
    leaver_failure: str,
) -> None:
    """Refuse a change that leaves out a running node, or that removes the last working link between two members."""
    taking_part = {host.id for host in replies}
    for host, view in views.items():
        for node in (node for node in view.nodes if node.id != view.node):
            answers = node.member or node.reachable
            if node.name in assumed_down and answers:
                raise Failed(f"{node.name} is not down: it answers {host.name}")
            if leaver and node.id == leaver.id:
                if leaver_failure and answers:
                    raise Failed(f"{node.name} is running but cannot be reached ({leaver_failure}); stop its daemon first")
            elif node.member:
                _require_kept(host, node, replies[host].links.get(node.id), takes_part=node.id in taking_part)


def _require_kept(host: TargetHost, member: ObservedNode, links: Collection[int] | None, *, takes_part: bool) -> None:
    """Require that a member stays connected to a host. ``links`` are its links in that host's new file."""
    if links is None:
        raise Failed(f"{member.name} is a member but not in the new nodelist; use corosyncctl node remove")
    if not takes_part:
        raise Failed(f"cannot skip {member.name}: expected a node that is not a member")
    if not any(link.connected and link.number in links for link in member.links):
        raise Failed(f"{host.name} would have no working link to {member.name}; bring another link up first")
