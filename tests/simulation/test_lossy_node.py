"""A node that loses few packets stays, and one that loses many leaves once. With knet, votequorum and the default timers."""

from dataclasses import replace
from statistics import mean
from typing import NamedTuple

import pytest

from corosyncd.ping_loss import Loss
from corosyncd.totem.events import GatherReason
from corosyncd.totem.protections.quarantine.wire import FAILING, Report, encode
from corosyncd.totem.protections.view import Cause, Regather
from corosyncd.totem.srp.gather import regather
from corosyncd.totem.wire import Reason, encode_memb_join, memb_join
from corosyncsim.checkers.spare_node import evictions, harmed, split
from corosyncsim.plan.faults import RATE_LIMIT
from corosyncsim.plan.options import Options
from corosyncsim.run import violations_of
from devtools.simulator.plans.sick_plans import HEAVY_LOSS, OUTAGE, PAUSE
from devtools.simulator.scenarios.comparison import world_of
from devtools.simulator.scenarios.scenario import command
from devtools.simulator.search.impact import impact_of
from devtools.simulator.search.probed import ProbedCluster
from devtools.simulator.search.trial import BASELINE, DEFAULTS, run_trial
from tests.support.series import series

pytestmark = pytest.mark.extensive

TIMEOUTS = 3.65 + 4.38
HOLD = 0.7
"""Seconds by which an idle ring's last token can precede the fault."""


def loss_at(node, percent, direction="both", burst=0.0):
    return replace(HEAVY_LOSS, nodes=(node,), number=percent, link=0, direction=direction, seconds=burst)


class Effect(NamedTuple):
    longest_stall: float
    delivering: float
    harmed: tuple[int, ...]
    evictions: list[float]


def effect(loaded, lossy):
    """The effect so far on the nodes that are not lossy."""
    cluster, observed = loaded.cluster, loaded.observed()
    healthy = cluster.nodes.keys() - lossy
    impact = impact_of(observed, cluster.plan, healthy)
    victims = harmed(observed.beliefs, healthy) | split(cluster.recorder.history, healthy, loaded.began)
    evicted = [time for time, node in evictions(observed.beliefs) if node in lossy]
    return Effect(impact.stall, 1 - impact.stalled / (cluster.kernel.now - loaded.began), tuple(victims), evicted)


def losing(*losses, seconds, nodes=3, **options):
    loaded = ProbedCluster.on_lan(nodes, {}, **options)
    for loss in losses:
        loaded.strike(loss)
    loaded.cluster.run(seconds)
    return loaded


def lose(loaded, loss):
    """Replace the loss so far."""
    loaded.injector.heal()
    loaded.strike(loss)


def held(loaded, node=2):
    records = loaded.cluster.nodes[node].core.quarantined(loaded.cluster.kernel.now)
    return {record.node: record.cause for record in records if record.held}


def ever_quarantined(loaded):
    notes = loaded.cluster.recorder.history.notes
    return {int(note.text.split("Node ")[1].split()[0]) for note in notes if "is quarantined (cause" in note.text}


def carried(loaded, node=2):
    return set(loaded.cluster.nodes[node].links.knet._watch._watch.carried)


def warnings(loaded, text):
    """The nodes that have logged this text."""
    return {int(note.who.split(".")[0]) for note in loaded.cluster.recorder.history.notes if text in note.text}


@pytest.mark.parametrize("seconds", [120, pytest.param(3600, marks=pytest.mark.exhaustive)])
@pytest.mark.parametrize("loss", [loss_at(3, 10), loss_at(1, 18, "inbound")], ids=str)
def test_node_that_loses_few_packets_stays(loss, seconds):
    loaded = losing(loss, seconds=seconds)
    impact = effect(loaded, loss.nodes)
    assert (impact.harmed, impact.evictions, violations_of(loaded.cluster)) == ((), [], ())
    assert impact.delivering > 0.98


@pytest.mark.parametrize("seed", series(range(1, 11), in_ci=2))
@pytest.mark.parametrize("percent", [15, 18])
def test_node_between_the_limits_leaves_at_most_once(percent, seed):
    impact = effect(losing(loss_at(3, percent), seconds=90, seed=seed), [3])
    assert (impact.harmed, len(impact.evictions) <= 1) == ((), True)


