"""Every quorum option and both device algorithms pick the side that votequorum(5) and corosync-qdevice(8) name."""

import pytest

from corosyncsim.plan.faults import DEVICE_CUT, LEAVE, PARTITION, PAUSE
from corosyncsim.record.mechanisms import Mechanism
from corosyncsim.run import execute
from devtools.simulator.__main__ import CAMPAIGN, _parser, _plan
from devtools.simulator.defects.services import DEFECTS
from devtools.simulator.scenarios.scenario import BadScenario, Command, cluster_of, command, plan_of
from devtools.simulator.scenarios.scenario_runner import perform
from devtools.simulator.scenarios.shrink import Script
from tests.simulation.quorum_scenarios import outage, plan, quorate_nodes
from tests.support.series import series

FFSPLIT = {"device": "ffsplit", "device_timeout": 2.0}
LMS = {"device": "lms", "device_timeout": 2.0}
SPLITS = {
    "ffsplit prefers the side that reaches qnetd": (
        plan(2, outage(PARTITION, 1), outage(DEVICE_CUT, 1), **FFSPLIT), {2}, Mechanism.FFSPLIT,
    ),
    "ffsplit breaks a tie by the lowest id": (plan(4, outage(PARTITION, 1, 4), **FFSPLIT), {1, 4}, Mechanism.FFSPLIT),
    "nobody wins without qnetd": (plan(2, outage(PARTITION, 1), outage(DEVICE_CUT, 1, 2), **FFSPLIT), set(), None),
    "lms prefers the larger side": (plan(3, outage(PARTITION, 1), **LMS), {2, 3}, None),
    "lms keeps the last node": (plan(3, outage(PARTITION, 3), outage(DEVICE_CUT, 1, 2), **LMS), {3}, Mechanism.LMS),
    "weights": (plan(3, outage(PARTITION, 3), votes=(1, 1, 3)), {3}, Mechanism.WEIGHTS),
    "two_node": (plan(2, outage(PARTITION, 1), two_node=True), {1, 2}, Mechanism.TWO_NODE),
    "tie-breaker": (plan(4, outage(PARTITION, 1, 2), tie_breaker="3"), {3, 4}, Mechanism.TIE_BREAKER),
    "last_man_standing": (
        plan(4, outage(PARTITION, 4), outage(PARTITION, 3, after=4.0), last_man_standing=0.5), {1, 2},
        Mechanism.LAST_MAN_STANDING,
    ),
    "allow_downscale": (
        plan(4, outage(LEAVE, 4, length=2.0), outage(LEAVE, 3, after=1.0), allow_downscale=True, expected_votes=2,
             restart_delay=3.0),
        {1, 2, 3, 4}, Mechanism.DOWNSCALE,
    ),
}  # fmt: skip

WITHOUT_SICKNESS = [option for option in CAMPAIGN if option != "--sick"]
"""The options under which the seeds were pinned."""


@pytest.mark.parametrize("name", series(SPLITS))
def test_the_right_side_of_a_split_keeps_quorum(name):
    split, winners, mechanism = SPLITS[name]
    report, history = execute(split)
    assert report.violations == ()
    assert set(quorate_nodes(history)) == winners
    assert mechanism is None or mechanism in report.mechanisms


@pytest.mark.pure
@pytest.mark.extensive
@pytest.mark.parametrize("device", [FFSPLIT, LMS], ids=["ffsplit", "lms"])
def test_the_device_leaves_a_hung_node_only_because_its_polls_block(device):
    hang = plan(2, outage(PAUSE, 1, length=12.0), **device)
    report, history = execute(hang)
    assert report.violations == ()
    assert Mechanism.EXECUTIVE_LIVENESS in report.mechanisms
    assert quorate_nodes(history)[2] == (2,)
    _, history = execute(hang, prepare=DEFECTS["answer without the executive"].installer(1))
    assert 2 not in quorate_nodes(history)


@pytest.mark.extensive
@pytest.mark.parametrize("seed", [pytest.param(232, id="device vote"), pytest.param(602, id="reload")])
def test_the_final_queries_wait_for_votes_in_flight(seed):
    report, _ = execute(_plan(_parser().parse_args(["run", *WITHOUT_SICKNESS]), seed))
    assert report.violations == ()


@pytest.mark.extensive
def test_seeds_draw_every_option_and_a_scenario_can_state_them():
    options = _parser().parse_args(["run", *WITHOUT_SICKNESS])
    plans = [_plan(options, seed) for seed in range(1, 61)]
    for name in ("votes", "two_node", "tie_breaker", "last_man_standing", "wait_for_all", "allow_downscale"):
        assert any(getattr(drawn.services, name) for drawn in plans), name
    assert {drawn.services.device for drawn in plans} == {"", "ffsplit", "lms"}
    assert len({(drawn.conditions.rate, drawn.conditions.queue) for drawn in plans}) > 8
    for drawn in plans:
        read, _ = plan_of(command(str(cluster_of(drawn))))
        assert (read.services, read.conditions, read.timeouts) == (drawn.services, drawn.conditions, drawn.timeouts)


@pytest.mark.parametrize(
    ("text", "complaint"),
    [
        ("cluster services=yes device=disk", "device must be ffsplit or lms"),
        ("cluster services=yes tie_breaker=middle", "tie_breaker must be"),
        ("cluster services=yes votes=1,1", "one number for each node"),
        ("cluster services=yes tie_breaker=9", "is not a node of"),
        ("cluster services=yes two_node=yes", "exactly two nodes"),
        ("cluster rate=nan", "rate cannot be"),
        ("cluster queue=0", "queue must be at least 1"),
        ("cluster services=yes\ncut-off-qnetd 1", "device=ffsplit"),
        ("cluster\nstorm rate=1e6", "no option rate"),
    ],
)
def test_wrong_options_are_refused(text, complaint):
    with pytest.raises(BadScenario, match=complaint):
        perform(text)


@pytest.mark.parametrize(
    ("options", "remaining"),
    [("votes=1,2,3", "votes=1,3"), ("tie_breaker=2", ""), ("tie_breaker=3", "tie_breaker=3"), ("nodes=1,2 two_node=yes", "")],
)
def test_shrinking_a_cluster_keeps_its_quorum_options_valid(options, remaining):
    def planned(text):
        return plan_of(Command("cluster", (), dict(word.split("=") for word in f"services=yes {text}".split())))[0]

    assert Script(planned(options), None, (), 0.0).without(2).plan.services == planned(f"nodes=1,3 {remaining}").services
