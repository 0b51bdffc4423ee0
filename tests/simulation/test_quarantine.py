"""The rules of docs/internals/quarantine.md on simulated rings. Each is also run with a defect that must break it."""

from __future__ import annotations

from dataclasses import replace

import pytest

from corosyncd.totem import exclusion, health, quarantine
from corosyncd.totem.config import derive
from corosyncd.totem.events import Queue
from corosyncd.totem.health_check import HealthCheck
from corosyncd.totem.health_wire import Cause
from corosyncd.totem.quarantine import Majority, Quarantine
from corosyncsim.sickness import (
    SHORT_TIMERS,
    SICKNESSES,
    Sickness,
    VotingRing,
    blackhole,
    crash,
    deafness,
    outage,
    outbound_blackhole,
    pause,
    reboot,
)
from tests.simulation import sick_nodes
from tests.support.series import series

ALL, HEALTHY = (1, 2, 3, 4, 5), (1, 2, 3, 4)
ROUND = 4.2
"""Seconds in which a lost node is removed."""
PROMPTLY = 1.5
SAME_MOMENT = 0.06
"""One join interval and a little: the members' joins reach the evicted node one by one."""


def inject(ring, fault, nodes, down=5.0, up=2.0):
    for on, seconds in ((True, down), (False, up)):
        for node in nodes:
            fault(ring.cluster, node, on)
        ring.cluster.run(seconds)


def members(ring, node=1):
    return ring.ring(node).members


def held(ring, node=1):
    return [status.node for status in ring.ring(node).quarantined(ring.cluster.kernel.now) if status.held]


def holding(nodes=5, fault=outage, **options):
    """A ring whose highest node has failed twice, and is healthy again."""
    ring = VotingRing.form(nodes, **options)
    inject(ring, fault, [nodes])
    inject(ring, fault, [nodes])
    return ring


def the_first_fault_is_free():
    ring = VotingRing.form(5)
    inject(ring, outage, [5], up=PROMPTLY)
    assert members(ring) == ALL


def clean_restarts_are_no_faults():
    ring = VotingRing.form(5)
    for _ in range(3):
        inject(ring, lambda cluster, node, on: (cluster.nodes[node].leave if on else cluster.nodes[node].start)(), [5], 1.0)
        assert members(ring) == ALL


def a_repeated_fault_is_held_by_all_and_for_its_hold_down():
    ring = holding()
    assert [held(ring, node) for node in ALL] == [[5]] * 5
    ring.cluster.run(26.0)
    assert members(ring) == HEALTHY
    ring.cluster.run(4.0)
    assert members(ring) == ALL


def the_hold_down_grows_with_each_relapse_up_to_its_limit():
    ring, holds = holding(), []
    for _ in range(3):
        inject(ring, outage, [5], up=3.0)
        holds += [status.hold for status in ring.ring(1).quarantined(ring.cluster.kernel.now)]
    assert holds == [60.0, 110.0, 110.0]


def faults_are_forgotten():
    ring = VotingRing.form(5, SHORT_TIMERS | {"quarantine_hold": 20_000})
    inject(ring, outage, [5], up=22.0)
    inject(ring, outage, [5], up=PROMPTLY)
    assert members(ring) == ALL


def a_few_short_outages_evict_nobody():
    ring = VotingRing.form(3)
    for _ in range(3):
        inject(ring, outage, [3], 2.5, 5.0)
        assert members(ring) == (1, 2, 3)


def an_evicted_node_has_given_up_its_ring_before_the_others_form_theirs():
    ring = VotingRing.form(3, {"token": 5600, "token_coefficient": 0})
    inject(ring, outage, [3], 7.0, 3.0)
    outage(ring.cluster, 3, True)
    ring.cluster.kernel.after(7.0, outage, ring.cluster, 3, False)
    assert ring.cluster.run_until(lambda: members(ring) == (1, 2), 8.0)
    ring.cluster.run(SAME_MOMENT)
    assert members(ring, 3) == (3,)


def a_node_is_not_readmitted_without_full_size_packets():
    ring = holding()
    blackhole(ring.cluster, 5, True)
    ring.cluster.run(40.0)
    assert (members(ring), held(ring)) == (HEALTHY, [5])


def a_fenced_node_rejoins_promptly_but_a_reboot_loop_does_not():
    ring = holding()
    inject(ring, reboot, [5], up=PROMPTLY)
    assert members(ring) == ALL
    inject(ring, reboot, [5], up=10.0)
    assert members(ring) == HEALTHY


