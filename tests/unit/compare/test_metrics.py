"""The figures that the comparison derives from the observers' transcripts."""

import pytest

from devtools.campaigns.compare.deliveries import violations
from devtools.campaigns.compare.host import dropped_after
from devtools.campaigns.compare.metrics import Metric, measure
from devtools.campaigns.compare.record import Event, NodeRecord, Record
from devtools.campaigns.compare.scenario import Cluster, Load, Network, Ring, Scenario
from devtools.campaigns.compare.verdict import Difference, Run, differences, excused, findings
from devtools.campaigns.plan import Fault, Kind

RELOAD = Fault(1, Kind.RELOAD, (1,), 0)
CUT = Fault(1, Kind.SPLIT, (3,), 15)
CRASH = Fault(1, Kind.KILL_NODE, (3,), 10)


def events(text):
    return [Event.parse(line.split(), 0) for line in text.split(";") if line]


def node(quorum="", poll="", traffic="", pauses=()):
    return NodeRecord(events(f"-1 view 1 1 2 3;{quorum}"), events(poll), events(traffic), list(pauses))


def record(*nodes):
    return Record(dict(enumerate([*nodes, node(), node(), node()][:3], 1)), 20)


def figure(metric, fault, *nodes, ring=Ring.COROSYNCD):
    return measure(Scenario(1, Cluster((1, 1, 1), (1,)), Network(), Load(), (fault,)), ring, record(*nodes))[metric]


def majority(at):
    return [node(f"{at} view 1 1 2; 17 view 1 1 2 3") for _ in range(2)]


@pytest.mark.parametrize(("gives_up", "seconds"), [("9 view 0 3", 4), ("4 view 0 3", 0), ("7 lost", 2), ("9 view 1 3", 12)])
def test_two_quorums_last_until_the_excluded_node_gives_up(gives_up, seconds):
    assert figure(Metric.TWO_QUORUMS, CUT, *majority(5), node(f"{gives_up}; 17 view 1 1 2 3")) == seconds


@pytest.mark.parametrize(("poll", "seconds"), [("0.9 answered 1 0", 1), ("0.9 answered 1 0; 8 answered 1 0", 4)])
def test_a_hung_node_holds_quorum_while_it_answers_and_after_it_resumes(poll, seconds):
    hung = node("17 view 1 1 2 3", poll, pauses=[(1, 16)])
    assert figure(Metric.TWO_QUORUMS, Fault(1, Kind.PAUSE_NODE, (3,), 15), *majority(5), hung) == seconds


@pytest.mark.parametrize(
    ("ours", "theirs", "counts"),
    [
        pytest.param((9.1, "14 view 0 3"), (13, "14 view 0 3"), False, id="their winner loses a round"),
        pytest.param((9.1, "14 view 0 3"), (16.9, ""), False, id="they never decide"),
        pytest.param((9.1, "14 view 0 3"), (9.1, "10 view 0 3"), True, id="our loser is late"),
        pytest.param((5, "9 view 0 3"), (9.1, "9 view 0 3"), True, id="our winner is early"),
        pytest.param((5, "9 view 0 3"), (13, "13 view 0 3"), True, id="our winner is early and they lose a round"),
        pytest.param((3, "6 view 0 3"), (9.1, "9 view 0 3"), True, id="both our sides are early"),
        pytest.param((9.1, "9.1 view 1 3"), (9.1, "9 view 0 3"), True, id="split brain"),
        pytest.param((9.1, "9.1 view 1 3"), (16.9, ""), True, id="split brain and they never decide"),
    ],
)
def test_longer_overlap_is_excused_only_if_on_time(ours, theirs, counts):
    """The timeouts end at 9.03 s."""
    scenario = Scenario(1, Cluster((1, 1, 1), (1,)), Network(), Load(), (CUT,))
    figures = {
        ring: measure(scenario, ring, record(*majority(decides), node(f"{loser};17 view 1 1 2 3")))
        for ring, (decides, loser) in {Ring.COROSYNCD: ours, Ring.UPSTREAM: theirs}.items()
    }
    assert figures[Ring.COROSYNCD][Metric.TWO_QUORUMS] > figures[Ring.UPSTREAM][Metric.TWO_QUORUMS] + 2
    runs, overlap = [Run(figures)] * 3, Difference(Ring.COROSYNCD, Metric.TWO_QUORUMS)
    assert overlap in differences(runs[0])
    assert (str(overlap) in findings(runs)) == counts
    assert any(line.startswith(str(overlap)) for line in excused(runs)) != counts


