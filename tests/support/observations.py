"""Builders for the observations that the diagnosis consumes. Node 1 is the local node."""

from datetime import datetime, timedelta

from corosyncctl.cluster.snapshot import ObservedLink, ObservedNode, Snapshot, Votes
from corosyncctl.diagnose.analysis.diagnosis import diagnose
from corosyncctl.diagnose.history.event import event
from corosyncctl.diagnose.model.observations import Network, Observations, Peer

NOW = datetime.now().astimezone()
NAMES = {1: "n1", 2: "n2", 3: "n3"}
START = "Corosync Cluster Engine 3.1.7 starting up"
EXIT = "Corosync Cluster Engine exiting normally"
ALL = "A new membership (1.9) was formed. Members joined: 1 2 3"
LEFT = "A new membership (1.d) was formed. Members left: 3"
BACK = "A new membership (1.11) was formed. Members joined: 3"
SAME = "A new membership (1.15) was formed. Members"
LATE_TOKEN = "Token has not been received in 750 ms"
UNANNOUNCED = "Failed to receive the leave message. failed: 3"


def record(*lines):
    """Each line has its age in seconds, and a text or an event's name and fields."""

    def one(age, text, fields=None):
        moment = NOW - timedelta(seconds=age)
        if fields is not None:
            return event(moment, "MAIN", "warning", str(fields.get("reason", text)), "boot", text, fields)
        return event(moment, "TOTEM", "error" if "rror" in text else "notice", text, "boot")

    return [one(*line) for line in lines]


def view(count=3, members=(1, 2, 3), up=None, mtu=1397, weights=(), node=1, links=1, **changes):
    """``up`` are the nodes whose links are connected; by default the members."""
    votes = dict(enumerate(weights or [1] * count, 1))
    up = members if up is None else up

    def links_of(id):
        return tuple(ObservedLink(link, f"10.{link}.0.{id}", id in up, mtu=mtu) for link in range(links))

    nodes = tuple(
        ObservedNode(id, f"n{id}", id in members, votes[id] if id in members else None, links_of(id), votes[id]) for id in votes
    )
    total, expected = sum(votes[id] for id in members), sum(votes.values())
    counted = Votes(total, expected // 2 + 1, expected, None, 0, ())
    return Snapshot("test", node, total > expected // 2, 1, 4, counted, nodes, 3, 0, 0)._replace(**changes)


def changed(snapshot, *ids, **changes):
    return snapshot._replace(nodes=tuple(each._replace(**changes) if each.id in ids else each for each in snapshot.nodes))


def pings(*answering, silent=()):
    peers = (Peer(f"n{id}", f"10.0.0.{id}", 0.001 if id in answering else None) for id in (*answering, *silent))
    return Network(tuple(peers))


def with_handshake(snapshot, state, *links):
    """``links`` are pairs of node and link number."""
    for id, number in links:
        own = snapshot.find(str(id)).links
        snapshot = changed(snapshot, id, links=tuple(it._replace(handshake=state) if it.number == number else it for it in own))
    return snapshot


def case(snapshot, *lines, records=None, heard=(), **more):
    """``heard`` are the links on which the peer's pings arrive, but this node's are not answered."""
    snapshot = with_handshake(snapshot, "unanswered", *heard)
    names = {node.id: node.name for node in snapshot.nodes} if snapshot else NAMES
    records = ({1: record(*lines)} if lines else {}) | (records or {})
    return Observations(1, names, snapshot, records, now=NOW, boot="boot", **more)


def ids(observed):
    return [each.id for each in diagnose(observed).findings]