def a_needed_vote_is_admitted_without_an_inquorate_ring_in_between():
    ring = holding(3)
    reboot(ring.cluster, 2, True)
    assert ring.cluster.run_until(lambda: members(ring) != (1, 2), ROUND)
    assert members(ring) == (1, 3)


def a_node_with_half_of_the_votes_is_never_held():
    assert members(holding(3, votes={3: 2})) == (1, 2, 3)
    assert members(holding(2)) == (1, 2)


def a_fault_that_hits_everyone_is_nobodys():
    ring = VotingRing.form(5)
    for _ in range(3):  # A switch reboots, and the port of node 5 comes up last.
        outage(ring.cluster, 5, True)
        inject(ring, outage, HEALTHY, 2.5, 3.0)
        outage(ring.cluster, 5, False)
        ring.cluster.run(2.0)
        assert members(ring) == ALL


def a_restarted_member_adopts_the_hold():
    ring = holding()
    ring.cluster.nodes[2].leave()
    ring.cluster.run(1.0)
    ring.cluster.nodes[2].start()
    ring.cluster.run(2.0)
    assert (members(ring), held(ring, 2)) == (HEALTHY, [5])


def any_node_can_release_for_all():
    for operator in (3, 5):
        ring = holding()
        ring.ring(operator).release(5, ring.cluster.kernel.now)
        ring.cluster.nodes[operator].step()
        ring.cluster.run(PROMPTLY)
        assert members(ring) == ALL


def one_member_without_hold_downs_turns_them_off():
    def prepare(core):
        if core.node_id == 2:
            core.set_parameters(replace(core.config, quarantine_hold=0.0))

    ring = VotingRing.form(5, prepare=prepare)
    inject(ring, outage, [5])
    inject(ring, outage, [5], up=0.0)
    assert held(ring) == []


def a_waiting_safe_message_falls_under_the_stall_limit():
    ring = VotingRing.form(3, SHORT_TIMERS | {"fail_recv_const": 1_000_000})
    blackhole(ring.cluster, 3, True)
    delivered = ring.send(1, 1200, Queue.SAFE)
    for _ in range(10):  # Other traffic must not hide the wait.
        ring.send(2, 100)
        ring.cluster.run(0.5)
    assert delivered()


def _patched(owner, name, change):
    """A defect that replaces an attribute with ``change(attribute)``."""
    return lambda monkeypatch: monkeypatch.setattr(owner, name, change(getattr(owner, name)))


def _does_nothing(owner, name, result=None):
    return _patched(owner, name, lambda _: lambda *_args, **_options: result)


def _holds_at_once(fault):
    def defect(self, *args, **options):
        record = fault(self, *args, **options)
        record.hold = 30.0
        return record

    return defect


def _does_not_wait(begin):
    return lambda state, now: (begin(state, now), state.early_gather.accused.clear())


def _blames_despite_a_general_fault(installed):
    return lambda state, *args: (setattr(state, "general_fault", False), installed(state, *args))


RULES = {
    the_first_fault_is_free: _patched(Quarantine, "fault", _holds_at_once),
    clean_restarts_are_no_faults: _patched(
        exclusion,
        "installed",
        lambda real: lambda state, nodes, _, now: real(state, nodes, {} if 5 in nodes else {5: 0}, now),
    ),
    a_repeated_fault_is_held_by_all_and_for_its_hold_down: _patched(quarantine, "FIRST_HOLD", lambda _: 1.0),
    the_hold_down_grows_with_each_relapse_up_to_its_limit: _does_nothing(Quarantine, "reported"),
    faults_are_forgotten: _does_nothing(Quarantine, "_expired", False),
    a_few_short_outages_evict_nobody: _patched(quarantine, "STALL_BUDGET", lambda _: 0.0),
    an_evicted_node_has_given_up_its_ring_before_the_others_form_theirs: _patched(exclusion, "begin_gather", _does_not_wait),
    a_node_is_not_readmitted_without_full_size_packets: _does_nothing(health, "_full_size", 100),
    a_fenced_node_rejoins_promptly_but_a_reboot_loop_does_not: _patched(
        Quarantine, "reported", lambda real: lambda self, report, now: real(self, report._replace(uptime=1e6), now)
    ),
    a_needed_vote_is_admitted_without_an_inquorate_ring_in_between: _patched(
        Quarantine, "review", lambda real: lambda *args: real(*args)[:0]
    ),
    a_node_with_half_of_the_votes_is_never_held: _does_nothing(Majority, "held_by", True),
    a_fault_that_hits_everyone_is_nobodys: _patched(exclusion, "installed", _blames_despite_a_general_fault),
    a_restarted_member_adopts_the_hold: _does_nothing(Quarantine, "adopt"),
    any_node_can_release_for_all: _does_nothing(HealthCheck, "healthy", 0.0),
    one_member_without_hold_downs_turns_them_off: _patched(
        Quarantine, "installed", lambda real: lambda self, nodes, departed, _, now: real(self, nodes, departed, True, now)
    ),
}


