"""The search measures what users feel, confirms only lasting differences, and finds planted defects."""

import pytest

from corosyncd.knet import loss_meter
from corosyncd.knet.downtime import Downtime
from corosyncd.knet.loss_meter import LossMeter
from corosyncd.totem.events import GatherReason
from corosyncd.totem.protections.quarantine.detectors import loss as loss_detector
from corosyncd.totem.protections.view import Regather
from corosyncd.totem.srp.gather import regather
from corosyncsim.checkers.quorum import Belief
from corosyncsim.checkers.spare_node import BYSTANDERS, ONE_EVICTION
from corosyncsim.checkers.violation import Violation
from corosyncsim.plan import faults
from devtools.simulator import search_command
from devtools.simulator.__main__ import main
from devtools.simulator.plans.sick_plans import KINDS
from devtools.simulator.scenarios.comparison import commands_of, world_of
from devtools.simulator.scenarios.scenario import BadScenario, blocks, command
from devtools.simulator.scenarios.scenario_runner import perform
from devtools.simulator.search import verdict
from devtools.simulator.search.false_evictions import LIGHT_LOSS, LONGER_TOKEN, check_light_loss
from devtools.simulator.search.impact import Impact, Observed, healthy_nodes, impact_of
from devtools.simulator.search.silence import BACKING_OFF
from devtools.simulator.search.trial import BASELINE, DEFAULTS, NO_EXTENSIONS, Trial, cluster_for, measure, run_trial
from devtools.simulator.search.verdict import Comparison, worse
from devtools.simulator.search.worlds import HOST_FAULTS, draw_world

TIMEOUTS = 8.0


def world(*lines, cluster="links=1", seconds=40):
    first = f"cluster token=3650ms delay=0.2ms services=yes {cluster}"
    return world_of([command(line) for line in (first, *lines, f"compare for={seconds}s period=1s")])


def belief(node, begins, ends, members, quorate=True):
    return Belief(node, begins, ends, quorate, (min(members), begins), frozenset(members))


@pytest.mark.parametrize(("cuts", "seconds"), [(["cut 1 3"], 20), (["cut 1 2", "cut 2 3"], 5)])
def test_without_a_healthy_node_the_one_that_keeps_quorum_longest_counts(cuts, seconds):
    plan = world(*cuts).plan
    beliefs = [belief(node, 10, 10 + lost, (node,), quorate=False) for node, lost in {1: 5, 2: 20, 3: 8}.items()]
    assert impact_of(Observed(beliefs, {1: [], 2: [], 3: []}), plan, healthy_nodes(plan)).inquorate == seconds


def test_impact_of_an_eviction():
    plan = world("@2s loss 3 percent=60").plan
    beliefs = [belief(node, 0, 10, (1, 2, 3)) for node in (1, 2)] + [belief(node, 10, 40, (1, 2)) for node in (1, 2)]
    beliefs += [belief(3, 0, 13, (1, 2, 3)), belief(3, 13, 40, (3,), quorate=False)]
    waits = {1: [(0, 0.9), (2, 10), (20, 22)], 2: [(3, 10)], 3: [(2, 30)]}
    expected = Impact(evictions=1, two_quorums=3, stall=8, stalled=10, starved=11, useless=8, excused=1)
    assert impact_of(Observed(beliefs, waits), plan, healthy_nodes(plan)) == expected


@pytest.mark.parametrize(
    ("line", "seconds"),
    [
        ("isolate 3", 30),
        ("pause 3", 30),
        ("pause-a-machine 2", 30),
        ("pause-a-machine 3", 0),
        ("pause-a-machine 3 for=15s", 25),
        ("pause-a-machine 3 for=15s every=20s", 10),
    ],
)
def test_quorum_counts_only_while_the_machine_runs(line, seconds):
    plan = world(line).plan
    beliefs = [belief(1, 10, 40, (1, 2)), belief(3, 0, 40, (1, 2, 3))]
    assert impact_of(Observed(beliefs, {1: []}), plan, {1}).two_quorums == seconds


