"""The client side of an IPC connection: three ring buffers, and a socket that signals wake-ups and disconnection.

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
"""The flow-control value that blocks all requests. SOFT_STOP blocks only CPG multicasts."""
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
    """An established connection. ``lost`` is set once the daemon has disconnected or violated the protocol."""

    _closed = True  # Keeps __del__ from acting if the constructor fails.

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
        """Connect to a service. Raises the errors of ``handshake.connect`` and of the constructor."""
        address, user = handshake.locate(service, daemon)
        return cls(service, *handshake.connect(address, max_message_size, timeout, user))

    def fileno(self) -> int:
        """Return the socket's descriptor, which is readable if and only if events are pending or the daemon has disconnected."""
        return self._socket.fileno()

    def put(self, request: bytes, flow_limit: int) -> None:
        """Write a request to the ring buffer. The caller must then call ``wake``.

        Raises TryAgain if the flow-control word is between 1 and ``flow_limit`` or the buffer is full, TooBig, LibraryError.
        """
        if len(request) > self.max_message_size:
            raise TooBig(f"{self.service}: a request of {len(request)} bytes")
        if self.lost or self._requests.reference_count != _BOTH_SIDES:
            raise self.error()
        if 0 < self._requests.user_word <= flow_limit:
            # A killed daemon never clears the flow-control word, so retrying would loop forever.
            self.check_alive()
            raise TryAgain(self.service)
        # Count the wake-up byte before writing the request: Corosync hangs on a missing byte, but tolerates an extra one.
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
        """Send the wake-up bytes for written requests. Raises LibraryError if the daemon has disconnected.

        Return False if the socket is full; the caller must then retry once it is writable.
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
        """Wait up to ``timeout`` seconds until the daemon has read every request.

        Corosync discards unread requests when a client disconnects.
        """
        deadline = time.monotonic() + timeout
        with suppress(LibraryError):
            while self._requests.semaphore.value() > 0:
                self.check_alive()
                self.wake()
                if time.monotonic() >= deadline:
                    return
                time.sleep(_FLUSH_INTERVAL)

    def take_response(self, timeout: float | None = 0.0) -> bytes | None:
        """Return the next response, or None if none arrives within ``timeout`` seconds. Raises LibraryError."""
        if self.lost:
            raise self.error()
        try:
            return self._responses.read(timeout)
        except RingCorrupt as error:
            if self._interrupted:
                return None
            raise self._corruption(error) from error

    def was_asleep(self) -> bool:
        """Return whether an exception interrupted ``take_response`` while it was waiting, so that nothing was consumed."""
        semaphore = self._responses.semaphore
        if not isinstance(semaphore, ProcessSharedSemaphore):
            return False
        asleep, semaphore.asleep = semaphore.asleep, False
        return asleep

    def take_events(self, maximum: int) -> list[bytes]:
        """Return up to ``maximum`` pending events, consuming one wake-up byte for each.

        The daemon writes an event before sending its byte, so every byte has a matching event. Raises LibraryError once the
        daemon has disconnected and all events are read.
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
        """Wait until the socket is ready for the poll ``events`` or has hung up. Return False after ``timeout`` seconds."""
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
        """Wake any thread that is blocked in ``take_response``, in preparation for closing."""
        self._interrupted = True
        self._responses.semaphore.post()

    def hang_up(self) -> None:
        """Shut down the socket, which wakes any thread blocked in ``wait_for``. Idempotent; ``close`` must follow."""
        if os.getpid() != self._pid:  # Compare pids, because a fork in C code does not run Python's at-fork hooks.
            self._detach()
        if self._dead is None:
            self._dead = self.lost or bool(self._polled(0, 0) & _HANG_UP)
            try:
                self._socket.shutdown(socket.SHUT_RDWR)
            except OSError:
                self._dead = True

    def close(self) -> None:
        """Close the connection. If the daemon has died, also remove the ring buffer files that it left behind. Idempotent."""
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
                raise SecurityError(f"{self.service}: a ring buffer file has an unexpected owner: {error}") from error
            if isinstance(error, OSError):
                raise error_for(status_from_errno(error.errno or 0), f"{self.service}: {error}") from error
            raise
        return rings

    def _detach(self) -> None:
        """Release the socket and the shared memory in a forked child, without affecting the parent or the daemon."""
        if not self.inherited:
            self.inherited = self.lost = True
            detach_socket(self._socket)
            for ring in self._rings:
                for mapping in ring._mappings:
                    mapping.detach()

    def _polled(self, events: int, milliseconds: float | None) -> int:
        """Poll the socket and return its event mask, or 0 on timeout. A closed socket reports POLLNVAL."""
        # Poll objects cannot be shared between threads.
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
        """Return whether the server is known to be dead, so that its files can be removed.

        This cannot be determined across PID namespaces. The result is also False for a server run by another non-root user,
        because that user chose the paths and may have replaced the files since.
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
        with suppress(OSError):  # The daemon removes any leftovers at its next start.
            os.rmdir(os.path.dirname(self._accepted.prefixes[0]))
