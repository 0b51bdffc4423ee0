"""In-memory rings, connected by a network without delay, in virtual time.

Each node has a minimal executive, which completes a sync round as soon as every member has sent one barrier.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field

from corosyncd.config.ring_parameters import derive
from corosyncd.log.event import LogEvent
from corosyncd.totem.config import TotemConfig
from corosyncd.totem.events import (
    Configuration,
    ConfigurationKind,
    Deliver,
    Group,
    Multicast,
    Queue,
    RingId,
    StoreRingSequence,
    Unicast,
)
from corosyncd.totem.ring import Ring, State
from corosyncd.totem.wire import FrameType, OrfToken, decode_orf_token
from tests.support.totem_frames import Mcast, classify, encode

Filter = Callable[[int, int, bytes], bool]
"""(sender, receiver, frame) → whether the frame arrives."""
Refuser = Callable[[int, int], int | None]
"""(sender, receiver) → the node whose host reports a closed port, 0 for any other host, or None if there is no report."""
MAXIMUM_STEPS = 200_000


@dataclass
class Node:
    """A ring with its executive, and a record of its outputs."""

    node_id: int
    ring: Ring
    cluster: Cluster
    inbox: deque[tuple[int, bytes]] = field(default_factory=deque)
    """Received frames, as (sending host, frame)."""
    refusals: deque[tuple[int, int]] = field(default_factory=deque)
    """Pending closed-port reports, as (peer, reporting host)."""
    alive: bool = False
    synchronized: bool = False
    stored: int = 0
    trace: list[Configuration | tuple[int, bytes]] = field(default_factory=list)
    """Configurations and engine messages, the latter as (originator, body), in delivery order."""
    marked: list[tuple[Group, bytes]] = field(default_factory=list)
    """Safe messages that were delivered without the safe guarantee."""
    sent: list[tuple[float, int | None, bytes]] = field(default_factory=list)
    """(time, receiver or None, frame) of everything sent."""
    notices: list[LogEvent] = field(default_factory=list)
    barriers: set[int] = field(default_factory=set)
    ring_id: RingId | None = None
    listed: dict[int, int] = field(default_factory=dict)
    """This host's node list, from node id to host. If empty, each host's number is its node id, and nothing is checked."""

    @property
    def messages(self) -> list[tuple[int, bytes]]:
        """Delivered messages only."""
        return [item for item in self.trace if not isinstance(item, Configuration)]

    @property
    def configurations(self) -> list[Configuration]:
        """Installed configurations only."""
        return [item for item in self.trace if isinstance(item, Configuration)]

    def knows(self, host: int) -> bool:
        """Return whether this node exchanges datagrams with a host."""
        return not self.listed or host in self.listed.values()

    def owner(self, host: int) -> int:
        """Return a host's node id according to this node's list."""
        return next(node for node, where in self.listed.items() if where == host) if self.listed else host

    def send(self, *bodies: bytes, tag: int = 0) -> None:
        """Submit ordinary messages."""
        self.ring.submit(Group.ENGINES, bodies, Queue.NORMAL, tag)

    def act(self) -> None:
        """Process the ring's outputs."""
        for output in self.ring.outputs():
            match output:
                case Multicast(frames):
                    self.sent += [(self.cluster.now, None, frame) for frame in frames]
                    self.cluster.multicast(self.node_id, frames)
                case Unicast(node_id, frame):
                    self.sent.append((self.cluster.now, node_id, frame))
                    receiver = self.listed.get(node_id, 0) if self.listed else node_id
                    if receiver:
                        self.cluster.transmit(self.node_id, receiver, frame)
                case Deliver(messages):
                    for originator, group, body in messages:
                        if group is Group.SYNC:
                            self._barrier(originator, body)
                            continue
                        self.trace.append((originator, body))
                        if group is not Group.ENGINES:
                            self.marked.append((group, body))
                case Configuration():
                    self.trace.append(output)
                    if output.kind is ConfigurationKind.REGULAR:
                        self._synchronize(output)
                case StoreRingSequence(sequence):
                    self.stored = sequence
                case LogEvent():
                    self.notices.append(output)

    def _synchronize(self, configuration: Configuration) -> None:
        self.synchronized = False
        self.barriers = set()
        self.ring_id = configuration.ring_id
        body = repr(tuple(configuration.ring_id)).encode()
        self.ring.submit(Group.SYNC, [body], Queue.SYNC)

    def _barrier(self, originator: int, body: bytes) -> None:
        if self.ring_id is None or body != repr(tuple(self.ring_id)).encode():
            return
        self.barriers.add(originator)
        if self.barriers == set(self.ring.members):
            self.synchronized = True
            self.ring.synchronization_complete()


