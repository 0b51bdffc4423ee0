"""The blocking cpg client.

Source: cpg_overview(8), docs/protocol/client-api.md §3.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from functools import partial

from coroipc.handshake import LARGE_MESSAGES
from coroipc.layouts import Buffer
from coroipc.library import BlockingLibrary, call
from libcpg import messages, zero_copy_buffer
from libcpg.assembly import ASSEMBLY_LIMIT
from libcpg.messages import Address, Guarantee, Iteration, IterationNextResponse
from libcpg.session import MCAST_FLOW_LIMIT, Event, Group, Session, SessionProperties, group_name, open_iteration
from libcpg.zero_copy_buffer import ZeroCopyBuffer

_SAFE = int(Guarantee.SAFE)


class Cpg(BlockingLibrary[Event], SessionProperties):
    """A connection to the cpg service, which can be in one group at a time. Use it as a context manager."""

    def __init__(
        self,
        *,
        initial_totem_configuration: bool = False,
        assembly_limit: int = ASSEMBLY_LIMIT,
        timeout: float | None = None,
        instance: str | None = None,
        socket_directory: str | None = None,
        server_user: int | str | None = None,
    ) -> None:
        """Connect to the daemon (C: cpg_model_initialize, model v1).

        Raises LibraryError (no daemon), SecurityError (untrusted server), TryAgain (the daemon is starting), TimedOut,
        AccessDenied.

        :param initial_totem_configuration: Whether to deliver a TotemConfiguration after the first ConfigurationChange.
        :param assembly_limit: Size limit for reassembled messages, in bytes. Larger ones are dropped. Default: 256 MiB.
        :param timeout: Time limit for connecting and for each later call, in seconds. Default: none.
        :param instance: Name of the daemon instance. Default: ``COROSYNC_INSTANCE``, or the unnamed instance.
        :param socket_directory: Directory of the daemon's sockets, if they are in the file system. Default:
            ``COROSYNC_SOCKET_DIRECTORY``.
        :param server_user: Name or uid of the daemon's user, if neither root nor the caller. Default: ``COROSYNC_SERVER_USER``.
        """
        session = self._session = Session(initial_totem_configuration=initial_totem_configuration, assembly_limit=assembly_limit)
        super().__init__(
            "cpg",
            session.event,
            closing=session.finalize,
            max_message_size=LARGE_MESSAGES,
            timeout=timeout,
            instance=instance,
            socket_directory=socket_directory,
            server_user=server_user,
        )

    def join(self, group: Group) -> None:
        """Join a group. The join is complete when a ConfigurationChange lists this process as joined.

        With corosyncd, a connection can join again once you have read the event of its leave. Corosync needs a new connection.

        C: cpg_join. Raises NameTooLong, Exist (already a member, or the leave is unread), TryAgain (synchronising, or another
        connection's leave is pending), Busy, LibraryError.
        """
        self._run(self._session.join(group))

    def leave(self, group: Group) -> None:
        """Leave the group. The leave is complete when a ConfigurationChange lists this process as left.

        C: cpg_leave. Raises NotExist (not a member), NameTooLong, TryAgain, Busy, LibraryError.
        """
        self._run(self._session.leave(group))

    def mcast(self, data: Buffer | Sequence[Buffer], guarantee: int = Guarantee.AGREED, *, timeout: float | None = None) -> None:
        """Multicast a buffer, or the concatenation of several, to all group members, including this one.

        Returning does not imply delivery. Messages above ``ATOMIC_MESSAGE_LIMIT`` bytes are fragmented, one message at a time. A
        membership change during such a message raises Interrupted: no member receives it, so resend it.

        All messages are delivered in one total order. With ``Guarantee.SAFE``, delivery also waits until every node has the
        message; see ``Deliver.transitional`` for the exception. Corosync does not implement this, so the call issues a
        SafeDeliveryWarning there.

        ``timeout``, by default the connection's, is how many seconds to wait for flow control; ``math.inf`` waits indefinitely.
        After TimedOut, an unfragmented message has not been sent.

        C: cpg_mcast_joined. Raises TryAgain (only without a timeout), TimedOut, InvalidParameter, NotExist (not a member),
        Interrupted, LibraryError.
        """
        if guarantee == _SAFE:
            self._session.warn_unless_safe()
        request = self._session.mcast(data, guarantee)
        if isinstance(request, bytes):
            self._send((request,), MCAST_FLOW_LIMIT, timeout)
        else:
            self._run(request, timeout)

    def mcast_many(self, messages: Collection[Buffer], guarantee: int = Guarantee.AGREED, *, timeout: float | None = None) -> int:
        """Multicast as many of ``messages`` as the daemon accepts at once, in order, and return their number.

        Each buffer is a separate message. As with ``socket.send``, the caller must send the rest, since one call takes at most
        1,024 messages (64 with asyncio) and ``ATOMIC_MESSAGE_LIMIT`` bytes::

            while pending:
                del pending[: cpg.mcast_many(pending, timeout=5)]

        The call waits, like ``mcast``, only until the first message is accepted. After TryAgain, TimedOut or cancellation, none
        has been sent. Sending this way can be faster than receiving, so limit how many of your messages are undelivered.

        C: cpg_mcast_joined, for each message. Raises TryAgain (only without a timeout), TimedOut, TooBig (the first message
        needs fragmenting; use ``mcast``), InvalidParameter, NotExist (not a member), LibraryError.
        """
        if guarantee == _SAFE:
            self._session.warn_unless_safe()
        return self._send(self._session.mcast_many(messages, guarantee), MCAST_FLOW_LIMIT, timeout)

    def zero_copy_allocate(self, size: int) -> ZeroCopyBuffer:
        """Allocate a buffer of ``size`` bytes that is shared with the daemon.

        C: cpg_zcb_alloc. Raises InvalidParameter, NoSpace (/dev/shm is full), NoResources (too many), NotSupported (a newer
        daemon), TryAgain, LibraryError.
        """
        return self._run(zero_copy_buffer.allocate(size))

    def zero_copy_mcast(self, buffer: ZeroCopyBuffer, length: int | None = None, guarantee: int = Guarantee.AGREED) -> None:
        """Multicast the buffer's first ``length`` bytes, by default all. The buffer can be reused immediately.

        C: cpg_zcb_mcast_joined. Raises TooBig past ``ATOMIC_MESSAGE_LIMIT``, InvalidParameter, BadHandle (freed), NotExist (not a
        member), TryAgain, LibraryError.
        """
        if guarantee == _SAFE:
            self._session.warn_unless_safe()
        self._run(zero_copy_buffer.mcast(buffer, length, guarantee))

    def zero_copy_free(self, buffer: ZeroCopyBuffer) -> None:
        """Free a buffer.

        C: cpg_zcb_free. Raises BadHandle (freed already), LibraryError.
        """
        self._run(zero_copy_buffer.free(buffer))

    def membership(self, group: Group) -> tuple[Address, ...]:
        """Return up to 384 members of any group, ordered by node id and pid.

        C: cpg_membership_get. Raises NameTooLong, LibraryError.
        """
        return self._run(call(messages.MembershipRequest(group_name(group)), messages.MembershipResponse)).members

    def local_nodeid(self) -> int:
        """Return the local node id.

        C: cpg_local_get. Raises LibraryError.
        """
        return self._run(call(messages.LocalRequest(), messages.LocalResponse)).nodeid

    def iteration_initialize(self, kind: int, group: Group = b"") -> int:
        """Take a snapshot of the groups and return its handle. Pass ``group`` only with Iteration.ONE_GROUP.

        C: cpg_iteration_initialize. Raises InvalidParameter, NameTooLong, LibraryError.
        """
        return self._run(open_iteration(kind, group))

    def iteration_next(self, handle: int) -> IterationNextResponse:
        """Return the snapshot's next process or group. After the end, the iteration restarts.

        C: cpg_iteration_next. Raises NoSections at the end, LibraryError for an unknown handle.
        """
        return self._run(call(messages.IterationNextRequest(handle), IterationNextResponse))

    def iteration_finalize(self, handle: int) -> None:
        """Free a snapshot.

        C: cpg_iteration_finalize. Raises LibraryError for an unknown handle.
        """
        self._run(call(messages.IterationFinalizeRequest(handle)))

    def iterate(self, group: Group | None = None, *, names_only: bool = False) -> Iterator[IterationNextResponse]:
        """Yield a snapshot of all members, of one group's members, or of the group names (with nodeid and pid 0).

        C: cpg_iteration_initialize, _next, _finalize. Raises InvalidParameter, NameTooLong, LibraryError.
        """
        kind = Iteration.ONE_GROUP if group is not None else Iteration.NAME_ONLY if names_only else Iteration.ALL
        start = partial(self.iteration_initialize, kind, group or b"")
        return self._iterate(start, self.iteration_next, self.iteration_finalize)