def test_an_overlap_that_no_fault_justifies_is_undue():
    assert figure(Metric.UNDUE_OVERLAP, RELOAD, *majority(5), node("9 view 0 3")) == 4


@pytest.mark.parametrize(
    ("first", "returns", "joins", "undue"),
    [
        pytest.param(Kind.RESTART_NODE, "", "1 2", 0, id="it restarts and joins the winner"),
        pytest.param(Kind.RESTART_NODE, "", "2", 3, id="it restarts and claims quorum alone"),
        pytest.param(Kind.RESTART_NODE, "0.8 view 1 1 2 3;", "1 2", 3, id="it had returned and was excluded again"),
        pytest.param(Kind.RELOAD, "", "1 2", 3, id="it was excluded without a reason"),
    ],
)
def test_an_old_quorum_may_predate_the_return_of_a_restarted_node(first, returns, joins, undue):
    faults = (Fault(0.5, first, (2,), 0.1), Fault(2, Kind.SPLIT, (3,), 17))
    nodes = (
        node("1 view 1 1 3; 12 view 1 1 2"),
        node(f"0.5 lost; {returns} 1 view 0 2; 12 view 1 {joins}; 15 view 1 1 2"),
        node("1 view 1 1 3; 15 view 0 3"),
    )
    figures = measure(Scenario(1, Cluster((1, 1, 1), (1,)), Network(), Load(), faults), Ring.COROSYNCD, record(*nodes))
    assert (figures[Metric.TWO_QUORUMS], figures[Metric.UNDUE_OVERLAP]) == (3, undue)


@pytest.mark.parametrize("noticed", [2, 9])
def test_a_quorum_that_counts_an_absent_node_is_none(noticed):
    assert figure(Metric.NO_QUORUM, CUT, *majority(noticed), node("9 view 0 3")) == noticed - 1
    assert figure(Metric.NO_QUORUM, CRASH, *majority(noticed), node("1 lost; 12 view 0 3")) == noticed - 1


def test_the_start_of_a_daemon_does_not_excuse_a_quorum_that_cannot_work():
    assert figure(Metric.NO_QUORUM, Fault(1, Kind.KILL_NODE, (3,), 1), *majority(9), node("1 lost; 12 view 0 3")) == 8


def test_an_engine_crash_costs_quorum_only_where_it_is_a_daemon_crash():
    fault = Fault(1, Kind.KILL_ENGINE, (3,), 10, "cpg")
    assert figure(Metric.NO_QUORUM, fault) == 0
    assert figure(Metric.NO_QUORUM, fault, *majority(9), node("1 lost; 12 view 0 3"), ring=Ring.UPSTREAM) == 8


@pytest.mark.parametrize(("started", "serves", "none", "recovery"), [(2, 4, 17, 16), (2, 19, 4, 3), (5, 19, 2, 1)])
def test_the_start_of_a_daemon_is_left_out_up_to_a_limit(monkeypatch, started, serves, none, recovery):
    monkeypatch.setattr("devtools.campaigns.compare.metrics.START_SECONDS", 15)
    nodes = node("1 view 0 1"), node("1 view 0 2"), node(f"1 lost; {serves} view 0 3")
    nodes[2].started = started
    restart = Fault(1, Kind.RESTART_NODE, (3,), 1)
    assert figure(Metric.NO_QUORUM, restart, *nodes) == none
    assert figure(Metric.RECOVERY, restart, *nodes) == recovery


@pytest.mark.parametrize(
    ("fault", "evictions"),
    [
        (RELOAD, 1),
        (Fault(1, Kind.UNPLUG, (3,), 2.5), 1),
        (Fault(1, Kind.CUT_LINK, (3,), 15, 1000, 0), 1),
        (Fault(1, Kind.KILL_NODE, (2,), 1), 1),
        (Fault(6, Kind.KILL_NODE, (3,), 1), 1),
        (Fault(1, Kind.SPLIT, (2,), 15), 1),
        (CUT, 0),
        (CRASH, 0),
    ],
)
def test_an_eviction_counts_unless_a_fault_kept_that_node_away(fault, evictions):
    assert figure(Metric.EVICTIONS, fault, *majority(5), node("5 view 0 3")) == evictions


