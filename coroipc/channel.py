"""The client's end of one connection, without waiting: three rings and the socket that carries wake-ups and death.

Source: docs/protocol/ipc.md §3.6, §4.2 to §4.5 and §4.9.
"""

from __future__ import annotations

import os
import select
import socket
import time
import warnings
from contextlib import suppress
from typing import Unpack

from coroipc import handshake
from coroipc.errors import InheritedConnection, LibraryError, SecurityError, TooBig, TryAgain, error_for, status_from_errno
from coroipc.forking import detach_in_child, detach_socket, no_fork
from coroipc.liveness import is_dead
from coroipc.owned_file import NotOwned
from coroipc.ringbuffer import RingBuffer, RingCorrupt
from coroipc.semaphores import ProcessSharedSemaphore

HARD_STOP = 1
"""Flow-control value that stops every request; SOFT_STOP stops CPG multicasts only."""
SOFT_STOP = 2

LIVENESS_INTERVAL = 0.5
"""Seconds between checks that the daemon is alive while waiting for a response. The C libraries use 2."""

EVENT_BATCH = 64

_BOTH_SIDES = 2
_HANG_UP = select.POLLHUP | select.POLLERR | select.POLLNVAL
_DEATH_PROBES = 4
_DEATH_PROBE_INTERVAL = 0.01
_FLUSH_INTERVAL = 0.001
_DOORBELL = bytes(4096)


