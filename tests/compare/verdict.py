"""Decides whether corosyncd did worse than upstream. The manual repeats the tolerances, and a test compares the two."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from statistics import median
from typing import Final, NamedTuple

from tests.compare.metrics import Figures, Metric
from tests.compare.scenario import Ring

RUNS: Final = 3
"""A difference is a finding only if it appears in this many consecutive runs. Timers race, so one run proves little."""
LAG_LIMIT: Final = 0.5
"""A host that delays a process for longer than this can hide a difference."""
SPREADS: Final = (1, 2, 3)
"""The seconds that each control run adds between faults."""
CONTROLLED: Final = frozenset({Metric.NO_QUORUM, Metric.STALL})
"""The metrics that a control run can explain. Never the safety metrics."""


class Tolerance(NamedTuple):
    """A figure may be worse than upstream's by ``absolute`` units plus ``percent`` of upstream's figure."""

    absolute: float
    unit: str
    percent: int

    def allowance(self, theirs: float) -> float:
        return self.absolute + theirs * self.percent / 100


TOLERANCES: Final = {
    Metric.TWO_QUORUMS: Tolerance(1, "s", 10),
    Metric.NO_QUORUM: Tolerance(2, "s", 10),
    Metric.STALL: Tolerance(1.5, "s", 15),
    Metric.BLOCKED_CALL: Tolerance(1, "s", 10),
    Metric.RECOVERY: Tolerance(3, "s", 25),
    Metric.EVICTIONS: Tolerance(0, "nodes", 0),
    Metric.NOT_SICK: Tolerance(0, "nodes", 0),
    Metric.THROUGHPUT: Tolerance(2, "messages", 30),
}


class Difference(NamedTuple):
    """A ring did worse than a reference ring."""

    ring: Ring
    metric: Metric
    reference: Ring = Ring.UPSTREAM

    def __str__(self) -> str:
        return f"{self.metric} ({self.ring} against {self.reference})"


@dataclass(frozen=True, slots=True)
class Run:
    """One run of a scenario on all of its rings. ``errors`` need no confirmation: wrong messages, crashes, a ring that failed."""

    figures: Mapping[Ring, Figures]
    errors: Sequence[str] = ()
    tolerances: Mapping[Metric, Tolerance] = field(default_factory=TOLERANCES.copy)
    """Only these metrics are compared."""
    lag: float = 0.0
    """The longest that the host has kept a ring's controller waiting for a CPU, in seconds."""

    def shows(self, difference: Difference) -> bool:
        """Whether both rings ran, and the figure is beyond the tolerance."""
        ring, metric, reference = difference
        if ring not in self.figures or reference not in self.figures or metric not in self.tolerances:
            return False
        references = (reference, Ring.SPARED) if reference is Ring.UPSTREAM and Ring.SPARED in self.figures else (reference,)
        return all(
            _excess(metric, self.figures[ring], theirs) > self.tolerances[metric].allowance(theirs[metric])
            for theirs in (self.figures[name] for name in references)
        )


@dataclass(frozen=True, slots=True)
class Control:
    """A run with ``spread`` more seconds between faults, which delays the last one by ``delay`` seconds."""

    spread: float
    delay: float
    run: Run

    def explains(self, difference: Difference, runs: Sequence[Run]) -> bool:
        """Whether Corosync has the outage here that the ring had in most of ``runs``, and the ring does no worse here."""
        ring, metric, reference = difference
        if metric not in CONTROLLED or not {ring, reference} <= self.run.figures.keys():
            return False
        strict = replace(self.run, figures={name: each for name, each in self.run.figures.items() if name is not Ring.SPARED})
        if any(each.ring is ring for each in differences(strict)):
            return False
        # Later faults can prolong an outage by their delay alone.
        theirs = self.run.figures[reference][metric] - self.delay
        usual = max(run.figures[reference][metric] for run in runs)
        ours = median(run.figures[ring][metric] for run in runs)
        tolerance = self.run.tolerances[metric]
        return theirs - usual > tolerance.allowance(usual) and ours - theirs <= tolerance.allowance(theirs)


def _excess(metric: Metric, ours: Figures, theirs: Figures) -> float:
    if metric is Metric.THROUGHPUT:
        return theirs[metric] - ours[metric]
    if metric is Metric.TWO_QUORUMS:
        # A ring that fails to decide has no overlap, so a loser's old quorum counts only if it outlasts theirs.
        # Doing better in one part never excuses the other.
        parts = sum(max(0.0, ours[each] - theirs[each]) for each in (Metric.UNDUE_OVERLAP, Metric.OLD_QUORUM))
        return min(ours[metric] - theirs[metric], parts)
    return ours[metric] - theirs[metric]


def differences(run: Run) -> set[Difference]:
    """Where this run's corosyncd and mixed rings did worse."""
    compared = [Difference(ring, metric) for ring in (Ring.COROSYNCD, Ring.MIXED) for metric in Metric]
    # A ring of corosyncd alone evicts a sick node on purpose, so only its other evictions are compared.
    compared.remove(Difference(Ring.COROSYNCD, Metric.EVICTIONS))
    compared.append(Difference(Ring.COROSYNCD, Metric.EVICTIONS, Ring.DEFAULTS))
    return set(filter(run.shows, compared))


def persistent(runs: Sequence[Run]) -> set[Difference]:
    """The differences that every run has shown."""
    return set.intersection(*map(differences, runs))


def is_decided(runs: Sequence[Run]) -> bool:
    """Whether another run could not change the verdict."""
    return bool(runs) and (len(runs) >= RUNS or bool(runs[-1].errors) or not persistent(runs))


def _confirmed(runs: Sequence[Run]) -> set[Difference]:
    return persistent(runs) if len(runs) >= RUNS else set()


def explained(runs: Sequence[Run], controls: Sequence[Control]) -> set[Difference]:
    """The confirmed differences that a control run attributes to the order of events."""
    return {difference for difference in _confirmed(runs) if any(control.explains(difference, runs) for control in controls)}


def needs_control(runs: Sequence[Run], controls: Sequence[Control]) -> bool:
    """Whether the scenario fails, and a control run could still change that."""
    remaining = _confirmed(runs) - explained(runs, controls)
    return bool(remaining) and all(each.metric in CONTROLLED for each in remaining) and not _errors(runs, controls)


def is_doubtful(runs: Sequence[Run], controls: Sequence[Control] = ()) -> bool:
    """Return whether the scenario passed only in a run on an overloaded host."""
    deciding = [control.run for control in controls] or runs[-1:]
    return not findings(runs, controls) and any(run.lag > LAG_LIMIT for run in deciding)


def findings(runs: Sequence[Run], controls: Sequence[Control] = ()) -> list[str]:
    """Why the scenario fails; empty if it passes."""
    return [*_errors(runs, controls), *sorted(map(str, _confirmed(runs) - explained(runs, controls)))]


def _errors(runs: Sequence[Run], controls: Sequence[Control]) -> list[str]:
    return [error for run in (*runs, *(control.run for control in controls)) for error in run.errors]
