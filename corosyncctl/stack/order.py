"""The order in which a restart takes the nodes."""

from __future__ import annotations

from collections.abc import Collection
from typing import NamedTuple

from corosyncctl.guard.facts import Pacemaker
from corosyncctl.guard.pacemaker import stranded
from corosyncctl.guard.steps import How
from corosyncctl.ssh import TargetHost
from corosyncctl.stack import checks
from corosyncctl.stack.cluster import Cluster


class _Load(NamedTuple):
    """The numbers of roles on a node, beginning with those whose move costs the most."""

    promoted: int = 0
    single: int = 0
    """The roles that run nowhere else."""
    total: int = 0


def ordered(cluster: Cluster, hosts: list[TargetHost], *, maintenance: bool, has_command: bool) -> list[TargetHost]:
    """Return the hosts in the order of their restart."""
    views = cluster.pacemakers
    stuck = [] if maintenance else _stuck(cluster, hosts)

    def rank(host: TargetHost) -> tuple[bool, bool, _Load, bool, bool]:
        view = views.get(host)
        return (
            # A node that is already down must be back before another one stops.
            not cluster.stacks[host].unfinished,
            # A restart clears a node's failures, which may give these resources somewhere to go.
            host in stuck,
            # A service moves once if the passive nodes are done, and an upgrade is tried where it can do the least harm.
            _load(view, host, cluster.session.allowed_outages) if view else _Load(),
            # The command may remove corosyncctl, which a rerun needs.
            host.local and has_command,
            # Each restart of the DC costs an election.
            view is not None and view.nodes[host.id].name == view.dc,
        )

    return sorted(hosts, key=rank)


def _load(view: Pacemaker, host: TargetHost, allowed_outages: Collection[str]) -> _Load:
    name = view.nodes[host.id].name
    places = {name, *(guest for guest, node in view.guests.items() if node == name)}
    roles = [role for role in view.roles if places.intersection(role.nodes)]
    # A resource that is tied to its node stops once in any order.
    movable = [role for role in roles if not role.may_stop and not role.is_among(allowed_outages)]
    return _Load(
        promoted=sum(role.promoted for role in movable),
        single=sum(places.issuperset(role.nodes) for role in movable),
        total=len(roles),
    )


def _stuck(cluster: Cluster, hosts: list[TargetHost]) -> list[TargetHost]:
    """Return the hosts whose resources cannot move yet. The forecasts are slow, so they are made only after a failure."""
    if len(hosts) < 2 or not any(map(_has_failures, cluster.pacemakers.values())):
        return []
    return [host for host in hosts if stranded(checks.stop_of(cluster, [host], How.RESTART))]


def _has_failures(view: Pacemaker) -> bool:
    return bool(view.failures) or any(name.startswith("fail-count-") for node in view.nodes.values() for name in node.transient)
