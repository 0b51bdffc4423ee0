"""``corosyncctl explain`` on the flight records of simulated clusters, each with a single known fault."""

from __future__ import annotations

from itertools import combinations
from typing import Final

import pytest

from corosyncctl.diagnose.history.departure import departure, last_to_leave
from corosyncctl.diagnose.history.explanation import Cause, Confidence
from corosyncctl.diagnose.history.records import prepared
from corosyncsim.plan import faults
from tests.simulation.explained_runs import KILL, OTHER_KEY, run
from tests.support.departures import why_left
from tests.support.series import series

SEEDS: Final = 8
"""Of each cause; 100 have been run, and are worth it after a change of ``causes``."""
BLOCK: Final = 1
CAUSES: Final = {
    faults.CRASH: (Cause.DAEMON_FAILED, {Cause.DAEMON_FAILED, Cause.ENDED}),
    faults.HOST_DOWN: (Cause.HOST_FAILED, {Cause.SILENCE}),
    faults.LEAVE: (Cause.STOPPED, {Cause.STOPPED, Cause.ENDED}),
    faults.PAUSE: (Cause.NOT_SCHEDULED, {Cause.SILENCE}),
    faults.ISOLATE: (Cause.NETWORK, {Cause.SILENCE}),
    faults.PARTITION: (Cause.NETWORK, {Cause.SILENCE}),
    faults.NOT_TRANSITIVE: (Cause.BROKEN_PAIR, {Cause.BROKEN_PAIR, Cause.SILENCE}),
    KILL: (Cause.KILLED, {Cause.KILLED}),
    OTHER_KEY: (Cause.KEY, {Cause.KEY}),
}
"""By the fault: what the records of all nodes tell, and what that of one other node can tell at most."""


@pytest.mark.parametrize("first", series(range(1, SEEDS + 1, BLOCK), 0, in_ci=2))
@pytest.mark.parametrize("kind", CAUSES)
def test_the_cause_is_named_and_never_wrong_where_it_is_called_certain(kind: str, first: int) -> None:
    cause, seen_alone = CAUSES[kind]
    for seed in range(first, first + BLOCK):
        left = run(kind, seed)
        found = why_left(left.records, left.witness, left.node)
        assert (seed, found.cause) == (seed, cause)
        assert set(found.culprits) <= set(left.struck)
        answers = set()
        for here in left.records:
            history = prepared(left.records, here)
            own = [departure(history, node) for node in last_to_leave(history, left.records)]
            answers.add(tuple((each.node, each.cause, each.confidence, each.culprits, each.partitions) for each in own))
        assert (seed, len(answers)) == (seed, 1)
        assert (seed, departure(prepared(left.records, left.node), left.node).cause) == (seed, cause)
        for count in range(1, len(left.records) + 1):
            for some in combinations(left.records, count):
                for here in some:
                    partial = why_left({node: left.records[node] for node in some}, here, left.node)
                    if partial.confidence is Confidence.CERTAIN:
                        assert (seed, some, here, partial.cause, count > 1) == (seed, some, here, cause, True)
        alone = why_left({left.witness: left.records[left.witness]}, left.witness, left.node)
        assert (seed, alone.cause) in {(seed, each) for each in seen_alone}