class Cluster:
    """Nodes 1..n. ``run`` advances virtual time; a frame is dropped unless ``passes`` returns True."""

    def __init__(self, count: int, settings: dict[str, int] | None = None) -> None:
        self.parameters: TotemConfig = derive(settings or {}, count)
        self.now = 1000.0
        self.passes: Filter = lambda sender, receiver, frame: True
        self.refuses: Refuser = lambda sender, receiver: None
        self.nodes: dict[int, Node] = {}
        for node_id in range(1, count + 1):
            self.nodes[node_id] = Node(node_id, Ring(node_id, self.parameters, 0, self.now), self)

    def __getitem__(self, node_id: int) -> Node:
        return self.nodes[node_id]

    def start(self, nodes: Iterable[int] = ()) -> None:
        """Start these nodes, or all."""
        for node_id in tuple(nodes) or tuple(self.nodes):
            self.nodes[node_id].alive = True
            self.nodes[node_id].ring.start(self.now)
            self.nodes[node_id].act()

    def form(self) -> None:
        """Start all nodes and run until they form one synchronised ring."""
        self.start()
        self.run_until(lambda: self.formed(tuple(self.nodes)))

    def formed(self, members: Sequence[int]) -> bool:
        """Return whether exactly these nodes form one synchronised ring."""
        nodes = [self.nodes[node_id] for node_id in members]
        return len({node.ring.ring_id for node in nodes}) == 1 and all(
            node.ring.state is State.OPERATIONAL and node.ring.members == tuple(members) and node.synchronized for node in nodes
        )

    def configure(self, host: int, listed: dict[int, int], node_id: int = 0) -> Node:
        """Replace a host's node with a new, unstarted one that has this node list. Its id defaults to the host's number."""
        ring = Ring(node_id or host, self.parameters, 0, self.now)
        self.nodes[host] = Node(host, ring, self, listed=listed)
        ring.set_nodes(addresses(listed), self.now)
        return self.nodes[host]

    def reload(self, host: int, listed: dict[int, int]) -> None:
        """Give a running node a new node list."""
        node = self.nodes[host]
        node.listed = listed
        node.ring.set_nodes(addresses(listed), self.now)
        node.act()

    def kill(self, node_id: int) -> None:
        """Stop a node abruptly, without notifying its peers."""
        self.nodes[node_id].alive = False
        self.nodes[node_id].inbox.clear()

    def restart(self, node_id: int, *, remembers: bool = True) -> Node:
        """Restart a node, with or without its stored ring sequence number."""
        stored = self.nodes[node_id].stored if remembers else 0
        node = Node(node_id, Ring(node_id, self.parameters, stored, self.now), self, alive=True, stored=stored)
        self.nodes[node_id] = node
        node.ring.start(self.now)
        node.act()
        return node

    def multicast(self, sender: int, frames: Sequence[bytes]) -> None:
        """Send the frames to every other node that the sender lists."""
        for node_id in self.nodes:
            if node_id != sender and self.nodes[sender].knows(node_id):
                for frame in frames:
                    self.transmit(sender, node_id, frame)

    def transmit(self, sender: int, receiver: int, frame: bytes) -> None:
        """Send one frame to one node."""
        assert sender != receiver, "a node's own frames loop inside the core"
        node = self.nodes[receiver]
        offender = self.refuses(sender, receiver)
        if offender is not None:
            self.nodes[sender].refusals.append((receiver, offender))
        elif node.alive and node.knows(sender) and self.passes(sender, receiver, frame):
            node.inbox.append((sender, frame))

    def step(self) -> bool:
        """Let every node act once at the current time. Return False if all were idle."""
        busy = False
        for node in list(self.nodes.values()):
            if not node.alive:
                continue
            if node.inbox:
                busy = True
                while node.inbox:
                    host, frame = node.inbox.popleft()
                    if node.knows(host):  # The node list may have changed while the frame was in flight.
                        node.ring.receive(frame, 0, self.now, node.owner(host))
                node.act()
            while node.refusals:
                busy = True
                node.refusals.popleft()
                node.ring.count_refusals(1)
                node.act()
            deadline = node.ring.next_timer()
            if deadline is not None and deadline <= self.now:
                busy = True
                node.ring.handle_timer(self.now)
                node.act()
        return busy

    def run(self, seconds: float) -> None:
        """Advance virtual time. Each step takes 50 µs, so that a rotating token does not stop the clock."""
        end = self.now + seconds
        for _ in range(MAXIMUM_STEPS):
            if self.step():
                self.now += 50e-6
            else:
                self.now = self._next(end)
            if self.now >= end:
                return
        raise AssertionError("the cluster never comes to rest")

    def run_until(self, condition: Callable[[], bool], seconds: float = 60.0) -> None:
        """Run until the condition holds. Fails if that takes more than ``seconds`` of virtual time."""
        end = self.now + seconds
        for _ in range(MAXIMUM_STEPS):
            if condition():
                return
            if self.step():
                self.now += 50e-6
            else:
                self.now = self._next(end)
            if self.now >= end:
                break
        raise AssertionError(
            f"not within {seconds} s: {[(n.node_id, n.ring.state, n.ring.members) for n in self.nodes.values()]}"
        )

    def _next(self, end: float) -> float:
        deadlines = [node.ring.next_timer() for node in self.nodes.values() if node.alive]
        return min([end, *(deadline for deadline in deadlines if deadline is not None)])


def addresses(listed: dict[int, int]) -> dict[int, str]:
    """Convert a node list to the form that ``Ring.set_nodes`` expects."""
    return {node: f"10.0.0.{host}" for node, host in listed.items()}


def formed(count: int, settings: dict[str, int] | None = None) -> Cluster:
    """Return a cluster of ``count`` nodes that have formed one synchronised ring."""
    cluster = Cluster(count, settings)
    cluster.form()
    return cluster


def voting(cluster: Cluster) -> Cluster:
    """Give every node one vote, so that the quarantine applies."""
    for node in cluster.nodes.values():
        node.ring.set_majority(dict.fromkeys(cluster.nodes, 1), len(cluster.nodes) // 2 + 1, cluster.now)
    return cluster


def last_token(cluster: Cluster, receiver: int) -> OrfToken:
    """Return the latest token sent to a node."""
    sent = [item for node in cluster.nodes.values() for item in node.sent if item[1] == receiver]
    tokens = [decode_orf_token(frame) for _, _, frame in sent if classify(frame)[0] is FrameType.ORF_TOKEN]
    return max(tokens, key=lambda token: token.token_seq)


def inject(cluster: Cluster, receiver: int, *frames: OrfToken | Mcast) -> None:
    """Feed frames directly to one node's ring, as if from an unknown sender."""
    for frame in frames:
        cluster[receiver].ring.receive(encode(frame), 0, cluster.now)
    cluster[receiver].act()
