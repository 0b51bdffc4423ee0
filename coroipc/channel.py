"""The client side of an IPC connection: three ring buffers, and a socket that signals wake-ups and disconnection.

Source: docs/protocol/ipc.md §3.6, §4.2 to §4.5 and §4.9.
"""

from __future__ import annotations

import os
import select
import socket
import time
import warnings
from collections import deque
from collections.abc import Sequence
from contextlib import suppress
from typing import Unpack

from coroipc import handshake
from coroipc.errors import (
    CorosyncError,
    InheritedConnection,
    LibraryError,
    NotExist,
    SecurityError,
    TooBig,
    TryAgain,
    error_for,
    status_from_errno,
)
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

CLOSE_TIMEOUT = 2.0
"""Seconds that closing waits for the daemon to read pending requests."""

SEND_BATCH = 1024
"""The most requests that are sent at once, so that their wake-up bytes take one send."""
EVENT_BATCH = 64
READ_AHEAD_BYTES = 16384
"""The size limit of ``Channel.read_ahead``. It is small because the daemon judges by the ring whether a client is reading."""

_DROPPED = (
    "it is stopping or has failed, or it has dropped this client for reading events too slowly "
    "(system.client_queue_limit); its log says which"
)
_OTHER_SHARED_MEMORY = (
    "the daemon accepted the connection, but its files are not visible here; "
    "a container must share the daemon's /dev/shm (--ipc=host, or a bind mount)"
)
_BOTH_SIDES = 2
_HANG_UP = select.POLLHUP | select.POLLERR | select.POLLNVAL
_DEATH_PROBES = 4
_DEATH_PROBE_INTERVAL = 0.01
_FLUSH_INTERVAL = 0.001
_DOORBELL = bytes(SEND_BATCH)
_SEND_COST = 4096
"""An upper bound on the socket buffer that Linux charges for one send of wake-up bytes."""
_NO_SIGNAL = int(socket.MSG_NOSIGNAL)
_PEEK = int(socket.MSG_PEEK)