def test_time_without_quorum_is_a_stall_and_harms_a_healthy_node():
    plan = world("crash 3").plan
    beliefs = [belief(1, 0, 5, (1, 2, 3)), belief(1, 5, 9, (1,), quorate=False), belief(1, 9, 40, (1, 2))]
    impact = impact_of(Observed(beliefs, {1: [(3, 6)], 2: []}), plan, healthy_nodes(plan))
    assert impact == Impact(harmed=1, inquorate=4, stall=6, stalled=6, starved=2)


@pytest.mark.parametrize(
    ("links", "line", "seconds"),
    [
        (1, "@10s loss 3 percent=25", 30),
        (1, "loss 3 percent=24", 0),
        (1, "loss 3 percent=90 for=5s", 5),
        (1, "loss 3 percent=90 peers=1", 0),
        (1, "isolate 3 for=3s every=4s", 40),
        (1, "isolate 3 for=2s every=4s", 0),
        (2, "loss 3 percent=90", 40),
        (2, "loss 3 percent=90 link=0", 0),
        (2, "loss 3 percent=90 link=0 for=30s; @10s loss 3 percent=90 link=1", 20),
        (1, "loss 3 percent=90 peers=1,2", 40),
    ],
)
def test_when_a_port_is_useless(links, line, seconds):
    plan = world(*line.split("; "), cluster=f"links={links}").plan
    assert impact_of(Observed([belief(1, 0, 50, (1, 2, 3))], {1: []}), plan, {1}).useless == seconds


@pytest.mark.parametrize(
    ("links", "line", "excused"),
    [
        (1, "loss 3 percent=25", 1),
        (1, "loss 3 percent=6", 0),
        (1, "loss 2 percent=60", 0),
        (1, "@20s loss 3 percent=60", 0),
        (1, "loss 1 percent=60 peers=3", 1),
        (1, "isolate 3 for=3s every=4s", 1),
        (1, "isolate 3 for=2s every=4s", 0),
        (1, "size-limit 3 bytes=500", 1),
        (1, "cut 1 3", 1),
        (1, "slow 3 each=20ms", 0),
        (1, "rate-limit 3 per_second=30", 0),
        (2, "loss 3 percent=60 link=0", 0),
    ],
)
def test_only_a_useless_port_excuses_an_eviction(links, line, excused):
    beliefs = [belief(1, 0, 10, (1, 2, 3)), belief(1, 10, 40, (1, 2))]
    impact = impact_of(Observed(beliefs, {1: []}), world(line, cluster=f"links={links}").plan, {1})
    assert (impact.evictions, impact.excused) == (1, excused)


@pytest.mark.parametrize(
    ("line", "healthy"),
    [
        ("slow 3 each=1ms", {1, 2}),
        ("delay 3 by=1ms", {1, 2, 3}),
        ("cut 1 3", {2}),
        ("half-heard 3 peers=2 after=1s", {2}),
        ("half-heard 3", {1, 2}),
        ("loss percent=5", {1, 2, 3}),
    ],
)
def test_who_is_healthy(line, healthy):
    assert healthy_nodes(world(line).plan) == healthy


@pytest.mark.parametrize(
    ("ours", "theirs", "figures"),
    [
        (Impact(stall=12), Impact(stall=8), set()),
        (Impact(stall=12.1), Impact(stall=8), {"stall"}),
        (Impact(harmed=1), Impact(stalled=40), {"harmed"}),
        (Impact(evictions=1), Impact(stalled=40), {"evictions"}),
        (Impact(evictions=1, excused=1), Impact(stalled=7), {"evictions"}),
        (Impact(evictions=1, excused=1), Impact(stalled=8), set()),
        (Impact(evictions=1, excused=1), Impact(useless=8), set()),
        (Impact(evictions=2, excused=1), Impact(stalled=40), {"evictions"}),
        (Impact(evictions=2, excused=2), Impact(stalled=40), set()),
        (Impact(starved=30), Impact(starved=8, stalled=40), set()),
        (Impact(starved=30), Impact(starved=8, stalled=10), {"starved"}),
        (Impact(back=9), Impact(), set()),
        (Impact(back=14), Impact(back=3), {"back"}),
        (Impact(packets=200), Impact(packets=10), {"packets"}),
        (Impact(packets=200), Impact(stalled=20), set()),
    ],
)
def test_what_is_worse(ours, theirs, figures):
    assert worse(ours, theirs, TIMEOUTS) == figures


