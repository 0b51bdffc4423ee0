"""Opaque data that each node's quorum device shares with the other nodes. Upstream added it in 3.2.

Source: docs/protocol/services.md §4.1 and §9.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from functools import cached_property

from coroipc.errors import Status
from coroipc.layouts import encode
from corosyncd.engines.engine import Client, Host, MulticastClass
from corosyncd.engines.votequorum import wire
from corosyncd.engines.votequorum.vote_count import QuorumNotifier, VoteCount
from corosyncd.engines.votequorum.votes import NodeFlag
from libvotequorum import messages
from libvotequorum.messages import C_EXTRA_INFO_FUNCTION, C_LIBRARY, EXTRA_INFO_SIZE


class ExtraInfo:
    """Stores each node's data, serves the requests that set and get it, and sends its notifications.

    The notification makes ``votequorum_dispatch`` fail in 3.1.10 and earlier. It is therefore sent only to clients that have used
    one of the requests, or to all if this host's C library is known to be recent: the installed one is, or the local device has
    set data.
    """

    def __init__(self, host: Host, vote_count: VoteCount, notifier: QuorumNotifier, own: bytes) -> None:
        """``own`` is the local data that a previous process saved. The other nodes resend theirs in every synchronisation."""
        self._host = host
        self._vote_count = vote_count
        self._trackers: Mapping[Client, int] = notifier.contexts
        self._data = {host.node_id: own}
        self._aware: set[Client] = set()
        self._all_aware = bool(own)

    def of(self, node_id: int) -> bytes:
        """Return a node's data; empty if it has none."""
        node = self._vote_count.votes.nodes.get(node_id)
        return self._data.get(node_id, b"") if node is not None and node.has(NodeFlag.DEVICE_EXTRA_INFO) else b""

    def set_own(self, _client: Client, request: messages.SetExtraInfoRequest) -> Status:
        """Replace the local node's data."""
        if not self._vote_count.settings.device_usable:
            return Status.ACCESS
        if len(request.data) > EXTRA_INFO_SIZE:
            return Status.INVALID_PARAM
        if not self._vote_count.votes.us.has(NodeFlag.DEVICE_REGISTERED):
            return Status.NOT_EXIST
        self._all_aware = True
        self._store(self._host.node_id, request.data)
        self._vote_count.send(wire.DeviceExtraInfo(self._host.node_id, request.data))
        return Status.OK

    def get(self, client: Client, request: messages.GetExtraInfoRequest) -> None:
        """Reply with a node's data."""
        self._aware.add(client)
        status = Status.OK if request.nodeid in self._vote_count.votes.nodes else Status.NOT_EXIST
        if not self._vote_count.settings.device_usable:
            status = Status.ACCESS
        data = self.of(request.nodeid) if status == Status.OK else b""
        self._host.respond(client, encode(messages.ExtraInfoResponse(data), status))

    def synchronise(self) -> None:
        """Send the local data to a new ring."""
        if data := self.of(self._host.node_id):
            self._vote_count.send(wire.DeviceExtraInfo(self._host.node_id, data), MulticastClass.SYNC)

    def delivered(self, source: int, data: bytes) -> None:
        """Store a node's data and notify the trackers. Raises ValueError if it is too long or the node is unknown."""
        if len(data) > EXTRA_INFO_SIZE or source not in self._vote_count.votes.nodes:
            raise ValueError(f"invalid quorum device information of {len(data)} bytes from node {source}")
        if source != self._host.node_id:  # Do not overwrite local data, which may have changed since it was sent.
            self._store(source, data)
        for client, context in self._trackers.items():
            self._notify(client, context, source, data)

    def present_state(self, client: Client, context: int) -> None:
        """Send all data to a client that starts tracking."""
        for node_id in sorted(self._data):
            if data := self.of(node_id):
                self._notify(client, context, node_id, data)

    def client_gone(self, client: Client) -> None:
        """Forget a client."""
        self._aware.discard(client)

    def _notify(self, client: Client, context: int, node_id: int, data: bytes) -> None:
        if self._all_aware or client in self._aware or self._has_recent_library:
            self._host.notify(client, encode(messages.ExtraInfoNotification(context, node_id, data)))

    @cached_property
    def _has_recent_library(self) -> bool:
        try:
            return self._host.machine.library_has(C_LIBRARY, C_EXTRA_INFO_FUNCTION)
        except OSError:
            return False

    def _store(self, node_id: int, data: bytes) -> None:
        self._data[node_id] = data
        votes, flag = self._vote_count.votes, int(NodeFlag.DEVICE_EXTRA_INFO)
        node = votes.nodes[node_id]
        self._vote_count.votes = votes.with_nodes(replace(node, flags=node.flags | flag if data else node.flags & ~flag))
