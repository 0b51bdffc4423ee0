"""Mistakes in node lists: what a seed draws, and how a simulated node goes by a list of its own.

A node that starts with a mistake that no ring can be formed with stands beside the judged cluster. The cluster is the nodes that
agree, and every property must hold for them although the odd node is there until the end of the run. Mistakes that make no
difference, and those that a running node reads, are made by members of the cluster.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from random import Random
from typing import Final

from corosyncsim.injection.faults import Fault, Load, Plan
from corosyncsim.model.listing import Listing as Listing
from corosyncsim.model.listing import Mistake as Mistake

OWN_ID, OTHER_ID, OWN_SWAPPED, OTHERS_SWAPPED, ADDRESS, MISSING, EXTRA, ORDER = (
    "its own id is wrong",
    "another's id is wrong",
    "its own id and another's are swapped",
    "the ids of two others are swapped",
    "two nodes have one address",
    "a node is missing",
    "a node too many",
    "another order",
)
KINDS: Final = (OWN_ID, OTHER_ID, OWN_SWAPPED, OTHERS_SWAPPED, ADDRESS, MISSING, EXTRA, ORDER)
HARMLESS: Final = frozenset((EXTRA, ORDER))
RELOAD: Final = "reload of a wrong node list"
NOBODY: Final = 60
"""Above every node id, and every number of a host, that simulated nodes have."""
STEADY: Final = Load(pause=0.1, burst=1, large=0.0, largest=0, answers=0.0)
"""Messages come all the time, so that a ring that stands still shows."""


def true_listing(hosts: Sequence[int]) -> Listing:
    """What every file should say."""
    return Listing({host: host for host in hosts})


def mistake(random: Random, hosts: Sequence[int], right: Sequence[int], host: int, kind: str) -> Mistake:
    """A mistake of this kind in the file of ``host``, about nodes whose own lists are ``right``.

    No two hosts make the same one, and none about another odd node: they could agree with each other, or with all.
    """
    nobody = NOBODY + host
    one, two = random.sample(right, 2)
    names = {where: where for where in hosts}
    """Host to node id."""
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
    """The plan without other faults, in which fewer than half of the nodes start with, or read in, a wrong node list."""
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
