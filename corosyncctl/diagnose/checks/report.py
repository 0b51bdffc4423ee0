"""Runs the checks, and formats their results."""

from __future__ import annotations

import inspect
import textwrap
from collections import Counter
from collections.abc import Collection
from typing import Final

from corosyncctl.diagnose.checks.catalog import RULES
from corosyncctl.diagnose.checks.measurements import HostMeasurements
from corosyncctl.diagnose.checks.result import Result
from corosyncctl.diagnose.model.findings import IDS, Severity, worst
from corosyncctl.tool import counted, printable

WIDTH: Final = 110


def examine(facts: HostMeasurements) -> dict[str, Result]:
    """Return each check's result. A check is not run if the diagnosis already has a finding for it."""
    return {name: _findings(facts, name) or rule.check(facts) for name, rule in RULES.items()}


def _findings(facts: HostMeasurements, check: str) -> Result | None:
    found = [each for each in facts.findings if IDS[each.id] == check]
    if not found:
        return None
    steps = (f"{each.doubt}\n{each.next_step}".strip() for each in found)
    return Result(min(worst(found), Severity.FAIL), "\n".join(f"{each.summary} [{each.id}]" for each in found), "\n".join(steps))


def as_json(name: str, finding: Result) -> dict[str, str]:
    """Return the JSON form of a check's result, with its limit and source. Those of a later version's check are empty."""
    rule = RULES.get(name)
    return {
        "rule": name,
        "severity": finding.severity.name.lower(),
        "result": label(finding.severity).lower(),
        "measured": finding.measured,
        "limit": rule.limit if rule else "",
        "next_step": finding.next_step,
        "suggestion": finding.suggestion,
        "source": rule.source if rule else "",
    }


def label(severity: Severity) -> str:
    """Return the label of a severity: PASS, WARN, FAIL or UNKNOWN."""
    return "UNKNOWN" if severity is Severity.SKIP else severity.name


def report(found: Collection[tuple[str, Result]]) -> str:
    """Format each check's name and result with its next step, followed by a summary line."""
    width = max(len(name) for name, _ in found)
    margin = max(len(label(finding.severity)) for _, finding in found)
    lines = []
    for name, finding in found:
        first, *others = finding.measured.split("\n")
        lines.append(f"{label(finding.severity):{margin}}  {name:{width}}  {first}")
        lines += [f"{'':{margin + width + 4}}{line}" for line in others]
        if advice := finding.next_step or (finding.suggestion and f"Suggestion: {finding.suggestion}"):
            lines += [f"{'':{margin + width + 4}}{line}" for line in advice.split("\n")]
    counts = Counter(finding.severity for _, finding in found)
    troubles = {"problem": counts[Severity.FAIL], "warning": counts[Severity.WARN]}
    words = [counted(number, word) for word, number in troubles.items() if number] or ["no problems"]
    words.append(f"{counts[Severity.PASS]} passed")
    if counts[Severity.SKIP]:
        words.append(f"{counts[Severity.SKIP]} unknown")
    return "\n".join([*map(printable, lines), ", ".join(words)])


def reasoning(name: str) -> str:
    """Return a check's rationale, its limits and their source."""
    rule = RULES[name]
    text = " ".join((inspect.getdoc(rule.check) or "").split())
    return f"{textwrap.fill(text, WIDTH)}\n\nLimit:   {rule.limit}\nSource:  {rule.source}"
