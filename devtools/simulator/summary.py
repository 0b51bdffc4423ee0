"""Summarises the reports of many runs."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from hashlib import sha256
from typing import Final

from corosyncsim.checkers import OF_SICK_NODES, PROPERTIES
from corosyncsim.record.mechanisms import Mechanism
from corosyncsim.run import Report

_DATAGRAMS: Final = ("sent", "lost", "cut", "duplicated", "detoured", "damaged", "replayed", "overflowed")


@dataclass(frozen=True, slots=True)
class Spent:
    """The cost of the runs: total CPU time and elapsed time in seconds, and the number of processes."""

    cpu_time: float
    elapsed: float
    jobs: int = 1


def summary(reports: Sequence[Report], spent: Spent, *, digest: bool = False) -> Iterator[str]:
    """Yield lines that summarise the workload, cost and findings. Without reports, yield only the heading."""
    simulated = sum(report.simulated for report in reports)
    actions = sum(report.actions for report in reports)
    yield f"{len(reports)} runs, {simulated / 3600:.2f} simulated hours, {actions:,} events"
    if not reports:
        return
    yield f"one core: {_speed(actions, simulated, spent.cpu_time)}"
    yield f"overall: {_speed(actions, simulated, spent.elapsed)} with {spent.jobs} process{'es' if spent.jobs > 1 else ''}"
    yield (
        f"{sum(r.messages for r in reports):,} messages sent, {sum(r.deliveries for r in reports):,} deliveries, "
        f"{sum(r.configurations for r in reports):,} configurations formed, {sum(r.tokens for r in reports):,} tokens"
    )
    lost = {name: sum(getattr(report.datagrams, name) for report in reports) for name in _DATAGRAMS}
    yield "datagrams: " + ", ".join(f"{count:,} {name}" for name, count in lost.items())
    faults: Counter[str] = sum((report.faults for report in reports), Counter())
    yield f"{faults.total():,} faults: " + ", ".join(f"{count:,} × {kind}" for kind, count in sorted(faults.items()))
    reached = Counter(mechanism for report in reports for mechanism in report.mechanisms)
    yield "runs that reached: " + (
        ", ".join(f"{reached[each]:,} × {each.value}" for each in Mechanism if reached[each]) or "nothing"
    )
    yield from _longest(reports)
    if digest:
        yield f"trace digest {_digest(reports)}"
    checked = frozenset[int]().union(*(report.properties for report in reports))
    yield f"properties checked: {', '.join(f'{number} {(PROPERTIES | OF_SICK_NODES)[number]}' for number in sorted(checked))}"
    yield _verdict(reports)


def _digest(reports: Sequence[Report]) -> str:
    """Return a digest of all traces. It depends only on the seeds and options, so a change means different behaviour."""
    return sha256("".join(report.trace_digest for report in reports).encode()).hexdigest()


def _speed(actions: int, simulated: float, seconds: float) -> str:
    return f"{actions / seconds:,.0f} events/s, {simulated / seconds:.1f} times real time, {seconds:.1f} s"


def _longest(reports: Sequence[Report]) -> Iterator[str]:
    """Yield the slowest merge and the longest quorum overlap."""
    slowest = max(
        (report.one_configuration_after / report.bound for report in reports if report.one_configuration_after), default=0.0
    )
    yield f"slowest merge took {slowest:.0%} of its bound"
    longest = max(reports, key=lambda report: report.quorum_overlap)
    yield (
        f"{sum(report.early_suspicions for report in reports):,} early suspicions; "
        f"longest quorum overlap {longest.quorum_overlap:.3f} s (seed {longest.seed})"
    )


def _verdict(reports: Sequence[Report]) -> str:
    violations = [violation for report in reports for violation in report.violations]
    if not violations:
        return "no violation"
    seeds = sum(1 for report in reports if report.violations)
    broken = Counter(f"{violation.number} {violation.name}" for violation in violations)
    return f"VIOLATED in {seeds} runs: " + ", ".join(f"{count} × {name}" for name, count in sorted(broken.items()))
