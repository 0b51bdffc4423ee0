"""Helper processes, which do blocking disk I/O for the executive and are restarted if they are killed."""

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
"""Bytes that can be queued for a helper. The kernel may impose a lower limit."""
RESTART_PAUSE: Final = 1.0
"""Seconds before a helper is restarted, so that a crash loop cannot monopolise the CPU."""
_REASON_LIMIT: Final = 1024


class HelperProcess:
    """The executive's handle on a helper, which reads datagrams from its socket and exits when the socket is closed.

    A helper that fails sends the reason in one datagram and exits. One that exits silently is assumed to have been killed.
    """

    def __init__(self, fork_server: ForkServer, title: str, target: str, *descriptors: int, policy: Policy | None = None) -> None:
        """Start ``target`` (``module:function``), passing it the socket's descriptor and ``descriptors``.

        Raises OSError.
        """
        self._fork_server = fork_server
        self._title = title
        self._target = target
        self._descriptors = descriptors
        self._policy = policy
        self._renewed: Callable[[], None] = lambda: None
        self._waiting: socket.socket | None = None
        """The peer of ``socket``, until it has been passed to a process."""
        self._renew()
        self._running = self.socket
        """The socket connected to the most recently started process."""
        self._start()

    def _renew(self) -> None:
        """Create the socket for the next process, so that further datagrams queue for it. Raises OSError."""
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
        """Restart the helper whenever it is killed, and call ``renewed`` to send the initial state on each new ``socket``.

        If the helper reports a failure, ``failed`` is called with the reason and the helper is not restarted.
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
                return  # The node is shutting down because the fork server has died, and logs that itself.
            except OSError:  # Temporarily out of descriptors or memory.
                loop.call_later(RESTART_PAUSE, start_again, was_killed)
                return
            loop.add_reader(self._running.fileno(), ended)
            if was_killed:
                log.warning("helper_restarted", helper=self._title)

        loop.add_reader(self._running.fileno(), ended)

    def replace(self, policy: Policy | None) -> None:
        """Let a watched helper finish its pending work, then replace it with one that has this policy."""
        self._policy = policy
        with suppress(OSError):
            self._running.shutdown(socket.SHUT_WR)
        with suppress(OSError):  # If this fails, the helper is replaced as if it had been killed.
            self._renew()

    def _final_messages(self) -> str:
        try:
            return self._running.recv(_REASON_LIMIT).decode(errors="replace")
        except OSError:
            return ""

    def close(self, timeout: float | None = None) -> None:
        """Let the helper finish its pending work, and wait for it to exit, for at most ``timeout`` seconds per process."""
        self._drain(timeout)
        if self._waiting is not None:
            try:
                self._start()
            except OSError:
                self._waiting.close()
            self._drain(timeout)
        self._running.close()
        self.socket.close()

    def _drain(self, timeout: float | None) -> None:
        with suppress(OSError):  # The helper may already have exited.
            self._running.shutdown(socket.SHUT_WR)
            self._running.settimeout(timeout)
            while self._running.recv(_REASON_LIMIT):
                pass
