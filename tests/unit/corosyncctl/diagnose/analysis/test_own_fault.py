"""A node with a fault of its own does not blame its peers or a firewall, and they do not blame a firewall for it."""

from types import SimpleNamespace

import pytest

from corosyncctl.cluster import handshakes
from corosyncctl.diagnose.analysis.answer import last_incident
from corosyncctl.diagnose.analysis.chain import moment
from corosyncctl.diagnose.analysis.diagnosis import diagnose
from corosyncctl.diagnose.model.observations import Network, Peer
from tests.support.observations import ALL, START, case, changed, ids, pings, record, view

ALONE = "A new membership (1.21) was formed. Members joined: 1"
FORMED = ((900, START), (899, ALL))
LOST = (200, "token_lost", {"token_ms": 3650, "consensus_ms": 4380})
RESTARTED = ((60, START), (59, ALONE))


def hearing(*received, handshake="silent", pongs=0):
    """Return the view of a lone node that has sent 60 pings to each peer."""
    snapshot = view(1 + len(received), (1,))
    for node, count in zip(snapshot.nodes[1:], received, strict=True):
        link = node.links[0]._replace(packets_received=count, pings_sent=60, pongs_received=pongs)
        link = link._replace(handshake=handshake if count else "silent")
        snapshot = changed(snapshot, node.id, links=(link,))
    return snapshot


@pytest.mark.parametrize(
    "snapshot", [hearing(9, 11), hearing(9, 0), hearing(9, 35), hearing(9), hearing(9, handshake="unanswered", pongs=1)]
)
def test_restarted_node_that_hears_few_pings_suspects_its_own_port(snapshot):
    found = diagnose(case(snapshot, *FORMED, LOST, *RESTARTED, network=pings(2, 3))).findings
    assert [each.id for each in found] == ["node-unstable", "no-quorum"]
    assert "n1 (this node) is losing packets" in found[0].summary
    assert "do not lower the expected votes" in found[1].next_step


@pytest.mark.parametrize(
    ("snapshot", "lines", "expected"),
    [
        (hearing(60, 59, handshake="unanswered"), (*FORMED, LOST, *RESTARTED), "firewall"),
        (hearing(9, handshake="unanswered"), (*FORMED, LOST, *RESTARTED), "firewall"),
        (hearing(9), RESTARTED, "node-missing"),
        (hearing(9), (*FORMED, *RESTARTED), "node-missing"),
        (hearing(9), (*FORMED, LOST), "node-missing"),
        (hearing(2, handshake="answered"), (*FORMED, LOST, *RESTARTED), "node-joining"),
        (hearing(0, 0), (*FORMED, LOST, *RESTARTED), "node-missing"),
    ],
    ids=[
        "one-way firewall",
        "a later peer behind a firewall",
        "first start, and a brief peer",
        "power failure, and a brief peer",
        "a peer is off for longer than it ran",
        "joining",
        "peers are down",
    ],
)
def test_other_lone_nodes_do_not(snapshot, lines, expected):
    assert ids(case(snapshot, *lines)) == [expected, "no-quorum"]


def test_pings_that_may_be_sparse_are_watched_until_they_pause(monkeypatch):
    later = iter([hearing(10, handshake="unanswered"), hearing(10)])
    monkeypatch.setattr(handshakes, "take", lambda: next(later))
    monkeypatch.setattr(handshakes, "time", SimpleNamespace(monotonic=lambda: 0, sleep=lambda _: None))
    assert handshakes.listen(hearing(60, handshake="unanswered")) == hearing(60, handshake="unanswered")
    assert handshakes.listen(hearing(9, handshake="unanswered")) == hearing(10)


@pytest.mark.parametrize(("unresolved", "expected"), [(True, "network-failed"), (False, "firewall")])
def test_address_that_no_host_answers_for_is_no_firewall(unresolved, expected):
    network = Network((Peer("n3", "10.0.0.3", None, unresolved=unresolved),))
    assert ids(case(view(members=(1, 2)), heard={(3, 0)}, network=network)) == [expected]


def thawed(age):
    ring = f"A new membership (1.{1000 - age}) was formed. Members joined: 2 left: 2"
    pause = (age + 0.2, "process_paused", {"pause_ms": 21000, "token_ms": 3000, "long": True})
    return pause, (age, ring), (age, "Failed to receive the leave message. failed: 2")


BOTH = ((900, START), (899, "A new membership (1.9) was formed. Members joined: 1 2"))


def test_own_pauses_are_not_the_peers_dropouts():
    (finding,) = diagnose(case(view(2, (1, 2)), *BOTH, *thawed(300), *thawed(200), *thawed(100))).findings
    assert (finding.id, finding.nodes) == ("node-flapping", (1,))


def test_own_pause_is_dated_from_its_beginning():
    (finding,) = last_incident(case(view(2, (1, 2)), *BOTH, *thawed(100)))
    assert f"n1 left between {moment(record((121.2, ''))[0].time)} and " in finding.summary