def test_a_crash_excuses_only_one_eviction():
    beliefs = [belief(1, 10 * turn, 10 * turn + 10, (1, 2) if turn % 2 else (1, 2, 3)) for turn in range(4)]
    assert impact_of(Observed(beliefs, {1: []}), world("crash 3 for=1s").plan, {1}).evictions == 1


def script(monkeypatch, outcome):
    """Replace the runs by ``outcome(world, variant, run)``."""
    monkeypatch.setattr(verdict, "run_trial", lambda world, variant, seed: outcome(world, variant, seed - world.plan.seed))


def stalling(seconds):
    return Trial(Impact(stall=seconds), (), 1.0)


@pytest.mark.parametrize(
    ("runs", "confirmed"),
    [("WWWWW", True), ("W=WW=WW", True), ("W==", False), ("WWWBW", False), ("WW=W===", False), ("=", False)],
)
def test_harm_is_confirmed_only_if_it_recurs(monkeypatch, runs, confirmed):
    script(monkeypatch, lambda _, variant, run: stalling(30 * (runs[run] == ("B" if variant is BASELINE else "W"))))
    assert Comparison(world("crash 3")).verdict().harms == ({"stall": "stall 30 against 0"} if confirmed else {})


@pytest.mark.parametrize(("excused", "gains"), [(0, set()), (1, {"stall", "stalled"})])
def test_false_eviction_is_no_gain(monkeypatch, excused, gains):
    ours, theirs = Impact(evictions=1, excused=excused), Impact(stall=30, stalled=30)
    script(monkeypatch, lambda _, variant, run: Trial(theirs if variant is BASELINE else ours, (), 1.0))
    assert Comparison(world("loss 3 percent=30")).verdict().gains - {"starved"} == gains


def test_missed_goal_is_a_harm_even_if_the_baseline_misses_it_too(monkeypatch):
    script(monkeypatch, lambda *_: Trial(Impact(), (Violation(32, BYSTANDERS.name, 1, 0.0, ""),), 1.0))
    comparison = Comparison(world("crash 3"))
    assert list(comparison.verdict().harms.values()) == ['"healthy nodes stay" missed in 5 of 5 runs, against 5']
    assert comparison.cause(BYSTANDERS.name) == "turning off the extensions does not cure it"


@pytest.mark.parametrize(("cured", "named"), [(any, "loss_adaptation or quarantine"), (all, "loss_adaptation and quarantine")])
def test_search_shrinks_a_world_and_names_the_cause(monkeypatch, capsys, cured, named):
    def outcome(world, variant, _run):
        off = variant is BASELINE or cured(name in variant.settings for name in ("quarantine", "loss_adaptation"))
        return stalling(30 * (not off and any(fault.kind == faults.LOSS for fault in world.plan.faults)))

    found = world(
        "delay 1 by=5ms", "loss 2 percent=40 burst=1s link=1", cluster="nodes=1,2,3,4,5 links=2 loss=0.02 votes=1,2,1,1,1"
    )
    script(monkeypatch, outcome)
    monkeypatch.setattr(search_command, "draw_world", lambda seed: found if seed == 2 else world("crash 3"))
    assert main(["search", "--seeds", "1-3"]) == 1
    reported, scenario, summary = capsys.readouterr().out.split("\n\n")
    assert reported.startswith("world 2: stall 30 against 0\n")
    assert scenario.splitlines()[0] == f'# World 1, shrunk for "stall": turning off {named} cures it.'
    assert world_of(blocks(scenario)[0].commands()) == world("loss 2 percent=40")
    assert summary.endswith("HARM in 1 worlds: 1 × stall\n")


