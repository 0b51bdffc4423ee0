"""The faults of ports and paths do what their commands say, are drawn by seeds, and can be written back."""

from dataclasses import replace

import pytest

from corosyncsim.cluster import Cluster
from corosyncsim.injection.injector import Injector
from corosyncsim.network import Network
from devtools.simulator.__main__ import CAMPAIGN, _parser, _plan, main
from devtools.simulator.plans.sick_plans import KINDS
from devtools.simulator.scenarios.scenario import BadScenario, command, fault_command, fault_of, plan_of
from devtools.simulator.scenarios.shrink import Script

NODES = (1, 2, 3, 4)
ALL = {(one, other) for one in NODES for other in NODES if one != other}
TO_3, FROM_3 = {path for path in ALL if path[1] == 3}, {path for path in ALL if path[0] == 3}


class Wires:
    """A cluster's network, without its daemons."""

    def __init__(self, *lines, options=""):
        self.plan = plan_of(command(f"cluster nodes=1,2,3,4 multicast=yes jitter=0 trains=no {options}"))[0]
        cluster, self.arrived = Cluster(self.plan), []
        self.kernel, self.injector = cluster.kernel, Injector(cluster)
        self.network = cluster.networks[0] = Network(self.kernel, NODES, self.plan.conditions, self._arrive, spread=(1, 1))
        for line in lines:
            self.injector.inject(fault_of(command(line), 0.0, self.plan))

    def _arrive(self, node, _frame, _size, sender):
        self.arrived.append(((sender, node), self.kernel.now))

    def probe(self, at=0.0, size=100, count=1):
        """Send on every path at this time, and return each arrival's path and delay."""
        self.kernel.run_until(at)
        self.arrived.clear()
        for path in sorted(ALL):
            self.network.send(*path, [bytes(size)] * count)
        self.kernel.run_until(at + 0.1)
        return [(path, round(time - at, 6)) for path, time in self.arrived]

    def broken(self, at=0.0, size=100):
        return ALL - {path for path, _ in self.probe(at, size)}


@pytest.mark.parametrize(
    ("line", "broken"),
    [
        ("loss 3 percent=100", TO_3 | FROM_3),
        ("loss 3 percent=100 direction=inbound", TO_3),
        ("loss 3 percent=100 direction=outbound peers=1,2", {(3, 1), (3, 2)}),
        ("loss 1 2 percent=100 direction=inbound", {(3, 1), (3, 2), (4, 1), (4, 2)}),
        ("loss percent=100", ALL),
        ("isolate", ALL),
        ("size-limit 3 direction=outbound bytes=99", FROM_3),
        ("size-limit 3 bytes=100", set()),
        ("half-heard 3 direction=inbound peers=4 after=1s", TO_3),
    ],
)
def test_fault_breaks_its_paths_until_it_is_healed(line, broken):
    wires = Wires(line)
    assert wires.broken() == broken
    wires.injector.heal()
    assert wires.broken(2.0) == set()


@pytest.mark.extensive
def test_loss_takes_its_share_and_bursts_take_whole_stretches():
    assert len(Wires("loss percent=40").probe(count=500)) == pytest.approx(0.6 * 500 * len(ALL), rel=0.05)
    wires = Wires("loss percent=40 burst=1s")
    counts = [len(wires.probe(second / 2, count=5)) for second in range(1000)]
    assert set(counts) == {0, 5 * len(ALL)}
    assert counts.count(0) == pytest.approx(400, rel=0.2)


def test_half_heard_node_hears_its_peers_first_and_mends_no_other_cut():
    wires = Wires("half-heard 3 direction=inbound peers=4 after=1s for=2s")
    assert wires.broken(1.5) == TO_3 - {(4, 3)}
    wires.network.cut(4, 3)
    assert wires.broken(2.5) == {(4, 3)}


def test_fault_recurs_until_it_is_healed():
    wires = Wires("isolate 3 for=2s every=3s")
    assert [bool(wires.broken(time + 0.5)) for time in range(7)] == [True, True, False] * 2 + [True]
    wires.injector.heal()
    assert [bool(wires.broken(time + 0.5)) for time in range(7, 12)] == [False] * 5


def test_delay_adds_to_the_distance_between_sites():
    wires = Wires("delay 3 by=40ms direction=inbound for=1s", options="far=3,4 distance=10ms")
    delays = dict(wires.probe())
    assert [delays[path] for path in ((1, 2), (3, 1), (1, 3), (4, 3))] == [0.001, 0.011, 0.051, 0.041]
    assert dict(wires.probe(2.0))[1, 3] == 0.011


