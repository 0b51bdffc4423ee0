"""Decides whether corosyncd did worse than upstream.

An excess is excused if the run shows an accepted difference, or if Corosync avoided two quorums only by having none. It is also
excused if Corosync does as badly without a crash that kills only an engine of corosyncd. The summary prints every excuse. Where
the timer profiles promise to survive an interruption, they must also evict no more nodes than Corosync's default timers.

Repetition does not remove one race. With a quorum device, a fault soon after a restart can give each daemon a different order
of events: corosyncd rejoins sooner, so it may be a member when its peer hangs, and then waits for corosync-qnetd to drop that
peer. Corosync waits equally long if the peer hangs a little later, which a ``Control`` run shows. Read the logs of the seeds
that it excuses after a change to startup or joining.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from statistics import median
from typing import Final, NamedTuple

from devtools.campaigns.compare import rates
from devtools.campaigns.compare.metrics import Figures, Metric
from devtools.campaigns.compare.scenario import Ring

RUNS: Final = 3
"""A difference is a finding only if it appears in this many consecutive runs. Timers race, so one run proves little."""
RATED: Final = frozenset({Metric.TWO_QUORUMS, Metric.EVICTIONS, Metric.BYSTANDERS})
"""These must not be worse even in some runs. After any excess, their rates decide instead."""
LAG_LIMIT: Final = 0.5
"""A host that delays a process for longer than this can hide a difference."""
SPREADS: Final = (1, 2, 3)
"""The seconds that each control run adds between faults."""
CONTROLLED: Final = frozenset({Metric.NO_QUORUM, Metric.STALL})
"""The metrics that a control run can explain. Never the safety metrics."""
NOISE_SECONDS: Final = 0.1
"""Nodes report the same new ring up to this far apart, so a smaller excess of two quorums is not printed."""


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
    Metric.QUORUM_LOSSES: Tolerance(0, "losses", 0),
    Metric.STALL: Tolerance(1.5, "s", 15),
    Metric.BLOCKED_CALL: Tolerance(1, "s", 10),
    Metric.RECOVERY: Tolerance(3, "s", 25),
    Metric.EVICTIONS: Tolerance(0, "nodes", 0),
    Metric.BYSTANDERS: Tolerance(0, "nodes", 0),
    Metric.THROUGHPUT: Tolerance(2, "messages", 30),
}


class Difference(NamedTuple):
    """A ring did worse than a reference ring."""

    ring: Ring
    metric: Metric
    reference: Ring = Ring.UPSTREAM

    def __str__(self) -> str:
        return f"{self.metric} ({self.ring} against {self.reference})"


COMPARED: Final = (
    *(Difference(ring, metric) for ring in (Ring.COROSYNCD, Ring.MIXED) for metric in Metric),
    Difference(Ring.COROSYNCD, Metric.EVICTIONS, Ring.DEFAULTS),
)


@dataclass(frozen=True, slots=True)
class Run:
    """One run of a scenario on all of its rings. ``errors`` need no confirmation: wrong messages, crashes, a ring that failed."""

    figures: Mapping[Ring, Figures]
    errors: Sequence[str] = ()
    tolerances: Mapping[Metric, Tolerance] = field(default_factory=TOLERANCES.copy)
    """Only these metrics are compared."""
    lag: float = 0.0
    """The longest that the host has kept a ring's controller waiting for a CPU, in seconds."""
    accepted: Mapping[Difference, str] = field(default_factory=dict)
    """The excesses that an accepted difference would cover, with its name."""

    def excess(self, difference: Difference) -> float:
        """By how much the ring did worse than the reference; 0 unless both ran and the metric is compared."""
        ring, metric, reference = difference
        if ring not in self.figures or reference not in self.figures or metric not in self.tolerances:
            return 0.0
        ours, theirs = self.figures[ring][metric], self.figures[reference][metric]
        return theirs - ours if metric is Metric.THROUGHPUT else ours - theirs

    def exceeds(self, difference: Difference) -> bool:
        """Whether the excess is beyond the tolerance."""
        excess, metric = self.excess(difference), difference.metric
        return excess > 0 and excess > self.tolerances[metric].allowance(self.figures[difference.reference][metric])

    def shows(self, difference: Difference) -> bool:
        """Whether the figure is beyond the tolerance of every reference that applies, and is not accepted."""
        if difference in self.accepted:
            return False
        spared = difference.reference is Ring.UPSTREAM and Ring.SPARED in self.figures
        return self.exceeds(difference) and (not spared or self.exceeds(difference._replace(reference=Ring.SPARED)))

    def reference_was_late(self, difference: Difference) -> bool:
        """Whether Corosync avoided an excess of two quorums only by having no working quorum for that time.

        The ring's winner must have waited for the timeouts, and its loser must have given up no later than Corosync's.
        """
        ring, metric, reference = difference
        if metric is not Metric.TWO_QUORUMS:
            return False
        ours, theirs = self.figures[ring], self.figures[reference]
        blame = sum(max(0.0, ours[each] - theirs[each]) for each in (Metric.UNDUE_OVERLAP, Metric.OLD_QUORUM))
        unexplained = self.excess(difference) - (theirs[Metric.NO_QUORUM] - ours[Metric.NO_QUORUM])
        return max(blame, unexplained) <= self.tolerances[metric].allowance(theirs[metric])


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


