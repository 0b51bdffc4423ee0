"""``doctor --ssh`` prints each result once, and compares what the nodes start at boot."""

import json

import pytest

from corosyncctl.diagnose.checks.all_nodes import NodeReport, combine, labelled, parse
from corosyncctl.diagnose.checks.report import as_json
from corosyncctl.diagnose.checks.result import Result
from corosyncctl.diagnose.model.findings import Severity
from corosyncctl.ssh import Reply

DRIFT = Result(Severity.WARN, "the clock is not synchronised", "Run chrony.")
ALL = {"corosync": True, "pacemaker": True}


def shown(rule, **reports):
    return [labelled(shared, len(reports))[:2] for shared in combine(reports) if shared.rule == rule]


def test_a_result_names_its_nodes_unless_all_have_it():
    drifting, sound = NodeReport({"clock": DRIFT}), NodeReport({"clock": Result(Severity.PASS, "synchronised")})
    assert shown("clock", a=drifting, b=drifting) == [DRIFT[:2]]
    assert shown("clock", a=drifting, b=sound, c=drifting) == [
        (Severity.WARN, f"a and c: {DRIFT.measured}"),
        (Severity.PASS, "b: synchronised"),
    ]


def test_a_check_that_all_nodes_pass_takes_one_line():
    first, second = (NodeReport({"disk": Result(Severity.PASS, f"{free} MiB")}) for free in (100, 200))
    assert shown("disk", a=first, b=second) == [(Severity.PASS, "100 MiB")]


def test_each_host_shows_for_which_resources_it_has_the_software():
    active, spare = (NodeReport({"software": Result(Severity.PASS, text)}) for text in ("none", "web"))
    assert shown("software", a=active, b=spare) == [(Severity.PASS, "a: none"), (Severity.PASS, "b: web")]


@pytest.mark.parametrize(
    ("other", "severity", "text"),
    [
        (ALL, Severity.PASS, "the nodes start the same services at boot"),
        ({"corosync": True}, Severity.PASS, "the nodes start the same services at boot"),
        (ALL | {"pacemaker": False}, Severity.WARN, "pacemaker starts at boot on a, but not on b"),
        (None, Severity.SKIP, "what starts at boot is not known for b"),
    ],
    ids=["same", "only votes", "differs", "older version"],
)
def test_the_nodes_must_start_the_same_services(other, severity, text):
    assert shown("boot", a=NodeReport({}, ALL), b=NodeReport({}, other)) == [(severity, text)]


@pytest.mark.parametrize("rule", ["clock", "of-a-later-version"])
def test_a_node_that_warns_has_replied_although_its_command_failed(rule):
    report = parse(Reply(json.dumps({"schema": 1, "findings": [as_json(rule, DRIFT)]}), "exit status 1"))
    assert report == NodeReport({rule: DRIFT}, None)
    assert shown(rule, a=NodeReport({}), b=report) == [(Severity.WARN, f"b: {DRIFT.measured}")]


@pytest.mark.parametrize("output", ["", "[]", '{"findings": [{"rule": "clock", "severity": "bad", "measured": ""}]}'])
def test_a_node_that_was_not_checked_is_a_warning(output):
    assert parse(Reply(output, "No route to host")).results == {"cluster": Result(Severity.WARN, "not checked: No route to host")}
