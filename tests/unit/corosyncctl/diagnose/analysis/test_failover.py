"""The verdict on the loss of each node, how ``status`` shows it, and which obstacles are findings."""

from dataclasses import replace

import pytest

from corosyncctl.agent.state import State
from corosyncctl.cluster import programs
from corosyncctl.cluster.snapshot import Votes
from corosyncctl.commands.services import service_lines, services_as_json
from corosyncctl.diagnose import bundle
from corosyncctl.diagnose.analysis.diagnosis import diagnose
from corosyncctl.diagnose.analysis.failover import SHOWN_OBSTACLES, lines, losses
from corosyncctl.diagnose.collect import observe
from corosyncctl.diagnose.collect.remote import with_states
from corosyncctl.diagnose.model.findings import exit_status
from corosyncctl.guard.verdict import NodeLoss, Obstacle
from corosyncctl.pacemaker import stored_cib
from corosyncctl.pacemaker.workload import Failover, Outage, Workload
from corosyncctl.ssh import TargetHost
from tests.support.observations import case, changed, ids, view
from tests.unit.corosyncctl.diagnose.bundles import write_report

READY = ["Failover: ready for the loss of any node."]
STANDBY = Obstacle("outage", "without n1, web would run nowhere (n2 is in standby)", "End the standby.", is_failure=False)
FAILED = Obstacle("outage", "without n1, web would run nowhere (web_start_0 on n2)", "Clean up.")
PAIR = view(2, (1, 2))
TWO_NODE = PAIR._replace(votes=Votes(2, 1, 2, None, 0, ("two_node", "wait_for_all")))
TIE_BREAKER = PAIR._replace(votes=Votes(2, 2, 2, None, 0, ("auto_tie_breaker",)))
DEVICE = changed(PAIR._replace(votes=Votes(3, 2, 3, "Qdevice", 1, (), 1), device_host="q"), 1, 2, device="voting")


def pacemaker(*predicted, **more):
    return Workload({"web": ["n1"]}, failover=Failover(predicted, **more))


def verdicts(observed):
    return [loss.verdict for loss in losses(observed)]


def shown(observed):
    return lines(losses(observed))


@pytest.mark.parametrize("snapshot", [view(), TWO_NODE, DEVICE, view(5, (1, 2, 3, 4)), view(votes=None)])
def test_a_ring_that_keeps_quorum_is_ready_without_pacemaker(snapshot):
    assert shown(case(snapshot)) == READY


@pytest.mark.parametrize(
    ("observed", "needed", "fact"),
    [
        (case(PAIR), [1, 2], "without n1 or n2, the cluster would lose quorum (there is no tie-breaker)"),
        (case(view(3, (1, 2))), [1, 2], "(n3 is missing)"),
        (case(view(weights=(3, 1, 1))), [1], "without n1, the cluster would lose quorum."),
        (case(changed(DEVICE, 2, device="not voting")), [1], "the quorum device does not vote"),
        (case(TIE_BREAKER), [1], "without n1, the cluster would lose quorum."),
        (case(TIE_BREAKER, voting={"quorum.auto_tie_breaker_node": "highest"}), [2], "without n2,"),
        (case(view(2, (1,), quorate=True)), [1], "n1 is the only member"),
    ],
)
def test_a_node_that_the_others_need_for_quorum_is_named_once(observed, needed, fact):
    assert [loss.id for loss in losses(observed) if loss.verdict == "not ready"] == needed
    reason, _remedy = shown(observed)
    assert fact in reason


def test_quorum_is_no_obstacle_if_pacemaker_ignores_it():
    assert shown(case(PAIR, workload=pacemaker(ignores_quorum=True))) == READY


def test_a_cluster_of_one_has_no_verdict():
    assert shown(case(view(1, (1,)))) == []


@pytest.mark.parametrize(
    ("observed", "reason"),
    [
        (case(view(members=(1,))), "this partition has no quorum"),
        (case(view(), workload=Workload(unknown="Pacemaker is electing")), "Pacemaker is electing"),
        (case(view(), workload=Workload({"web": ["n1"]})), "older corosyncctl"),
        (case(view(), workload=pacemaker(unknown="it did not reply")), "it did not reply"),
        (case(view(), pacemakers=[2, 3]), "Pacemaker runs only on n2 and n3"),
        (case(view(), pacemakers=None), "did not say"),
    ],
)
def test_a_missing_answer_is_never_ready(observed, reason):
    assert set(verdicts(observed)) == {"unknown"}
    (line,) = shown(observed)
    assert line.startswith("Failover: unknown, because ")
    assert reason in line


def test_a_choice_is_shown_with_its_remedy_and_is_no_finding():
    observed = case(view(), workload=pacemaker(NodeLoss("n1", 1, [STANDBY], ["web"])))
    assert service_lines(observed) == ["Resources: web on n1.", f"Failover: {STANDBY.reason}.", "  End the standby."]
    assert [(loss["name"], loss["verdict"], loss["stranded"]) for loss in services_as_json(observed)["failover"]] == [
        ("n1", "not ready", ["web"]),
        ("n2", "ready", ()),
        ("n3", "ready", ()),
    ]
    assert ids(observed) == []


def test_a_failure_is_a_warning_unless_an_outage_is_already_reported():
    workload = pacemaker(NodeLoss("n1", 1, [FAILED, STANDBY]))
    found = diagnose(case(view(), workload=workload)).findings
    assert ([(finding.id, finding.nodes) for finding in found], exit_status(found)) == ([("failover-at-risk", (1,))], 1)
    assert ids(case(view(), workload=replace(workload, outages=[Outage("web")]))) == ["resource-down"]