@pytest.mark.parametrize(
    ("nodes", "loss"),
    [
        *((3, loss) for loss in (loss_at(3, 25), loss_at(1, 40), loss_at(3, 60), loss_at(3, 80))),
        *((3, loss) for loss in (loss_at(1, 70, "inbound"), loss_at(3, 60, "outbound"), loss_at(3, 80, burst=0.1))),
        (4, loss_at(3, 50)),
    ],
    ids=str,
)
def test_node_that_loses_many_packets_leaves_once_and_returns_after_the_repair(nodes, loss):
    loaded = losing(loss, seconds=45, nodes=nodes)
    impact, timers = effect(loaded, loss.nodes), loaded.cluster.parameters
    timeouts = timers.token + timers.consensus
    (evicted_at,) = impact.evictions
    assert timeouts - HOLD < evicted_at < 2 * timeouts
    assert impact.longest_stall < 1.25 * timeouts
    assert (impact.harmed, held(loaded)) == ((), {loss.nodes[0]: Cause.LOSSY})
    assert (loaded.is_reported(*loss.nodes), loaded.is_reported(2)) == (True, False)
    assert loaded.heal() < 1.25 * timeouts
    assert not loaded.is_reported(*loss.nodes)
    assert (held(loaded), violations_of(loaded.cluster)) == ({}, ())


@pytest.mark.parametrize("loss", [loss_at(1, 90), loss_at(1, 95, "outbound"), loss_at(3, 93, "inbound")], ids=str)
def test_node_that_loses_nearly_all_packets_costs_as_much_as_a_lost_host(loss):
    loaded = losing(loss, seconds=60)
    impact = effect(loaded, loss.nodes)
    (evicted_at,) = impact.evictions
    assert evicted_at > TIMEOUTS - HOLD
    assert (impact.harmed, impact.longest_stall < 1.5 * TIMEOUTS) == ((), True)
    assert loaded.heal() < 10
    assert (held(loaded), violations_of(loaded.cluster)) == ({}, ())


@pytest.mark.parametrize(("down", "every"), [(4.8, 6.0), (3.0, 4.0), (6.5, 12.0)])
def test_node_with_a_flapping_port_leaves_once(down, every):
    loaded = losing(replace(OUTAGE, nodes=(3,), duration=down, every=every), seconds=60)
    impact = effect(loaded, [3])
    (evicted_at,) = impact.evictions
    assert (impact.harmed, held(loaded), evicted_at > TIMEOUTS) == ((), {3: Cause.LOSSY}, True)
    assert impact.delivering > 1 - 2 * TIMEOUTS / 60


def test_outages_that_are_a_minute_apart_evict_nobody():
    assert effect(losing(replace(OUTAGE, nodes=(3,), duration=6.0, every=60.0), seconds=200), []).harmed == ()


@pytest.mark.parametrize("direction", ["inbound", "outbound"])
@pytest.mark.parametrize("nodes", [3, 5])
def test_measuring_does_not_cause_the_loss_behind_a_rate_limiter(nodes, direction):
    limiter = replace(loss_at(3, 50, direction), kind=RATE_LIMIT)
    assert effect(losing(limiter, seconds=60, nodes=nodes), []).harmed == ()


@pytest.mark.parametrize("seed", range(1, 5))
@pytest.mark.parametrize(("token", "percent", "seconds"), [(3000, 60, 14), (30_000, 40, 110)])
def test_lossy_node_does_not_name_the_peer_that_it_measures_first(token, percent, seconds, seed):
    loaded = ProbedCluster.on_lan(3, {"token": token}, seed=seed)
    lose(loaded, loss_at(3, percent))
    loaded.cluster.run(seconds)
    notes = loaded.cluster.recorder.history.notes
    assert {note.text.split("node ")[1][0] for note in notes if "to or from node" in note.text} == {"3"}


@pytest.mark.parametrize(("nodes", "percent", "seed"), [(3, 84, 2), (3, 84, 5), (3, 84, 53), (3, 87, 24), (5, 86, 3)])
def test_lossy_node_does_not_quarantine_the_peer_that_replies_most(nodes, percent, seed):
    assert ever_quarantined(losing(loss_at(1, percent), seconds=25, nodes=nodes, seed=seed)) == {1}


