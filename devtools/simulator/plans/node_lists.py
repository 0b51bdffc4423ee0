"""Generates plans in which some nodes have a wrong node list.

A node that starts with a list that keeps it out of every ring is not part of the checked cluster. It keeps running until the end
of the run, and every property must still hold for the other nodes. A node whose mistake is harmless, or is introduced by a
reload, remains part of the cluster.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from random import Random
from typing import Final

from corosyncsim.plan.faults import Fault, Load, Plan
from corosyncsim.plan.listing import (
    ADDRESS,
    EXTRA,
    HARMLESS,
    KINDS,
    MISSING,
    ORDER,
    OTHER_ID,
    OTHERS_SWAPPED,
    OWN_ID,
    OWN_SWAPPED,
    RELOAD,
    Listing,
    Mistake,
)

NOBODY: Final = 60
"""A number above every node id and host number in a simulated cluster."""
STEADY: Final = Load(pause=0.1, burst=1, large=0.0, largest=0, answers=0.0)
"""A continuous load, so that a stalled ring shows up as a gap in deliveries."""


def mistake(random: Random, hosts: Sequence[int], right: Sequence[int], host: int, kind: str) -> Mistake:
    """Generate a mistake of this kind in the node list of ``host``, concerning nodes in ``right``, whose lists are correct.

    No two hosts make the same mistake, and none concerns another misconfigured node. Otherwise their lists could agree with each
    other, or with everyone's.
    """
    nobody = NOBODY + host
    one, two = random.sample(right, 2)
    names = {where: where for where in hosts}
    """The node id that the wrong list gives to each host."""
    if kind == OWN_ID:
        names[host] = nobody
    elif kind == OTHER_ID:
        names[one] = nobody
    elif kind == OWN_SWAPPED:
        names[host], names[one] = one, host
    elif kind == OTHERS_SWAPPED:
        names[one], names[two] = two, one
    elif kind == MISSING:
        del names[one]
    listed = {node: where for where, node in names.items()}
    if kind == ADDRESS:
        listed[one] = two
    elif kind == EXTRA:
        listed[nobody] = nobody
    elif kind == ORDER:
        listed = dict(random.sample(list(listed.items()), len(listed)))
    return Mistake(host, kind, names[host], Listing(listed))


def with_mistakes(plan: Plan) -> Plan:
    """Replace the plan's faults with wrong node lists. Fewer than half of the nodes get one, at startup or on a reload."""
    random = Random(plan.seed * 2_654_435_761 + 3)
    hosts = plan.node_ids
    wrong = random.sample(hosts, random.randint(1, (len(hosts) - 1) // 2))
    right = [host for host in hosts if host not in wrong]
    mistakes = [mistake(random, hosts, right, host, random.choice(KINDS)) for host in wrong]
    faults = []
    outside = set()
    for number, made in enumerate(mistakes):
        if random.random() < 0.5:
            time = random.uniform(0.2, 0.6) * plan.duration
            faults.append(Fault(time, RELOAD, random.uniform(0.1, 0.4) * plan.duration, (made.host,), number))
        elif made.kind not in HARMLESS:
            outside.add(made.host)
    return replace(
        plan,
        node_ids=tuple(host for host in hosts if host not in outside),
        load=STEADY,
        faults=tuple(sorted(faults, key=lambda fault: fault.time)),
        mistakes=tuple(mistakes),
    )
