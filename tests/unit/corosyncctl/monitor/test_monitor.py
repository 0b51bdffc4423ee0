"""What ``serve`` derives from a reading."""

import gc
import weakref
from types import SimpleNamespace

from corosyncctl.diagnose.model.findings import Finding, Severity
from corosyncctl.monitor import metrics, overview
from corosyncctl.monitor.readings import Reading
from corosyncctl.monitor.sampler import Membership, Sampler
from tests.unit.corosyncctl.observations import ALL, BACK, LEFT, NOW, START, UNANNOUNCED, record, view

READING = Reading(NOW.timestamp(), view(), {}, {}, {}, False)


def test_a_scrape_leaves_no_metrics_to_the_garbage_collector(monkeypatch):
    families = []
    monkeypatch.setattr(metrics, "generate_latest", lambda registry: families.extend(map(weakref.ref, registry.collect())))
    gc.disable()
    try:
        metrics.render(READING, None)
        assert {family() is None for family in families} == {True}
    finally:
        gc.enable()


def test_only_a_clean_shutdown_is_a_planned_stop(monkeypatch):
    def ring(age, text):
        return age, text.replace("(1.", f"(1.{1000 - age}")

    stop = [ring(800, LEFT), ring(700, BACK)]
    silence = [ring(600, LEFT), (600, UNANNOUNCED), ring(500, BACK)]
    crash = [(400, "peer_exited", {"node": 3}), ring(400, LEFT), ring(300, BACK)]
    events = record((901, START), ring(900, ALL), *stop, *silence, *crash, ring(200, LEFT))
    monkeypatch.setattr(overview, "recent", lambda _: events)
    sampler = Sampler()
    sampler.state_directory = "unused"
    for each in (each for each in events if each.ring):
        members = frozenset({1, 2, 3}).difference(each.fields["left"])
        sampler.memberships.append(Membership(each.time.timestamp() - 0.1, members, True))
    assert overview.as_json(sampler, READING)["stopped"] == [[], [3], [], [], [], [], [], [3]]


def test_the_page_lists_a_links_warning_last_and_a_cause_before_its_consequence(monkeypatch):
    severities = {"link-down": Severity.WARN, "daemon-crashed": Severity.FAIL, "no-quorum": Severity.CRITICAL}
    found = [Finding(name, severity, "", "") for name, severity in severities.items()]
    found[0] = found[0]._replace(links=((2, 1),))
    monkeypatch.setattr(overview, "diagnose", lambda _: SimpleNamespace(findings=found))
    sampler = SimpleNamespace(past=lambda: ([], []), state_directory="", files=None)
    assert [each["id"] for each in overview.as_json(sampler, READING)["problems"]] == ["daemon-crashed", "no-quorum", "link-down"]