def test_a_resource_that_is_down_already_is_the_only_obstacle():
    workload = replace(pacemaker(NodeLoss("n1", 1, [FAILED], ["web"])), outages=[Outage("web")])
    assert shown(case(view(), workload=workload)) == ["Failover: web runs nowhere even now."]
    assert set(verdicts(case(view(), workload=workload))) == {"not ready"}


def test_a_tied_resource_is_listed_and_a_remote_node_has_a_verdict():
    observed = case(view(), workload=pacemaker(NodeLoss("n2", 2, tied=["backup"]), NodeLoss("far")))
    assert shown(observed) == ["Failover: ready for the loss of any node; backup may stop with n2."]
    assert [loss["id"] for loss in services_as_json(observed)["failover"]] == [1, 2, 3, None]


def test_a_long_list_of_obstacles_is_cut_short():
    predicted = [NodeLoss(f"n{node}", node, [replace(FAILED, reason=str(node))]) for node in range(SHOWN_OBSTACLES + 2)]
    assert lines(predicted)[SHOWN_OBSTACLES:] == ["Failover: corosyncctl status --json lists 2 more."]


@pytest.mark.parametrize(
    ("observed", "severities"),
    [
        (case(view(), stopped_pacemakers=[1]), ["CRITICAL"]),
        (case(view(), stopped_pacemakers=[1], pacemakers=[2]), ["WARN"]),
        (case(view(), stopped_pacemakers=[1], pacemakers=None), ["WARN"]),
        (case(view(), stopped_pacemakers=[2], workload=pacemaker()), ["WARN"]),
        (case(view(members=(1,)), stopped_pacemakers=[1]), ["WARN"]),
        (case(view(), stopped_pacemakers=[1], restarting=[1]), []),
        (case(view(), pacemakers=[2, 3]), []),
    ],
    ids=["everywhere", "here", "others unknown", "there", "without quorum", "during a restart", "only votes"],
)
def test_a_stopped_pacemaker_is_critical_if_no_member_runs_it(observed, severities):
    assert [finding.severity.name for finding in diagnose(observed).findings if finding.id == "pacemaker-stopped"] == severities


def test_a_spare_without_pacemaker_is_a_finding_unless_a_command_or_another_finding_explains_it():
    offline = Obstacle("pacemaker-offline", "without n1, web would run nowhere (Pacemaker is not running on n2)")
    observed = case(view(), workload=pacemaker(NodeLoss("n1", 1, [offline])))
    assert ids(observed) == ["failover-at-risk"]
    assert ids(replace(observed, stopped_pacemakers=[2])) == ["pacemaker-stopped"]
    assert (ids(replace(observed, is_changing=True)), verdicts(replace(observed, is_changing=True))[0]) == ([], "not ready")


def test_no_node_is_ready_while_pacemaker_is_stopped_on_all():
    assert set(verdicts(case(view(), stopped_pacemakers=[1]))) == {"not ready"}


@pytest.mark.parametrize(
    ("cib", "may_look", "verdict"),
    [("<primitive/>", True, "unknown"), (None, False, "unknown"), ("", True, "ready"), (None, True, "ready")],
    ids=["starting or masked", "user who may not look", "blank CIB", "never started"],
)
def test_resources_that_no_pacemaker_runs_yet_are_not_ready(cib, may_look, verdict, tmp_path, monkeypatch):
    file = tmp_path / "cib.xml"
    if cib is not None:
        file.write_text(f"<cib><configuration><resources>{cib}</resources></configuration></cib>")
    monkeypatch.delenv("COROSYNC_INSTANCE", raising=False)
    for module in (observe, programs):
        monkeypatch.setattr(module, "PACEMAKER_CIB", str(file))
    monkeypatch.setattr(stored_cib, "FILE", file)
    monkeypatch.setattr(stored_cib, "is_unserved", lambda _: False)
    monkeypatch.setattr(programs, "relying_on_fencing", lambda: ("Pacemaker",))
    monkeypatch.setattr(programs.os, "access", lambda *_: may_look)
    monkeypatch.setattr(observe, "runs_pacemaker", lambda: False)
    monkeypatch.setattr(observe, "members_with_pacemaker", lambda _: [])
    observed = observe.read_pacemaker(view()).added_to(case(view()))
    assert (set(verdicts(observed)), ids(observed)) == ({verdict}, [])


def test_only_a_member_is_reported_for_its_stopped_pacemaker():
    state = State("corosyncd", "running", None, None, {}, "", [], [], [], "", None, False, pacemaker_stopped=True)
    states = {TargetHost(f"n{node}", node): replace(state, snapshot=view(node=node), node=node) for node in (2, 3)}
    assert with_states(case(view(members=(1, 2))), states).stopped_pacemakers == [2]


@pytest.mark.parametrize("options", ["", "--ssh"])
@pytest.mark.parametrize(
    "live",
    [
        case(view(), workload=pacemaker(NodeLoss("n1", 1, [FAILED, STANDBY], ["web"], ["backup"]))),
        case(view(), stopped_pacemakers=[1], pacemakers=[2]),
        case(view(), may_have_resources=True),
        case(TIE_BREAKER, voting={"quorum.auto_tie_breaker_node": "highest"}),
    ],
)
def test_a_bundle_keeps_the_verdict(live, options, tmp_path, monkeypatch):
    stored = bundle.read_bundle(write_report(live, tmp_path, monkeypatch, options))
    assert shown(stored) == shown(live) != READY
    assert ids(stored) == ids(live)
