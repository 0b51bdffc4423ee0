"""The parts of ``status`` that show Pacemaker's resources, in each of its views."""

from __future__ import annotations

from dataclasses import asdict
from typing import TYPE_CHECKING, Any

from corosyncctl.diagnose.analysis import resources

if TYPE_CHECKING:
    from corosyncctl.cluster.workload import Workload


def workload_as_json(workload: Workload | None) -> dict[str, Any]:
    """Return the field that ``status`` adds to its JSON where Pacemaker runs."""
    if workload is None:
        return {}
    fields = {name: value for name, value in asdict(workload).items() if name != "outages"}
    return {"resources": fields | {"unclean": [node.name for node in workload.unclean], "unknown": workload.unknown or None}}


def alarm(workload: Workload | None) -> str:
    """Return the part of the heading that announces an outage; empty if there is none."""
    if workload and workload.is_blocked:
        return "FAILOVER BLOCKED · "
    return "RESOURCE DOWN · " if workload and workload.outages else ""


def resource_lines(workload: Workload | None) -> list[str]:
    """Return the line that says what runs where, if Pacemaker runs."""
    return [f"Resources: {resources.placement(workload)}."] if workload else []
