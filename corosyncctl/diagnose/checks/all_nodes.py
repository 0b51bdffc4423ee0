"""Runs ``doctor`` on the other nodes over ssh, and combines the results."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final, NamedTuple

from corosyncctl.cluster.codec import decode
from corosyncctl.diagnose.analysis.failover import combined
from corosyncctl.diagnose.checks.catalog import RULES
from corosyncctl.diagnose.checks.readiness import compare_boots, result_of
from corosyncctl.diagnose.checks.result import Result
from corosyncctl.diagnose.model.findings import Severity
from corosyncctl.guard.verdict import NodeLoss
from corosyncctl.ssh import Reply, Ssh, TargetHost
from corosyncctl.tool import listed

DOCTOR_SECONDS: Final = 600.0
"""How long a node's checks may take. A fence device gets the time of a real fence."""


class NodeReport(NamedTuple):
    """One node's results."""

    results: Mapping[str, Result]
    at_boot: Mapping[str, bool] | None = None
    losses: Sequence[NodeLoss] | None = None
    """None if the node was not checked, or runs 4.0.0."""


class SharedResult(NamedTuple):
    """A check's result on some nodes."""

    rule: str
    result: Result
    nodes: Sequence[str]


@dataclass(frozen=True)
class _Check:
    rule: str
    severity: str
    measured: str
    next_step: str = ""
    suggestion: str = ""


@dataclass(frozen=True)
class _Output:
    """What is needed of ``doctor --json``. 3.0.0 and earlier do not report ``at_boot``."""

    findings: Sequence[_Check]
    at_boot: Mapping[str, bool] | None = None
    failover: Sequence[NodeLoss] | None = None


def ask(hosts: Sequence[TargetHost], config: str) -> dict[str, NodeReport]:
    """Run ``doctor`` on these hosts, and return their reports by name."""
    command = ["corosyncctl", "doctor", "--json"]
    if config:
        command.append(f"--config={config}")
    replies = Ssh().run(dict.fromkeys(hosts, command), timeout=DOCTOR_SECONDS)
    return {host.name: parse(replies[host]) for host in hosts}


def parse(reply: Reply) -> NodeReport:
    """Read a node's reply. It has an error whenever a check has not passed, so only the output shows whether it was checked."""
    try:
        output = decode(_Output, json.loads(reply.output, object_hook=_without_nulls))
        results = {
            check.rule: Result(Severity[check.severity.upper()], check.measured, check.next_step, check.suggestion)
            for check in output.findings
        }
    except (ValueError, KeyError, RecursionError):
        return NodeReport({"cluster": Result(Severity.WARN, f"not checked: {reply.error or 'the reply is invalid'}")})
    return NodeReport(results, output.at_boot, output.failover)


def _without_nulls(fields: dict[str, object]) -> dict[str, object]:
    return {name: value for name, value in fields.items() if value is not None}


def combine(reports: Mapping[str, NodeReport], losses: Sequence[NodeLoss] = ()) -> list[SharedResult]:
    """Return each distinct result once. The nodes that pass a check share the measurement of the first of them.

    The ``losses`` from ``cluster_losses`` take the place of the verdicts of the nodes that have reported theirs.
    """
    found = []
    for rule in dict.fromkeys((*RULES, *(rule for report in reports.values() for rule in report.results))):
        if rule == "boot":
            at_boot = {node: report.at_boot for node, report in reports.items()}
            found.append(SharedResult(rule, compare_boots(at_boot), list(reports)))
            continue
        results = {node: report.results[rule] for node, report in reports.items() if rule in report.results}
        if rule == "failover" and losses:
            results = {node: result for node, result in results.items() if reports[node].losses is None}
            found.append(SharedResult(rule, result_of(losses), [node for node in reports if node not in results]))
        first_passes: dict[str, Result] = {}
        nodes: dict[Result, list[str]] = {}
        for node, result in results.items():
            is_alike = result.severity is Severity.PASS and rule != "software"  # Each host is asked about other resources.
            shown = first_passes.setdefault(result.suggestion, result) if is_alike else result
            nodes.setdefault(shown, []).append(node)
        found += [SharedResult(rule, result, names) for result, names in nodes.items()]
    return found


def cluster_losses(own: Sequence[NodeLoss], reports: Mapping[str, NodeReport]) -> list[NodeLoss]:
    """Combine the members' predictions. A survivor that was not checked leaves the answer open."""
    members, found = {loss.name: loss.id for loss in own if loss.id}, []
    for name, number in {loss.name: loss.id for report in reports.values() for loss in report.losses or ()}.items():
        predicted = {members[node]: it for node in members for it in reports[node].losses or () if it.name == name}
        if predicted:
            loss = combined(number, predicted)
            unchecked = listed(node for node in members if node != name and reports[node].losses is None)
            found.append(replace(loss, unknown=loss.unknown or (unchecked and f"the software of {unchecked} was not examined")))
    return found


def labelled(shared: SharedResult, node_count: int) -> Result:
    """Return a result that begins with the names of its nodes, unless all have it."""
    if len(shared.nodes) == node_count:
        return shared.result
    return shared.result._replace(measured=f"{listed(shared.nodes)}: {shared.result.measured}")