@pytest.mark.parametrize(
    ("kind", "at", "seconds", "evictions"),
    [(Kind.KILL_NODE, 2, 7.1, 0), (Kind.KILL_NODE, 2, 7, 1), (Kind.KILL_NODE, 4.7, 7, 1), (Kind.KILL_ENGINE, 2, 7.1, 1)],
)
def test_pause_over_consensus_timeout_justifies_eviction(kind, at, seconds, evictions):
    faults = Fault(1, kind, (2,), 1), Fault(at, Kind.PAUSE_NODE, (3,), seconds)
    scenario = Scenario(1, Cluster((1, 1, 1), (1,)), Network(), Load(), faults)
    assert measure(scenario, Ring.COROSYNCD, record(*majority(9), node("9 view 0 3")))[Metric.EVICTIONS] == evictions


def blips(*moments, kind=Kind.UNPLUG):
    return tuple(Fault(at, kind, (3,), 0.5) for at in moments)


def worse_evictions(faults, ours, theirs=(), ring=Ring.COROSYNCD):
    """Whether the verdict objects when ``ring`` and Corosync have dropped these nodes at 5 s."""
    scenario = Scenario(1, Cluster((1, 1, 1), (1,)), Network(), Load(), faults)

    def figures(name, dropped):
        view = " ".join(str(number) for number in (1, 2, 3) if number not in dropped)
        return measure(scenario, name, record(*(node("5 lost" if each in dropped else f"5 view 1 {view}") for each in (1, 2, 3))))

    run = Run({ring: figures(ring, ours), Ring.UPSTREAM: figures(Ring.UPSTREAM, theirs)})
    return any(difference.metric in (Metric.EVICTIONS, Metric.BYSTANDERS) for difference in differences(run))


@pytest.mark.parametrize(
    "faults",
    [
        blips(1, 3),
        blips(1, 3, kind=Kind.PAUSE_NODE),
        (Fault(1, Kind.BLACKHOLE, (3,), 15, 1000),),
        (Fault(1, Kind.LOSSY_NODE, (3,), 15, 600),),
        (Fault(1, Kind.STARVE_NODE, (3,), 15, 1.5),),
        (Fault(1, Kind.PAUSE_DEVICE, (3,), 15),),
    ],
)
def test_a_sick_node_may_be_evicted_only_if_corosync_evicts_it(faults):
    assert worse_evictions(faults, ours=[3])
    assert worse_evictions(faults, ours=[3], ring=Ring.MIXED)
    assert not worse_evictions(faults, ours=[3], theirs=[3])
    assert worse_evictions(faults, ours=[2], theirs=[3])


@pytest.mark.parametrize("loss", ["view 0 1", "lost"])
def test_a_short_loss_of_quorum_on_a_healthy_node_fails(loss):
    scenario = Scenario(1, Cluster((1, 1, 1), (1,)), Network(), Load(), (CUT,))
    first, second = majority(9)
    firsts = {Ring.UPSTREAM: first, Ring.COROSYNCD: node(f"9 {loss}; 9.01 view 1 1 2; 17 view 1 1 2 3")}
    figures = {ring: measure(scenario, ring, record(each, second, node("9 view 0 3"))) for ring, each in firsts.items()}
    assert figures[Ring.UPSTREAM][Metric.QUORUM_LOSSES] == 0
    assert findings([Run(figures)] * 3) == ["quorum losses (corosyncd against upstream)"]


@pytest.mark.parametrize(
    ("traffic", "seconds"),
    [
        ("1 waiting; 4 got 1 1 0 16; 9 got 2 1 0 16", 3),
        ("1 waiting; 3 got 2 1 0 16; 4 got 1 1 0 200; 9 got 1 1 1 16", 5),
        ("1 waiting; 2 lost", 1),
        ("1 waiting", 19),
        ("-9 waiting; -1 got 1 1 0 16", 0),
    ],
)
def test_a_stall_is_a_time_without_deliveries_while_a_probe_is_outstanding(traffic, seconds):
    assert figure(Metric.STALL, RELOAD, node(traffic=traffic)) == seconds


