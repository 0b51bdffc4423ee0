"""The process that forks engines and helpers. It preloads all engine modules, so that forks are fast and share memory.

The executive forks it first, before acquiring the key, an event loop, sockets or its final priority. It then requests processes
over a seqpacket socket, passing their descriptors and policy with each request. When that socket closes, the server kills its
engines, ends their clients' connections, sends the exit notice, waits for its helpers to finish their pending work, and exits.

Clients learn of a crash only through the server, so it takes the executive's priority once it has loaded the engines' modules.
"""

from __future__ import annotations

import gc
import importlib
import os
import select
import signal
import socket
import sys
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import asdict
from itertools import islice
from typing import Any, Final, NamedTuple

from msgpack import packb, unpackb

from coroipc.liveness import is_dead
from coroipc.server import files
from coroipc.server.local_group import MONITOR_GROUP, LocalGroup
from coroipc.syscalls import memfd_create, pidfd_open
from corosyncd.confinement.policy import Policy
from corosyncd.daemon.children.socket_copies import SocketCopies
from corosyncd.daemon.system.engine_options import EngineOptions
from corosyncd.daemon.system.life_cycle import crash, set_up
from corosyncd.daemon.system.priority import inherit_priority
from corosyncd.daemon.system.process import die_with_parent, ignore_stop_signals, outlive_parent, set_realtime

EXIT_ENGINE_FAILED: Final = 70
"""The exit status of an engine process after it has logged an internal error (EX_SOFTWARE)."""
_REQUEST_LIMIT: Final = 1 << 18
"""Maximum request size in bytes. A policy may name a log file for each subsystem."""
_REPORT_LIMIT: Final = 4096
_REPORTS_AT_ONCE: Final = 64
_DESCRIPTOR_LIMIT: Final = 16
_LOAD, _HELPER, _ENGINE, _SWEEP = range(4)
"""Kinds of requests."""
_SWEEPER_NICENESS: Final = 10
_SWEEPER_SECONDS: Final = 60.0
_HOST: Final = "corosyncd.daemon.engine_process.engine_host"


class NewEngine(NamedTuple):
    """An engine that is to be started."""

    name: str
    options: EngineOptions
    sockets: tuple[socket.socket, ...]
    """The engine's ends of the doorbell and the log relay, followed by its client-facing sockets, if any."""
    policy: Policy | None = None
    """The confinement policy, which must be the same for engines that share a process."""


class Spawned(NamedTuple):
    """Reports that an engine's process has started."""

    name: str
    pid: int


class SpawnFailed(NamedTuple):
    """Reports that a process could not be forked."""

    name: str
    reason: str


class Exited(NamedTuple):
    """Reports that an engine's process has exited. ``status`` is the exit status, or the negated signal number."""

    name: str
    pid: int
    status: int


class PriorityRefused(NamedTuple):
    """Reports, once, that real-time priority is not permitted and engines run at normal priority."""

    reason: str


class Confined(NamedTuple):
    """A process's report of the confinement in effect. The process sends it itself, before reading any input."""

    names: list[str]
    active: list[str]
    missing: dict[str, str]


Report = Spawned | SpawnFailed | Exited | PriorityRefused | Confined
_REPORTS: Final[dict[str, type[Any]]] = {
    kind.__name__: kind for kind in (Spawned, SpawnFailed, Exited, PriorityRefused, Confined)
}


class ServerGone(ConnectionError):
    """The fork server has died. ``strerror`` gives the cause."""


