"""What one node knows about its cluster at one moment. Text and JSON show the same snapshot.

Whatever a daemon does not tell is None, never zero. Source: cmap_keys(8), docs/protocol/client-api.md.
"""

from __future__ import annotations

import contextlib
import signal
from collections.abc import Iterable, Iterator
from types import FrameType
from typing import Any, Final, NamedTuple, NoReturn

from coroipc.errors import CorosyncError
from corosyncctl.cluster.node_list import configured_nodes, setting
from corosyncctl.tool import UNREACHABLE, Failed
from libcfg import Cfg
from libcmap import Cmap, Map, Plain
from libquorum import Provider, Quorum, QuorumNotification, Track
from libvotequorum import Info, InfoFlag, Votequorum

SCHEMA: Final = 1
"""Version of the JSON form; fields are only ever added to it."""
ANSWER_SECONDS: Final = 10.0
"""Within which a daemon answers, also while a membership is formed."""


class Link(NamedTuple):
    """One link to a node, with the node's own address on it."""

    number: int
    address: str
    connected: bool


class Node(NamedTuple):
    """A configured node or a member. ``votes`` is None where votequorum is not the provider or does not know the node."""

    id: int
    name: str
    member: bool
    votes: int | None
    links: tuple[Link, ...]


class Votes(NamedTuple):
    """How votequorum counts. ``needed`` votes make a part of the cluster quorate."""

    total: int
    needed: int
    expected: int
    device: str | None
    """Name of the registered quorum device."""
    device_votes: int
    """What the device adds to ``total`` now."""
    features: tuple[str, ...]
    """Settings that change the count when nodes leave, by their names in the configuration."""


class Snapshot(NamedTuple):
    """The cluster as this node sees it."""

    cluster: str
    node: int
    """Id of the node that was asked."""
    quorate: bool
    representative: int
    """The ring's id has two parts: a node id ..."""
    sequence: int
    """... and a sequence number."""
    votes: Votes | None
    nodes: tuple[Node, ...]
    token_timeout_seconds: float
    frames_sent: int | None
    frames_resent: int | None
    disabled_engines: tuple[str, ...] = ()

    def problems(self) -> list[str]:
        """What an administrator should look at, a sentence each."""
        found = [] if self.quorate else ["this partition is not quorate"]
        for node in self.nodes:
            if not node.member:
                found.append(f"{node.name} is not a member")
            elif node.id != self.node:
                found += [f"link {link.number} to {node.name} is down" for link in node.links if not link.connected]
        return found + [f"engine {name} is disabled after repeated failures" for name in self.disabled_engines]

    def find(self, name: str) -> Node | None:
        """The node with this name or id."""
        return next((node for node in self.nodes if name in (node.name, str(node.id))), None)

    def named(self, names: Iterable[str]) -> list[Node]:
        """The nodes with these names or ids. Raises Failed for one that there is not."""
        found = []
        for name in names:
            node = self.find(name)
            if node is None:
                raise Failed(f"unknown node {name}; the nodes are {', '.join(each.name for each in self.nodes)}")
            found.append(node)
        return found

    def members_named(self, names: Iterable[str]) -> list[Node]:
        """The members with these names or ids. Raises Failed for one that is none."""
        found = self.named(names)
        for node in found:
            if not node.member:
                members = ", ".join(each.name for each in self.nodes if each.member)
                raise Failed(f"{node.name} is not a member; members are {members}")
        return found

    def as_json(self) -> dict[str, Any]:
        """One object for programs."""
        return {
            "schema": SCHEMA,
            "cluster": self.cluster,
            "node": self.node,
            "quorate": self.quorate,
            "ring": {"representative": self.representative, "sequence": self.sequence},
            "votes": self.votes and self.votes._asdict(),
            "nodes": [node._asdict() | {"links": [link._asdict() for link in node.links]} for node in self.nodes],
            "token_timeout_seconds": self.token_timeout_seconds,
            "frames_sent": self.frames_sent,
            "frames_resent": self.frames_resent,
            "problems": self.problems(),
        }