@pytest.mark.parametrize(
    ("traffic", "quorum", "seconds"),
    [
        ("1 waiting; 5 got 2 1 0 16; 5.01 got 3 1 0 16; 8 got 1 1 0 16", "7.99 view 1 1 2 3", 7),
        ("1 waiting; 5 got 2 1 0 16; 8 got 1 1 0 16", "5 view 1 1 2 3", 4),
        ("2 waiting; 5 got 2 1 0 16; 8 got 1 1 0 16", "7.99 view 1 1 2 3", 3),
        ("1 waiting; 5 got 1 1 0 16; 6 waiting; 8 got 1 1 1 16", "7.99 view 1 1 2 3", 4),
    ],
)
def test_the_last_messages_of_a_lost_ring_do_not_end_a_stall(traffic, quorum, seconds):
    assert figure(Metric.STALL, RELOAD, node(quorum, traffic=traffic)) == seconds


@pytest.mark.parametrize(
    ("poll", "pauses", "seconds"),
    [
        ("1 asked; 7 answered 1 0", [], 6),
        ("1 asked; 7 answered 1 0", [(0.5, 6)], 1),
        ("1 answered 1 0; 15 asked", [], 5),
        ("1 asked; 3 lost", [], 0),
    ],
)
def test_a_call_is_blocked_unless_its_daemon_is_stopped_or_dead(poll, pauses, seconds):
    assert figure(Metric.BLOCKED_CALL, RELOAD, node(poll=poll, pauses=pauses)) == seconds


def test_throughput_is_the_load_that_the_slowest_node_delivers_before_the_faults():
    fast, slow = (node(traffic=f"0.1 got 1 1 0 200; 0.2 got 1 1 1 16; {at} got 1 1 2 200") for at in (0.5, 1.5))
    assert figure(Metric.THROUGHPUT, RELOAD, fast, fast, fast) == 2
    assert figure(Metric.THROUGHPUT, RELOAD, fast, slow, fast) == 1


@pytest.mark.parametrize(
    ("traffic", "problem"),
    [
        ("1 damaged 2 200", "a damaged message of node 2"),
        ("1 got 2 1 0 16; 2 got 2 1 2 16", "message 2 of node 2 after message 0"),
        ("1 got 2 1 0 16; 2 group 2; 3 got 2 1 0 16", "message 0 of node 2 after message 0"),
    ],
)
def test_a_wrong_delivery_on_a_corosyncd_node_is_a_violation(traffic, problem):
    (violation,) = violations(record(node(traffic=traffic)), upstream=[2])
    assert violation.startswith(f"node 1 delivered {problem}")
    assert not list(violations(record(node(traffic=traffic)), upstream=[1]))


def test_a_group_change_or_a_new_connection_explains_a_gap():
    assert not list(violations(record(node(traffic="1 got 2 1 0 16; 2 group 2; 3 got 2 1 9 16; 4 got 2 2 0 16")), upstream=[]))


def test_a_corosyncd_node_must_agree_with_every_node_on_the_order():
    seen = record(node(traffic="1 got 1 1 0 16; 2 got 2 1 0 16"), node(traffic="1 got 2 1 0 16; 2 got 1 1 0 16"))
    assert list(violations(seen, upstream=[2])) == ["nodes 1 and 2 delivered the same messages in different orders"]
    assert not list(violations(seen, upstream=[1, 2]))


@pytest.mark.parametrize(("views", "evictions"), [("9 view 1 1 2", 0), ("9 view 1 1 2; 14 view 1 1 3", 1)])
def test_a_one_way_cut_justifies_the_eviction_of_only_one_end(views, evictions):
    assert figure(Metric.EVICTIONS, Fault(1, Kind.ONE_WAY, (2, 3), 15), node(views)) == evictions


@pytest.mark.parametrize(("others", "evictions"), [("", 1), ("9 view 1 1 2", 1), ("9 view 0 1 2", 0)])
def test_a_node_that_is_left_alone_counts_as_evicted_even_if_the_others_were_not_notified(others, evictions):
    path = Fault(1, Kind.NOT_TRANSITIVE, (2, 3), 15)
    assert figure(Metric.EVICTIONS, path, node(others), node(others), node("9 view 0 3")) == evictions


@pytest.mark.parametrize(("lost_at", "fenced"), [(9.001, {}), (10, {2: 9})])
def test_a_momentary_quorum_fences_nobody(lost_at, fenced):
    dropped = {}
    for view in events(f"9 view 1 1; {lost_at} view 0 1"):
        dropped = dropped_after(view, dropped, (1, 2))
    assert dropped == fenced