@pytest.mark.parametrize("rule", [*RULES, a_waiting_safe_message_falls_under_the_stall_limit], ids=lambda rule: rule.__name__)
def test_rule(rule):
    rule()


@pytest.mark.extensive
@pytest.mark.parametrize("rule", RULES, ids=lambda rule: rule.__name__)
def test_a_defect_breaks_the_rule(rule, monkeypatch):
    RULES[rule](monkeypatch)
    with pytest.raises(AssertionError):
        rule()


@pytest.mark.extensive
@pytest.mark.parametrize("seed", [158, 313, *series(range(1, 9), 0, in_ci=2)])
def test_the_rules_hold_in_a_generated_run(seed):
    assert sick_nodes.played(seed).broken == {}


def _ignores_the_limit(reported):
    def defect(self, report, now):
        self.longest_hold = 1000.0
        reported(self, report, now)

    return defect


PROPERTIES = {
    "only_repeated_harm_is_held": (2, _patched(Quarantine, "fault", _holds_at_once)),
    "hold_downs_are_bounded": (2, _patched(Quarantine, "reported", _ignores_the_limit)),
    "holds_cost_no_quorum": (2, _does_nothing(Majority, "held_by", True)),
    "members_agree": (9, _does_nothing(Quarantine, "adopt")),
    "readmission_needs_evidence": (4, _does_nothing(health, "_full_size", 100)),
    "repaired_nodes_return": (4, _does_nothing(Quarantine, "reported")),
}
"""For each property, a seed on which a defect breaks it."""


@pytest.mark.extensive
@pytest.mark.parametrize("name", PROPERTIES)
def test_a_defect_breaks_the_property(name, monkeypatch):
    seed, defect = PROPERTIES[name]
    defect(monkeypatch)
    assert name in sick_nodes.played(seed).broken


@pytest.mark.extensive
@pytest.mark.parametrize("sickness", SICKNESSES, ids=str)
def test_a_sick_node_stalls_the_ring_at_most_twice_and_is_back_within_two_minutes(sickness):
    outcome = VotingRing.form(3).suffer(sickness, 3, max(60.0, 3 * (sickness.down + sickness.up)), period=2.0)
    assert outcome.stalls <= 2
    assert outcome.back_after < 120.0


def test_a_held_node_names_the_member_whose_large_packets_it_misses():
    ring, lines = holding(), []
    ring.cluster.network.limit_size(3, 5, 500)
    node = ring.cluster.nodes[5]
    node.ring_event = lambda output, now, real=node.ring_event: (lines.append(output), real(output, now))
    ring.cluster.run(10.0)
    assert {line.fields["peer"] for line in lines if getattr(line, "name", "") == "health_check_blocked"} == {3}


def test_a_node_that_crashed_and_was_then_fenced_rejoins_promptly():
    ring = VotingRing.form(3)
    inject(ring, crash, [3], 1.0)
    inject(ring, reboot, [3], up=PROMPTLY)
    assert members(ring) == (1, 2, 3)


def test_a_repaired_end_of_a_broken_pair_is_admitted_when_its_vote_is_needed():
    ring = VotingRing.form(3)
    inject(ring, outage, [3])
    inject(ring, deafness, [3], 12.0, 3.0)
    for record in (ring.ring(node)._state.quarantine.records[3] for node in (1, 2)):
        record.cause = Cause.UNREACHABLE
    ring.cluster.nodes[1].leave()
    assert ring.cluster.run_until(lambda: members(ring, 2) != (1, 2), ROUND)
    assert members(ring, 2) == (2, 3)


def test_a_member_that_is_not_heard_does_not_keep_its_quorum_while_it_waits_for_a_held_node():
    ring = holding(3)
    for other in (2, 3):
        ring.cluster.network.cut(1, other)
    assert ring.cluster.run_until(lambda: members(ring, 2) == (2, 3), 2 * ROUND)
    assert ring.cluster.run_until(lambda: members(ring) == (1,), 0.6)


def test_a_held_node_that_returns_without_the_quarantine_is_admitted():
    downgraded = []
    ring = holding(3, prepare=lambda core: downgraded and core.set_parameters(derive(SHORT_TIMERS | {"quarantine": 0}, 3)))
    downgraded.append(True)
    inject(ring, reboot, [3], 1.0, 15.0)
    assert members(ring) == (1, 2, 3)


