"""The cpg service engine, which handles client requests and turns ring messages into client events.

Sources: cpg_overview(8); docs/protocol/services.md §3, docs/protocol/client-api.md §3. ``membership`` tracks the groups.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable
from typing import ClassVar, Final

from coroipc.errors import CorosyncError, NameTooLong, Status
from coroipc.layouts import decode, encode, layout, status_response
from corosyncd.engines.cpg import batches, ping, rejoin, tracing, wire
from corosyncd.engines.cpg.connection import CpgConnection
from corosyncd.engines.cpg.iteration import ITERATIONS_OF_ONE_CLIENT, ITERATIONS_OF_ONE_USER, listing
from corosyncd.engines.cpg.membership import Membership
from corosyncd.engines.cpg.wire import Function
from corosyncd.engines.engine import Client, Description, Host, KeyChange, MulticastClass
from corosyncd.engines.forwarding import ForwardingEngine
from corosyncd.engines.quota import Quota
from corosyncd.engines.wire import CPG_NAME_MAX
from corosyncd.totem.events import RingId
from libcpg import messages
from libcpg.messages import ATOMIC_MESSAGE_LIMIT, Fragment, Guarantee, Request, Response
from libcpg.safe_delivery import SafeJoinResponse
from libcpg.zero_copy import FILE_PREFIX, AllocateRequest, ExecuteRequest, FreeRequest

_MCAST: Final = int(Request.MCAST)
_unpack_request: Final = layout(messages.McastRequest).head.unpack_from
_MCAST_REQUEST_DATA: Final = layout(messages.McastRequest).size
_RING_MCAST: Final = int(Function.MCAST)
_pack_ring_mcast: Final = wire.MCAST.pack
_unpack_ring_mcast: Final = wire.MCAST_VIEW.unpack_from
_RING_MCAST_DATA: Final = wire.MCAST_DATA
_NAME_VALUE: Final = wire.NAME_VALUE
_DELIVER: Final = int(Response.DELIVER)
_pack_deliver: Final = layout(messages.Deliver).head.pack
_DELIVER_SIZE: Final = layout(messages.Deliver).size
_SAFE: Final = int(Guarantee.SAFE)
_SAFE_CLASS: Final = MulticastClass.SAFE
_NORMAL_CLASS: Final = MulticastClass.NORMAL
_OK: Final = int(Status.OK)
_NAME_MAX: Final = CPG_NAME_MAX
_LIMIT: Final = ATOMIC_MESSAGE_LIMIT
_FRAGMENTS: Final = frozenset(Fragment)

_COPIED_ONCE: Final = 4096
"""The size from which a memoryview is cheaper than copying a slice."""
_IN_PLACE: Final = 64 * 1024
"""The size from which a message is written directly into the client's buffer, as an extra wake-up is cheaper than a copy.