@pytest.mark.parametrize("seed", [1, 2, 5])
@pytest.mark.parametrize(("delay", "jitter", "percent"), [(0.04, 0.2, 60), (0.02, 3.0, 70)], ids=["longer route", "jitter"])
def test_lossy_node_does_not_take_a_peer_with_late_replies_for_a_clean_one(delay, jitter, percent, seed):
    loaded = losing(seconds=0, seed=seed)
    network = loaded.cluster.network
    network.conditions = replace(network.conditions, jitter=jitter)
    for ends, path in network._paths.items():
        if 1 in ends:
            path.factor = delay / network.conditions.delay
    loaded.cluster.run(3)
    lose(loaded, loss_at(3, percent))
    loaded.cluster.run(30)
    assert (ever_quarantined(loaded) - {3}, effect(loaded, [3]).harmed) == (set(), ())


@pytest.mark.parametrize("percent", [25, 40, 60])
def test_lossy_node_reports_its_own_port_until_the_repair(percent):
    loaded = losing(loss_at(3, percent), seconds=30)
    cluster = loaded.cluster
    assert warnings(loaded, "to or from every other node") == {3}
    assert (3, Cause.LOSSY) in [(each.node, each.cause) for each in cluster.nodes[3].core.quarantined(cluster.kernel.now)]
    loaded.heal()
    cluster.run(TIMEOUTS)
    assert cluster.nodes[3].core.quarantined(cluster.kernel.now) == []


@pytest.mark.parametrize("faults", [[replace(OUTAGE, nodes=(3,), duration=6.0)], [loss_at(3, 10)]], ids=["outage", "10 %"])
def test_healthy_port_is_not_reported(faults):
    assert warnings(losing(*faults, seconds=40), "Check its cable and its switch port") == set()


@pytest.mark.parametrize("seed", range(1, 5))
def test_lossy_node_leaves_before_the_others_continue(seed):
    loaded = losing(loss_at(3, 45), seconds=5, seed=seed)
    nodes = loaded.cluster.nodes
    assert loaded.cluster.run_until(lambda: nodes[1].core.members == (1, 2), 60)
    assert nodes[3].core.members == (3,)


def accused_by_node_4(*cuts):
    """Return five nodes just after node 4 has accused node 3, with these paths cut."""
    cluster = losing(seconds=0, nodes=5).cluster
    for path in cuts:
        cluster.network.cut(*path)
    state = cluster.nodes[4].core._state
    state.protections._suspect_members(state.view(), Cause.LOSSY, [3], cluster.kernel.now)
    regather(state, Regather(GatherReason.STANDSTILL, (3,)), cluster.kernel.now)
    cluster.nodes[4].step()
    return cluster


def continues_without_node_3(cluster, seconds):
    formed = cluster.run_until(lambda: cluster.nodes[4].core.members == (1, 2, 4, 5), seconds)
    assert violations_of(cluster) == ()
    return formed and cluster.nodes[3].core.members == (3,)


MUTE = [(3, other) for other in (1, 2, 4, 5)]


@pytest.mark.parametrize(
    "cuts",
    [[(1, 3), (2, 3), (4, 3)], [(3, 1), (3, 2), (3, 4)]],
    ids=["only node 5 reaches it", "it reaches only node 5"],
)
def test_one_link_is_enough_for_a_lossy_node_to_leave(cuts):
    assert continues_without_node_3(accused_by_node_4(*cuts), 0.3)


def test_forwarded_reports_are_not_counted_as_a_wrong_node_list():
    cluster = accused_by_node_4((3, 4))
    assert continues_without_node_3(cluster, 0.3)
    assert not any(Reason.NODE_LIST in node.core.statistics.dropped for node in cluster.nodes.values())


@pytest.mark.parametrize("seed", [4, 5])
def test_node_that_the_timeouts_have_dropped_soon_gives_up_its_quorum(seed):
    loaded = losing(loss_at(1, 93), seconds=0, nodes=5, seed=seed)
    nodes = loaded.cluster.nodes
    assert loaded.cluster.run_until(lambda: nodes[2].core.members == (2, 3, 4, 5), 20)
    assert loaded.cluster.run_until(lambda: nodes[1].core.members == (1,), 1)


def test_ring_forms_as_soon_as_a_late_report_arrives():
    cluster = accused_by_node_4(*MUTE)
    assert not continues_without_node_3(cluster, 0.3)
    cluster.network.mend(3, 4)
    assert continues_without_node_3(cluster, 0.2)


def test_lossy_node_still_reports_after_a_join_that_predates_its_quarantine():
    cluster = accused_by_node_4(*MUTE)
    join = encode_memb_join(memb_join(sender=5, ring_seq=cluster.nodes[3].core.ring_id.sequence, proc=(1, 2, 3, 4, 5)))
    cluster.run(0.3)
    for other in (1, 2, 4):
        cluster.network.cut(other, 3)
    cluster.nodes[5].send([], 3, join)
    cluster.run(0.3)
    cluster.network.mend(3, 4)
    assert continues_without_node_3(cluster, 2)


