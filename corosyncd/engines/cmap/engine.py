"""The cmap service engine, through which clients read, modify, iterate and track the configuration map and the statistics.

The executive owns the map, and reads are served from the host's replica. A change is sent to the executive, and the client gets
its reply once every engine that tracks the key has acknowledged it. Statistics are fetched from the executive on demand.

Sources: cmap_overview(8); docs/protocol/client-api.md §2, docs/protocol/services.md §6.
"""

from __future__ import annotations

from bisect import bisect_left, insort
from collections.abc import Callable, Hashable, Mapping
from itertools import count
from typing import Any, ClassVar, NamedTuple

from coroipc.errors import MessageError, Status
from coroipc.layouts import decode, encode, status_response
from coroipc.map_values import ValueType
from corosyncd.config.defaults import is_enabled
from corosyncd.engines.cmap import wire
from corosyncd.engines.cmap.connection import CmapConnection, KeyIteration, Snapshot
from corosyncd.engines.cmap.notifier import CONTINUE, Notifier
from corosyncd.engines.cmap.statistics_poll import StatisticsPoll
from corosyncd.engines.cmap.tracking import Tracking
from corosyncd.engines.cmap.version import VersionCheck
from corosyncd.engines.cmap.wire import CONFIG_VERSION, Function, MulticastReason
from corosyncd.engines.engine import Client, Description, Engine, Host, KeyChange, KeyOperation, MulticastClass
from corosyncd.engines.quota import Quota
from corosyncd.icmap import rules
from corosyncd.icmap.changes import FLAGS, Track
from corosyncd.icmap.values import NO_VALUE, Value, uint64
from corosyncd.link.messages import WITH_SIBLINGS
from corosyncd.totem.events import RingId
from libcmap import messages
from libcmap.messages import RESPONSE_IDS, Map, Request, Response

ITERATIONS_OF_ONE_CLIENT = 256
ITERATIONS_OF_ONE_USER = 1024
SNAPSHOTS_OF_ONE_USER = 16
"""The limit on a user's iterations over the statistics, each of which may hold a full copy."""
REQUESTS_WAITING = 32
"""The limit on a client's pipelined requests, beyond which it is disconnected. libcmap never pipelines."""
LISTED_SECONDS = 1.0
"""Seconds for which a get request may use the cached statistics that an iteration has just returned."""
REUSE_SECONDS = 0.02
"""Seconds for which a get request may use earlier replies. Each has all counters of a link or connection."""
GET_BUFFER_MAX = 1048576 - 40
"""The largest get buffer for which the padded reply still fits a client's ring buffer."""

_ASK = "statistics for clients"
"""The token for statistics requests made on behalf of clients."""

WithStatistics = Callable[[Snapshot], bytes]
"""Builds a client's reply from a statistics snapshot."""


class _Question(NamedTuple):
    """A client's request that waits for the statistics under ``prefix``."""

    connection: CmapConnection
    prefix: str
    answer: WithStatistics