def differences(run: Run) -> set[Difference]:
    """Where this run's corosyncd and mixed rings did worse."""
    return set(filter(run.shows, COMPARED))


def persistent(runs: Sequence[Run]) -> set[Difference]:
    """The differences that each of the first runs has shown. Further runs only serve the rates."""
    return {each for each in set.intersection(*map(differences, runs[:RUNS])) if each.metric not in RATED}


def rated(runs: Sequence[Run]) -> dict[Difference, rates.Rates]:
    """The rates of each difference in ``RATED`` that any run has shown."""
    return {each: _rates(each, runs) for each in set().union(*map(differences, runs)) if each.metric in RATED}


def _rates(difference: Difference, runs: Sequence[Run]) -> rates.Rates:
    ring, metric, reference = difference
    ours, theirs = [], []
    for run in runs:
        if {ring, reference} <= run.figures.keys():
            is_excused = run.exceeds(difference) and (not run.shows(difference) or run.reference_was_late(difference))
            ours.append(run.figures[reference if is_excused else ring][metric])
            theirs.append(run.figures[reference][metric])
    return rates.compare(ours, theirs, runs[0].tolerances[metric].allowance)


def undecided(runs: Sequence[Run]) -> set[Difference]:
    """The differences that need another run."""
    unrated = persistent(runs) if len(runs) < RUNS else set()
    return unrated | {difference for difference, each in rated(runs).items() if not each.is_decided}


def is_decided(runs: Sequence[Run]) -> bool:
    """Whether another run could not change the verdict."""
    return bool(runs) and (bool(runs[-1].errors) or not undecided(runs))


def _confirmed(runs: Sequence[Run]) -> set[Difference]:
    repeated = persistent(runs) if len(runs) >= RUNS else set()
    return repeated | {difference for difference, each in rated(runs).items() if each.is_worse}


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


def excused(runs: Sequence[Run], controls: Sequence[Control] = ()) -> Iterator[str]:
    """Describe each excess that does not fail the scenario, with the figures of every run and the reason."""
    for difference in COMPARED:
        ring, metric, reference = difference
        if reason := _excuse(difference, runs, controls):
            both = (run.figures for run in runs if {ring, reference} <= run.figures.keys())
            figures = ", ".join(f"{each[ring][metric]:g} against {each[reference][metric]:g}" for each in both)
            yield f"{difference}: {figures} {TOLERANCES[metric].unit}; {reason}"


def _excuse(difference: Difference, runs: Sequence[Run], controls: Sequence[Control]) -> str:
    if difference in _confirmed(runs):
        return "Corosync does as badly with the faults further apart" if difference in explained(runs, controls) else ""
    if difference in persistent(runs):
        return "an error ended the runs"
    if showing := [run for run in runs if run.shows(difference)]:
        if all(run.reference_was_late(difference) for run in showing):
            return "Corosync had no working quorum instead"
        return f"{_rates(difference, runs)}, which can be chance" if difference.metric in RATED else "not in every run"
    if names := [run.accepted[difference] for run in runs if run.exceeds(difference) and difference in run.accepted]:
        return f"accepted: {names[0]}"
    if any(run.exceeds(difference) for run in runs):
        return "Corosync does as badly without the crash"
    noticeable = difference.metric is Metric.TWO_QUORUMS and any(run.excess(difference) > NOISE_SECONDS for run in runs)
    return "within the tolerance" if noticeable else ""


def _errors(runs: Sequence[Run], controls: Sequence[Control]) -> list[str]:
    return [error for run in (*runs, *(control.run for control in controls)) for error in run.errors]
