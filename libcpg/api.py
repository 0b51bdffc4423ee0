"""The cpg library: ``Cpg`` blocks, ``AsyncCpg`` is for asyncio.

Source: cpg_overview(8), docs/protocol/client-api.md §3.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import partial
from typing import Unpack

from coroipc.handshake import LARGE_MESSAGES, Daemon
from coroipc.layouts import Buffer
from coroipc.library import BlockingLibrary, call
from libcpg import messages, zero_copy_buffer
from libcpg.assembly import ASSEMBLY_LIMIT
from libcpg.messages import Address, Guarantee, Iteration, IterationNextResponse
from libcpg.session import Event, Group, LocalAnswers, Session, group_name, open_iteration
from libcpg.zero_copy_buffer import ZeroCopyBuffer


class Cpg(BlockingLibrary[Event], LocalAnswers):
    """One connection to the cpg service; one connection joins one group, once."""

    def __init__(
        self, *, initial_totem_configuration: bool = False, assembly_limit: int = ASSEMBLY_LIMIT, **daemon: Unpack[Daemon]
    ) -> None:
        """Connect (C: cpg_model_initialize, model v1).

        ``initial_totem_configuration`` is model v1's flag: one TotemConfiguration right after the first change of the
        group. ``assembly_limit``: bytes of the longest message that is put together from fragments. ``instance`` names
        the daemon (default: COROSYNC_INSTANCE), ``server_user`` its user where that is neither root nor the caller (default:
        COROSYNC_SERVER_USER). Raises LibraryError, SecurityError (another user listens there), TryAgain (no first synchronisation
        yet), AccessDenied.
        """
        session = self._session = Session(initial_totem_configuration=initial_totem_configuration, assembly_limit=assembly_limit)
        super().__init__("cpg", session.event, closing=session.finalize, max_message_size=LARGE_MESSAGES, **daemon)

    def join(self, group: Group) -> None:
        """Join a group. The effect is the ConfigurationChange that lists this process as joined; wait for it.

        One connection joins one group once: to join again after leaving, close it and open another. C: cpg_join. Raises
        NameTooLong, Exist (already a member), TryAgain (synchronising, or an earlier leave of this process is not through),
        Busy, LibraryError.
        """
        self._run(self._session.join(group))

    def leave(self, group: Group) -> None:
        """Leave the group. The effect is the ConfigurationChange that lists this process as left.

        C: cpg_leave. Raises NotExist (no member), NameTooLong, TryAgain, Busy, LibraryError.
        """
        self._run(self._session.leave(group))

    def mcast(self, data: Buffer | Sequence[Buffer], guarantee: int = Guarantee.AGREED) -> None:
        """Send a message, or its pieces as one, to the joined group; it is delivered here too.

        Up to ``ATOMIC_MESSAGE_LIMIT`` bytes nothing confirms it. Longer ones go as fragments, each confirmed; a
        membership change in between raises Interrupted: nobody gets the message, send it again. Those of several threads
        or tasks go one after the other. The guarantee is accepted for the interface's sake: everything is sent agreed.

        C: cpg_mcast_joined. Raises TryAgain (flow control: repeat after a pause), InvalidParameter, NotExist (not a member),
        Interrupted (a long message), LibraryError.
        """
        self._run(self._session.mcast(data, guarantee))

    def zero_copy_allocate(self, size: int) -> ZeroCopyBuffer:
        """Make a buffer for messages of up to ``size`` bytes, shared with the daemon.

        C: cpg_zcb_alloc. Raises InvalidParameter, NoSpace (/dev/shm is full), NoResources (too many), NotSupported (a newer
        daemon), TryAgain, LibraryError.
        """
        return self._run(zero_copy_buffer.allocate(size))

    def zero_copy_mcast(self, buffer: ZeroCopyBuffer, length: int | None = None, guarantee: int = Guarantee.AGREED) -> None:
        """Send the buffer's first ``length`` bytes (None: all) to the joined group; it may be written again at once.

        C: cpg_zcb_mcast_joined. Raises TooBig past ``ATOMIC_MESSAGE_LIMIT``, InvalidParameter, BadHandle (freed), NotExist (no
        member), TryAgain, LibraryError.
        """
        self._run(zero_copy_buffer.mcast(buffer, length, guarantee))

    def zero_copy_free(self, buffer: ZeroCopyBuffer) -> None:
        """Give a buffer back; its memory is gone then.

        C: cpg_zcb_free. Raises BadHandle (freed already), LibraryError.
        """
        self._run(zero_copy_buffer.free(buffer))

    def membership(self, group: Group) -> tuple[Address, ...]:
        """Return the processes of a group, joined here or not, by nodeid and pid; at most 384.

        C: cpg_membership_get. Raises NameTooLong, LibraryError.
        """
        return self._run(call(messages.MembershipRequest(group_name(group)), messages.MembershipResponse)).members

    def local_nodeid(self) -> int:
        """Return the node id of the daemon connected to.

        C: cpg_local_get. Raises LibraryError.
        """
        return self._run(call(messages.LocalRequest(), messages.LocalResponse)).nodeid

    def iteration_initialize(self, kind: int, group: Group = b"") -> int:
        """Open a snapshot of all groups and return its handle; ``group`` is given exactly for Iteration.ONE_GROUP.

        C: cpg_iteration_initialize. Raises InvalidParameter, NameTooLong, LibraryError.
        """
        return self._run(open_iteration(kind, group))

    def iteration_next(self, handle: int) -> IterationNextResponse:
        """Return the next process, or group, of a snapshot; asking again after the end starts over.

        C: cpg_iteration_next. Raises NoSections at the end, LibraryError for an unknown handle.
        """
        return self._run(call(messages.IterationNextRequest(handle), IterationNextResponse))

    def iteration_finalize(self, handle: int) -> None:
        """Free a snapshot.

        C: cpg_iteration_finalize. Raises LibraryError for an unknown handle.
        """
        self._run(call(messages.IterationFinalizeRequest(handle)))

    def iterate(self, group: Group | None = None, *, names_only: bool = False) -> Iterator[IterationNextResponse]:
        """Yield every process of every group, of one ``group``, or every group's name once (nodeid and pid 0): a snapshot.

        C: cpg_iteration_initialize, _next, _finalize. Raises InvalidParameter, NameTooLong, LibraryError.
        """
        kind = Iteration.ONE_GROUP if group is not None else Iteration.NAME_ONLY if names_only else Iteration.ALL
        start = partial(self.iteration_initialize, kind, group or b"")
        return self._iterate(start, self.iteration_next, self.iteration_finalize)
