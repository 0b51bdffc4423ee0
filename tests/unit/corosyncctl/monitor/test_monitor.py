"""What ``serve`` derives from a reading."""

import gc
import time
import weakref
from itertools import pairwise
from types import SimpleNamespace

import pytest

from corosyncctl.cluster.snapshot import Votes
from corosyncctl.diagnose.model.findings import Finding, Severity
from corosyncctl.monitor import metrics, overview
from corosyncctl.monitor import sampler as sampling
from corosyncctl.monitor.readings import LAST_LONG_PAUSE, Reading
from corosyncctl.monitor.sampler import Membership, Sampler
from tests.support.observations import ALL, BACK, EXIT, LEFT, NOW, START, UNANNOUNCED, record, view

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

    stop = [(800, "node_shut_down", {"node": 3}), ring(800, LEFT), ring(700, BACK)]
    silence = [ring(600, LEFT), (600, UNANNOUNCED), ring(500, BACK)]
    crash = [(400, "peer_exited", {"node": 3}), ring(400, LEFT), ring(300, BACK)]
    events = record((901, START), ring(900, ALL), *stop, *silence, *crash, ring(200, LEFT))  # The last is a fatal exit.
    monkeypatch.setattr(overview, "recent", lambda _: events)
    sampler = Sampler()
    sampler.state_directory = "unused"
    for each in (each for each in events if each.ring):
        members = frozenset({1, 2, 3}).difference(each.fields["left"])
        sampler.memberships.append(Membership(each.time.timestamp() - 0.1, members, True))
    assert overview.as_json(sampler, READING)["stopped"] == [[], [3], [], [], [], [], [], []]


def test_the_page_lists_a_links_warning_last_and_a_cause_before_its_consequence(monkeypatch):
    severities = {"link-down": Severity.WARN, "daemon-crashed": Severity.FAIL, "no-quorum": Severity.CRITICAL}
    found = [Finding(name, severity, "", "") for name, severity in severities.items()]
    found[0] = found[0]._replace(links=((2, 1),))
    monkeypatch.setattr(overview, "diagnose", lambda _: SimpleNamespace(findings=found))
    sampler = SimpleNamespace(past=lambda: ([], []), state_directory="", files=None, listed_since={}, starts=[])
    assert [each["id"] for each in overview.as_json(sampler, READING)["problems"]] == ["daemon-crashed", "no-quorum", "link-down"]


def unobserved(sampler):
    """Return the ages at which each gap in the history begins and ends."""
    ages = [(round(READING.time - each.time), each.members) for each in sampler.memberships]
    return [(begin, end) for (begin, members), (end, _) in pairwise(ages) if members is None]


def recalled(monkeypatch, *lines):
    monkeypatch.setattr(sampling, "recent", lambda _: record((901, START), (900, ALL), (800, "quorum_gained", {}), *lines))
    sampler = Sampler()
    sampler._recall()
    return sampler


AGAIN = ((300, START), (299, ALL))
THAWED = ((300, "token_lost", {"token_ms": 3000, "consensus_ms": 3600}), (299, f"{ALL} left: 2 3"))


@pytest.mark.parametrize(
    ("lines", "gaps"),
    [
        (((700, "anything"), *AGAIN), [(700, 299)]),
        (((500, EXIT), *AGAIN), [(500, 299)]),
        (((300, "process_paused", {"pause_ms": 21000, "token_ms": 3000}), *THAWED), [(321, 299)]),
        (((300, "process_paused", {"pause_ms": 1000, "token_ms": 3000}),), []),
    ],
    ids=["crash", "clean stop", "hang", "short pause"],
)
def test_recalled_history_has_a_gap_where_the_daemon_did_not_run(monkeypatch, lines, gaps):
    assert unobserved(recalled(monkeypatch, *lines)) == [(901, 900), *gaps]


@pytest.mark.parametrize(
    ("age", "counters", "waited", "is_gap"),
    [(5, {}, 0, False), (6, {}, 4, True), (3, {LAST_LONG_PAUSE: 1}, 0, True), (60, {}, 0, True)],
    ids=["ordinary", "hung", "paused between two requests", "the host was suspended"],
)
def test_watched_history_has_a_gap_where_the_daemon_did_not_run(age, counters, waited, is_gap):
    sampler = Sampler()
    sampler._publish(READING._replace(time=READING.time - age))
    sampler._asked_at = time.monotonic() - waited
    sampler._progress()
    sampler._publish(READING._replace(counters=counters))
    assert unobserved(sampler) == [(age, 0)] * is_gap


def test_a_node_has_no_past_before_it_was_listed(monkeypatch):
    sampler = recalled(monkeypatch, (400, "config_reloaded", {}))
    sampler._publish(READING._replace(snapshot=view(4), time=READING.time - 5))
    sampler._publish(READING._replace(snapshot=view(5)))
    ages = {node: round(READING.time - since) for node, since in sampler.listed_since.items()}
    assert ages == {1: 900, 2: 900, 3: 900, 4: 400, 5: 0}


def test_the_margin_promises_no_loss_that_a_tie_breaker_can_prevent():
    assert overview.margin(view(4)) == "the next failure can cost quorum"


@pytest.mark.parametrize(
    ("snapshot", "text"),
    [
        (view(5, range(1, 6)), "can lose 2 votes"),
        (view(4, range(1, 5), weights=(1, 3, 1, 1)), "the loss of n2 can cost quorum"),
        (view(weights=(2, 2, 0)), "the loss of any of n1 and n2 can cost quorum"),
        (view(members=(1, 2), votes=Votes(4, 3, 5, "Qdevice", 2, ())), "the loss of the quorum device can cost quorum"),
    ],
)
def test_the_margin_names_a_voter_that_has_more_votes_than_can_be_spared(snapshot, text):
    assert overview.margin(snapshot) == text


def test_a_recalled_ring_has_its_own_quorum_state_from_the_start(monkeypatch):
    alone = ((300, f"{LEFT} 2"), (299.9, "quorum_lost", {}), (299.8, "sync_completed", {}))
    healed = ((200, f"{BACK} 2"), (199.9, "quorum_gained", {}), (199.8, "sync_completed", {}), (100, "quorum_lost", {}))
    memberships = list(recalled(monkeypatch, *alone, *healed).memberships)[-3:]
    found = [(round(READING.time - each.time, 1), len(each.members), each.quorate) for each in memberships]
    assert found == [(300, 1, False), (200, 3, True), (100, 3, False)]


def test_a_node_that_was_dead_at_the_start_counts_towards_the_expected_votes():
    snapshot = view(2, (1,), quorate=True, votes=Votes(2, 2, 2, "Qdevice", 1, ()))
    assert b'corosync_votes_expected{cluster_name="test"} 3.0' in metrics.render(READING._replace(snapshot=snapshot), None)