def test_a_node_whose_large_frames_reach_nobody_does_not_stall_recovery_for_ever():
    ring = VotingRing.form(3)
    outbound_blackhole(ring.cluster, 3, True)
    ring.send(3, 1200)
    ring.cluster.run(0.1)
    assert ring.cluster.run_until(ring.send(2, 100), 3 * ROUND)


@pytest.mark.extensive
@pytest.mark.parametrize("inbound", [True, False], ids=["receive", "send"])
@pytest.mark.parametrize("sick", [1, 2, 5])
def test_a_node_that_cannot_pass_the_commit_token_is_held(sick, inbound):
    ring = VotingRing.form(5)
    healthy = tuple(node for node in ALL if node != sick)
    for other in healthy:
        ring.cluster.network.limit_size(*((other, sick) if inbound else (sick, other)), 150)  # Joins and tokens are smaller.
    ring.ring(3).force_gather(ring.cluster.kernel.now)
    ring.cluster.nodes[3].step()
    assert ring.cluster.run_until(lambda: members(ring, 3) == healthy, 6 * ROUND)
    formed = ring.ring(3).ring_id
    ring.cluster.run(10.0)
    assert (ring.ring(3).ring_id, held(ring, 3)) == (formed, [sick])


def test_a_late_commit_token_causes_no_padded_beacons_that_could_congest_a_slow_link():
    ring = VotingRing.form(5)
    ring.ring(3).force_gather(ring.cluster.kernel.now)
    ring.cluster.nodes[3].step()
    ring.cluster.kernel.run_until(ring.cluster.kernel.now + 0.0005)
    inject(ring, pause, [5], 0.9, 0.0)
    roll_call = ring.ring(1)._state.roll_call
    assert roll_call.until > ring.cluster.kernel.now
    assert roll_call.beacon(ALL, ring.cluster.kernel.now).token_size == 0


@pytest.mark.extensive
def test_a_node_whose_large_packets_are_lost_in_both_directions_is_held():
    ring = VotingRing.form(3)
    ring.cluster.network.conditions = replace(ring.cluster.network.conditions, delay=0.005)
    blackhole(ring.cluster, 3, True)
    outbound_blackhole(ring.cluster, 3, True)
    for _ in range(15):
        for node in (1, 2, 3):
            ring.send(node, 1200)
        ring.cluster.run(2.0)
    assert (members(ring), held(ring)) == ((1, 2), [3])


@pytest.mark.extensive
def test_a_node_whose_retransmits_are_lost_does_not_get_its_predecessor_blamed():
    ring = VotingRing.form(3)
    network = ring.cluster.network
    network.conditions = replace(network.conditions, delay=0.005)
    outbound_blackhole(ring.cluster, 3, True)
    network.limit_size(1, 2, 500)
    delivered = ring.send(1, 1200, Queue.SAFE)
    ring.cluster.run(0.3)
    network.lift_size_limit(1, 2, 500)
    assert ring.cluster.run_until(delivered, ROUND)
    assert members(ring) == (1, 2, 3)


@pytest.mark.extensive
@pytest.mark.parametrize("fault", [pause, outage])
@pytest.mark.parametrize(("down", "up"), [(0.8, 1.2), (0.9, 1.2), (1.0, 1.0)])
def test_frequent_interruptions_within_the_token_timeout_are_not_taken_for_packet_loss(fault, down, up):
    ring = VotingRing.form(3)
    for _ in range(8):
        ring.send(1, 100)
        inject(ring, fault, [3], down, up)
        assert (members(ring), held(ring)) == ((1, 2, 3), [])


def test_a_delayed_report_is_not_taken_for_a_restart():
    ring = VotingRing.form(3)
    ring.cluster.network.conditions = replace(ring.cluster.network.conditions, delay=0.08)
    for _ in range(2):
        inject(ring, outage, [3], 7.0, 8.0)
    assert not ring.ring(1)._state.quarantine.records[3].restarted


@pytest.mark.extensive
def test_a_node_whose_loss_the_ring_copes_with_is_not_evicted():
    ring = VotingRing.form(5)
    ring.cluster.network.host_loss[5] = 0.3
    for _ in range(60):
        ring.send(2, 100)
        ring.cluster.run(0.5)
        assert members(ring) == ALL


@pytest.mark.extensive
def test_short_pauses_are_tolerated_only_for_ten_seconds_in_total():
    ring = VotingRing.form(3)
    assert ring.suffer(Sickness(pause, 3.0, 3.0), 3, 42.0).stalls == 4
