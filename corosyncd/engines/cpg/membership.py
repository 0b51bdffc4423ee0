"""The members of each group, and the events of local clients when they change.

Joins and leaves take effect when they come round the ring, in the order of all messages; a change of the ring takes effect when
its synchronisation is complete. Source: docs/protocol/services.md §3.3.
"""

from __future__ import annotations

from collections.abc import Sequence

from coroipc.errors import Status
from coroipc.layouts import encode
from corosyncd.engines.cpg import wire
from corosyncd.engines.cpg.confchg import configuration_changes
from corosyncd.engines.cpg.connection import JOIN, LEAVE, Connection, State
from corosyncd.engines.cpg.processes import Place, ProcessList
from corosyncd.engines.cpg.rejoin import Rejoin
from corosyncd.engines.cpg.tracing import Tracer
from corosyncd.engines.cpg.wire import Function
from corosyncd.engines.engine import Client, Host, MulticastClass
from corosyncd.totem.events import NO_RING, RingId
from libcpg.messages import Address, JoinFlag, JoinRequest, Reason, TotemConfiguration
from libcpg.safe_delivery import TransitionalConfiguration, asks_for_safe_delivery

Changes = list[tuple[bytes, list[Place]]]
"""(group, processes), one for each group concerned, by the groups' names."""


class Round:
    """One round, from its configuration to its activation."""

    def __init__(self, ring_id: RingId, members: tuple[int, ...], left: tuple[int, ...]) -> None:
        """``left``: members of the last activated ring that did not come along from it (they may be back already)."""
        self.ring_id = ring_id
        self.members = members
        self.left = left
        self._join_lists: dict[int, list[tuple[int, bytes]]] = {}

    def store(self, source: int, entries: list[tuple[int, bytes]]) -> None:
        """A node's processes, as (pid, group); a second list of the node replaces its first."""
        self._join_lists.pop(source, None)
        self._join_lists[source] = entries

    def downs(self, known: ProcessList) -> Changes:
        """Processes of the nodes that left, in list order."""
        gone = set(self.left)
        by_group: dict[bytes, list[Place]] = {}
        for node_id, pid, name in known:
            if node_id in gone:
                by_group.setdefault(name, []).append((node_id, pid))
        return sorted(by_group.items())

    def ups(self, known: ProcessList, own_node: int) -> Changes:
        """Enter the processes of other nodes that were not known. Each group lists them in reverse order of arrival, as the
        upstream daemon does: its clients on all nodes see the same order."""
        by_group: dict[bytes, list[Place]] = {}
        for source in reversed(self._join_lists):
            if source == own_node:
                continue
            for pid, name in reversed(self._join_lists[source]):
                if known.add(source, pid, name):
                    by_group.setdefault(name, []).append((source, pid))
        return sorted(by_group.items())

    def zombies(self, known: ProcessList, own_node: int) -> list[tuple[int, int, bytes]]:
        """Processes of other nodes that no join list names: they ended while nobody here could hear of it."""
        alive = {(source, pid, name) for source, entries in self._join_lists.items() for pid, name in entries}
        return [process for process in known if process[0] != own_node and process not in alive]


