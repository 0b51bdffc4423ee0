"""Follows the remedies that ``explain --ssh`` offers, and checks what they promise."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from devtools.campaigns.diagnosis.causes import Mistake, Trace
from devtools.campaigns.diagnosis.stage import Observed, Stage, State
from devtools.campaigns.diagnosis.views import EXPLAIN
from libvotequorum import InfoFlag

Remedy = dict[str, Any]


def follow(stage: Stage, seen: Observed) -> Iterator[tuple[str, str]]:
    """Yield each remedy that was followed, with the reason why it failed; that is empty if it worked."""
    view = next(each for each in seen.views if each.name == EXPLAIN)
    remedies = [each["remedy"] for each in view.findings if each["remedy"]] if seen.steady else []
    for remedy in sorted(remedies, key=lambda remedy: remedy["result"] != "quorate"):
        if _condition_holds(stage, seen, remedy):
            yield " and ".join(f"{step['command']} on {step['nodes']}" for step in remedy["steps"]), _failure(stage, remedy)


def _condition_holds(stage: Stage, seen: Observed, remedy: Remedy) -> bool:
    """Return whether an operator who checks the remedy's condition, and can log in, would go ahead."""
    causes, nodes = stage.incident.causes, set(remedy["nodes"])
    if seen.unreachable.intersection(node for step in remedy["steps"] for node in step["nodes"]):
        return False
    match remedy["result"]:
        case "quorate":
            off = {cause.nodes[0] for cause in causes if cause.kind is Mistake.POWER_OFF}
            return off.union(seen.states[remedy["nodes"][0]].members) == set(stage.incident.cluster.nodes)
        case "member":
            return any(nodes == set(cause.nodes) for cause in causes)
        case "running":
            return not remedy["condition"]
    return True


def _failure(stage: Stage, remedy: Remedy) -> str:
    for step in remedy["steps"]:
        for node in step["nodes"]:
            if reason := stage.run(node, step["command"]):
                return f"{step['command']}: {reason}"
    kept = stage.reaches(lambda states: all(node in states and _holds(stage, remedy, node, states) for node in remedy["nodes"]))
    return "" if kept else f"the result is not '{remedy['result']}'"


def _holds(stage: Stage, remedy: Remedy, node: int, states: dict[int, State]) -> bool:
    match remedy["result"]:
        case "quorate":
            return states[node].quorate
        case "member":
            source = remedy["steps"][-2]["nodes"][0]
            others = [cause for cause in stage.incident.causes if cause.nodes != (node,) and cause.trace is not Trace.FILES]
            return source in states[node].members or any(cause.lies_between(node, source) for cause in others)
        case "device registered":
            return bool(stage.info(node).flags & InfoFlag.QDEVICE_REGISTERED)
        case "expected votes":
            return stage.info(node).expected_votes == int(remedy["steps"][0]["command"].split()[-1])
    return remedy["result"] == "running"