_FEATURES: Final = {
    InfoFlag.TWO_NODE: "two_node",
    InfoFlag.WAIT_FOR_ALL: "wait_for_all",
    InfoFlag.LAST_MAN_STANDING: "last_man_standing",
    InfoFlag.AUTO_TIE_BREAKER: "auto_tie_breaker",
    InfoFlag.ALLOW_DOWNSCALE: "allow_downscale",
}


def take() -> Snapshot:
    """Ask the daemon. Raises CorosyncError where it cannot be asked, Failed where it does not answer."""
    with time_limit(ANSWER_SECONDS):
        return _ask()


@contextlib.contextmanager
def time_limit(seconds: float) -> Iterator[None]:
    """End what the main thread does inside the block after so long. Raises Failed."""

    def end(_number: int, _frame: FrameType | None) -> NoReturn:
        raise Failed(f"the daemon has not responded for {seconds:g} s: it is hung, or this host is overloaded", UNREACHABLE)

    before = signal.signal(signal.SIGALRM, end)
    signal.setitimer(signal.ITIMER_REAL, seconds)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)
        signal.signal(signal.SIGALRM, before)


def _ask() -> Snapshot:
    with Cmap() as cmap, Cfg() as cfg, Quorum() as quorum:
        cluster = str(setting(cmap, "totem.cluster_name") or "")
        token = _number(setting(cmap, "runtime.config.totem.token"))
        quorum.trackstart(Track.CURRENT)
        ring = next(event for event in quorum.events() if isinstance(event, QuorumNotification))
        disabled = tuple(entry.key.split(".")[2] for entry in cmap.iterate("runtime.engines.") if entry.key.endswith(".disabled"))
        local = cfg.local_nodeid()
        infos: dict[int, Info] = {}
        configured = {node.id: (node.name or node.addresses.get(0, ""), node.addresses) for node in configured_nodes(cmap)}
        ids = sorted({*configured, *ring.members})
        if quorum.provider != Provider.FREE and setting(cmap, "quorum.provider") == "corosync_votequorum":
            with Votequorum() as votequorum:
                for node in ids:
                    try:
                        infos[node] = votequorum.getinfo(node)
                    except CorosyncError:
                        continue  # It was never a member.
        nodes = tuple(
            _node(cfg, node, *configured.get(node, (f"node {node}", {})), node in ring.members, infos.get(node)) for node in ids
        )
    with Cmap(Map.STATS) as statistics:
        sent, resent = (setting(statistics, f"stats.srp.{name}") for name in ("mcast_tx", "mcast_retx"))
    return Snapshot(
        cluster=cluster,
        node=local,
        quorate=ring.quorate,
        representative=ring.ring_nodeid,
        sequence=ring.ring_sequence,
        votes=_votes(infos[local]) if local in infos else None,
        nodes=nodes,
        token_timeout_seconds=token / 1000,
        frames_sent=None if sent is None else _number(sent),
        frames_resent=None if resent is None else _number(resent),
        disabled_engines=disabled,
    )


def _number(value: Plain | None) -> int:
    return value if isinstance(value, int) else 0


def _node(cfg: Cfg, node: int, name: str, addresses: dict[int, str], member: bool, info: Info | None) -> Node:
    try:
        links = cfg.node_status(node).links
    except CorosyncError:
        links = ()
    if not addresses:  # A ring over multicast needs no node list.
        addresses = {number: link.destination for number, link in enumerate(links) if link.enabled}
    shown = tuple(Link(number, text, number < len(links) and links[number].connected) for number, text in addresses.items())
    return Node(node, name, member, info.votes if info else None, shown)


def _votes(info: Info) -> Votes:
    casts = info.flags & InfoFlag.QDEVICE_CAST_VOTE
    return Votes(
        total=info.total_votes,
        needed=info.quorum,
        expected=info.expected_votes,
        device=info.qdevice_name if info.flags & InfoFlag.QDEVICE_REGISTERED else None,
        device_votes=info.qdevice_votes if casts else 0,
        features=tuple(name for flag, name in _FEATURES.items() if info.flags & flag),
    )
