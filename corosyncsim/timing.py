"""Derives the checkers' time bounds from a run's plan."""

from __future__ import annotations

from typing import Final

from corosyncd.totem.config import TotemConfig
from corosyncsim.plan.faults import Plan
from corosyncsim.plan.options import SYNC_TIMEOUT, Options
from corosyncsim.record.history import Timing

JOINS: Final = 4
"""Join intervals needed for all members to agree on the sets of live and failed nodes."""
ROTATIONS: Final = 20
"""Token rotations to form a ring: two for commit, up to six for recovery, and three for each of four synchronised services."""
SLOWEST_HOP: Final = 2.0
"""Delay of the slowest path with maximum jitter, as a multiple of the mean delay."""
BACKLOG: Final = 2_200_000
"""Bytes that recovery may have to retransmit if clients send huge messages: two messages of the maximum size."""
AMPLE_RATE: Final = 1e9
AMPLE_QUEUE: Final = 1000
"""Links with ``AMPLE_RATE`` and a queue of this length neither drop nor noticeably delay a burst."""


def ample(plan: Plan) -> bool:
    """Return whether the links are fast enough never to cause congestion."""
    conditions = plan.conditions
    return not conditions.rate or (conditions.rate >= AMPLE_RATE and conditions.queue >= AMPLE_QUEUE)


def timing_of(plan: Plan, parameters: TotemConfig) -> Timing:
    """Return the time bounds for a plan with these ring parameters."""
    conditions, options, count = plan.conditions, plan.services or Options(), len(plan.node_ids)
    rotation = count * SLOWEST_HOP * (conditions.delay + conditions.distance) + SLOWEST_HOP * options.wake_delay
    transfer = 8 * BACKLOG * (count - 1) / conditions.rate if conditions.rate and options.huge else 0.0
    return Timing(
        round=parameters.token + parameters.consensus,
        hold=parameters.hold,
        forming=JOINS * parameters.join + ROTATIONS * rotation + transfer,
        device=SYNC_TIMEOUT * options.device_timeout if options.device else 0.0,
        lossless=not (conditions.loss or conditions.damage) and (ample(plan) or not options.huge),
        links=plan.knet.links if plan.knet else 1,
    )
