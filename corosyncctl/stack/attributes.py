"""Keeps Pacemaker's maintenance mode and a node's standby state as a restart found them."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Final

from corosyncctl.cluster.restart_record import FORMER_MAINTENANCE
from corosyncctl.guard.facts import PacemakerNode
from corosyncctl.ssh import TargetHost
from corosyncctl.stack import operations
from corosyncctl.stack.cluster import Cluster
from corosyncctl.stack.operations import Attribute, Attributes, Record

MAINTENANCE: Final = "maintenance-mode"
_UNSET: Final = "unset"
_STATES: Final = ("standby", "maintenance")
"""The node attributes that decide whether a node runs resources."""
_PACEMAKERS_OWN: Final = ("#", "fail-count-", "last-failure-", "shutdown", "terminate")


def owns_maintenance(cluster: Cluster) -> bool:
    """Return whether a restart has turned maintenance mode on, and has not yet restored it."""
    return any(FORMER_MAINTENANCE in view.properties for view in cluster.pacemakers.values())


def begin_maintenance(cluster: Cluster) -> None:
    """Turn maintenance mode on, unless it is on or Pacemaker is not running."""
    for host, view in list(cluster.pacemakers.items())[:1]:
        if not view.maintenance:
            former = Attribute(FORMER_MAINTENANCE, view.properties.get(MAINTENANCE, _UNSET))
            _write(cluster, host, [former, Attribute(MAINTENANCE, "true")], "maintenance mode is on")


def end_maintenance(cluster: Cluster, *, keep: bool) -> None:
    """Restore maintenance mode if a restart has turned it on, unless ``keep`` is set."""
    for host, view in list(cluster.pacemakers.items())[:1]:
        former = view.properties.get(FORMER_MAINTENANCE)
        if former is None:
            return
        if view.maintenance and keep:
            print("Maintenance mode stays on. If it is only the restart's, end it once Pacemaker runs on every node again:")
            print(f"    crm_attribute --name {MAINTENANCE} --delete; crm_attribute --name {FORMER_MAINTENANCE} --delete")
            return
        restored = [Attribute(MAINTENANCE, None if former == _UNSET else former)] if view.maintenance else []
        _write(cluster, host, [*restored, Attribute(FORMER_MAINTENANCE, None)], "maintenance mode is off again")


def noted(cluster: Cluster, host: TargetHost, record: Record) -> Record:
    """Return the record with the node's current attributes. The administrator may have changed them since an interruption."""
    node = _node(cluster, host)
    if node is None:
        return record
    states = _states(record.transient)
    pinned = [name for name, value in states.items() if node.permanent.get(name) == value]
    permanent = {name: value for name, value in _states(node.permanent).items() if name not in pinned}
    permanent |= {name: record.permanent[name] for name in pinned if name in record.permanent}
    transient = {name: value for name, value in record.transient.items() if name not in states or name in pinned}
    if node.online:
        transient |= {name: value for name, value in node.transient.items() if not name.startswith(_PACEMAKERS_OWN)}
    return replace(record, permanent=permanent, transient=transient)


def pin(cluster: Cluster, host: TargetHost, record: Record) -> None:
    """Make a transient standby or maintenance permanent for the restart, so that the node takes no resources when it returns."""
    node = _node(cluster, host)
    if node and host in cluster.pacemakers:
        wanted = _states(record.transient).items()
        changes = [Attribute(name, value, node.name) for name, value in wanted if node.permanent.get(name) != value]
        _write(cluster, host, changes, f"keeps {', '.join(change.name for change in changes)} across the restart")


def restore(cluster: Cluster, host: TargetHost, record: Record) -> None:
    """Give a node that is online again its transient attributes, and only then its permanent ones."""

    def missing() -> list[Attribute]:
        view = cluster.stacks[host].pacemaker
        assert view is not None
        node = view.nodes[host.id]
        # Resources that kept running do not set their attributes again, and would be demoted for lack of a promotion score.
        wanted = record.transient if view.maintenance else _states(record.transient)
        return [Attribute(name, value, node.name, True) for name, value in wanted.items() if name not in node.transient]

    if changes := missing():
        _write(cluster, host, changes, f"set {', '.join(change.name for change in changes)} again")
        cluster.wait(
            "pacemaker",
            [host],
            "has its transient attributes",
            lambda _: "they are not in the CIB" if host not in cluster.pacemakers or missing() else "",
        )
    node = cluster.pacemakers[host].nodes[host.id]
    names = [name for name in _STATES if node.permanent.get(name) != record.permanent.get(name)]
    changes = [Attribute(name, record.permanent.get(name), node.name) for name in names]
    _write(cluster, host, changes, f"restored the permanent attribute {', '.join(names)}")


def _states(attributes: Mapping[str, str]) -> dict[str, str]:
    return {name: value for name, value in attributes.items() if name in _STATES}


def _node(cluster: Cluster, host: TargetHost) -> PacemakerNode | None:
    return next((view.nodes.get(host.id) for view in cluster.pacemakers.values()), None)


def _write(cluster: Cluster, host: TargetHost, attributes: Iterable[Attribute], result: str) -> None:
    if changes := list(attributes):
        cluster.session.step("pacemaker", operations.SET_ATTRIBUTES, {host: Attributes(changes)}, result)
