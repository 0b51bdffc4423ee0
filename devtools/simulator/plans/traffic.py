"""Generates a run's link rate and queue depth, and a load that those links can carry."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from random import Random
from statistics import mean
from typing import Final

from corosyncsim.plan.faults import STORM, Fault, Plan
from corosyncsim.plan.options import BATCHES
from corosyncsim.services.population import HUGE
from corosyncsim.services.service_faults import STREAM

RATES: Final = (0.0, 10e6, 100e6, 1e9, 1e9)
"""Link rates in bits per second, where 0 is unlimited."""
QUEUES: Final = (100, 1000, 1000, 10_000)
SHORTEST_SILENT_QUEUE: Final = 1000
"""The shortest queue that drops packets when full.

Shorter queues apply backpressure instead, because losing most copies of large frames would break any ring.
"""
UTILISATION: Final = 0.3
"""Mean link utilisation. Bursts still saturate the link; constant overload would only leave a backlog for the quiet phase."""
HUGE_BYTES: Final = 150_000
"""Maximum bytes per second in huge messages, or about a dozen messages in 30 s. More would dominate the CPU time."""
MESSAGES: Final = 100
"""Maximum messages per second from all clients, excluding any high-rate streaming client."""
IDLE_ROTATIONS: Final = (30, 6, 3)
"""Values for ``seqno_unchanged_const``.

With the default of 30, idle rotations take most of the CPU time, and the token is rarely held.
"""
OVERHEAD: Final = 400
"""Header bytes per message."""
STREAMING: Final = 0.1
"""The share of runs in which a client sends fast enough for token pacing."""
STREAM_SECONDS: Final = 0.15
STREAM_DELAY: Final = 0.0001
"""Network delay in seconds in runs with a streaming client. It is low because token pacing applies only to a fast ring."""


def with_traffic(plan: Plan) -> Plan:
    """Add a link rate and queue depth to the plan, and scale its load to fit."""
    random = Random(f"traffic of seed {plan.seed}")
    rate, queue = random.choice(RATES), random.choice(QUEUES)
    count = len(plan.node_ids)
    capacity = UTILISATION * rate / 8 / (count - 1) or float("inf")
    shape = partial(replace, rate=rate, queue=queue, backpressure=queue < SHORTEST_SILENT_QUEUE)
    faults = [replace(f, conditions=shape(f.conditions)) if f.conditions else f for f in plan.faults]
    conditions = shape(plan.conditions)
    load, options = plan.load, plan.services
    timeouts = {**plan.timeouts, "seqno_unchanged_const": random.choice(IDLE_ROTATIONS)}
    if options is None:
        burst = (1 + load.burst) / 2 * (load.large * load.largest / 2 + 2 * OVERHEAD)
        load = replace(load, pause=max(load.pause, count * burst / capacity))
    else:
        messages = count * options.members * mean(BATCHES)
        pause = max(options.pause, messages / MESSAGES, messages * (options.largest / 2 + OVERHEAD) / (capacity / 2))
        huge = min(options.huge, min(capacity / 2, HUGE_BYTES) * pause / (messages * mean(HUGE)))
        options = replace(options, pause=pause, huge=huge)
        if random.random() < STREAMING:
            time, fast = random.uniform(0.0, plan.duration), replace(conditions, delay=STREAM_DELAY)
            faults.append(Fault(time, STORM, STREAM_SECONDS, plan.node_ids, conditions=fast))
            faults.append(Fault(time, STREAM, STREAM_SECONDS, (random.choice(plan.node_ids),)))
    faults.sort(key=lambda fault: fault.time)
    return replace(plan, timeouts=timeouts, conditions=conditions, load=load, services=options, faults=tuple(faults))
