"""Derives the times on which the checkers' bounds rest from a run's plan."""

from __future__ import annotations

from typing import Final

from corosyncd.totem.config import TotemConfig
from corosyncsim.injection.faults import Plan
from corosyncsim.record.history import Timing
from corosyncsim.services.options import SYNC_TIMEOUT, Options

JOINS: Final = 4
"""Join periods until all members have the same sets."""
ROTATIONS: Final = 20
"""Two of the commit token, up to six in recovery, and three for each of the four synchronised services."""
SLOWEST_HOP: Final = 2.0
"""Of the mean delay: the slowest way with the most jitter."""
BACKLOG: Final = 2_200_000
"""Bytes that recovery may have to send again if clients send huge messages: two of the largest."""
AMPLE_RATE: Final = 1e9
AMPLE_QUEUE: Final = 1000
"""Links with this rate and queue neither drop nor noticeably delay a burst."""


def ample(plan: Plan) -> bool:
    """Whether the links are too fast to be a fault of their own."""
    conditions = plan.conditions
    return not conditions.rate or (conditions.rate >= AMPLE_RATE and conditions.queue >= AMPLE_QUEUE)


def timing_of(plan: Plan, parameters: TotemConfig) -> Timing:
    """The times of a run with these ring parameters."""
    conditions, options, count = plan.conditions, plan.services or Options(), len(plan.node_ids)
    rotation = count * SLOWEST_HOP * conditions.delay + SLOWEST_HOP * options.wake_delay
    transfer = 8 * BACKLOG * (count - 1) / conditions.rate if conditions.rate and options.huge else 0.0
    return Timing(
        round=parameters.token + parameters.consensus,
        hold=parameters.hold,
        forming=JOINS * parameters.join + ROTATIONS * rotation + transfer,
        device=SYNC_TIMEOUT * options.device_timeout if options.device else 0.0,
        lossless=not (conditions.loss or conditions.damage) and (ample(plan) or not options.huge),
        links=plan.knet.links if plan.knet else 1,
    )
