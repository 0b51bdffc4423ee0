"""Small processes that do for the executive what may have to wait for a disk. One that is killed is started again."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable
from typing import Final

from corosyncd.daemon.children.fork_server import ForkServer, ServerGone
from corosyncd.log.api import Logger

SEND_BUFFER: Final = 1 << 20
"""Bytes that may wait for a helper (the kernel's limit may be lower)."""
RESTART_PAUSE: Final = 1.0
"""Seconds between the end of a helper and its next start: one that cannot live does not take the processor."""
_REASON_LIMIT: Final = 1024


class HelperProcess:
    """The executive's end of a helper, which reads datagrams from its socket and ends when that is closed.

    A helper that cannot do its work says why, in one datagram, and ends. One that ends without a word was killed.
    """

    def __init__(self, fork_server: ForkServer, title: str, target: str, *descriptors: int) -> None:
        """``target`` is ``module:function``, called with the descriptors of the socket and of whatever else it needs.

        Raises OSError.
        """
        self._fork_server = fork_server
        self._title = title
        self._target = target
        self._descriptors = descriptors
        self.socket = self._start()

    def _start(self) -> socket.socket:
        own, other = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        own.setblocking(False)
        own.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, SEND_BUFFER)
        with other:
            try:
                self._fork_server.run(self._title, self._target, other.fileno(), *self._descriptors)
            except OSError:
                own.close()
                raise
        return own

    def watch(
        self, loop: asyncio.AbstractEventLoop, log: Logger, restarted: Callable[[], None], failed: Callable[[str], None]
    ) -> None:
        """Start it again whenever it was killed: ``restarted`` then gives the new one what the old one may have lost.

        ``failed`` is told what a helper said that ended by itself; that one is not started again.
        """

        def ended() -> None:
            loop.remove_reader(self.socket.fileno())
            reason = self._final_messages()
            if reason:
                failed(reason)
            else:
                loop.call_later(RESTART_PAUSE, start_again)

        def start_again() -> None:
            try:
                successor = self._start()
            except ServerGone:
                return  # The node ends, and says so.
            except OSError:  # No descriptors or memory at the moment.
                loop.call_later(RESTART_PAUSE, start_again)
                return
            self.socket.close()
            self.socket = successor
            loop.add_reader(successor.fileno(), ended)
            restarted()
            log.warning("helper_restarted", helper=self._title)

        loop.add_reader(self.socket.fileno(), ended)

    def _final_messages(self) -> str:
        try:
            return self.socket.recv(_REASON_LIMIT).decode(errors="replace")
        except OSError:
            return ""

    def close(self) -> None:
        """Let it work off what it was sent, and wait for its end."""
        try:
            self.socket.shutdown(socket.SHUT_WR)
            self.socket.setblocking(True)
            while self.socket.recv(_REASON_LIMIT):
                pass
        except OSError:
            pass  # It has ended already.
        self.socket.close()