With several receivers, one shared copy is queued instead.
"""

# Error responses are complete structures, because the C libraries read the other fields before checking the status.
_REFUSED_NAME: Final[dict[int, bytes]] = {
    Request.JOIN: status_response(Response.JOIN, Status.NAME_TOO_LONG),
    Request.LEAVE: status_response(Response.LEAVE, Status.NAME_TOO_LONG),
    Request.MEMBERSHIP_GET: encode(messages.MembershipResponse(), Status.NAME_TOO_LONG),
    Request.ITERATION_INITIALIZE: encode(messages.IterationResponse(), Status.NAME_TOO_LONG),
}


class CpgEngine(ForwardingEngine):
    """Closed process groups."""

    description: ClassVar[Description] = Description(
        name="cpg",
        service_id=wire.SERVICE_ID,
        load_name="corosync_cpg",
        title="corosync cluster closed process group service v1.01",
        functions=len(Function),
        requests=len(Request),
        reading=frozenset(
            {
                Request.MEMBERSHIP_GET,
                Request.LOCAL_GET,
                Request.ITERATION_INITIALIZE,
                Request.ITERATION_NEXT,
                Request.ITERATION_FINALIZE,
                Request.FINALIZE,
                Request.PING,
            }
        ),
        flow_controlled=frozenset(
            set(Request)
            - {Request.MEMBERSHIP_GET, Request.LOCAL_GET}
            - {Request.ITERATION_INITIALIZE, Request.ITERATION_NEXT, Request.ITERATION_FINALIZE}
            # Upstream refuses these when the ring is congested, but libcpg ignores the reply and would leak its file.
            - {Request.ZERO_COPY_ALLOCATE, Request.ZERO_COPY_FREE}
        ),
        one_way=frozenset({Request.MCAST}),
        synchronised=True,
        tracked=(*rejoin.TRACKED, *tracing.TRACKED),
        # Lazy confirmation is safe: a restarted cpg engine ignores all messages until its first synchronisation.
        confirms_lazily=True,
    )

    def __init__(self, host: Host, saved_state: bytes | None = None) -> None:
        super().__init__(host, saved_state)
        self._tracer = tracing.Tracer(host)
        self._membership = Membership(host, self._tracer, saved_state)
        self._groups = self._membership.processes.groups
        self._has_configuration = False
        self._pinger = ping.Pinger(host)
        self._iterations = Quota(ITERATIONS_OF_ONE_USER)
        self._requests: dict[int, Callable[[CpgConnection, bytes], bytes]] = {
            Request.JOIN: self._join,
            Request.LEAVE: self._leave,
            Request.MEMBERSHIP_GET: self._membership_get,
            Request.LOCAL_GET: self._local_get,
            Request.ITERATION_INITIALIZE: self._iteration_initialize,
            Request.ITERATION_NEXT: self._iteration_next,
            Request.ITERATION_FINALIZE: self._iteration_finalize,
            Request.FINALIZE: self._finalize,
            Request.ZERO_COPY_ALLOCATE: self._zero_copy_allocate,
            Request.ZERO_COPY_FREE: self._zero_copy_free,
            Request.ZERO_COPY_EXECUTE: self._zero_copy_mcast,
            Request.PARTIAL_MCAST: self._partial_mcast,
            Request.PING: self._ping,
        }

    def start(self) -> None:
        """Read the log level."""
        self._tracer.configure()

    def keys_changed(self, changes: list[KeyChange]) -> None:
        """Update the tracer if the log level or a node address has changed."""
        if any(change.name.startswith(tracing.TRACKED) for change in changes):
            self._tracer.configure()

    # Client connections and requests.

    def client_connected(self, client: Client) -> None:
        """Create the state of a new client, which belongs to no group yet."""
        client.state = connection = CpgConnection(client)
        self._membership.listen(connection)

    def client_gone(self, client: Client) -> None:
        """Free the client's buffers and iterations, and remove its process from its group."""
        connection: CpgConnection = client.state
        connection.buffers.close()
        self._iterations.give_back(client.account, len(connection.iterations))
        self._membership.gone(connection)

    def request(self, client: Client, request_id: int, body: bytes) -> None:
        """Handle a request and reply immediately. MCAST has no reply."""
        connection: CpgConnection = client.state
        if request_id == _MCAST:
            if self._tracer.trace:
                self._tracer.request(connection)
            self._mcast(connection, body)
            return
        try:
            response = self._requests[request_id](connection, body)
        except NameTooLong:
            response = _REFUSED_NAME[request_id]
        self.host.respond(client, response)

    def to_ring(self, client: Client, requests: list[bytes]) -> tuple[list[bytes], MulticastClass]:
        """Translate the leading MCAST requests in one batch, unless tracing requires each request to be logged."""
        if self._tracer.trace:
            return [], _NORMAL_CLASS
        return batches.to_ring(client.state, self.host.node_id, requests)

    def _mcast(self, connection: CpgConnection, body: bytes) -> None:
        size = len(body)
        if size < _MCAST_REQUEST_DATA:
            self._dropped(connection, "shorter than its header")
            return
        fields: tuple[int, int, int, int] = _unpack_request(body)
        _, _, guarantee, length = fields
        if not connection.sends:
            self._dropped(connection, "its sender has not joined a group")
            return
        if length > size - _MCAST_REQUEST_DATA or length > _LIMIT:
            self._dropped(connection, f"length {length} of {size} bytes")
            return
        host = self.host
        name = connection.group
        head = _pack_ring_mcast(len(name), name, length, connection.pid, host.node_id, connection.client.identifier)
        kind = _SAFE_CLASS if guarantee == _SAFE else _NORMAL_CLASS
        if length < _COPIED_ONCE:
            host.multicast(_RING_MCAST, (head, body[_MCAST_REQUEST_DATA : _MCAST_REQUEST_DATA + length]), kind)
        else:
            host.multicast(_RING_MCAST, (head, memoryview(body)[_MCAST_REQUEST_DATA : _MCAST_REQUEST_DATA + length]), kind)

    def _dropped(self, connection: CpgConnection, why: str) -> None:
        """Log a dropped message, since MCAST has no reply that could report it."""
        if self._first_warning(connection):
            self.host.logger.warning("cpg_message_dropped", client_pid=connection.client.pid, reason=why)

    def _first_warning(self, connection: CpgConnection) -> bool:
        """Return True only the first time for each client, so that one warning is logged."""
        first, connection.warned = not connection.warned, True
        return first

    def _partial_mcast(self, connection: CpgConnection, body: bytes) -> bytes:
        if self._tracer.trace:
            self._tracer.request(connection, fragment=True)
        status = self._send_fragment(connection, decode(messages.PartialMcastRequest, body))
        return status_response(Response.PARTIAL_MCAST, status)

    def _send_fragment(self, connection: CpgConnection, request: messages.PartialMcastRequest) -> int:
        """Multicast a fragment of a large message.

        The message is aborted if the membership has changed since its first fragment, as receivers would otherwise disagree.
        """
        if not connection.sends:
            return Status.NOT_EXIST
        if request.fragment not in _FRAGMENTS or len(request.data) > min(request.total, ATOMIC_MESSAGE_LIMIT):
            return Status.INVALID_PARAM
        if request.fragment == Fragment.FIRST:
            connection.transitions_at_first = connection.transitions
        elif connection.transitions_at_first != connection.transitions:
            return Status.INTERRUPT
        name = connection.group
        sizes = (request.total, len(request.data), connection.pid, request.fragment)
        head = wire.PARTIAL_MCAST.pack(len(name), name, *sizes, self.host.node_id, connection.client.identifier)
        kind = _SAFE_CLASS if request.guarantee == _SAFE else _NORMAL_CLASS
        self.host.multicast(Function.PARTIAL_MCAST, (head, request.data), kind)
        return Status.OK

    def _zero_copy_allocate(self, connection: CpgConnection, body: bytes) -> bytes:
        """Register a zero-copy buffer. C clients ignore the status, and see a refusal only as a missing address in the buffer."""
        request = decode(AllocateRequest, body)
        try:
            file = self.host.take_file(connection.client, request.path, FILE_PREFIX, request.size)
            connection.buffers.add(file)
        except CorosyncError as error:
            if self._first_warning(connection):
                self.host.logger.warning("zero_copy_refused", client_pid=connection.client.pid, reason=str(error))
            return status_response(Response.JOIN, error.status)
        return status_response(Response.JOIN)

    def _zero_copy_free(self, connection: CpgConnection, body: bytes) -> bytes:
        known = connection.buffers.free(decode(FreeRequest, body).address)
        return status_response(Response.JOIN, Status.OK if known else Status.NOT_EXIST)

    def _zero_copy_mcast(self, connection: CpgConnection, body: bytes) -> bytes:
        """Multicast a zero-copy buffer. Credit is checked here, because admission saw only the short request."""
        if self._tracer.trace:
            self._tracer.request(connection, zero_copy=True)
        address = decode(ExecuteRequest, body).address
        try:
            mcast = connection.buffers.mcast(address)
        except CorosyncError as error:
            return status_response(Response.MCAST, error.status)
        if not connection.sends:
            return status_response(Response.MCAST, Status.NOT_EXIST)
        if _RING_MCAST_DATA + len(mcast) > self.host.credit():
            return status_response(Response.MCAST, Status.TRY_AGAIN)
        self._mcast(connection, mcast)
        return status_response(Response.MCAST)

    def _join(self, connection: CpgConnection, body: bytes) -> bytes:
        """Start a join, and reply without waiting for its delivery."""
        request = decode(messages.JoinRequest, body)
        status = self._membership.start_join(connection, request)
        if status == Status.OK and connection.knows_safe_delivery:
            return encode(SafeJoinResponse())
        return status_response(Response.JOIN, status)

    def _leave(self, connection: CpgConnection, body: bytes) -> bytes:
        """Start a leave, and reply without waiting for its delivery."""
        group = decode(messages.LeaveRequest, body).group
        return status_response(Response.LEAVE, self._membership.start_leave(connection, group))

    def _finalize(self, connection: CpgConnection, body: bytes) -> bytes:
        """Stop sending events to the client. It leaves its group when it disconnects."""
        self._membership.stop_listening(connection)
        return status_response(Response.FINALIZE)

    def _membership_get(self, connection: CpgConnection, body: bytes) -> bytes:
        name = decode(messages.MembershipRequest, body).group
        members = self._membership.processes.members(name)
        return encode(messages.MembershipResponse(tuple(messages.Address(*place) for place in members)))

    def _local_get(self, connection: CpgConnection, body: bytes) -> bytes:
        return encode(messages.LocalResponse(self.host.node_id))

    def _ping(self, connection: CpgConnection, body: bytes) -> bytes:
        if decode(messages.PingRequest, body).magic != messages.PING_MAGIC:
            return status_response(0, Status.INVALID_PARAM)
        self._pinger.send()
        return encode(messages.PingResponse(self._pinger.delivered))

    def _iteration_initialize(self, connection: CpgConnection, body: bytes) -> bytes:
        request = decode(messages.IterationRequest, body)
        # C clients leave the name uninitialised for the iteration types that do not use it.
        group = request.group if request.kind == messages.Iteration.ONE_GROUP else b""
        if group is None:
            raise NameTooLong("cpg_iteration_initialize")
        if len(connection.iterations) >= ITERATIONS_OF_ONE_CLIENT:
            return encode(messages.IterationResponse(), Status.NO_RESOURCES)
        try:
            opened = listing(self._membership.processes, request.kind, group)
        except ValueError:
            return encode(messages.IterationResponse(), Status.INVALID_PARAM)
        if not self._iterations.take(connection.client.account):
            return encode(messages.IterationResponse(), Status.NO_RESOURCES)
        handle = connection.next_iteration
        connection.next_iteration += 1
        connection.iterations[handle] = opened
        return encode(messages.IterationResponse(handle))

    def _iteration_next(self, connection: CpgConnection, body: bytes) -> bytes:
        handle = decode(messages.IterationNextRequest, body).handle
        opened = connection.iterations.get(handle)
        if opened is None:
            return encode(messages.IterationNextResponse(), Status.LIBRARY)
        entry = next(opened)
        return encode(entry) if entry is not None else encode(messages.IterationNextResponse(), Status.NO_SECTIONS)

    def _iteration_finalize(self, connection: CpgConnection, body: bytes) -> bytes:
        handle = decode(messages.IterationFinalizeRequest, body).handle
        known = connection.iterations.pop(handle, None) is not None
        if known:
            self._iterations.give_back(connection.client.account)
        return status_response(Response.ITERATION_FINALIZE, Status.OK if known else Status.LIBRARY)

    def timer(self, token: Hashable) -> None:
        """Remove the former members that did not rejoin in time."""
        self._membership.drop_former()

    # Messages delivered by the ring.

    def deliver(self, source: int, function: int, message: bytes) -> None:
        """Handle a ring message, in total order."""
        if not self._has_configuration:
            return
        if function == _RING_MCAST:
            self._deliver_mcast(source, message)
        elif function == Function.PARTIAL_MCAST:
            self._deliver_partial(source, message)
        elif function in (Function.PROCESS_JOIN, Function.PROCESS_LEAVE):
            process, joined = wire.decode_process(message), function == Function.PROCESS_JOIN
            if self._tracer.debug:
                self._tracer.process(source, process, joined)
            (self._membership.joined if joined else self._membership.left)(source, process)
        elif function == Function.JOIN_LIST:
            self._membership.join_list(source, wire.decode_join_list(message))
        elif function == Function.DOWN_LIST:
            # Each node relies on its own list of departed nodes, so received lists are only validated.
            wire.decode_down_list(message)
        elif function == Function.DOWN_LIST_OLD:
            wire.decode_down_list_old(message)
        else:
            raise ValueError(f"unknown cpg function {function}")

    def deliver_transitional(self, source: int, function: int, message: bytes, nodes: tuple[int, ...]) -> None:
        """Deliver the message, after a ``TransitionalConfiguration`` event to the clients that understand it."""
        if self._has_configuration and function in (Function.MCAST, Function.PARTIAL_MCAST):
            self._membership.announce_transitional(wire.decode_group(message), source, nodes)
        self.deliver(source, function, message)

    def to_clients(self, source: int, function: int, messages: list[bytes], start: int) -> tuple[list[bytes], list[Client]]:
        """Translate consecutive MCAST messages for one group."""
        if function != _RING_MCAST or not self._has_configuration:
            return [], []
        return batches.to_clients(self._groups, source, messages, start)

    def _deliver_mcast(self, source: int, message: bytes) -> None:
        fields: tuple[int, int, int] = _unpack_ring_mcast(message)
        name_length, length, pid = fields
        end = _RING_MCAST_DATA + length
        if name_length > _NAME_MAX or end > len(message) or length > _LIMIT:
            raise ValueError(f"cpg message: name of {name_length}, data of {length} in {len(message)} bytes")
        name = message[_NAME_VALUE : _NAME_VALUE + name_length]
        if not length and name == ping.GROUP:
            self._pinger.deliver(source)
        group = self._groups.get(name)
        if group is None or not group.receivers or source not in group.nodes:
            return
        head = _pack_deliver(_DELIVER, _DELIVER_SIZE + length, _OK, name_length, name, length, source, pid)
        if length >= _IN_PLACE and len(group.receivers) == 1:
            (client,) = group.receivers
            self.host.notify_in_place(client, (head, memoryview(message)[_RING_MCAST_DATA:end]))
            return
        if length < _COPIED_ONCE:
            event = head + message[_RING_MCAST_DATA:end]
        else:
            event = b"".join((head, memoryview(message)[_RING_MCAST_DATA:end]))
        for client in group.receivers:
            self.host.notify(client, event)

    def _deliver_partial(self, source: int, message: bytes) -> None:
        partial = wire.decode_partial(message)
        if partial.fragment not in _FRAGMENTS or len(partial.data) > ATOMIC_MESSAGE_LIMIT:
            raise ValueError(f"cpg fragment of type {partial.fragment}, {len(partial.data)} bytes")
        group = self._groups.get(partial.name)
        if group is None or source not in group.nodes:
            return
        event = encode(messages.PartialDeliver(partial.name, source, partial.pid, partial.total, partial.fragment, partial.data))
        for client in group.receivers:
            self.host.notify(client, event)

    # Synchronisation after a configuration change.

    def configuration_changed(self, transitional: tuple[int, ...], members: tuple[int, ...], ring_id: RingId) -> None:
        """Start a round. Ring messages are processed from the first round onwards."""
        self._has_configuration = True
        self._pinger.ring_changed()
        self._membership.begin_round(transitional, members, ring_id)

    def sync_process(self) -> bool:
        """Multicast the departed nodes and the local processes."""
        self._membership.send_round()
        return True

    def sync_abort(self) -> None:
        """Discard the round's data."""
        self._membership.abort_round()

    def sync_activate(self) -> bool:
        """Apply the round's membership changes and notify the clients."""
        self._membership.activate_round()
        return True
