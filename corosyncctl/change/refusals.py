"""Preconditions of a change: its files must be usable, and every member must take part.

``replies`` are the participants' replies to ``check``. The guard judges what the change does to the cluster.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from ipaddress import ip_address

from corosyncctl.agent.operations import Checked
from corosyncctl.agent.session import Leaver
from corosyncctl.agent.state import State
from corosyncctl.cluster.restart_scope import needing_all_stopped
from corosyncctl.cluster.snapshot import Snapshot
from corosyncctl.cluster.unconfigured import EXAMPLE, REJOIN
from corosyncctl.config_files.edits import NODES, addresses_of, name_of, settings_of
from corosyncctl.pacemaker.stored_cib import manages_single_node
from corosyncctl.ssh import TargetHost
from corosyncctl.tool import Failed, listed, printable_lines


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


def refuse_bystanders(
    views: Mapping[TargetHost, Snapshot],
    replies: Mapping[TargetHost, Checked],
    assumed_down: Collection[str],
    leaver: Leaver | None,
) -> None:
    """Refuse a change that leaves out a running node."""
    taking_part = {host.id for host in replies}
    for host, view in views.items():
        for node in (node for node in view.nodes if node.id != view.node):
            answers = node.member or node.reachable
            if node.name in assumed_down and answers:
                raise Failed(f"{node.name} is not down: it answers {host.name}")
            if leaver and node.id == leaver.host.id:
                if leaver.failure and answers:
                    raise Failed(f"{node.name} is running but cannot be reached ({leaver.failure}); stop its daemon first")
            elif node.member and node.id in replies[host].links and node.id not in taking_part:
                raise Failed(f"cannot skip {node.name}: expected a node that is not a member")


def refuse_unconfigured(states: Mapping[TargetHost, State], hosts: Iterable[TargetHost]) -> None:
    """Raise Failed if one of these other hosts lacks the cluster's configuration, which only ``node add`` provides in full."""
    local = next(state for host, state in states.items() if host.local)
    for host in hosts:
        if not host.local and (found := states[host].unconfigured(local.outline)):
            entry = next(node for node in local.file().sections(NODES) if name_of(node) == host.name)
            advice = found.advice(host.name, list(addresses_of(entry).values()))
            raise Failed(
                printable_lines(f"{found.problem(host.name)}\n{advice}\nTo do without it for now, add --skip {host.name}")
            )


def refuse_example(states: Mapping[TargetHost, State]) -> None:
    """Raise Failed if this host's file is a package's example, which must be neither started nor given to a cluster's nodes."""
    local = next(state for host, state in states.items() if host.local)
    is_unused = local.has_only_example and not manages_single_node()
    if is_unused or any(local.outline.lacks(state.outline) == EXAMPLE for state in states.values()):
        raise Failed(f"this host {EXAMPLE}. To join a cluster or replace one of its nodes, {REJOIN}")