def test_lossy_node_leaves_a_large_ring_as_soon():
    loaded = ProbedCluster.on_lan(12, {"token": 3650, "token_coefficient": 0})
    lose(loaded, loss_at(3, 40))
    loaded.cluster.run(2 * TIMEOUTS)
    impact = effect(loaded, [3])
    (evicted_at,) = impact.evictions
    assert (impact.harmed, evicted_at > TIMEOUTS) == ((), True)


def convict(node, lossy):
    """Let a member measure lasting loss to another."""
    node.core.check_losses(lambda watch, now: {lossy: Loss(0.9, 0.9, losing=True, lossy=True)}, node.now())
    node.step()


@pytest.mark.parametrize("accuser", [1, 2])
def test_lossy_node_is_not_accused_while_only_some_members_have_installed_the_ring(accuser):
    loaded = losing(seconds=0)
    cluster, nodes = loaded.cluster, loaded.cluster.nodes
    old = nodes[1].configuration
    nodes[1].force_gather()
    for _ in range(100_000):
        if nodes[2].configuration.ring_id != old.ring_id:
            break
        cluster.run(0.00005)
    assert nodes[1].configuration is old is not None
    lossy = accuser + 1
    convict(nodes[accuser], lossy)
    cluster.run(1)
    assert effect(loaded, [lossy]).harmed == ()
    convict(nodes[accuser], lossy)
    cluster.run(1)
    assert len(effect(loaded, [lossy]).evictions) == 1


@pytest.mark.parametrize("seed", range(3))
@pytest.mark.parametrize("up", [1.2, 2.4])
def test_join_from_a_flapping_node_fails_no_healthy_member(up, seed):
    """A port that regains its carrier sends the join from its outage before any reply to a ping."""
    loaded = losing(replace(OUTAGE, nodes=(3,)), seconds=4.8, seed=seed)
    cluster, returning = loaded.cluster, loaded.cluster.nodes[3]
    loaded.injector.heal()
    cluster.run(up)
    loaded.strike(replace(OUTAGE, nodes=(3,)))
    cluster.run(4.8)
    join = memb_join(sender=3, ring_seq=returning.core.ring_id.sequence, proc=(1, 2, 3), failed=(2,))
    loaded.injector.heal()
    cluster.nodes[1].core.receive(encode_memb_join(join), 0, cluster.nodes[1].now(), 3)
    cluster.nodes[1].step()
    cluster.run(2 * TIMEOUTS)
    assert effect(loaded, [3]).harmed == ()


def test_accusation_does_not_postpone_the_consensus_timeout():
    loaded = losing(replace(OUTAGE, nodes=(3,)), seconds=TIMEOUTS - 2)
    cluster = loaded.cluster
    convict(cluster.nodes[2], 3)
    assert cluster.run_until(lambda: cluster.nodes[1].core.members == (1, 2), 2.2)


@pytest.mark.parametrize("restarting", [2, 3])
def test_node_restarts_while_one_loses_few_packets(restarting):
    cluster = losing(loss_at(3, 10), seconds=8, nodes=5).cluster
    cluster.nodes[restarting].crash()
    cluster.run(3)
    cluster.nodes[restarting].start()
    assert cluster.run_until(lambda: not cluster.still_apart(), 8)


def test_lossy_node_stays_out_after_its_reboot():
    loaded = losing(loss_at(3, 30), seconds=20)
    cluster = loaded.cluster
    cluster.nodes[3].crash()
    cluster.run(40)
    cluster.nodes[3].start()
    assert not cluster.run_until(lambda: 3 in cluster.nodes[1].core.members, 40)
    assert loaded.heal() < 1.25 * TIMEOUTS


def test_two_lossy_nodes_of_five_cost_no_healthy_one():
    impact = effect(losing(loss_at(3, 85), loss_at(4, 85), seconds=40, nodes=5), [3, 4])
    assert (impact.harmed, impact.longest_stall < 2 * 2.2 * 4.95) == ((), True)


