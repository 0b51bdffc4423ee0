"""The blocking votequorum client.

Source: votequorum_overview(3), docs/protocol/client-api.md §5.
"""

from __future__ import annotations

from coroipc.handshake import SMALL_MESSAGES
from coroipc.library import BlockingLibrary, call
from libvotequorum import messages
from libvotequorum.messages import Event, Info, Track, decode_event


class Votequorum(BlockingLibrary[Event]):
    """A connection to the votequorum service. Requires ``quorum.provider: corosync_votequorum``."""

    def __init__(
        self,
        *,
        timeout: float | None = None,
        instance: str | None = None,
        socket_directory: str | None = None,
        server_user: int | str | None = None,
        max_message_size: int = SMALL_MESSAGES,
    ) -> None:
        """Connect to the daemon (C: votequorum_initialize).

        Raises LibraryError (no daemon, or votequorum is not its quorum provider), SecurityError (untrusted server), TryAgain (the
        daemon is starting), TimedOut, AccessDenied.

        :param timeout: Time limit for connecting and for each later call, in seconds. Default: none.
        :param instance: Name of the daemon instance. Default: ``COROSYNC_INSTANCE``, or the unnamed instance.
        :param socket_directory: Directory of the daemon's sockets, if they are in the file system. Default:
            ``COROSYNC_SOCKET_DIRECTORY``.
        :param server_user: Name or uid of the daemon's user, if neither root nor the caller. Default: ``COROSYNC_SERVER_USER``.
        :param max_message_size: Size limit for requests, replies and events, in bytes. Default: 64 KiB.
        """
        super().__init__(
            "votequorum",
            decode_event,
            timeout=timeout,
            instance=instance,
            socket_directory=socket_directory,
            server_user=server_user,
            max_message_size=max_message_size,
        )

    def getinfo(self, nodeid: int = 0) -> Info:
        """Return a node's votes and the resulting quorum; 0 is the local node.

        C: votequorum_getinfo. Raises NotExist (unknown node), LibraryError.
        """
        return self._run(call(messages.GetinfoRequest(nodeid), Info))

    def setexpected(self, expected_votes: int) -> None:
        """Change the expected votes of the whole cluster.

        C: votequorum_setexpected. Raises InvalidParameter (fewer than the votes present, or quorum would be lost),
        NoResources, LibraryError.
        """
        self._run(call(messages.SetexpectedRequest(expected_votes)))

    def setvotes(self, votes: int, nodeid: int | None = None) -> None:
        """Change the votes of a node, by default the local one; 0 is the quorum device.

        C: votequorum_setvotes. Raises NameNotFound (unknown node), InvalidParameter (no possible quorum), NoResources,
        LibraryError.
        """
        if nodeid is None:
            nodeid = self.getinfo().nodeid
        self._run(call(messages.SetvotesRequest(votes, nodeid)))

    def trackstart(self, context: int = 0, flags: int = Track.CHANGES) -> None:
        """Subscribe to vote and membership events. Each echoes the 64-bit ``context``; ``flags`` are Track bits.

        CURRENT and CHANGES report the current state; CHANGES and CHANGES_ONLY report later changes. C: votequorum_trackstart.
        Raises Exist (already tracking; the current state is still sent), LibraryError.
        """
        self._run(call(messages.TrackstartRequest(context, flags)))

    def trackstop(self) -> None:
        """Unsubscribe from events.

        C: votequorum_trackstop. Raises NotExist (not tracking), LibraryError.
        """
        self._run(call(messages.TrackstopRequest()))

    def qdevice_register(self, name: str) -> None:
        """Register a quorum device. Returns once the registration has been delivered.

        C: votequorum_qdevice_register. Raises InvalidParameter (name), AccessDenied (no quorum device is allowed), Exist (another
        device is registered), TryAgain (a registration is in progress), LibraryError.
        """
        self._run(call(messages.QdeviceRegisterRequest(name)))

    def qdevice_unregister(self, name: str) -> None:
        """Unregister the quorum device.

        C: votequorum_qdevice_unregister. Raises NotExist (none registered), InvalidParameter (name mismatch), LibraryError.
        """
        self._run(call(messages.QdeviceUnregisterRequest(name)))

    def qdevice_update(self, old_name: str, new_name: str) -> None:
        """Rename a quorum device.

        C: votequorum_qdevice_update. Raises NotExist (none registered), InvalidParameter (name mismatch), LibraryError.
        """
        self._run(call(messages.QdeviceUpdateRequest(old_name, new_name)))

    def qdevice_poll(self, name: str, cast_vote: bool, ring_nodeid: int, ring_sequence: int) -> None:
        """Report that the device is alive and whether it votes, for the ring of the latest NodeListNotification.

        C: votequorum_qdevice_poll. Raises NotExist (none registered), InvalidParameter (name mismatch), MessageError (stale ring
        id), AccessDenied (no quorum device is allowed), LibraryError.
        """
        self._run(call(messages.QdevicePollRequest(name, cast_vote, ring_nodeid, ring_sequence)))

    def qdevice_master_wins(self, name: str, allow: bool) -> None:
        """Set whether the device's vote alone makes a partition quorate.

        C: votequorum_qdevice_master_wins. Raises NotExist (none registered), InvalidParameter (name mismatch), AccessDenied (no
        quorum device is allowed), LibraryError.
        """
        self._run(call(messages.QdeviceMasterWinsRequest(name, allow)))

    def set_qdevice_extra_info(self, data: bytes) -> None:
        """Share up to 4096 bytes of quorum device data with all nodes. Empty data clears it.

        From then on, all local trackers receive ExtraInfoNotification events, which C libraries up to 3.1.10 reject.

        C: votequorum_set_qdevice_extra_info. Raises NotExist (no device registered), InvalidParameter (too long, or the daemon is
        Corosync 3.1.10 or earlier), AccessDenied (no quorum device is allowed), LibraryError.
        """
        self._run(call(messages.SetExtraInfoRequest(data)))

    def get_qdevice_extra_info(self, nodeid: int) -> bytes:
        """Return the data that a node's quorum device has shared, which is empty if there is none.

        C: votequorum_get_qdevice_extra_info. Raises NotExist (unknown node), InvalidParameter (the daemon is Corosync 3.1.10 or
        earlier), AccessDenied (no quorum device is allowed), LibraryError.
        """
        return self._run(call(messages.GetExtraInfoRequest(nodeid), messages.ExtraInfoResponse)).data
