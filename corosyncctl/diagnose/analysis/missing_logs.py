"""Asks for the logs that could settle a doubt, but never for one that has been read."""

from __future__ import annotations

from collections.abc import Sequence

from corosyncctl.diagnose.history.identity import short
from corosyncctl.diagnose.model.observations import Observations
from corosyncctl.tool import listed


def without_log(observed: Observations) -> list[int]:
    """Return the nodes of which nothing was read; in a live cluster, those whose system log was not."""
    given = set() if observed.is_live else {*observed.records, *observed.remarks}
    return [node for node in observed.names if node not in given and not observed.has_system_log(node)]


def request(observed: Observations, nodes: Sequence[int]) -> str:
    """Return how to supply the system logs of these nodes, as a clause."""
    names = listed(map(observed.name, nodes))
    if observed.is_live:
        return f"read the system log of {names}" if observed.asked else "run corosyncctl explain --ssh"
    if _has_unidentified_log(observed) and any(observed.name(node) == f"node {node}" for node in nodes):
        return "add corosync.conf, which ties the hosts to their node ids"
    if any(node in observed.records or node in observed.remarks for node in nodes):
        return f"add the lines of all other programs on {names}"
    return f"add the system log of {names}"


def _has_unidentified_log(observed: Observations) -> bool:
    named = {short(name) for node, name in observed.names.items() if node > 0}
    return any(host not in named and observed.aliases.get(host, -1) < 0 for host in observed.system_logs)


def to_settle(observed: Observations, node: int) -> str:
    """Return what could tell apart the possible causes of a past departure."""
    lacking = without_log(observed)
    if node in lacking:
        return request(observed, [node])
    if lacking:
        return request(observed, lacking)
    if not observed.has_system_log(node):
        return request(observed, [node])
    return f"the logs of the switch, and of the management controller or hypervisor of {observed.name(node)}"