def test_two_lossy_nodes_of_five_usually_give_up_their_quorum_within_a_second():
    """The exception is a node that still hears a majority, which it cannot tell from a healthy one's wait."""
    runs = [losing(loss_at(3, 70), loss_at(4, 70), seconds=16, nodes=5, seed=seed) for seed in range(1, 6)]
    impacts = [impact_of(each.observed(), each.cluster.plan, {1, 2, 5}) for each in runs]
    assert {(each.harmed, each.evictions) for each in impacts} == {(0, 2)}
    assert sum(each.two_quorums < 1 for each in impacts) >= 4


def test_node_is_held_and_readmitted_although_the_whole_network_loses_packets():
    loaded = losing(loss_at(3, 85), seconds=0)
    network = loaded.cluster.network
    network.conditions = replace(network.conditions, loss=0.15)
    loaded.cluster.run(30)
    assert (held(loaded), effect(loaded, [3]).harmed) == ({3: Cause.LOSSY}, ())
    assert loaded.heal() < 60  # Without the extensions, this takes longer in every run.


@pytest.mark.parametrize("percent", [60, 85, 100])
def test_burst_of_loss_within_the_timeouts_evicts_nobody(percent):
    loaded = losing(loss_at(3, percent), seconds=6)
    loaded.heal()
    loaded.cluster.run(10)
    assert effect(loaded, []).harmed == ()


@pytest.mark.parametrize(("seconds", "seed"), [(1.0, 1), (1.0, 3), (1.0, 4)])
def test_node_gets_time_to_catch_up_if_its_outage_ends_in_brief_loss(seconds, seed):
    loaded = losing(seconds=0, seed=seed)
    loaded.strike(OUTAGE, 3)
    loaded.cluster.run(6)
    loaded.repair(OUTAGE, 3)
    lose(loaded, loss_at(3, 70))
    loaded.cluster.run(seconds)
    loaded.heal()
    loaded.cluster.run(2)
    assert effect(loaded, []).harmed == ()


@pytest.mark.parametrize("percent", [20, 30])
def test_loss_at_all_nodes_evicts_nobody(percent):
    loaded = losing(*(loss_at(node, percent, "inbound") for node in (1, 2, 3)), seconds=40)
    assert effect(loaded, []).harmed == ()


@pytest.mark.parametrize("percent", [45, 60])
def test_loss_at_all_nodes_that_ends_the_ring_quarantines_nobody(percent):
    assert ever_quarantined(losing(*(loss_at(node, percent, "inbound") for node in (1, 2, 3)), seconds=60)) == set()


def test_starved_node_is_not_lossy():
    loaded = losing(seconds=0)
    for _ in range(12):
        loaded.strike(replace(PAUSE, duration=3.0), 3)
        loaded.cluster.run(3.2)
    assert effect(loaded, []).harmed == ()


def test_node_that_loses_few_packets_is_not_blamed_for_a_lost_host():
    loaded = losing(loss_at(3, 10), seconds=5, nodes=5)
    loaded.strike(OUTAGE, 5)
    loaded.cluster.run(20)
    assert effect(loaded, [5]).harmed == ()


@pytest.mark.parametrize("percent", [85, 92])
def test_lost_host_and_a_lossy_node_share_one_timeout(percent):
    loaded = losing(loss_at(3, 45), seconds=5, nodes=5, seed=4)
    lose(loaded, loss_at(3, percent))
    loaded.strike(OUTAGE, 4)
    loaded.cluster.run(25)
    impact, timers = effect(loaded, [3, 4]), loaded.cluster.parameters
    assert (impact.harmed, violations_of(loaded.cluster)) == ((), ())
    assert impact.longest_stall < 1.5 * (timers.token + timers.consensus)


def test_node_with_a_clean_second_link_stays():
    loaded = losing(loss_at(3, 85), seconds=20, links=2)
    assert (effect(loaded, []).harmed, held(loaded)) == ((), {})


def test_outage_of_the_clean_link_does_not_evict_a_node_whose_other_link_is_lossy():
    loaded = losing(loss_at(3, 50), seconds=20, links=2)
    loaded.strike(replace(OUTAGE, link=1, duration=3.0), 3)
    loaded.cluster.run(10)
    assert effect(loaded, []).harmed == ()


@pytest.mark.parametrize("seed", series(range(1, 21), in_ci=6))
def test_loss_before_the_repair_evicts_nobody_afterwards(seed):
    loaded = losing(loss_at(3, 50), seconds=20, nodes=5, seed=seed)
    loaded.heal()
    loaded.cluster.run(1)
    loaded.strike(replace(OUTAGE, duration=5.0), 4)
    loaded.cluster.run(10)
    impact = effect(loaded, [3])
    assert (impact.harmed, len(impact.evictions)) == ((), 1)


