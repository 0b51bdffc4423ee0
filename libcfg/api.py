"""The cfg library: ``Cfg`` blocks, ``AsyncCfg`` is for asyncio.

Source: corosync/cfg.h, docs/protocol/client-api.md §6.
"""

from __future__ import annotations

from typing import Unpack

from coroipc.handshake import Daemon
from coroipc.library import BlockingLibrary, call
from libcfg import messages
from libcfg.messages import Interface, NodeStatus, ShutdownFlag, ShutdownRequested, decode_event


class Cfg(BlockingLibrary[ShutdownRequested]):
    """One connection to the cfg service."""

    def __init__(self, **daemon: Unpack[Daemon]) -> None:
        """Connect (C: corosync_cfg_initialize).

        ``instance`` names the daemon (default: COROSYNC_INSTANCE), ``server_user`` its user where that is neither root nor the
        caller (default: COROSYNC_SERVER_USER). Raises LibraryError, SecurityError (another user listens there), TryAgain
        (no first synchronisation yet), AccessDenied.
        """
        super().__init__("cfg", decode_event, **daemon)

    def ring_status(self) -> tuple[Interface, ...]:
        """Return this node's links: number and address as name, and the state as text ("OK" for udp and udpu).

        C: corosync_cfg_ring_status_get. Raises TryAgain, LibraryError.
        """
        return self._run(call(messages.RingStatusRequest(), messages.RingStatusResponse)).interfaces

    def ring_reenable(self) -> None:
        """Call what re-enabled redundant rings of old; no daemon of today supports it.

        C: corosync_cfg_ring_reenable. Raises NotSupported, LibraryError.
        """
        self._run(call(messages.RingReenableRequest()))

    def kill_node(self, nodeid: int, reason: str = "") -> None:
        """End the daemon of a member at once; the reason (at most 255 bytes) appears in its log.

        C: corosync_cfg_kill_node. Raises NotExist (no member), InvalidParameter (reason), TryAgain, LibraryError.
        """
        self._run(call(messages.KillNodeRequest(nodeid, reason)))

    def try_shutdown(self, flags: int = ShutdownFlag.REQUEST) -> None:
        """Stop this node's daemon; ``flags`` is a ShutdownFlag. Returns when the programs that track have agreed.

        C: corosync_cfg_try_shutdown. Raises Busy (one refused, or did not answer in time), Exist (a vote is under way),
        TryAgain, LibraryError.
        """
        self._run(call(messages.TryShutdownRequest(flags)))

    def replyto_shutdown(self, agree: bool) -> None:
        """Answer a ShutdownRequested event.

        C: corosync_cfg_replyto_shutdown. Raises AccessDenied (no vote is under way), TryAgain, LibraryError.
        """
        self._run(call(messages.ReplytoShutdownRequest(agree)))

    def node_addresses(self, nodeid: int = 0) -> tuple[str, ...]:
        """Return the addresses of a node, one a link; 0 is the local node.

        C: corosync_cfg_get_node_addrs. Raises NotExist (unknown node), LibraryError.
        """
        return self._run(call(messages.GetNodeAddrsRequest(nodeid), messages.GetNodeAddrsResponse)).as_text()

    def local_nodeid(self) -> int:
        """Return the node id of the daemon connected to.

        C: corosync_cfg_local_get. Raises LibraryError.
        """
        return self._run(call(messages.LocalGetRequest(), messages.LocalGetResponse)).nodeid

    def reload_configuration(self) -> None:
        """Make every node read its configuration file again; returns when this node has.

        C: corosync_cfg_reload_config. Raises InvalidParameter (this node's file is refused), TryAgain, LibraryError.
        """
        self._run(call(messages.ReloadConfigRequest()))

    def reopen_log_files(self) -> None:
        """Make this node's daemon close its log files and open them again.

        C: corosync_cfg_reopen_log_files. Raises LibraryError.
        """
        self._run(call(messages.ReopenLogFilesRequest()))

    def node_status(self, nodeid: int) -> NodeStatus:
        """Return how this node sees another one: reachability, protocol versions and the links to it.

        C: corosync_cfg_node_status_get, version 1. Raises FailedOperation (unknown node), NotSupported, LibraryError.
        """
        return self._run(call(messages.NodeStatusRequest(nodeid), NodeStatus))

    def trackstart(self) -> None:
        """Have a say in shutdowns: ShutdownRequested events come, and wait for ``replyto_shutdown``.

        C: corosync_cfg_trackstart. Raises TryAgain, LibraryError.
        """
        self._run(call(messages.TrackstartRequest()))

    def trackstop(self) -> None:
        """Have no say in shutdowns any more; in one under way it counts as yes.

        C: corosync_cfg_trackstop. Raises TryAgain, LibraryError.
        """
        self._run(call(messages.TrackstopRequest()))
