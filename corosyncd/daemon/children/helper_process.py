"""Small processes that do for the executive what may have to wait for a disk. One that is killed is started again."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from corosyncd.confinement.policy import Policy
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

    def __init__(self, fork_server: ForkServer, title: str, target: str, *descriptors: int, policy: Policy | None = None) -> None:
        """``target`` is ``module:function``, called with the descriptors of the socket and of whatever else it needs.

        Raises OSError.
        """
        self._fork_server = fork_server
        self._title = title
        self._target = target
        self._descriptors = descriptors
        self._policy = policy
        self._renewed: Callable[[], None] = lambda: None
        self._waiting: socket.socket | None = None
        """The other end of ``socket``, until a process has it."""
        self._renew()
        self._running = self.socket
        """Leads to the process that was started last."""
        self._start()

    def _renew(self) -> None:
        """Let what is sent from now on queue for the next process. Raises OSError."""
        if self._waiting is None:
            self.socket, self._waiting = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
            self.socket.setblocking(False)
            self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, SEND_BUFFER)
        self._renewed()

    def _start(self) -> None:
        assert self._waiting is not None
        self._fork_server.run(self._title, self._target, self._waiting.fileno(), *self._descriptors, policy=self._policy)
        self._waiting.close()
        self._waiting = None
        if self._running is not self.socket:
            self._running.close()
            self._running = self.socket

    def watch(
        self, loop: asyncio.AbstractEventLoop, log: Logger, renewed: Callable[[], None], failed: Callable[[str], None]
    ) -> None:
        """Start it again whenever it was killed. ``renewed`` gives each new ``socket`` what a new process must know.

        ``failed`` is told what a helper said that ended by itself; that one is not started again.
        """
        self._renewed = renewed

        def ended() -> None:
            loop.remove_reader(self._running.fileno())
            if reason := self._final_messages():
                failed(reason)
            elif self._waiting is not None:
                start_again(False)
            else:
                loop.call_later(RESTART_PAUSE, start_again, True)

        def start_again(was_killed: bool) -> None:
            try:
                self._renew()
                self._start()
            except ServerGone:
                return  # The node ends, and says so.
            except OSError:  # No descriptors or memory at the moment.
                loop.call_later(RESTART_PAUSE, start_again, was_killed)
                return
            loop.add_reader(self._running.fileno(), ended)
            if was_killed:
                log.warning("helper_restarted", helper=self._title)

        loop.add_reader(self._running.fileno(), ended)

    def replace(self, policy: Policy | None) -> None:
        """Let a watched helper work off what it was sent, and then start another with this policy."""
        self._policy = policy
        with suppress(OSError):
            self._running.shutdown(socket.SHUT_WR)
        with suppress(OSError):  # Without descriptors, it is replaced like one that was killed.
            self._renew()

    def _final_messages(self) -> str:
        try:
            return self._running.recv(_REASON_LIMIT).decode(errors="replace")
        except OSError:
            return ""

    def close(self) -> None:
        """Let it work off what it was sent, and wait for its end."""
        self._drain()
        if self._waiting is not None:
            try:
                self._start()
            except OSError:
                self._waiting.close()
            self._drain()
        self._running.close()
        self.socket.close()

    def _drain(self) -> None:
        with suppress(OSError):  # It has ended already.
            self._running.shutdown(socket.SHUT_WR)
            self._running.setblocking(True)
            while self._running.recv(_REASON_LIMIT):
                pass
