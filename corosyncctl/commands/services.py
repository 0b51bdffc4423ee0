"""The parts of ``status`` that show Pacemaker's resources and the readiness for a failover, in each of its views."""

from __future__ import annotations

from dataclasses import asdict
from typing import Any

from corosyncctl.diagnose.analysis import failover, resources
from corosyncctl.diagnose.model.observations import Observations
from corosyncctl.guard.verdict import NodeLoss
from corosyncctl.pacemaker.workload import Workload


def services_as_json(observed: Observations) -> dict[str, Any]:
    """Return the fields that ``status`` adds to a snapshot: ``failover``, and ``resources`` where Pacemaker runs."""
    found: dict[str, Any] = {}
    if workload := observed.workload:
        fields = {name: value for name, value in asdict(workload).items() if name not in ("outages", "failover")}
        found["resources"] = fields | {"unclean": [node.name for node in workload.unclean], "unknown": workload.unknown or None}
    if observed.snapshot:
        found["failover"] = list(map(loss_as_json, failover.losses(observed)))
    return found


def loss_as_json(loss: NodeLoss) -> dict[str, Any]:
    """Return the documented form of a prediction."""
    obstacles = [{"id": it.id, "reason": it.reason, "remedy": it.remedy, "is_failure": it.is_failure} for it in loss.obstacles]
    fields = {"name": loss.name, "id": loss.id or None, "verdict": loss.verdict, "obstacles": obstacles}
    return fields | {"stranded": loss.stranded, "tied": loss.tied, "moves": loss.moves, "unknown": loss.unknown or None}


def alarm(workload: Workload | None) -> str:
    """Return the part of the heading that announces an outage; empty if there is none."""
    if workload and workload.is_blocked:
        return "FAILOVER BLOCKED · "
    return "RESOURCE DOWN · " if workload and workload.outages else ""


def service_lines(observed: Observations) -> list[str]:
    """Return the line that says what runs where, if Pacemaker runs, and those on the loss of a node."""
    placement = [f"Resources: {resources.placement(observed.workload)}."] if observed.workload else []
    return [*placement, *failover.lines(failover.losses(observed))]