def test_rate_limit_is_shared_by_the_senders_and_refills():
    wires = Wires("rate-limit 3 direction=inbound per_second=50")
    assert [sum(path in TO_3 for path, _ in wires.probe(at, count=30)) for at in (0.0, 0.5, 10.0)] == [50, 25, 50]
    assert wires.network.offered(3) == 3 * 3 * 30


def test_multicast_outage_lets_tokens_pass():
    wires = Wires("multicast-outage")
    wires.network.multicast(1, [b"frame"])
    wires.network.unicast(1, 2, b"token")
    wires.kernel.run_until(1.0)
    assert [path for path, _ in wires.arrived] == [(1, 2)]


@pytest.mark.parametrize(
    ("line", "why"),
    [
        ("loss 3", "needs percent="),
        ("loss 3 percent=101", "percent cannot be"),
        ("loss 3 percent=1 direction=up", "direction cannot be"),
        ("loss 3 percent=1 peers=9", "no node 9"),
        ("loss 3 percent=1 peers=3", "peers must be other nodes"),
        ("delay 3", "needs by="),
        ("delay 3 by=-1s", "by cannot be"),
        ("isolate 3 every=1s", "every= must be longer than for="),
        ("isolate 3 direction=inbound", "no option direction"),
        ("rate-limit 3 per_second=-1", "per_second cannot be"),
        ("multicast-outage", "multicast=yes"),
        ("loss 3 percent=40%", "expected a whole number from 0 to 100"),
        ("loss 3 percent=1 direction=in", "expected both, inbound or outbound"),
        ("delay 3 by=40", "needs a unit"),
        ("loss 3 percent=1 for=-1s", "expected a time that is not negative"),
        ("loss 3 percent=1 burst=1e-20s", "at least 1ms"),
        ("isolate 3 for=1e-20s every=2e-20s", "at least 1ms"),
        ("loss 3 3 percent=1", "listed twice"),
        ("cut 1", "two different nodes"),
        ("cut 1 1", "two different nodes"),
        ("size-limit 1 2 bytes=500 direction=inbound", "need a single node"),
    ],
)
def test_wrong_fault_is_refused(line, why):
    with pytest.raises(BadScenario, match=why):
        fault_of(command(line), 0.0, plan_of(command("cluster"))[0])


@pytest.mark.extensive
def test_sick_seeds_add_one_fault_of_any_kind_to_an_unchanged_plan():
    sick, usual = (_parser().parse_args(["run", *options]) for options in (CAMPAIGN, CAMPAIGN[:-1]))
    added = []
    for seed in range(1, 151):
        plan, before = _plan(sick, seed), _plan(usual, seed)
        extra = [fault for fault in plan.faults if fault not in before.faults]
        assert replace(plan, faults=tuple(fault for fault in plan.faults if fault not in extra)) == before
        for fault in extra:
            assert fault_of(command(str(fault_command(fault, plan.conditions))), fault.time, plan) == fault
        added += extra
    assert {fault.kind for fault in added} == set(KINDS)
    assert 50 < len(added) < 100


def test_shrinking_removes_a_node_from_sites_and_peers():
    plan = plan_of(command("cluster nodes=1,2,3,4 far=3,4 distance=1ms"))[0]
    steps = map(command, ["loss 3 4 percent=5", "loss 1 peers=2,4 percent=5", "loss 1 peers=4 percent=5"])
    script = Script(plan, None, tuple(steps), 1.0).without(4)
    assert [str(step) for step in script.steps] == ["loss 3 percent=5", "loss 1 peers=2 percent=5"]
    assert script.plan.conditions.far == (3,)


@pytest.mark.parametrize(
    ("cluster", "compare", "flags", "why"),
    [
        pytest.param("loss=1", "compare for=1s", [], "did not form a ring", marks=pytest.mark.extensive),
        ("", "@5s compare for=1s", [], "takes no nodes and no start time"),
        ("", "compare for=1s", ["--html", "run.html"], "--html cannot draw"),
    ],
)
def test_comparison_that_cannot_run_is_a_usage_error(cluster, compare, flags, why, tmp_path, capsys):
    (path := tmp_path / "world.txt").write_text(f"cluster nodes=1,2 services=yes {cluster}\n{compare}\n")
    assert main(["replay", str(path), *flags]) == 2
    assert why in capsys.readouterr().err


@pytest.mark.parametrize("seed", [80, 536])
def test_flapping_under_short_timeouts_can_be_written_as_a_scenario(seed):
    plan = _plan(_parser().parse_args(["run", "--sick"]), seed)
    (fault,) = (fault for fault in plan.faults if fault.every)
    assert fault_of(fault_command(fault, plan.conditions), fault.time, plan) == fault
