"""The blocking cfg client.

Source: corosync/cfg.h, docs/protocol/client-api.md §6.
"""

from __future__ import annotations

from coroipc.handshake import SMALL_MESSAGES
from coroipc.library import BlockingLibrary, call
from libcfg import messages
from libcfg.messages import Interface, NodeStatus, ShutdownFlag, ShutdownRequested, decode_event


class Cfg(BlockingLibrary[ShutdownRequested]):
    """A connection to the cfg service."""

    def __init__(
        self,
        *,
        timeout: float | None = None,
        instance: str | None = None,
        socket_directory: str | None = None,
        server_user: int | str | None = None,
        max_message_size: int = SMALL_MESSAGES,
    ) -> None:
        """Connect to the daemon (C: corosync_cfg_initialize).

        Raises LibraryError (no daemon), SecurityError (untrusted server), TryAgain (the daemon is starting), TimedOut,
        AccessDenied.

        :param timeout: Time limit for connecting and for each later call, in seconds. Default: none.
        :param instance: Name of the daemon instance. Default: ``COROSYNC_INSTANCE``, or the unnamed instance.
        :param socket_directory: Directory of the daemon's sockets, if they are in the file system. Default:
            ``COROSYNC_SOCKET_DIRECTORY``.
        :param server_user: Name or uid of the daemon's user, if neither root nor the caller. Default: ``COROSYNC_SERVER_USER``.
        :param max_message_size: Size limit for requests, replies and events, in bytes. Default: 64 KiB.
        """
        super().__init__(
            "cfg",
            decode_event,
            timeout=timeout,
            instance=instance,
            socket_directory=socket_directory,
            server_user=server_user,
            max_message_size=max_message_size,
        )

    def ring_status(self) -> tuple[Interface, ...]:
        """Return this node's links. Each has its number and address as ``name``, and a textual ``status`` ("OK" for udp and
        udpu).

        C: corosync_cfg_ring_status_get. Raises TryAgain, LibraryError.
        """
        return self._run(call(messages.RingStatusRequest(), messages.RingStatusResponse)).interfaces

    def ring_reenable(self) -> None:
        """Re-enable redundant rings. Obsolete: no current daemon supports it.

        C: corosync_cfg_ring_reenable. Raises NotSupported, LibraryError.
        """
        self._run(call(messages.RingReenableRequest()))

    def kill_node(self, nodeid: int, reason: str = "") -> None:
        """Kill a member's daemon. The reason, at most 255 bytes, appears in its log.

        C: corosync_cfg_kill_node. Raises NotExist (not a member), InvalidParameter (reason), TryAgain, LibraryError.
        """
        self._run(call(messages.KillNodeRequest(nodeid, reason)))

    def try_shutdown(self, flags: int = ShutdownFlag.REQUEST) -> None:
        """Shut down the local daemon once the tracking clients agree. ``flags`` is a ShutdownFlag.

        C: corosync_cfg_try_shutdown. Raises Busy (vetoed or timed out), Exist (a vote is in progress), TryAgain, LibraryError.
        """
        self._run(call(messages.TryShutdownRequest(flags)))

    def replyto_shutdown(self, agree: bool) -> None:
        """Answer a ShutdownRequested event.

        C: corosync_cfg_replyto_shutdown. Raises AccessDenied (no vote is in progress), TryAgain, LibraryError.
        """
        self._run(call(messages.ReplytoShutdownRequest(agree)))

    def node_addresses(self, nodeid: int = 0) -> tuple[str, ...]:
        """Return a node's addresses, one per link; 0 is the local node.

        C: corosync_cfg_get_node_addrs. Raises NotExist (unknown node), LibraryError.
        """
        return self._run(call(messages.GetNodeAddrsRequest(nodeid), messages.GetNodeAddrsResponse)).as_text()

    def local_nodeid(self) -> int:
        """Return the local node id.

        C: corosync_cfg_local_get. Raises LibraryError.
        """
        return self._run(call(messages.LocalGetRequest(), messages.LocalGetResponse)).nodeid

    def reload_configuration(self) -> None:
        """Reload the configuration on every node. Returns once the local node has finished.

        C: corosync_cfg_reload_config. Raises InvalidParameter (this node's file is refused), TryAgain, LibraryError.
        """
        self._run(call(messages.ReloadConfigRequest()))

    def reopen_log_files(self) -> None:
        """Reopen the local daemon's log files.

        C: corosync_cfg_reopen_log_files. Raises LibraryError.
        """
        self._run(call(messages.ReopenLogFilesRequest()))

    def node_status(self, nodeid: int) -> NodeStatus:
        """Return how this node sees another one: reachability, protocol versions and the links to it.

        C: corosync_cfg_node_status_get, version 1. Raises FailedOperation (unknown node), NotSupported, LibraryError.
        """
        return self._run(call(messages.NodeStatusRequest(nodeid), NodeStatus))

    def trackstart(self) -> None:
        """Subscribe to ShutdownRequested events. Reply to each with ``replyto_shutdown``.

        C: corosync_cfg_trackstart. Raises TryAgain, LibraryError.
        """
        self._run(call(messages.TrackstartRequest()))

    def trackstop(self) -> None:
        """Unsubscribe from shutdown requests. This approves a pending request.

        C: corosync_cfg_trackstop. Raises TryAgain, LibraryError.
        """
        self._run(call(messages.TrackstopRequest()))