def test_world_that_cannot_be_judged_fails_the_search(monkeypatch, capsys):
    script(monkeypatch, lambda *_: 1 / 0)
    assert main(["search", "--seeds", "4"]) == 1
    assert "NOT CHECKED: world 4" in capsys.readouterr().out


@pytest.mark.extensive
def test_worlds_vary_and_can_be_written_as_scenarios():
    worlds = [draw_world(seed) for seed in range(1, 301)]
    assert [world_of([command(str(line)) for line in commands_of(each)]) for each in worlds] == worlds
    plans = [each.plan for each in worlds]
    assert {fault.kind for plan in plans for fault in plan.faults} == {*KINDS, *HOST_FAULTS, faults.MULTICAST_OUTAGE}
    assert {(plan.knet and plan.knet.links, plan.multicast) for plan in plans} == {
        (1, False),
        (2, False),
        (None, False),
        (None, True),
    }
    for part, names in (("conditions", ("far", "loss", "arp")), ("services", ("votes", "device"))):
        for name in names:
            assert {bool(getattr(getattr(plan, part), name)) for plan in plans} == {False, True}
    schedules = [[(fault.kind, fault.number) for fault in plan.faults] for plan in plans]
    assert any((faults.ISOLATE, faults.NO_CARRIER) in each for each in schedules)
    assert [(faults.MACHINE_PAUSE, 0), (faults.ISOLATE, 0)] in schedules
    assert any(each.plan.faults[-1].time > 2.1 * each.timeouts for each in worlds)


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("compare for=1s", "only a cluster command and faults"),
        ("cluster services=yes\nform\ncompare for=1s", "only a cluster command and faults"),
        ("cluster\ncompare for=1s", "services=yes"),
        ("cluster services=yes links=1 encrypted=yes\ncompare for=1s", "encryption"),
        ("cluster services=yes\ncompare", "expected for="),
        ("cluster services=yes\n@2s crash 1\ncompare for=1s", "before the end"),
    ],
)
def test_wrong_comparison_is_refused(text, why):
    with pytest.raises(BadScenario, match=why):
        perform(text)


# Real runs


def accuses_a_healthy_node(cluster):
    """Node 1 fails node 2 instead of the node that has fallen silent."""
    node = cluster.nodes[1]
    if cluster.recorder.history.faults and not node.core.rotating and len(node.core.members) == len(cluster.nodes):
        regather(node.core._state, Regather(GatherReason.STANDSTILL, (2,)), node.now())
        node.step()
    else:
        cluster.kernel.after(1.0, accuses_a_healthy_node, cluster)


def forgets_the_quarantine(cluster):
    """Every node forgets its measurements, and releases node 3 whatever its health."""
    for node in cluster.nodes.values():
        for host in node.links.knet.hosts.values():
            link = host.links[0]
            round_trip, link.loss = link.loss.round_trip, LossMeter()
            link.loss.round_trip = round_trip
        node.core.release(3, node.now())
        node.step()
    cluster.kernel.after(20.0, forgets_the_quarantine, cluster)


def keeps_pinging(cluster):
    """Node 1 pings node 3 at the full rate of the loss meter, whether or not it answers."""
    if (node := cluster.nodes[1]).links:
        node.links.knet._ping(node.links.knet.hosts[3].links[0], node.now(), timed=True)
    cluster.kernel.after(0.05, keeps_pinging, cluster)


GOALS = {
    BACKING_OFF: (world("loss 3 percent=40 for=5s", "@5s isolate 3", seconds=25), keeps_pinging),
    BYSTANDERS: (world("isolate 3", cluster="nodes=1,2,3,4,5 links=1", seconds=15), accuses_a_healthy_node),
    ONE_EVICTION: (world("loss 3 percent=30", seconds=70), forgets_the_quarantine),
}