class CmapEngine(Engine):
    """The cmap service."""

    description: ClassVar[Description] = Description(
        name="cmap",
        service_id=wire.SERVICE_ID,
        load_name="corosync_cmap",
        title="corosync configuration map access",
        functions=len(Function),
        requests=len(Request),
        reading=frozenset(
            {
                Request.GET,
                Request.ITERATION_INITIALIZE,
                Request.ITERATION_NEXT,
                Request.ITERATION_FINALIZE,
                Request.TRACK_ADD,
                Request.TRACK_DELETE,
                Request.SET_CURRENT_MAP,
            }
        ),
        synchronised=True,
        tracked=("",),
    )

    def __init__(self, host: Host, saved_state: bytes | None = None) -> None:
        """``saved_state`` is set if a previous process has already checked the configuration version."""
        super().__init__(host, saved_state)
        self._names: list[str] = []
        """The map's key names, sorted for iteration."""
        self._version_check = VersionCheck(done=saved_state is not None)
        self._notifier = Notifier(host)
        self._tracking = {Map.ICMAP: Tracking(host, self._notifier), Map.STATS: Tracking(host, self._notifier)}
        self._iterations = {Map.ICMAP: Quota(ITERATIONS_OF_ONE_USER), Map.STATS: Quota(SNAPSHOTS_OF_ONE_USER)}
        self._poll = StatisticsPoll(host, self._tracking[Map.STATS])
        self._handles = count(1)
        # The requests that wait for the snapshot in progress, and those that wait for the next one.
        self._asked: list[_Question] = []
        self._asking: list[_Question] = []
        self._recent: dict[str, Value] = {}
        self._recent_until = 0.0
        self._outdated_since_asked = False
        self._requests: dict[int, tuple[type[Any], Callable[[CmapConnection, Any], bytes | None]]] = {
            Request.SET: (messages.SetRequest, self._set),
            Request.DELETE: (messages.DeleteRequest, self._delete),
            Request.GET: (messages.GetRequest, self._get),
            Request.ADJUST: (messages.AdjustRequest, self._adjust),
            Request.ITERATION_INITIALIZE: (messages.IterationRequest, self._iteration_initialize),
            Request.ITERATION_NEXT: (messages.BatchRequest, self._iteration_next),
            Request.ITERATION_FINALIZE: (messages.IterationFinalizeRequest, self._iteration_finalize),
            Request.TRACK_ADD: (messages.TrackAddRequest, self._track_add),
            Request.TRACK_DELETE: (messages.TrackDeleteRequest, self._track_delete),
            Request.SET_CURRENT_MAP: (messages.SetCurrentMapRequest, self._set_current_map),
        }

    def start(self) -> None:
        """Index the keys of the map replica."""
        self._names = [name for name, _ in self.host.keys("")]

    # Client connections and requests.

    def client_connected(self, client: Client) -> None:
        client.state = CmapConnection(client)

    def client_gone(self, client: Client) -> None:
        """Release the client's trackers and iterations."""
        connection: CmapConnection = client.state
        connection.gone = True
        connection.waiting.clear()
        for handle in list(connection.trackers):
            self._tracking[connection.map].remove(connection, handle)
        self._iterations[connection.map].give_back(connection.client.account, len(connection.iterations))
        connection.iterations.clear()

    def request(self, client: Client, request_id: int, body: bytes) -> None:
        """Serve a request, or queue it behind the client's outstanding one so that replies stay in order."""
        connection: CmapConnection = client.state
        if not connection.outstanding:
            self._serve(connection, request_id, body)
        elif len(connection.waiting) < REQUESTS_WAITING:
            connection.waiting.append((request_id, body))
        else:
            self.host.disconnect(client, f"more than {REQUESTS_WAITING} cmap requests are queued")

    def _serve(self, connection: CmapConnection, request_id: int, body: bytes) -> None:
        try:
            kind, handle = self._requests[request_id]
            response = handle(connection, decode(kind, body))
        except MessageError:
            response = status_response(0, Status.INVALID_PARAM)
        if response is None:
            connection.outstanding = True
        else:
            self.host.respond(connection.client, response)

    def _answer(self, connection: CmapConnection, response: bytes) -> None:
        """Reply to the outstanding request, then serve the queued ones."""
        connection.outstanding = False
        self.host.respond(connection.client, response)
        while connection.waiting and not connection.outstanding:
            self._serve(connection, *connection.waiting.popleft())

    def _change(self, connection: CmapConnection, request: Request, operation: KeyOperation) -> bytes | None:
        """Forward a change to the executive. Protected settings can be changed only by administrators."""
        needs_administrator = not connection.client.administrator and rules.is_setting(operation.name, operation.value.data)
        if needs_administrator and is_enabled(self.host.key, rules.PROTECTION_KEY):
            return status_response(RESPONSE_IDS[request], Status.ACCESS)
        self.host.change_keys([operation], (connection, RESPONSE_IDS[request]))
        return None

    def keys_changed_result(self, token: Hashable, statuses: list[int]) -> None:
        """Reply to a change, which the executive has processed and every engine that tracks the key has acknowledged."""
        assert isinstance(token, tuple)
        connection, response_id = token
        response = status_response(response_id, statuses[0])
        self._notifier.afterwards(connection.client.account, lambda: self._answer(connection, response))

    def _ask_statistics(self, connection: CmapConnection, prefix: str, answer: WithStatistics) -> None:
        """Queue a request for the next snapshot, since a snapshot in progress could predate the client's reset of a counter."""
        self._asking.append(_Question(connection, prefix, answer))
        self._request_statistics()

    def _forget_statistics(self) -> None:
        self._recent, self._outdated_since_asked = {}, True

    def _request_statistics(self) -> None:
        if self._asking and not self._asked:
            prefix = self._asking[0].prefix
            self._asked = [question for question in self._asking if question.prefix == prefix]
            self._asking = [question for question in self._asking if question.prefix != prefix]
            self._outdated_since_asked = False
            self.host.request_statistics(_ASK, prefix)

    def _keep_for_reads(self, values: Mapping[str, Value]) -> None:
        """Add a reply to those that get requests may use. A listing ends their use, since it may have shown newer values."""
        is_for_read = bool(self._asked) and self._asked[0].prefix.endswith(WITH_SIBLINGS)
        if not is_for_read or self.host.now() >= self._recent_until:
            self._recent, self._recent_until = {}, self.host.now() + REUSE_SECONDS
        if is_for_read and not self._outdated_since_asked:
            self._recent.update(values)

    # Requests that read and change keys.

    def _set(self, connection: CmapConnection, request: messages.SetRequest) -> bytes | None:
        if connection.map is Map.STATS:
            status, what = rules.cleared_by_set(request.key)
            if status == Status.OK:
                self.host.clear_statistics(what)
                self._forget_statistics()
                connection.listed = {}
            return status_response(Response.SET, status)
        return self._change(connection, Request.SET, KeyOperation("set", request.key, Value(request.kind, request.value)))

    def _delete(self, connection: CmapConnection, request: messages.DeleteRequest) -> bytes | None:
        if connection.map is Map.STATS:
            return status_response(Response.DELETE, rules.status_of_other_change(request.key))
        return self._change(connection, Request.DELETE, KeyOperation("delete", request.key, NO_VALUE))

    def _adjust(self, connection: CmapConnection, request: messages.AdjustRequest) -> bytes | None:
        if connection.map is Map.STATS:
            return status_response(Response.ADJUST, rules.status_of_other_change(request.key))
        return self._change(connection, Request.ADJUST, KeyOperation("adjust", request.key, NO_VALUE, request.step))

    def _get(self, connection: CmapConnection, request: messages.GetRequest) -> bytes | None:
        if connection.map is Map.STATS:
            now = self.host.now()
            if request.key in connection.listed and now < connection.listed_at + LISTED_SECONDS:
                return _get_response(connection.listed[request.key], request.room)
            if now < self._recent_until and request.key in self._recent:
                return _get_response(self._recent[request.key], request.room)
            self._ask_statistics(
                connection,
                request.key + WITH_SIBLINGS,
                lambda snapshot: _get_response(snapshot.values.get(request.key), request.room),
            )
            return None
        return _get_response(self.host.key(request.key), request.room)

    # Requests that iterate over keys.

    def _iteration_initialize(self, connection: CmapConnection, request: messages.IterationRequest) -> bytes | None:
        if len(connection.iterations) >= ITERATIONS_OF_ONE_CLIENT:
            return encode(messages.IterationResponse(), Status.NO_RESOURCES)

        def opened(iteration: KeyIteration) -> bytes:
            if not self._iterations[connection.map].take(connection.client.account):
                return encode(messages.IterationResponse(), Status.NO_RESOURCES)
            handle = next(self._handles)
            connection.iterations[handle] = iteration
            return encode(messages.IterationResponse(handle))

        if connection.map is Map.STATS:
            self._ask_statistics(connection, request.prefix, lambda snapshot: opened(snapshot.iterate(request.prefix)))
            return None
        return opened(KeyIteration(self._names, self.host.key, request.prefix))

    def _iteration_next(self, connection: CmapConnection, request: messages.BatchRequest) -> bytes:
        iteration = connection.iterations.get(request.handle)
        if iteration is None:
            return encode(messages.IterationNextResponse(), Status.BAD_HANDLE)
        connection.listed, connection.listed_at = {}, self.host.now()
        if request.room:
            rows, connection.listed = iteration.next_rows(min(int.from_bytes(request.room[:8], "little"), messages.BATCH_BYTES))
            if rows:
                return encode(messages.BatchResponse(rows=rows))
        found = iteration.next()
        if found is None:
            return encode(messages.IterationNextResponse(), Status.NO_SECTIONS)
        name, value = found
        connection.listed[name] = value
        return encode(messages.IterationNextResponse(name, len(value.data), value.type))

    def _iteration_finalize(self, connection: CmapConnection, request: messages.IterationFinalizeRequest) -> bytes:
        known = connection.iterations.pop(request.handle, None) is not None
        if known:
            connection.listed = {}
            self._iterations[connection.map].give_back(connection.client.account)
        return status_response(Response.ITERATION_FINALIZE, Status.OK if known else Status.BAD_HANDLE)

    # Tracking of key changes.

    def _track_add(self, connection: CmapConnection, request: messages.TrackAddRequest) -> bytes:
        flags = request.kind
        if connection.map is Map.STATS:
            status = rules.status_of_tracker(flags)
            if status != Status.OK:
                return encode(messages.TrackAddResponse(), status)
            # Unknown flags are ignored. Prefix trackers report only added and deleted keys, not modified values.
            flags &= int(FLAGS & ~Track.MODIFY if flags & Track.PREFIX else FLAGS)
        handle = next(self._handles)
        status = self._tracking[connection.map].add(connection, handle, request.key, flags, request.instance)
        if status != Status.OK:
            return encode(messages.TrackAddResponse(), status)
        if connection.map is Map.STATS:
            self._poll.tracker_added(handle, request.key, flags)
        return encode(messages.TrackAddResponse(handle))

    def _track_delete(self, connection: CmapConnection, request: messages.TrackDeleteRequest) -> bytes:
        instance = self._tracking[connection.map].remove(connection, request.handle)
        if instance is None:
            return encode(messages.TrackDeleteResponse(), Status.BAD_HANDLE)
        return encode(messages.TrackDeleteResponse(instance))

    def _set_current_map(self, connection: CmapConnection, request: messages.SetCurrentMapRequest) -> bytes:
        if connection.iterations or connection.trackers:
            return status_response(Response.SET_CURRENT_MAP, Status.BUSY)
        if request.map_id not in (Map.ICMAP, Map.STATS):
            return status_response(Response.SET_CURRENT_MAP, Status.NOT_EXIST)
        connection.map = Map(request.map_id)
        return status_response(Response.SET_CURRENT_MAP)

    def keys_changed(self, changes: list[KeyChange]) -> None:
        """Notify the trackers of each change, and multicast a new configuration version."""
        for change in changes:
            if change.event == Track.ADD:
                insort(self._names, change.name)
            elif change.event == Track.DELETE:
                del self._names[bisect_left(self._names, change.name)]
            self._tracking[Map.ICMAP].changed(change)
            if change.name == CONFIG_VERSION:
                self._send_version(MulticastReason.NEW_CONFIG_VERSION, MulticastClass.NORMAL)

    # Access to the statistics map.

    def statistics(self, token: Hashable, values: Mapping[str, Value]) -> None:
        """Handle a statistics snapshot that was requested for clients or for trackers."""
        if token != _ASK:
            self._recent = {}  # A read must not return an older value than a tracker has seen.
            self._poll.statistics(token, values)
            return
        snapshot = Snapshot(values)
        self._keep_for_reads(values)
        for connection, _prefix, answer in self._asked:
            if not connection.gone:
                self._answer(connection, answer(snapshot))
        self._asked = []
        self._request_statistics()

    def connection_changed(self, added: bool, values: Mapping[str, Value]) -> None:
        """Report a connection's statistics keys immediately, since a short-lived client could come and go between refreshes."""
        if self._tracking[Map.STATS]:
            for name, value in values.items():
                sides = (value, NO_VALUE) if added else (NO_VALUE, value)
                self._tracking[Map.STATS].changed(KeyChange(Track.ADD if added else Track.DELETE, name, *sides))

    def timer(self, token: Hashable) -> None:
        """Send the next batch of notifications, or refresh the tracked statistics."""
        if token == CONTINUE:
            self._notifier.resume()
        else:
            self._poll.timer()

    # Ring messages and synchronisation.

    def configuration_changed(self, transitional: tuple[int, ...], members: tuple[int, ...], ring_id: RingId) -> None:
        """Discard the cached statistics, and start comparing the peers' configuration versions with ours."""
        self._forget_statistics()
        self._version_check.begin(_number(self.host.key(CONFIG_VERSION)), bool(transitional))

    def sync_process(self) -> bool:
        """Multicast the local configuration version."""
        self._send_version(MulticastReason.SYNC, MulticastClass.SYNC)
        return True

    def _send_version(self, reason: int, kind: MulticastClass) -> None:
        value = self.host.key(CONFIG_VERSION)
        item = value if value is not None and value.type == ValueType.UINT64 else NO_VALUE
        self.host.multicast(Function.MCAST, (wire.encode(reason, {CONFIG_VERSION: item}),), kind)

    def deliver(self, source: int, function: int, message: bytes) -> None:
        """Record and publish a node's configuration version."""
        item = wire.decode(message).get(CONFIG_VERSION)
        if item is None:
            return
        version = _number(item)
        if source != self.host.node_id:
            self._version_check.seen(version)
        name = f"runtime.members.{source}.config_version"
        self.host.change_keys([KeyOperation("set", name, uint64(version), permission=False)])

    def sync_activate(self) -> bool:
        """Shut down if this node has joined with an older configuration than the cluster's."""
        reason = self._version_check.conclude()
        if reason is not None:
            self.host.logger.error("config_version_mismatch", reason=reason)
            self.host.shutdown_request(reason)
        if self._version_check.done:
            self.host.save_state(b"version checked")
        return True


def _get_response(value: Value | None, room: int) -> bytes:
    """Encode the reply to a get with a buffer of ``room`` bytes. A size of 0 requests only the type and length."""
    if value is None:
        return encode(messages.GetResponse(), Status.NOT_EXIST)
    length = len(value.data)
    if room and not length <= room <= GET_BUFFER_MAX:
        return encode(messages.GetResponse(), Status.INVALID_PARAM)
    return encode(messages.GetResponse(value.type, length, value.data.ljust(room, b"\0") if room else b""))


def _number(value: Value | None) -> int:
    """Return a u64 key's value, or 0 if it is missing or has another type."""
    if value is None or value.type != ValueType.UINT64:
        return 0
    return int(value.python())