class Channel:
    """An established connection. ``lost`` is set once the daemon disconnects or violates the protocol, and by ``abandon``."""

    _closed = True  # Keeps __del__ from acting if the constructor fails.

    def __init__(self, service: str, connection: socket.socket, accepted: handshake.Accepted) -> None:
        """Open the rings of an accepted connection. Raises LibraryError, NoSpace, AccessDenied, SecurityError."""
        self.service = service
        self.lost = False
        self.inherited = False
        """True in a forked child, where the socket and the rings are dummies."""
        self.max_message_size = accepted.max_message_size
        self.read_ahead: deque[bytes] = deque()
        """Events that have left the ring. One more is still announced on the socket, so ``fileno`` stays readable."""
        self.sends_left = 0
        """How many more times ``wake`` is certain to find room in the socket."""
        self._pid = os.getpid()
        self._socket = connection
        self._send_buffer = connection.getsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF)
        self._accepted, self._server_pid = accepted, accepted.server_pid
        self._unsent_wakeups = 0
        self._interrupted = False
        self._abandoned_by = ""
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

    def put(self, requests: Sequence[bytes], flow_limit: int) -> int:
        """Write as many requests to the ring buffer as fit, and return their number. The caller must then call ``wake``.

        Raises TryAgain if the flow-control word is between 1 and ``flow_limit`` or the buffer is full, TooBig, LibraryError.
        """
        for request in requests:
            if len(request) > self.max_message_size:
                raise TooBig(f"{self.service}: a request of {len(request)} bytes")
        ring = self._requests
        if self.lost or ring.reference_count != _BOTH_SIDES:
            raise self.error()
        if 0 < ring.user_word <= flow_limit:
            # A killed daemon never clears the flow-control word, so retrying would loop forever.
            self.check_alive()
            raise TryAgain(self.service)
        # Count the wake-up bytes before writing the requests: Corosync hangs on a missing byte, but tolerates extra ones.
        self._unsent_wakeups += len(requests)
        try:
            written = ring.write_many(requests)
        except RingCorrupt as error:
            raise self._corruption(error) from error
        self._unsent_wakeups -= len(requests) - written
        if not written:
            self.check_alive()
            raise TryAgain(f"{self.service}: the request ring is full")
        return written

    def wake(self) -> bool:
        """Send the wake-up bytes for written requests. Raises LibraryError if the daemon has disconnected.

        Return False if the socket is full; the caller must then retry once it is writable.
        """
        while self._unsent_wakeups > 0:
            self.sends_left -= 1
            try:
                self._unsent_wakeups -= self._socket.send(_DOORBELL[: self._unsent_wakeups], _NO_SIGNAL)
            except BlockingIOError:
                return False
            except OSError as error:
                if error.errno is None:  # It is from a signal handler, such as an alarm's TimeoutError.
                    raise
                raise self._loss() from error
        return True

    def wait_for_room(self, timeout: float | None) -> bool:
        """Wait until the socket is writable, and renew ``sends_left``. Return False after ``timeout`` seconds."""
        if not self.wait_for(select.POLLOUT, timeout):
            return False
        # Linux reports a Unix socket as writable while three quarters of its buffer are free.
        self.sends_left = self._send_buffer * 3 // 4 // _SEND_COST
        return True

    def flush(self, timeout: float) -> None:
        """Wait up to ``timeout`` seconds until the daemon has read every request.

        Corosync discards unread requests when a client disconnects.
        """
        deadline = time.monotonic() + timeout
        with suppress(LibraryError):
            while self._requests.semaphore.value() > 0 and not self._polled(0, 0) & _HANG_UP:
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
        """Return up to ``maximum`` pending events. If more are pending, some move to ``read_ahead``, which saves system calls.

        The daemon writes an event before sending its wake-up byte, so every byte has a matching event. Raises LibraryError once
        the daemon has disconnected and all events are read.
        """
        if self.lost:
            raise self.error()
        ahead = self.read_ahead
        events = [ahead.popleft() for _ in range(min(maximum, len(ahead)))] if ahead else []
        try:
            if not events and maximum == 1 and self._events.semaphore.value() > 2 and self._fill_read_ahead():
                events.append(ahead.popleft())
            if not events or len(events) < maximum:
                events += self._take_announced(maximum - len(events))
        except BlockingIOError:
            pass
        except OSError as error:
            if error.errno is None:  # It is from a signal handler.
                raise
            raise self._loss() from error
        except RingCorrupt as error:
            raise self._corruption(error) from error
        return events

    def abandon(self, cause: BaseException) -> None:
        """Disconnect, because an exception such as KeyboardInterrupt may have lost a message or left a ring inconsistent.

        The library's own errors do neither, and are ignored.
        """
        if self.lost or isinstance(cause, CorosyncError):
            return
        self.lost, self._abandoned_by = True, type(cause).__name__
        self.flush(CLOSE_TIMEOUT)
        self.hang_up()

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
        if self._abandoned_by:
            return LibraryError(self.service, f"the connection was closed because {self._abandoned_by} interrupted it; reconnect")
        may_run = self._server_pid == 0 or not is_dead(self._server_pid)  # 0 if it is in another PID namespace.
        return LibraryError(f"{self.service}: the daemon has closed the connection", _DROPPED if may_run else None)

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

    def _take_announced(self, maximum: int) -> list[bytes]:
        count = len(self._socket.recv(maximum))
        if count == 0:
            raise self._loss()
        events = self._events.read_many(count, 1 << 62)
        if len(events) != count:
            raise RingCorrupt(f"{count} wake-ups for {len(events)} events")
        return events

    def _fill_read_ahead(self) -> bool:
        announced = len(self._socket.recv(EVENT_BATCH, _PEEK))
        events = self._events.read_many(announced - 1, READ_AHEAD_BYTES)
        if events:
            self._socket.recv(len(events))
            self.read_ahead.extend(events)
        return bool(events)

    def _open_rings(self) -> list[RingBuffer]:
        rings: list[RingBuffer] = []
        try:
            for prefix in self._accepted.prefixes:
                rings.append(RingBuffer.open(prefix, self._accepted.files_uid))
        except BaseException as error:
            hung_up = self._polled(0, 0) & _HANG_UP
            for ring in rings:
                ring.close()
            self._socket.close()
            if isinstance(error, FileNotFoundError):
                raise NotExist(f"{self.service}: {error}", LibraryError.advice if hung_up else _OTHER_SHARED_MEMORY) from error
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
        ready = poll.poll(milliseconds)
        return ready[0][1] if ready else 0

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