class Channel:
    """A connection that was accepted. ``lost`` becomes True when the daemon has gone or made no sense."""

    _closed = True  # Until the constructor has succeeded.

    def __init__(self, service: str, connection: socket.socket, accepted: handshake.Accepted) -> None:
        """Open the rings of an accepted connection. Raises LibraryError, NoSpace, AccessDenied, SecurityError."""
        self.service = service
        self.lost = False
        self.inherited = False
        """True in a forked child, where the socket and the rings are dummies."""
        self.max_message_size = accepted.max_message_size
        self._pid = os.getpid()
        self._socket = connection
        self._accepted = accepted
        self._unsent_wakeups = 0
        self._interrupted = False
        self._dead: bool | None = None
        with no_fork:
            self._rings = self._open_rings()
            detach_in_child(self, Channel._detach)
        self._requests, self._responses, self._events = self._rings
        self._closed = False

    def __del__(self) -> None:
        """Release a connection that was dropped without ``close``, as a socket does."""
        if not self._closed:
            self.close()
            if not self.inherited:
                warnings.warn(f"unclosed connection to the {self.service} service", ResourceWarning, stacklevel=2, source=self)

    @classmethod
    def connect(
        cls,
        service: str,
        max_message_size: int = handshake.LARGE_MESSAGES,
        timeout: float | None = None,
        **daemon: Unpack[handshake.Daemon],
    ) -> Channel:
        """Connect to a service of the daemon. Raises what ``handshake.connect`` and the constructor raise."""
        address, user = handshake.locate(service, daemon)
        return cls(service, *handshake.connect(address, max_message_size, timeout, user))

    def fileno(self) -> int:
        """The socket: readable exactly while events are pending, or when the daemon has gone."""
        return self._socket.fileno()

    def put(self, request: bytes, flow_limit: int) -> None:
        """Commit a request to the ring; ``wake`` must follow, always.

        Refused with TryAgain while the flow-control word lies in 1..``flow_limit`` or the ring is full. Raises TooBig,
        LibraryError.
        """
        if len(request) > self.max_message_size:
            raise TooBig(f"{self.service}: a request of {len(request)} bytes")
        if self.lost or self._requests.reference_count != _BOTH_SIDES:
            raise self.error()
        if 0 < self._requests.user_word <= flow_limit:
            # A daemon that was killed takes the word back no more, and makes no room.
            self.check_alive()
            raise TryAgain(self.service)
        # Promised before it is written: a daemon of C freezes when a byte is missing, and tolerates one too many.
        self._unsent_wakeups += 1
        try:
            written = self._requests.write((request,))
        except RingCorrupt as error:
            raise self._corruption(error) from error
        if not written:
            self._unsent_wakeups -= 1
            self.check_alive()
            raise TryAgain(f"{self.service}: the request ring is full")

    def wake(self) -> bool:
        """Send the wake-up bytes that committed requests still need; False: the socket is full, call again when writable.

        Raises LibraryError when the daemon has gone.
        """
        while self._unsent_wakeups > 0:
            try:
                self._unsent_wakeups -= self._socket.send(_DOORBELL[: self._unsent_wakeups], socket.MSG_NOSIGNAL)
            except BlockingIOError:
                return False
            except OSError as error:
                raise self._loss() from error
        return True

    def flush(self, timeout: float) -> None:
        """Wait up to ``timeout`` seconds until the daemon has read every request. Corosync discards them on a hang-up."""
        deadline = time.monotonic() + timeout
        with suppress(LibraryError):
            while self._requests.semaphore.value() > 0:
                self.check_alive()
                self.wake()
                if time.monotonic() >= deadline:
                    return
                time.sleep(_FLUSH_INTERVAL)

    def take_response(self, timeout: float | None = 0.0) -> bytes | None:
        """The next response, sleeping up to ``timeout`` seconds for it; None when none came. Raises LibraryError."""
        if self.lost:
            raise self.error()
        try:
            return self._responses.read(timeout)
        except RingCorrupt as error:
            if self._interrupted:
                return None
            raise self._corruption(error) from error

    def was_asleep(self) -> bool:
        """After an exception out of ``take_response``: whether it struck the sleep, and nothing was taken."""
        semaphore = self._responses.semaphore
        if not isinstance(semaphore, ProcessSharedSemaphore):
            return False
        asleep, semaphore.asleep = semaphore.asleep, False
        return asleep

    def take_events(self, maximum: int) -> list[bytes]:
        """Events that wait now, at most ``maximum``; exactly as many bytes are taken off the socket.

        The daemon commits an event before it sends the byte, so that each byte read has its event. Raises LibraryError when all
        events are taken and the daemon has gone.
        """
        if self.lost:
            raise self.error()
        try:
            count = len(self._socket.recv(maximum))
        except BlockingIOError:
            return []
        except OSError as error:
            raise self._loss() from error
        if count == 0:
            raise self._loss()
        try:
            events = self._events.read_many(count, 1 << 62)
            if len(events) != count:
                raise RingCorrupt(f"{count} wake-ups for {len(events)} events")
        except RingCorrupt as error:
            raise self._corruption(error) from error
        return events

    def wait_for(self, events: int, timeout: float | None) -> bool:
        """Sleep until the socket is ready for ``events`` (select.POLLIN, POLLOUT) or hung up; False after ``timeout`` seconds."""
        while timeout is not None and timeout > handshake.LONGEST_POLL:
            if self._polled(events, handshake.LONGEST_POLL * 1000.0):
                return True
            timeout -= handshake.LONGEST_POLL
        return bool(self._polled(events, None if timeout is None else timeout * 1000.0))

    def error(self) -> LibraryError:
        """Return the reason why the connection is unusable."""
        if self.inherited:
            return InheritedConnection(f"{self.service}: process {self._pid} opened this connection")
        return LibraryError(f"{self.service}: the daemon has closed the connection")

    def check_alive(self) -> None:
        """Raise LibraryError if the daemon has hung up."""
        if self.lost or self._polled(0, 0) & _HANG_UP:
            raise self._loss()

    def interrupt(self) -> None:
        """Wake a thread that sleeps in ``take_response``: this connection is about to close."""
        self._interrupted = True
        self._responses.semaphore.post()

    def hang_up(self) -> None:
        """Wake a thread that sleeps in ``wait_for``; ``close`` must follow. Repeatable."""
        if os.getpid() != self._pid:  # A fork in C code does not run Python's hooks.
            self._detach()
        if self._dead is None:
            self._dead = self.lost or bool(self._polled(0, 0) & _HANG_UP)
            try:
                self._socket.shutdown(socket.SHUT_RDWR)
            except OSError:
                self._dead = True

    def close(self) -> None:
        """End the connection. Repeatable. If the daemon has died, remove the files that it cannot remove any more."""
        if self._closed:
            return
        self.hang_up()
        self._closed = self.lost = True
        self._socket.close()
        for ring in self._rings:
            ring.close()
        if self._dead and not self.inherited and self._server_has_died():
            self._remove_files()

    def _open_rings(self) -> list[RingBuffer]:
        rings: list[RingBuffer] = []
        try:
            for prefix in self._accepted.prefixes:
                rings.append(RingBuffer.open(prefix, self._accepted.files_uid))
        except BaseException as error:
            for ring in rings:
                ring.close()
            self._socket.close()
            if isinstance(error, RingCorrupt):
                raise LibraryError(f"{self.service}: {error}") from error
            if isinstance(error, NotOwned):
                raise SecurityError(f"{self.service}: the server has named a file that is not its own: {error}") from error
            if isinstance(error, OSError):
                raise error_for(status_from_errno(error.errno or 0), f"{self.service}: {error}") from error
            raise
        return rings

    def _detach(self) -> None:
        """In a forked child: drop the socket and the shared memory without the parent or the daemon noticing."""
        if not self.inherited:
            self.inherited = self.lost = True
            detach_socket(self._socket)
            for ring in self._rings:
                for mapping in ring._mappings:
                    mapping.detach()

    def _polled(self, events: int, milliseconds: float | None) -> int:
        """The socket's state after at most that time, 0 for nothing; a socket that is closed has hung up."""
        # A poll object of its own: several threads may sleep.
        poll = select.poll()
        try:
            poll.register(self._socket, events)
        except ValueError:
            return select.POLLNVAL
        return next((state for _, state in poll.poll(milliseconds)), 0)

    def _loss(self) -> LibraryError:
        self.lost = True
        return self.error()

    def _corruption(self, error: RingCorrupt) -> LibraryError:
        self.lost = True
        return LibraryError(f"{self.service}: the rings are corrupt ({error})")

    def _server_has_died(self) -> bool:
        """Whether the process that made the files is no more; a process of another PID namespace cannot be asked about.

        The names come from the server: what one of another user has named, it may have replaced since.
        """
        server = self._accepted.server_pid
        if server <= 0 or self._accepted.server_uid not in (0, os.geteuid()):
            return False
        for attempt in range(_DEATH_PROBES):
            if attempt:
                time.sleep(_DEATH_PROBE_INTERVAL)
            if is_dead(server):
                return True
        return False

    def _remove_files(self) -> None:
        for prefix in self._accepted.prefixes:
            for suffix in ("-data", "-header"):
                with suppress(OSError):
                    os.unlink(prefix + suffix)
        with suppress(OSError):  # Not empty, another user's, or gone: the next start of the daemon sweeps it.
            os.rmdir(os.path.dirname(self._accepted.prefixes[0]))
