"""Asks for the logs that could settle a doubt, but never for one that has been read."""

from __future__ import annotations

from collections.abc import Sequence

from corosyncctl.diagnose.history.identity import short
from corosyncctl.diagnose.model.case import Case
from corosyncctl.tool import listed


def without_log(case: Case) -> list[int]:
    """Return the nodes of which nothing was read; in a live cluster, those whose system log was not."""
    given = set() if case.is_live else {*case.records, *case.remarks}
    return [node for node in case.names if node not in given and not case.has_system_log(node)]


def request(case: Case, nodes: Sequence[int]) -> str:
    """Return how to supply the system logs of these nodes, as a clause."""
    names = listed(map(case.name, nodes))
    if case.is_live:
        return f"read the system log of {names}" if case.asked else "run corosyncctl explain --ssh"
    if _has_unidentified_log(case) and any(case.name(node) == f"node {node}" for node in nodes):
        return "add corosync.conf, which ties the hosts to their node ids"
    if any(node in case.records or node in case.remarks for node in nodes):
        return f"add the lines of all other programs on {names}"
    return f"add the system log of {names}"


def _has_unidentified_log(case: Case) -> bool:
    named = {short(name) for node, name in case.names.items() if node > 0}
    return any(host not in named and case.aliases.get(host, -1) < 0 for host in case.system_logs)


def to_settle(case: Case, node: int) -> str:
    """Return what could tell apart the possible causes of a past departure."""
    lacking = without_log(case)
    if node in lacking:
        return request(case, [node])
    if lacking:
        return request(case, lacking)
    if not case.has_system_log(node):
        return request(case, [node])
    return f"the logs of the switch, and of the management controller or hypervisor of {case.name(node)}"
