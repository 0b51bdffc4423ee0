"""Compares a world's runs with the baseline's, and tells a lasting difference from chance."""

from __future__ import annotations

from collections.abc import Iterator
from statistics import median
from typing import Final, NamedTuple

from corosyncd.config.ring_parameters import EXTENSIONS
from corosyncsim.checkers import spare_node
from devtools.simulator.search.false_evictions import (
    LIGHT_LOSS,
    LONGER_TOKEN,
    check_longer_token,
    is_token_sample,
    with_shorter_token,
)
from devtools.simulator.search.impact import Impact
from devtools.simulator.search.silence import BACKING_OFF
from devtools.simulator.search.trial import BASELINE, DEFAULTS, Trial, Variant, run_trial
from devtools.simulator.search.worlds import World

HARMS: Final = (
    "harmed",
    spare_node.BYSTANDERS.name,
    "two_quorums",
    "inquorate",
    LIGHT_LOSS.name,
    LONGER_TOKEN.name,
    "evictions",
    spare_node.ONE_EVICTION.name,
    *("stall", "stalled", "starved", "useless", BACKING_OFF.name, "packets", "back"),
)
"""The figures of ``Impact`` and the fixed goals, the gravest first."""
SLACK: Final = {
    "two_quorums": 1 / 8,
    "inquorate": 1 / 4,
    "stall": 1 / 4,
    "stalled": 5 / 8,
    "starved": 5 / 8,
    "useless": 1,
    "back": 9 / 8,  # Property 33 allows no earlier return after flapping.
}
"""A time is worse if it exceeds the other by a quarter, plus this multiple of ``token`` plus ``consensus``."""
PACKETS_SLACK: Final = 50.0
"""A rate of datagrams is worse if it exceeds twice the other by this many per second, unless it buys fewer stalls."""
CONFIRMING: Final = 4
"""The score that confirms a harm. Each fresh seed adds 1 if the harm recurs, and takes 2 if the baseline does worse instead."""
MOST_SEEDS: Final = 7
"""The number of fresh seeds after which a harm is dismissed."""
SAMPLE: Final = 3
"""The number of seeds that decide whether a variation of a confirmed world still has its harm."""
EARLY_LINK_UP: Final = "the early link-up (which has no setting)"
DIFFERENCES: Final = (*EXTENSIONS, "knet_fast_ping", EARLY_LINK_UP)
"""What corosyncd has and the baseline lacks."""


def worse(one: Impact, other: Impact, timeouts: float) -> set[str]:
    """Return the figures in which ``one`` is clearly worse. ``timeouts`` is ``token`` plus ``consensus``, in seconds."""
    other = other._replace(starved=max(other.starved, other.stalled))  # Having no quorum is no better than waiting.
    found = {name for name in SLACK if _is_longer(one, other, name, timeouts)}
    # Evicting a node with a useless port is the price of ending a stall, or of moving its services.
    price = one.evictions <= one.excused and max(other.starved, other.useless) >= timeouts
    counts = {
        "harmed": one.harmed > other.harmed,
        "evictions": one.evictions > other.evictions and not price,
        "packets": one.packets > 2 * other.packets + PACKETS_SLACK and not _is_longer(other, one, "stalled", timeouts),
    }
    return found | {name for name, is_worse in counts.items() if is_worse}


def _is_longer(one: Impact, other: Impact, name: str, timeouts: float) -> bool:
    return bool(getattr(one, name) > 1.25 * getattr(other, name) + SLACK[name] * timeouts)


class Verdict(NamedTuple):
    """The outcome for one world."""

    harms: dict[str, str]
    """The confirmed harms, the gravest first, each with its figures."""
    gains: frozenset[str]
    """The figures in which the defaults did better in the first run."""
    simulated: float