@pytest.mark.extensive
@pytest.mark.parametrize("goal", GOALS, ids=lambda goal: goal.name)
def test_goal_catches_its_defect_and_holds_without_it(goal):
    sick, defect = GOALS[goal]
    assert run_trial(sick, DEFAULTS, 1).missed == ()
    planted = run_trial(sick, DEFAULTS, 1, lambda cluster: cluster.kernel.after(5.0, defect, cluster))
    assert goal.number in {violation.number for violation in planted.missed}


def takes_light_loss_for_heavy(monkeypatch):
    monkeypatch.setattr(loss_meter, "HEAVY_SHARE", 0.047)
    monkeypatch.setattr(loss_detector, "WORSE_SHARE", 0.03)
    monkeypatch.setattr(loss_detector, "CLEAN_SHARE", 0.01)
    monkeypatch.setattr(Downtime, "is_scattered", lambda *_: True)


def counts_outages(monkeypatch):
    """Three outages within twice the timeouts convict a link, however short they are."""
    monkeypatch.setattr(Downtime, "is_flapping", lambda self, _timeouts: len(self._gaps) >= 3)
    monkeypatch.setattr(loss_detector, "WORSE_SHARE", 0.1)


@pytest.mark.extensive
@pytest.mark.pure
@pytest.mark.parametrize(
    ("goal", "sick", "plant"),
    [
        (LIGHT_LOSS, world("loss 3 percent=6", seconds=25), takes_light_loss_for_heavy),
        (LONGER_TOKEN, world("isolate 3 for=4s every=10s", cluster="links=1 token=10s", seconds=45), counts_outages),
    ],
    ids=["light loss", "longer token"],
)
def test_false_eviction_is_confirmed_and_does_not_occur_without_its_defect(monkeypatch, goal, sick, plant):
    assert not Comparison(sick).shows(goal.name)
    plant(monkeypatch)
    assert Comparison(sick).shows(goal.name)


@pytest.mark.parametrize(
    ("cluster", "line", "missed"),
    [
        ("links=1", "loss 3 percent=10; delay 2 by=20ms", True),
        ("links=1", "loss percent=10", True),
        ("links=1", "loss 3 percent=11", False),
        ("links=1", "loss 3 percent=6; loss 2 percent=6", False),
        ("links=1", "loss 3 percent=5; crash 2", False),
        ("", "loss 3 percent=5", False),
    ],
)
def test_which_loss_is_light(cluster, line, missed):
    assert bool(list(check_light_loss(world(*line.split("; "), cluster=cluster).plan, [(9.0, 3)]))) is missed


@pytest.mark.extensive
@pytest.mark.parametrize(
    ("cluster", "line"),
    [
        ("links=1 votes=1,1,2", "isolate 3"),
        ("links=1", "host-down 3 for=10s every=20s"),
        ("links=1", "crash 3 for=1s; @8s isolate 3"),
    ],
    ids=["its vote is needed", "each reboot is a sickness of its own", "and so is a crash"],
)
def test_goals_excuse_what_nobody_can_prevent(cluster, line):
    trial = run_trial(world(*line.split("; "), cluster=cluster), DEFAULTS, 1)
    assert trial.impact.stalled > 7
    assert trial.missed == ()


@pytest.mark.extensive
def test_baseline_waits_for_its_pongs_where_corosyncd_without_extensions_does_not():
    crashed = world("crash 3", seconds=12)
    baseline, ours = (sum(run_trial(crashed, each, seed).impact.back for seed in range(8)) for each in (BASELINE, NO_EXTENSIONS))
    assert ours < baseline


@pytest.mark.extensive
def test_run_is_the_same_with_the_per_packet_checkers():
    lossy = world("loss 3 percent=30", seconds=5)
    checked = cluster_for(lossy, DEFAULTS, 1, frames=True)
    assert measure(lossy, checked) == run_trial(lossy, DEFAULTS, 1)
    assert checked.recorder.rules.tokens > 100


@pytest.mark.extensive
def test_sample_of_worlds_has_no_harm(capsys):
    assert main(["search", "--seeds", "3-10", "--no-shrink"]) == 0
    assert capsys.readouterr().out.endswith("no harm confirmed\n")