class ForkServer:
    """The executive's handle on the fork server. ``fileno`` is readable when reports wait; ``closed`` is set if it dies."""

    def __init__(self, pid: int, control: socket.socket, socket_channel: socket.socket) -> None:
        """Use ``start``."""
        self.pid = pid
        self.socket_channel = socket_channel
        """The channel to the server's ``SocketCopies``. It is separate, so that new clients cannot crowd out a request."""
        self.closed = False
        self._control = control
        self._status: int | None = None

    @classmethod
    def start(
        cls,
        engines_gone: Callable[[], None] = lambda: None,
        private: Sequence[int] = (),
        policy: Policy | None = None,
        sweeper_policy: Policy | None = None,
    ) -> ForkServer:
        """Fork the server. The caller must still be single-threaded and have no event loop.

        The server calls ``engines_gone`` once the executive has closed it or died, and no engine is left. Its children close the
        ``private`` descriptors. In all methods of this class, a policy of None leaves a process unconfined.
        """
        own, other = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        socket_channel, inbox = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        sys.stdout.flush()
        sys.stderr.flush()
        _keep_pages_shared()
        parent = os.getpid()
        pid = os.fork()
        if pid == 0:
            try:
                own.close()
                socket_channel.close()
                _Server(other, SocketCopies(inbox), parent, private, sweeper_policy).run(engines_gone, policy)
            except BaseException as error:
                crash(EXIT_ENGINE_FAILED, error)
            os._exit(0)
        other.close()
        inbox.close()
        own.setblocking(False)
        return cls(pid, own, socket_channel)

    def fileno(self) -> int:
        """The control socket, for the event loop."""
        return self._control.fileno()

    def load(self, modules: Sequence[str]) -> None:
        """Have the server import modules, after earlier requests and before later ones. Raises OSError."""
        self._send_request([_LOAD, *modules])

    def run(self, title: str, target: str, *descriptors: int, policy: Policy | None = None) -> None:
        """Start a helper: ``module:function``, called with copies of the descriptors. Raises OSError as ``spawn`` does."""
        self._send_request([_HELPER, [title], target, policy], *descriptors)

    def _send_request(self, request: list[Any], *descriptors: int) -> None:
        try:
            socket.send_fds(self._control, [packb(request, unicode_errors="surrogateescape")], descriptors)
        except ConnectionError as error:
            raise ServerGone(error.errno, self.describe_end()) from error

    def describe_end(self) -> str:
        """Reap the dead server and describe its exit. The socket stays open, because the event loop may still watch it."""
        status = self._wait()
        how = f"was killed by {signal.Signals(-status).name}" if status < 0 else f"exited with status {status}"
        return f"the fork server {how}, and the engines with it"

    def spawn(self, engines: Sequence[NewEngine], realtime: bool = False) -> None:
        """Request one process for these engines. Each is reported with Spawned, and later with Exited.

        The caller closes its copies of the sockets. If the first request has ``realtime``, the server runs in real time from then
        on, as do its engines and helpers.
        Raises OSError if the server has died or is not reading.
        """
        descriptor = memfd_create("engine options")
        try:
            with open(descriptor, "wb", closefd=False) as file:
                file.write(packb([(len(engine.sockets), asdict(engine.options)) for engine in engines]))
            sockets = [sock.fileno() for engine in engines for sock in engine.sockets]
            policy = engines[0].policy if engines else None
            self._send_request([_ENGINE, [engine.name for engine in engines], realtime, policy], descriptor, *sockets)
        finally:
            os.close(descriptor)

    def read_reports(self) -> list[Report]:
        """Return the reports that have arrived, and set ``closed`` if the server has died."""
        reports: list[Report] = []
        while len(reports) < _REPORTS_AT_ONCE:
            try:
                datagram = self._control.recv(_REPORT_LIMIT)
            except BlockingIOError:
                break
            except OSError:
                datagram = b""
            if not datagram:
                self.closed = True
                break
            kind, *fields = unpackb(datagram)
            reports.append(_REPORTS[kind](*fields))
        return reports

    def close(self) -> int:
        """Stop the server and its engines, and return its exit status or the negated signal number. Idempotent."""
        self._control.close()
        self.socket_channel.close()
        return self._wait()

    def _wait(self) -> int:
        if self._status is None:
            self._status = os.waitstatus_to_exitcode(os.waitpid(self.pid, 0)[1])
        return self._status


