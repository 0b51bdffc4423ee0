"""Property 29 beside a quarantined node: a member may wait one more consensus timeout for a needed vote, and only for that."""

import pytest

from corosyncd.totem.protections.protections import Protections
from corosyncd.totem.protections.quarantine.decisions import Quarantine
from corosyncsim.run import execute
from devtools.simulator.__main__ import CAMPAIGN, _parser, _plan
from devtools.simulator.plans.sick_plans import OUTAGE
from tests.simulation.quarantined_rings import ROUND, held, holding, inject, members

pytestmark = pytest.mark.extensive

BEFORE_TOKEN_LOSS, DURING_GATHER = 1.0, 3.0


def cut_off(answers_for):
    """Cut node 1 off with the held node 3, which then falls silent. Return how long it kept its ring, and its violations."""
    ring = holding(3)
    # Node 3's last merge detect exempts the current ring from the deadline, so form another.
    inject(ring, OUTAGE, [2], down=2.0)
    assert (members(ring), held(ring)) == ((1, 2), [3])
    cluster, began = ring.cluster, ring.cluster.kernel.now
    ring.strike(OUTAGE, 2)
    cluster.run(answers_for)
    ring.strike(OUTAGE, 3)
    assert cluster.run_until(lambda: members(ring) == (1,), 3 * ROUND)
    return cluster.kernel.now - began, [each.expected for each in cluster.recorder.deadlines.violations if each.node_id == 1]


@pytest.mark.parametrize(("answers_for", "waits"), [(0.0, False), (BEFORE_TOKEN_LOSS, False), (DURING_GATHER, True)])
def test_member_waits_only_for_a_held_node_that_answered_during_the_gather(answers_for, waits):
    seconds, violations = cut_off(answers_for)
    assert (seconds > ROUND, violations) == (waits, [])


@pytest.mark.pure
@pytest.mark.parametrize("answers_for", [0.0, BEFORE_TOKEN_LOSS])
def test_waiting_for_a_held_node_that_was_already_silent_is_caught(answers_for, monkeypatch):
    monkeypatch.setattr(Quarantine, "answering", lambda self, _since: set(self.stays()))
    _, [violation] = cut_off(answers_for)
    assert "should have been given up" in violation


@pytest.mark.pure
def test_waiting_longer_than_one_more_consensus_timeout_is_caught(monkeypatch):
    real, deadlines = Protections.consensus_not_before, {}

    def later(self, members, silent, now):
        return deadlines.setdefault(self, now + 0.3) if self._admission.invited else real(self, members, silent, now)

    monkeypatch.setattr(Protections, "consensus_not_before", later)
    _, [violation] = cut_off(DURING_GATHER)
    assert "should have been given up" in violation


@pytest.mark.parametrize("seed", [pytest.param(103, id="copy of the installing token"), pytest.param(127, id="slow host")])
def test_a_sick_node_raises_no_false_alarm(seed):
    report, _ = execute(_plan(_parser().parse_args(["run", *CAMPAIGN]), seed))
    assert report.violations == ()
