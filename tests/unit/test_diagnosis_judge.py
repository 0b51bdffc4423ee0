"""The judge must catch each kind of wrong view, or a perfect score would mean nothing."""

from functools import partial
from unittest.mock import Mock

import pytest

from devtools.campaigns.compare.scenario import Cluster, Network
from devtools.campaigns.diagnosis import incidents
from devtools.campaigns.diagnosis.causes import Cause, Mistake, Situation
from devtools.campaigns.diagnosis.judge import Judge, Verdict
from devtools.campaigns.diagnosis.stage import Observed, Stage, State
from devtools.campaigns.diagnosis.views import EXPLAIN, View
from devtools.campaigns.plan import Fault, Kind

KILLED = (Fault(0, Kind.KILL_NODE, (3,), incidents.FOREVER),)


def finding(name, node, *candidates):
    fields = {"id": name, "severity": "fail", "summary": "", "observer": 1, "nodes": [node], "links": []}
    return fields | {"candidates": candidates, "certain": not candidates}


def view(*findings, name="status", quorate=True):
    return View(1, name, "", int(bool(findings)), list(findings), quorate)


def verdicts(*views, faults=KILLED):
    incident = incidents.Incident("test", Cluster((1, 1, 1), ()), Network(), incidents.Layout(), faults)
    members = (1, 2) if faults else (1, 2, 3)
    observed = Observed(list(views), dict.fromkeys(members, State(8, members, True, False)), True, set(), set(), 0.0)
    return {each.verdict for each in Judge(incident, observed).shortcomings()}


CRASHED = finding("daemon-crashed", 3)
VAGUE = finding("node-unresponsive", 3, "the daemon is down", "a firewall")


@pytest.mark.parametrize(
    ("views", "expected"),
    [
        ([view(CRASHED), view(CRASHED, name="quorum"), view(CRASHED, name=EXPLAIN)], set()),
        ([view(VAGUE)], set()),
        ([view(CRASHED, finding("node-unstable", 3))], set()),
        ([view(CRASHED, finding("quarantined", 3))], {Verdict.WRONG}),
        ([view(finding("firewall", 3))], {Verdict.WRONG}),
        ([view(finding("daemon-crashed", 2))], {Verdict.WRONG}),
        ([view(finding("node-silent", 3, "the host is off"))], {Verdict.WRONG}),
        ([view(CRASHED, quorate=False)], {Verdict.WRONG}),
        ([view(CRASHED, finding("split-brain", 1))], {Verdict.WRONG}),
        ([view(CRASHED), view(VAGUE, name="quorum")], {Verdict.WRONG}),
        ([view()], {Verdict.CALLED_HEALTHY}),
        ([view(VAGUE, name=EXPLAIN)], {Verdict.MISSED}),
    ],
)
def test_views_of_a_killed_node(views, expected):
    assert verdicts(*views) == expected


@pytest.mark.parametrize(
    ("upstream", "name", "called_healthy"), [((), "doctor", True), ((1,), "doctor", False), ((1,), EXPLAIN, True)]
)
def test_a_key_replaced_under_corosync_is_visible_only_by_comparison(upstream, name, called_healthy):
    replaced = Cause(Mistake.KEY_REPLACED, (1,))
    incident = incidents.Incident("test", Cluster((1, 1, 1), upstream), Network(), incidents.Layout(), mistakes=(replaced,))
    members = (1, 2, 3)
    observed = Observed([view(name=name)], dict.fromkeys(members, State(8, members, True, False)), True, set(), set(), 0.0)
    assert any(each.verdict is Verdict.CALLED_HEALTHY for each in Judge(incident, observed).shortcomings()) == called_healthy


def test_any_finding_in_a_healthy_cluster_is_a_false_alarm():
    assert verdicts(view(), faults=()) == set()
    assert verdicts(view(VAGUE), faults=()) == {Verdict.FALSE_ALARM}


def test_incidents_have_one_or_two_faults_and_cover_every_mistake():
    drawn = [[cause for cause in incidents.incident(seed).causes if cause.kind is not Kind.LOSS] for seed in range(900)]
    assert {len(causes) for seed, causes in enumerate(drawn) if seed % incidents.SITUATION_EVERY} == {1, 2}
    assert {cause.kind for causes in drawn for cause in causes} >= {*Mistake, *Situation}


@pytest.mark.parametrize(
    ("culprits", "expected"), [(([], []), set()), (([1], [1]), {Verdict.WRONG}), (([], [2]), {Verdict.WRONG})]
)
def test_switch_outage_has_no_culprit_on_any_node(culprits, expected):
    members = (1, 2, 3)
    outage = (Cause(Situation.SWITCH_OUTAGE, members, healed=True),)
    incident = incidents.Incident("test", Cluster((1, 1, 1), ()), Network(), incidents.Layout(), (), outage, True)
    account = {"node": 1, "cause": "network", "confidence": "certain", "then": None}
    views = [view(name=EXPLAIN)._replace(data={"explanations": [account | {"culprits": each}]}) for each in culprits]
    observed = Observed(views, dict.fromkeys(members, State(8, members, True, False)), True, set(members), set(), 0.0)
    assert {each.verdict for each in Judge(incident, observed).shortcomings()} == expected


def test_no_incident_reloads_the_file_that_it_calls_not_reloaded():
    kinds = {cause.kind for cause in incidents.incident(616171).causes}
    assert Kind.RELOAD in kinds
    assert Mistake.NOT_RELOADED not in kinds


@pytest.mark.parametrize(("outages", "collections"), [((0, 0), 1), ((0, 1, 1, 1), 2)])
def test_the_views_are_collected_again_if_a_link_went_down_meanwhile(outages, collections):
    stage = Mock(
        incident=incidents.incident(616168), _nodes=[Mock(number=1, logged=Mock(side_effect=outages))], _is_starting=False
    )
    stage._link_outages = partial(Stage._link_outages, stage)
    assert Stage.observe(stage).steady
    assert stage._collect.call_count == collections