class Membership:
    """The groups of the whole ring, as this node's clients see them."""

    def __init__(self, host: Host, tracer: Tracer, saved_state: bytes | None = None) -> None:
        """Nobody is known, and nobody listens."""
        self._host = host
        self._tracer = tracer
        self._rejoin = Rejoin(host, saved_state)
        self.processes = ProcessList()
        # Connections that get events, in order of arrival.
        self._connections: dict[int, Connection] = {}
        # Local processes from the answered join until their leave has come round; the program may be gone by then.
        self._claims: dict[tuple[int, bytes], Connection] = {}
        self._round: Round | None = None
        self._members: tuple[int, ...] = ()
        # Which of them came along in every change since then: rounds that were begun and not completed count too.
        self._transitional: frozenset[int] = frozenset()
        self._ring_id: RingId = NO_RING

    # What clients do.

    def listen(self, connection: Connection) -> None:
        """A connection from which events are expected."""
        self._connections[connection.client.identifier] = connection

    def stop_listening(self, connection: Connection) -> None:
        """No more events for this one; its process stays in the group."""
        connection.listening = False
        self._connections.pop(connection.client.identifier, None)
        self._withdraw(connection)

    def start_join(self, connection: Connection, request: JoinRequest) -> int:
        """A status; the join itself takes effect when it comes round."""
        claim = self._claims.get((request.pid, request.group))
        if claim is not None and claim is not connection:
            # A claim without a listener is a leave on its way.
            return Status.EXIST if claim.listening else Status.TRY_AGAIN
        replaces_itself = request.pid in self.drop_former(request.group)
        if claim is None and not replaces_itself and (self._host.node_id, request.pid, request.group) in self.processes:
            return Status.TRY_AGAIN
        status = JOIN[connection.state]
        if status != Status.OK:
            return status
        if len(self._claims) >= wire.MEMBERS_IN_JOIN_LIST:
            return Status.NO_RESOURCES
        connection.group, connection.pid = request.group, request.pid
        connection.initial_owed = bool(request.flags & JoinFlag.INITIAL_TOTEM_CONFIGURATION)
        connection.knows_safe_delivery = asks_for_safe_delivery(request.flags)
        self._claims[request.pid, request.group] = connection
        connection.enter(State.JOIN_STARTED)
        process = wire.encode_process(request.group, request.pid, Reason.JOIN)
        self._host.multicast(Function.PROCESS_JOIN, (process,))
        return Status.OK

    def start_leave(self, connection: Connection, group: bytes) -> int:
        """A status. Only the group that the connection is in can be left; the upstream daemon multicasts a leave for any
        (docs/protocol/services.md §8 P8)."""
        status = LEAVE[connection.state]
        if status != Status.OK:
            return status
        if group != connection.group:
            return Status.NOT_EXIST
        self._send_leave(connection.group, connection.pid, Reason.LEAVE)
        connection.enter(State.LEAVE_STARTED)
        return Status.OK

    def gone(self, connection: Connection) -> None:
        """The cluster is told that the process is down, unless its leave is on the ring already or it may rejoin."""
        self.stop_listening(connection)
        if (
            connection.client.orphaned
            and connection.state is State.JOINED
            and self._rejoin.keeps((connection.pid, connection.group))
        ):
            del self._claims[connection.pid, connection.group]
            connection.enter(State.UNJOINED)
        elif connection.sends:
            self._send_leave(connection.group, connection.pid, Reason.PROCESS_DOWN)
            connection.enter(State.LEAVE_STARTED)

    def drop_former(self, group: bytes | None = None) -> list[int]:
        """Send the leaves of the members that ``Rejoin`` has kept in one group, or in all; returns their process ids."""
        former = self._rejoin.release(group)
        for pid, name in former:
            self._send_leave(name, pid, Reason.PROCESS_DOWN)
        return [pid for pid, _ in former]

    def _send_leave(self, name: bytes, pid: int, reason: int) -> None:
        """Always NORMAL: a leave that overtook the round would leave the process in the join list just sent."""
        self._rejoin.leaving((pid, name))
        self._host.multicast(Function.PROCESS_LEAVE, (wire.encode_process(name, pid, reason),), MulticastClass.NORMAL)

    # What the ring says.

    def joined(self, source: int, process: wire.Process) -> None:
        """A process of that node has joined."""
        name, pid, _ = process
        if not self.processes.add(source, pid, name):
            return
        self._announce(name, joined=[(source, pid)], reason=Reason.JOIN)
        if source == self._host.node_id and (pid, name) not in self._claims:
            # The previous process of this engine sent it and died, and its client's connection with it.
            self._send_leave(name, pid, Reason.PROCESS_DOWN)

    def left(self, source: int, process: wire.Process) -> None:
        """A process of that node has left. One that nobody knows is not announced (the upstream daemon's clients see it,
        docs/protocol/services.md §8 P8)."""
        name, pid, reason = process
        known = (source, pid, name) in self.processes
        if known:
            self._announce(name, left=[(source, pid)], reason=reason)
        if source == self._host.node_id:
            self._own_leave_delivered(name, pid)
        if known:
            self.processes.remove(source, pid, name)

    def join_list(self, source: int, entries: list[tuple[int, bytes]]) -> None:
        """A node's processes, for the round that runs; outside of one it is nobody's data."""
        if self._round is not None:
            self._round.store(source, entries)

    def _own_join_delivered(self, name: bytes, pid: int) -> None:
        connection = self._claims.get((pid, name))
        if connection is None:
            return
        if connection.state is State.JOIN_STARTED:  # Else the program has left meanwhile: the leave ends what this begins.
            connection.enter(State.JOINED)
            self._rejoin.joined((pid, name))
        receivers = self.processes.groups[name].receivers
        if connection.listening and connection.client not in receivers:
            receivers.insert(0, connection.client)

    def _own_leave_delivered(self, name: bytes, pid: int) -> None:
        connection = self._claims.get((pid, name))
        if connection is None:
            return
        self._withdraw(connection)
        if connection.state is State.LEAVE_STARTED:
            del self._claims[pid, name]
            connection.enter(State.UNJOINED)
        else:
            # The previous process of this engine had sent it for the same pid and group. This connection's join is yet to come.
            connection.enter(State.JOIN_STARTED)

    def _withdraw(self, connection: Connection) -> None:
        """Its group's messages are not for it any more."""
        group = self.processes.groups.get(connection.group)
        if group is not None and connection.client in group.receivers:
            group.receivers.remove(connection.client)

    # What clients are told.

    def _announce(self, name: bytes, joined: Sequence[Place] = (), left: Sequence[Place] = (), reason: int = 0) -> None:
        """One change of a group to its local clients, then the totem membership to those who asked for it at their join.

        ``joined`` are in the process list already, ``left`` are there still. The upstream daemon sends the totem membership
        behind a change of whatever group comes next, which may be in front of the first one that the client sees.
        """
        for node_id, pid in joined:
            if node_id == self._host.node_id:
                self._own_join_delivered(name, pid)
        group = self.processes.groups[name]
        if group.receivers:
            gone = set(left)
            members = [place for place in group.members if place not in gone]
            for change in configuration_changes(name, members, joined, left, reason):
                self._tell(group.receivers, encode(change))
        for client in group.receivers:
            if client.state.initial_owed:
                client.state.initial_owed = False
                self._host.notify(client, self._totem_event())

    def announce_transitional(self, name: bytes, source: int, nodes: tuple[int, ...]) -> None:
        """The next message, from node ``source``, is safe only among ``nodes``."""
        group = self.processes.groups.get(name)
        if group is None or source not in group.nodes:
            return
        event = encode(TransitionalConfiguration(name, tuple(Address(*place) for place in group.members if place[0] in nodes)))
        for client in group.receivers:
            if client.state.knows_safe_delivery:
                self._host.notify(client, event)

    def _tell(self, receivers: Sequence[Client], event: bytes) -> None:
        for client in receivers:
            client.state.transitions += 1
            self._host.notify(client, event)

    def _totem_event(self) -> bytes:
        return encode(TotemConfiguration(self._ring_id.representative, self._ring_id.sequence, self._members))

    # Synchronisation.

    def begin_round(self, transitional: tuple[int, ...], members: tuple[int, ...], ring_id: RingId) -> None:
        """Members of the last activated ring that were missing from any configuration since have left.

        It may have completed a round on the way, and delivered messages that were not delivered here; an upstream node forgets
        the rounds in between and shows its programs as companions (docs/protocol/services.md §8 P13).
        """
        self._transitional &= frozenset(transitional)
        left = tuple(node for node in self._members if node not in self._transitional and node != self._host.node_id)
        self._round = Round(ring_id, members, left)

    def send_round(self) -> None:
        """The down list, as upstream nodes send it, then the local processes, if there are any."""
        if self._round is None:
            return
        down_list = wire.encode_down_list(len(self._members), self._round.left)
        self._host.multicast(Function.DOWN_LIST, (down_list,), MulticastClass.SYNC)
        for pid, name in self._rejoin.restore():
            self.processes.add(self._host.node_id, pid, name)
        own = self.processes.of_node(self._host.node_id)
        if own:
            self._host.multicast_raw(wire.encode_join_list(own), MulticastClass.SYNC)

    def abort_round(self) -> None:
        """Join lists of a void round are forgotten; an upstream 3.1 node replays them, which makes ghosts.

        Source: docs/protocol/services.md §8 P12.
        """
        self._round = None

    def activate_round(self) -> None:
        """Processes of the nodes that left, processes learned from other nodes, processes that are gone; then the ring itself."""
        completed, self._round = self._round, None
        if completed is None:
            return
        own_node = self._host.node_id
        self._members, self._ring_id = completed.members, completed.ring_id
        self._transitional = frozenset(completed.members)
        for name, left in completed.downs(self.processes):
            if self._tracer.debug:
                self._tracer.synchronised(name, left, joined=False)
            self._announce(name, left=left, reason=Reason.NODE_DOWN)
            for node_id, pid in left:
                self.processes.remove(node_id, pid, name)
        for name, joined in completed.ups(self.processes, own_node):
            if self._tracer.debug:
                self._tracer.synchronised(name, joined, joined=True)
            self._announce(name, joined=joined, reason=Reason.NODE_UP)
        for node_id, pid, name in completed.zombies(self.processes, own_node):
            if self._tracer.debug:
                self._tracer.synchronised(name, [(node_id, pid)], joined=False)
            self.left(node_id, wire.Process(name, pid, Reason.PROCESS_DOWN))
        event = self._totem_event()
        for connection in reversed(self._connections.values()):
            self._host.notify(connection.client, event)