def engine_label(name: str) -> str:
    """Return an engine's name in a ``Confined`` report, distinct from that of any helper."""
    return f"engine {name}"


def _keep_pages_shared() -> None:
    """Prepare for a fork, so that the processes copy fewer of the pages that they share.

    The collector writes to every object that it visits, and evicting an entry from the type cache writes to the entry's name.
    """
    gc.freeze()
    if sys.version_info >= (3, 13):
        sys._clear_internal_caches()
    else:
        sys._clear_type_cache()


class _Server:
    """The fork server itself: it forks a process for each request, and reaps and reports those that exit."""

    def __init__(
        self, control: socket.socket, clients: SocketCopies, parent: int, private: Sequence[int], sweeper_policy: Policy | None
    ) -> None:
        self._control = control
        self._clients = clients
        self._parent = parent
        self._private = private
        self._sweeper_policy = sweeper_policy
        self._children: dict[int, tuple[int, list[str], int]] = {}
        """The kind, names and pid of each child, by pidfd."""
        self._has_priority = False
        self._realtime = False
        self._poll = select.poll()

    def run(self, engines_gone: Callable[[], None], policy: Policy | None) -> None:
        """Serve until the executive closes the control socket."""
        ignore_stop_signals()
        die_with_parent(self._parent)
        self._set_up("fork server", ["fork server"], policy)
        LocalGroup(MONITOR_GROUP)  # Puts its pattern in re's cache, so that each engine need not compile it.
        _keep_pages_shared()
        self._poll.register(self._control, select.POLLIN)
        self._poll.register(self._clients, select.POLLIN)
        serving = True
        while serving:
            for descriptor, _ in self._poll.poll():
                if descriptor == self._control.fileno():
                    serving = self._request()
                elif descriptor == self._clients.fileno():
                    self._clients.update()
                else:
                    self._reap(descriptor)
        self._kill_engines()
        engines_gone()
        for _kind, _names, pid in self._children.values():
            os.waitpid(pid, 0)

    def _request(self) -> bool:
        """Read and serve one request. Return False if the executive has closed the socket."""
        try:
            message, descriptors, _flags, _ = socket.recv_fds(self._control, _REQUEST_LIMIT, _DESCRIPTOR_LIMIT)
        except ConnectionResetError:
            return False  # The executive closed the socket with reports unread.
        if not message:
            return False
        kind, *arguments = unpackb(message, unicode_errors="surrogateescape")
        if kind == _LOAD:
            self._load(arguments)
        else:
            names, detail, policy = arguments
            if kind == _ENGINE and not self._has_priority:
                self._take_priority(realtime=detail)
            self._fork(kind, names, detail, descriptors, policy and Policy(*policy))
        return True

    def _load(self, modules: list[str]) -> None:
        # Imported here because the executive also imports this module, and must not load engine code.
        for module in (_HOST, *modules):
            with suppress(Exception):  # The import fails again in the engine's process, which logs it.
                importlib.import_module(module)
        _keep_pages_shared()

    def _fork(self, kind: int, names: list[str], detail: Any, descriptors: list[int], policy: Policy | None) -> None:
        """Fork a child. ``detail`` is an engine's real-time flag, or a helper's ``module:function``."""
        server = os.getpid()
        try:
            pid = os.fork()
        except OSError as error:
            for name in names:
                self._report(SpawnFailed(name, str(error)))
        else:
            if pid == 0:
                self._run_child(kind, names, detail, server, descriptors, policy)
            descriptor = pidfd_open(pid)
            self._children[descriptor] = (kind, names, pid)
            self._poll.register(descriptor, select.POLLIN)
            if kind != _SWEEP:
                self._pass_priority(pid)
            if kind == _ENGINE:
                # Until now the server had to die with the executive, because importing a loadable engine may hang.
                outlive_parent()
                for name in names:
                    self._report(Spawned(name, pid))
        for descriptor in descriptors:
            os.close(descriptor)

    def _take_priority(self, *, realtime: bool) -> None:
        self._has_priority = True
        try:
            inherit_priority(self._parent, realtime=realtime)
            self._realtime = realtime
        except OSError as error:
            self._report(PriorityRefused(str(error)))
        for _kind, _names, pid in self._children.values():
            self._pass_priority(pid)

    def _pass_priority(self, pid: int) -> None:
        with suppress(OSError):  # The child has exited, or is a helper that stayed in a cgroup without a real-time budget.
            if self._realtime:
                set_realtime(pid)
            else:
                os.setpriority(os.PRIO_PROCESS, pid, os.getpriority(os.PRIO_PROCESS, 0))

    def _run_child(
        self, kind: int, names: list[str], detail: Any, server: int, descriptors: list[int], policy: Policy | None
    ) -> None:
        """Run the engines or the helper in the forked child. Never returns."""
        try:
            for descriptor in (*self._children, *self._private):
                os.close(descriptor)
            self._clients.close()
            if kind == _ENGINE:
                die_with_parent(server)
            self._set_up(", ".join(names), [engine_label(name) for name in names] if kind == _ENGINE else names, policy)
            self._control.close()
            gc.enable()
            if kind == _ENGINE:
                status = _run_engines(descriptors)
            else:
                module, _, function = detail.partition(":")
                getattr(importlib.import_module(module), function)(*descriptors)
                status = 0
        except BaseException as error:
            crash(EXIT_ENGINE_FAILED, error)
        os._exit(status)

    def _set_up(self, role: str, names: list[str], policy: Policy | None) -> None:
        # The executive has the same memory limit, and logs a failure to lock once for all processes.
        if (result := set_up(role, policy).confinement) is not None:
            self._report(Confined(names, list(result.active), result.missing))

    def _reap(self, descriptor: int) -> None:
        kind, names, pid = self._children.pop(descriptor)
        self._poll.unregister(descriptor)
        os.close(descriptor)
        status = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
        if kind == _ENGINE:  # A helper's exit needs no report, since the executive detects it through the helper's socket.
            if status:
                self._fork(_SWEEP, ["sweeper"], f"{__name__}:sweep_connections", [], self._sweeper_policy)
            for name in names:
                self._report(Exited(name, pid, status))

    def _kill_engines(self) -> None:
        for kind, _names, pid in self._children.values():
            if kind != _HELPER:
                os.kill(pid, signal.SIGKILL)
        self._clients.hang_up()
        for descriptor, (kind, _names, pid) in list(self._children.items()):
            if kind == _ENGINE:
                os.waitpid(pid, 0)
                del self._children[descriptor]

    def _report(self, report: Report) -> None:
        try:
            self._control.send(packb([type(report).__name__, *report]))
        except OSError:
            pass  # The executive has exited, which the next poll detects.


def sweep_connections() -> None:
    """Remove the connection files left by killed engines.

    Any user can create enough files in /dev/shm to make this take seconds, so it runs in its own background process.
    """
    os.nice(max(0, _SWEEPER_NICENESS - os.nice(0)))  # The inherited value may be negative.
    files.sweep(is_dead, seconds=_SWEEPER_SECONDS)


def _run_engines(descriptors: list[int]) -> int:
    """Run engines with the descriptors from ``ForkServer.spawn`` until an engine link closes. Return the exit status."""
    memory, *numbers = descriptors
    with open(memory, "rb") as file:
        file.seek(0)
        content = unpackb(file.read(), use_list=False)
    sockets = (socket.socket(fileno=number) for number in numbers)
    engines = [(EngineOptions(**options), list(islice(sockets, count))) for count, options in content]
    status: int = importlib.import_module(_HOST).run_engines(engines)
    return status
