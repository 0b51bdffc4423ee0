"""``Sam``, the application's interface to the simple availability manager.

Source: sam_overview(3) and related pages, docs/protocol/client-api.md §7.
"""

from __future__ import annotations

import os
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial

from coroipc.errors import BadHandle, InheritedConnection, InvalidParameter
from coroipc.handshake import SMALL_MESSAGES, Options
from libcmap import Cmap
from libquorum import Quorum
from libsam.health import HealthCheck, HeartbeatThread
from libsam.lifeline import Lifeline
from libsam.pipes import Command, Message, ProgramEnd
from libsam.policy import Policy, Settings, checked_data, checked_settings, checked_signal
from libsam.quorum import QuorumWatch
from libsam.states import TRANSITIONS, State
from libsam.status_keys import StatusKeys
from libsam.supervisor import Supervisor


class Sam:
    """A thread-safe handle for supervising this process. Create only one per process.

    Methods raise BadHandle if the current State does not allow them. In a process that the supervised one has forked, they
    raise InheritedConnection, and ``finalize`` does nothing.
    """

    def __init__(
        self,
        *,
        timeout: float | None = None,
        instance: str | None = None,
        socket_directory: str | None = None,
        server_user: int | str | None = None,
        max_message_size: int = SMALL_MESSAGES,
    ) -> None:
        """Call ``initialize`` next. The parameters apply only to the QUORUM and CMAP policies, which use the daemon.

        :param timeout: Time limit for connecting to the daemon and for each request to it, in seconds. Default: none.
        :param instance: Name of the daemon instance. Default: ``COROSYNC_INSTANCE``, or the unnamed instance.
        :param socket_directory: Directory of the daemon's sockets, if they are in the file system. Default:
            ``COROSYNC_SOCKET_DIRECTORY``.
        :param server_user: Name or uid of the daemon's user, if neither root nor the caller. Default: ``COROSYNC_SERVER_USER``.
        :param max_message_size: Size limit for requests, replies and events, in bytes. Default: 64 KiB.
        """
        self._max_message_size = max_message_size
        self._options = Options(timeout=timeout, instance=instance, socket_directory=socket_directory, server_user=server_user)
        self._lock = threading.RLock()  # Reentrant, because the handler of the warning signal may make calls too.
        self._state = State.NEW
        self._settings = Settings(0, Policy.QUIT)
        self._quorum: QuorumWatch | None = None
        self._program: ProgramEnd | None = None
        self._lifeline: Lifeline | None = None
        self._supervised_pid: int | None = None
        self._heartbeats: HeartbeatThread | None = None

    @property
    def state(self) -> State:
        """The current supervision State."""
        return self._state

    @property
    def interval_ms(self) -> int:
        """The heartbeat interval in milliseconds."""
        return self._settings.interval_ms

    def initialize(self, interval_ms: int, policy: int) -> None:
        """Set the heartbeat interval (0 for none) and the recovery Policy.

        With QUORUM, connect to the quorum service. C: sam_initialize. Raises BadHandle (done already), InvalidParameter; with
        QUORUM also LibraryError, SecurityError, TryAgain, AccessDenied.
        """
        with self._call("sam_initialize"):
            settings = checked_settings(interval_ms, policy)
            if settings.policy & Policy.QUORUM:
                self._quorum = QuorumWatch(lambda: Quorum(max_message_size=self._max_message_size, **self._options))
            self._settings = settings

    def register(self) -> int:
        """Fork. The parent becomes the supervisor and never returns; the child returns its instance number, starting at 1.

        With RESTART, a new child returns after each failure. The supervisor exits with the last child's status, or 128 plus the
        signal number. All instances share stored data and files that are already open. Call this before starting threads or
        connecting to the daemon, which a child does not inherit, or installing handlers for other signals than those below.

        The child ends with its supervisor. SIGTERM, SIGINT and SIGHUP are passed on to it, and the supervisor then waits for it
        to exit instead of restarting it. A child that handles SIGHUP stays under its policy. If the supervisor is killed, so is
        the child.

        C: sam_register. Raises BadHandle, LibraryError (pipe or fork failed); with CMAP also TryAgain, AccessDenied.
        """
        with self._call("sam_register"):
            connect = partial(Cmap, max_message_size=self._max_message_size, **self._options)
            record = StatusKeys(connect, os.getpid()) if self._settings.policy & Policy.CMAP else None
            supervisor = Supervisor(self._settings, self._quorum, record)
            self._program, self._lifeline = supervisor.register(), supervisor.lifeline
            self._supervised_pid = os.getpid()
            self._quorum = None
            return self._settings.instance

    def start(self) -> None:
        """Start health checking: call ``hc_send`` at least once per interval. With QUORUM, all calls block until there is quorum.

        C: sam_start. Raises BadHandle, LibraryError (no supervisor).
        """
        with self._call("sam_start"):
            self._send(Message(Command.START))
            if self._heartbeats is not None:
                self._heartbeats.resume()

    def stop(self) -> None:
        """Stop health checking, so that the process may exit.

        C: sam_stop. Raises BadHandle, LibraryError (no supervisor), Busy (in a signal handler, in the middle of another call).
        """
        with self._call("sam_stop"):
            self._send(Message(Command.STOP))
            if self._heartbeats is not None:
                self._heartbeats.pause()

    def hc_send(self) -> None:
        """Send a heartbeat.

        C: sam_hc_send. Raises BadHandle, LibraryError (no supervisor).
        """
        with self._call("sam_hc_send"):
            self._send(Message(Command.HEARTBEAT))

    def hc_callback_register(self, check: HealthCheck | None) -> None:
        """Call ``check`` once per interval in a thread, and send a heartbeat if it returns True. None unregisters it.

        If it returns False or raises, the heartbeats stop, and the process is warned and then killed.

        C: sam_hc_callback_register. In C, 0 means healthy. Raises BadHandle, InvalidParameter (no interval, or nothing to
        unregister).
        """
        with self._call("sam_hc_callback_register"):
            if self._settings.interval_ms == 0:
                raise InvalidParameter("sam_hc_callback_register: no health check interval is set")
            if check is None and self._heartbeats is None:
                raise InvalidParameter("sam_hc_callback_register: there is no callback to remove")
            if self._heartbeats is not None:
                self._heartbeats.end()
            self._heartbeats = None if check is None else HeartbeatThread(self._settings.interval, self.hc_send, check)

    def warn_signal_set(self, signal: int) -> None:
        """Set the warning signal for an unresponsive process (default: SIGTERM). SIGKILL skips the warning.

        C: sam_warn_signal_set. Raises BadHandle, InvalidParameter (invalid signal), LibraryError (no supervisor), Busy.
        """
        with self._call("sam_warn_signal_set"):
            number = checked_signal(signal)
            self._send(Message(Command.WARN_SIGNAL, signal=number))
            self._settings.warn_signal = number

    def data_store(self, data: bytes | bytearray | memoryview | None) -> None:
        """Store data for later instances, replacing any earlier data. None clears it.

        C: sam_data_store. Raises BadHandle, TooBig (past DATA_LIMIT), LibraryError (no supervisor), Busy.
        """
        with self._call("sam_data_store"):
            kept = checked_data(data)
            self._send(Message(Command.DATA_STORE, data=kept))
            self._settings.data = kept

    def data_restore(self) -> bytes | None:
        """Return the stored data, or None.

        C: sam_data_restore. Raises BadHandle.
        """
        with self._call("sam_data_restore"):
            return self._settings.data

    def data_getsize(self) -> int:
        """Return the size of the stored data in bytes.

        C: sam_data_getsize. Raises BadHandle.
        """
        with self._call("sam_data_getsize"):
            return len(self._settings.data or b"")

    def mark_failed(self) -> None:
        """Kill the process without warning or restart, and set its ``state`` in the map to "failed".

        C: sam_mark_failed. Raises BadHandle, InvalidParameter (policy without CMAP), LibraryError (no supervisor).
        """
        with self._call("sam_mark_failed"):
            if not self._settings.policy & Policy.CMAP:
                raise InvalidParameter("sam_mark_failed: only with the policy CMAP")
            self._send(Message(Command.MARK_FAILED))

    def finalize(self) -> None:
        """End supervision permanently. The process will not be restarted, and no longer ends with its supervisor.

        C: sam_finalize. Raises BadHandle, LibraryError (no supervisor), Busy.
        """
        if self._inherited():
            return
        with self._call("sam_finalize"):
            if self._program is not None:
                self._program.check_idle(Command.STOP)
            if self._state == State.STARTED:
                self._send(Message(Command.STOP))
            if self._lifeline is not None:
                self._lifeline.release()
            if self._heartbeats is not None:
                self._heartbeats.end()
            if self._quorum is not None:
                self._quorum.close()

    def _inherited(self) -> bool:
        return self._supervised_pid not in (None, os.getpid())

    @contextmanager
    def _call(self, name: str) -> Iterator[None]:
        """Serialise an API call, and apply its state transition if it succeeds.

        Raises BadHandle if the state forbids the call.
        """
        if self._inherited():
            raise InheritedConnection(f"{name}: the supervised process is {self._supervised_pid}")
        with self._lock:
            before = self._state
            after = TRANSITIONS[name].get(before)
            if after is None:
                raise BadHandle(f"{name}: the program is {before.value}")
            yield
            # If the call causes no transition, leave the state alone: a signal handler may have changed it meanwhile.
            if after != before:
                self._state = after

    def _send(self, message: Message) -> None:
        """Send a message to the supervisor.

        Before ``register`` this does nothing; the supervisor inherits the settings at the fork.
        """
        if self._program is not None:
            self._program.tell(message)
