"""The commands in a finding's advice, and the findings for a node's own pauses."""

import pytest

from corosyncctl.cluster.interfaces import Interface
from corosyncctl.diagnose.analysis.diagnosis import diagnose
from corosyncctl.diagnose.analysis.links import PAUSE_LOG_INTERVAL
from corosyncctl.diagnose.model.findings import Finding, Severity
from corosyncctl.diagnose.model.remedy import Promise, Remedy, Step
from corosyncd.log.api import THROTTLE_SECONDS
from tests.support.observations import ALL, LEFT, START, case, view

SHORT_PAUSE = "process_paused", {"pause_ms": 400, "token_ms": 1000, "long": False}
LINK_DOWN = "link_down", {"node": 3, "link": 0, "reason": ""}


def commands(observed):
    return [command for finding in diagnose(observed).findings for line in finding.advice() for command in line[1::2]]


def test_each_step_of_a_remedy_is_a_command_of_its_own():
    remedy = Remedy((Step((2,), "systemctl stop corosync"), Step((1,), "corosyncctl config sync")), Promise.MEMBER, (2,))
    finding = Finding("config-version", Severity.FAIL, "", remedy.in_words(str), remedy=remedy)
    assert finding.advice() == [["run on 2: ", "systemctl stop corosync", ", then run on 1: ", "corosyncctl config sync", ""]]


@pytest.mark.parametrize(
    ("observed", "expected"),
    [
        (case(view(members=(1, 2)), (99, START), (98, ALL), (9, LEFT)), "corosyncctl explain --ssh"),
        (case(view(members=(1, 2))), "corosyncctl config diff"),
        (case(view(members=(1,)), probed=False), "corosyncctl explain quorum"),
    ],
)
def test_a_rule_declares_its_commands(observed, expected):
    assert expected in commands(observed)


def test_a_command_with_a_placeholder_or_a_remark_is_prose():
    (finding,) = diagnose(case(view(mtu=900, interfaces=(Interface(0, "10.0.0.1", "eth0", True, 1500),)))).findings
    assert ("ping -M do -s SIZE" in finding.doubt, {len(line) for line in finding.advice()}) == (True, {1})


@pytest.mark.parametrize(
    ("pauses", "expected"),
    [((240, 130), "node-paused"), ((130,), "packet-loss"), ((400, 300), "packet-loss"), ((), "packet-loss")],
    ids=["before each outage", "before one", "long before", "none"],
)
def test_outages_after_a_short_pause_are_not_headlined_as_flapping_links(pauses, expected):
    lines = [*((age, *SHORT_PAUSE) for age in pauses), *((age, *LINK_DOWN) for age in (200, 100))]
    (finding,) = diagnose(case(view(), *sorted(lines, key=lambda line: -line[0]))).findings
    assert finding.id == expected


def test_the_interval_between_logged_pauses_is_the_daemons():
    assert PAUSE_LOG_INTERVAL.total_seconds() == THROTTLE_SECONDS