@pytest.mark.parametrize("peers", [(4, 5), (1,)], ids=["its bond", "one path"])
def test_node_that_loses_packets_to_some_peers_does_not_quarantine_them_for_loss(peers):
    loaded = losing(replace(loss_at(3, 50), peers=peers), seconds=40, nodes=5)
    assert warnings(loaded, "Many packets to or from node") == set()


def test_repaired_node_returns_although_a_reload_has_ended_the_measuring():
    loaded = losing(loss_at(3, 40), seconds=20)
    for node in loaded.cluster.nodes.values():
        node.core.set_parameters(replace(node.core.config, loss_adaptation=False, adaptive_retransmit=False))
    assert loaded.heal() < 2 * TIMEOUTS


def test_held_node_is_released_when_its_vote_is_needed():
    loaded = losing(loss_at(3, 60), seconds=30)
    assert held(loaded) == {3: Cause.LOSSY}
    loaded.cluster.nodes[1].leave()
    assert loaded.cluster.run_until(lambda: not held(loaded), 1.0)


def test_lost_reports_do_not_pass_for_a_node_without_the_health_check(monkeypatch):
    loaded = losing(loss_at(3, 65), seconds=15)
    cluster = loaded.cluster
    assert held(loaded) == {3: Cause.LOSSY}
    send = cluster.nodes[3].send
    join = encode_memb_join(memb_join(sender=3, ring_seq=cluster.nodes[3].core.ring_id.sequence, proc=(1, 2, 3)))
    monkeypatch.setattr(cluster.nodes[3], "send", lambda *_: send([join], 0, None))
    assert not cluster.run_until(lambda: not held(loaded), 30)
    loaded.injector.heal()
    assert cluster.run_until(lambda: not held(loaded), 40), "on clean links, it does count as such a node"


def test_operator_can_readmit_a_node_that_still_loses_packets():
    loaded = losing(loss_at(3, 60), seconds=30)
    cluster = loaded.cluster
    lose(loaded, loss_at(3, 25, "outbound"))
    cluster.run(15)
    assert held(loaded) == {3: Cause.LOSSY}
    cluster.nodes[2].core.release(3, cluster.kernel.now)
    assert cluster.run_until(lambda: not cluster.still_apart(), 25)


@pytest.mark.parametrize(
    ("nodes", "options"),
    [(2, Options(two_node=True)), (2, Options(device="ffsplit")), (3, Options(votes=(2,))), (3, Options(last_man_standing=10.0))],
    ids=["two_node", "device", "needed vote", "last_man_standing"],
)
def test_ring_that_cannot_hold_the_node_does_not_carry_it(nodes, options):
    assert 1 not in carried(losing(loss_at(1, 40), seconds=5, nodes=nodes, options=options))


@pytest.mark.parametrize(("percent", "seconds", "longer"), [(40, 30, 5), pytest.param(25, 90, 20, marks=pytest.mark.exhaustive)])
def test_lossy_node_of_two_stays_little_longer_than_on_corosync(percent, seconds, longer):
    cluster = "cluster nodes=1,2 token=3000ms delay=0.2ms services=yes links=1 two_node=yes"
    world = world_of([command(line) for line in (cluster, f"loss 2 percent={percent}", f"compare for={seconds}s")])
    ours, theirs = (mean(run_trial(world, each, seed).impact.useless for seed in range(30)) for each in (DEFAULTS, BASELINE))
    assert ours < theirs + longer


def test_ring_carries_nobody_unless_every_member_takes_part():
    loaded = losing(loss_at(3, 10), seconds=20)
    assert carried(loaded) == {3}
    other = loaded.cluster.nodes[1]
    other.core.set_parameters(replace(other.core.config, stall_recovery=False))
    other.force_gather()
    loaded.cluster.run(TIMEOUTS)
    assert carried(loaded) == set()


def test_property_29_catches_a_node_that_reports_before_it_has_left():
    loaded = losing(seconds=0)
    cluster = loaded.cluster
    state = cluster.nodes[1].core._state
    for other in (1, 2):
        cluster.network.cut(other, 3)
    state.protections._suspect_members(state.view(), Cause.LOSSY, [3], cluster.kernel.now)
    cluster.nodes[1].force_gather()
    cluster.nodes[3].send([encode(Report(3, 1.0, FAILING))], 0, None)
    cluster.run(2)
    assert 29 in {violation.number for violation in violations_of(cluster)}