class Comparison:
    """The runs of one world. Each is made once, when it is first needed. Run ``n`` has the world's seed plus ``n``."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._trials: dict[str, dict[int, Trial]] = {}

    def verdict(self, screening: int = 1) -> Verdict:
        """Confirm or dismiss each harm that shows in the first ``screening`` runs."""
        scores = dict.fromkeys({harm for run in range(screening) for harm in self._harms(run)}, 0)
        confirmed: set[str] = set()
        for count in range(1, MOST_SEEDS + 1):
            if not scores:
                break
            harms, gains = self._harms(screening + count - 1), self._gains(screening + count - 1)
            scores = {harm: score + (harm in harms) - 2 * (harm in gains) for harm, score in scores.items()}
            confirmed |= {harm for harm, score in scores.items() if score >= CONFIRMING}
            scores = {harm: score for harm, score in scores.items() if (count - 2) / 2 < score < CONFIRMING}
        simulated = sum(trial.simulated for trials in self._trials.values() for trial in trials.values())
        return Verdict({harm: self._figures(harm) for harm in HARMS if harm in confirmed}, frozenset(self._gains(0)), simulated)

    def shows(self, harm: str) -> bool:
        """Return whether ``SAMPLE`` runs have the harm before two lack it."""
        lacking = 0
        for run in range(SAMPLE + 1):
            lacking += harm not in self._harms(run)
            if lacking > 1 or run + 1 - lacking == SAMPLE:
                break
        return lacking <= 1

    def cause(self, harm: str) -> str:
        """Name the settings that each cure a confirmed harm when turned off, or else those that do so together."""
        runs = [run for run in sorted(self._runs(DEFAULTS)) if harm in self._harms(run)][:SAMPLE]

        def cures(*off: str) -> bool:
            variant = Variant({name: 0 for name in off if name != EARLY_LINK_UP}, old_libknet=EARLY_LINK_UP in off)
            return not any(harm in self._harms(run, variant) for run in runs)

        if single := [name for name in DIFFERENCES if cures(name)]:
            return f"turning off {' or '.join(single)} cures it"
        needed = list(DIFFERENCES)
        if not cures(*needed):
            return "turning off the extensions does not cure it"
        for name in DIFFERENCES:
            if cures(*(rest := [other for other in needed if other != name])):
                needed = rest
        return f"turning off {' and '.join(needed)} cures it"

    def _runs(self, variant: Variant) -> dict[int, Trial]:
        return self._trials.setdefault(repr(variant), {})

    def _trial(self, variant: Variant, run: int) -> Trial:
        trials, world = self._runs(variant), self._world
        if run not in trials:
            seed = world.plan.seed + run
            trial = run_trial(world, variant, seed)
            if variant is not BASELINE and trial.evicted and is_token_sample(world):
                shorter = run_trial(with_shorter_token(world), variant, seed)
                trial = trial._replace(missed=(*trial.missed, *check_longer_token(trial.evicted, shorter.evicted)))
            trials[run] = trial
        return trials[run]

    def _harms(self, run: int, variant: Variant = DEFAULTS) -> set[str]:
        ours, theirs = self._trial(variant, run), self._trial(BASELINE, run)
        return worse(ours.impact, theirs.impact, self._world.timeouts) | {violation.name for violation in ours.missed}

    def _gains(self, run: int) -> set[str]:
        """Return the figures in which the defaults did better. What a false eviction has bought is no gain."""
        ours, theirs = self._trial(DEFAULTS, run), self._trial(BASELINE, run)
        if self._harms(run) & {"evictions", LIGHT_LOSS.name, LONGER_TOKEN.name}:
            return set()
        return worse(theirs.impact, ours.impact, self._world.timeouts)

    def _figures(self, harm: str) -> str:
        def values(variant: Variant) -> Iterator[float]:
            for trial in self._runs(variant).values():
                yield getattr(trial.impact, harm) if harm in Impact._fields else any(each.name == harm for each in trial.missed)

        ours, theirs = list(values(DEFAULTS)), list(values(BASELINE))
        if harm in Impact._fields:
            return f"{harm} {round(median(ours), 1):g} against {round(median(theirs), 1):g}"
        return f'"{harm}" missed in {sum(ours)} of {len(ours)} runs, against {sum(theirs)}'
