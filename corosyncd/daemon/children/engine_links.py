"""The executive's handle on each engine: its process, its engine link, its log relay and its listening socket.

A death is reported once, after the engine link has been drained and the process reaped, so a restarted engine never overlaps with
its predecessor.
"""

from __future__ import annotations

import asyncio
import errno
import os
import signal
import socket
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, Final

from coroipc.server.listener import close_listener
from corosyncd.confinement.policy import Policy, Result
from corosyncd.daemon.children.client_sockets import ClientSockets
from corosyncd.daemon.children.engine_specs import EngineSpec
from corosyncd.daemon.children.fork_server import Confined, Exited, ForkServer, NewEngine, PriorityRefused, Spawned, SpawnFailed
from corosyncd.daemon.system import process
from corosyncd.daemon.system.engine_options import EngineOptions
from corosyncd.daemon.system.process import runs_in_real_time
from corosyncd.link.frame_writer import BacklogFull
from corosyncd.link.frames import Frame
from corosyncd.link.link import RING_BYTES, LinkEnd
from corosyncd.link.loop import PEER_ENDED, LinkLoop
from corosyncd.link.messages import Refuse, ToEngine
from corosyncd.log.api import Logger
from corosyncd.log.log_relay import log_channel, read_events
from corosyncd.totem.events import RingId

_BY_FOREIGN_MEMORY: Final = frozenset({signal.SIGBUS, signal.SIGABRT})
"""The signals that a client can cause in an engine, by truncating a shared file or corrupting a semaphore."""

Frames = Callable[[str, list[Frame]], None]
Death = Callable[[str, str, bool], None]
"""Called with the engine's name, the reason, and whether the cause was a client that is now banned."""
Loss = Callable[[str], None]


class _Child:
    """An engine's process and its engine link."""

    __slots__ = ("by_client", "end", "exit_reason", "link_gone", "log", "loop", "pid")

    def __init__(self, end: LinkEnd, log: socket.socket) -> None:
        self.end = end
        self.log = log
        self.loop: LinkLoop | None = None
        self.pid = 0
        self.link_gone = False
        self.exit_reason = ""
        self.by_client = False


class EngineLinks:
    """Manages the processes and engine links of all engines on a node."""

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        fork_server: ForkServer,
        specs: Iterable[EngineSpec],
        listeners: Mapping[str, socket.socket],
        node_id: int,
        system: dict[str, Any],
        log: Logger,
        policies: Mapping[str, Policy],
        on_confined: Callable[[Sequence[str], Result], None],
    ) -> None:
        """``listeners`` has the sockets of the engines that serve clients, and ``policies`` covers those that are confined.

        ``system`` is ``DaemonSettings.system``, which each engine receives too. ``on_confined`` is called with the names and
        the result of each process that the fork server has confined, including helpers.
        """
        self._loop = loop
        self._fork_server = fork_server
        self._specs = {spec.name: spec for spec in specs}
        self._listeners = listeners
        self._node_id = node_id
        self._system = system
        self._log = log
        self._policies = policies
        self._on_confined = on_confined
        self._client_sockets: ClientSockets | None = None
        self._children: dict[str, _Child] = {}
        self._touched: list[_Child] = []
        self._polled: dict[str, LinkLoop] = {}
        self._sharing: list[NewEngine] = []
        """Engines to be forked as one shared process in the next loop iteration."""
        self._refused_users: dict[int, int] = {}
        """The group id of each user who is banned for crashing an engine through shared memory."""

    def start(self, frames: Frames, death: Death, loss: Loss, no_space: Loss) -> None:
        """Start reporting frames and deaths.

        ``loss`` is called if the fork server dies, after which no engine can restart. ``no_space`` is called instead of ``death``
        if /dev/shm has no room for an engine link before the node has served clients.
        """
        self._frames = frames
        self._death = death
        self._loss = loss
        self._no_space = no_space
        self._client_sockets = ClientSockets(self._loop, self._log, self._fork_server.socket_channel)
        self._loop.add_reader(self._fork_server.fileno(), self._on_reports)

    def spawn(self, name: str, saved_state: bytes | None, serves_later: bool) -> None:
        """Start an engine's process; see SpawnEngine."""
        spec = self._specs[name]
        try:
            end, description, doorbell = LinkEnd.create(name, self._system["link_semaphores"], spec.ring_bytes)
        except OSError as error:
            if error.errno == errno.ENOSPC and not serves_later:
                self._loop.call_soon(self._no_space, str(error.strerror))
            else:
                self._loop.call_soon(self._death, name, f"its engine link could not be created: {error.strerror}", False)
            return
        reader, writer = log_channel()
        child = _Child(end, reader)
        self._children[name] = child
        options = EngineOptions(
            engine=spec.path,
            node_id=self._node_id,
            link=description,
            saved_state=saved_state,
            serves_later=serves_later,
            daemon_uid=os.getuid(),
            refused_users=tuple(self._refused_users),
            refused_groups=self._refused_groups(),
            system=self._system,
        )
        assert self._client_sockets is not None
        listener = self._listeners.get(name)
        for_clients = () if listener is None else (listener, self._client_sockets.channel)
        engine = NewEngine(name, options, (doorbell, writer, *for_clients), self._policies.get(name))
        if spec.shares_process:
            if not self._sharing:
                self._loop.call_soon(self._fork_shared)
            self._sharing.append(engine)
        else:
            self._fork([engine])
        self._loop.add_reader(reader.fileno(), self._on_log, name, child)
        child.loop = LinkLoop(
            self._loop,
            end,
            lambda frames: self._frames(name, frames),
            lambda: None,
            lambda reason: self._on_link_broken(name, child, reason),
        )

    def _fork_shared(self) -> None:
        engines, self._sharing = self._sharing, []
        self._fork(engines)

    def _fork(self, engines: list[NewEngine]) -> None:
        """Start one process for these engines."""
        try:
            self._fork_server.spawn(engines, realtime=self._system["sched_rr"] != "no")
        except OSError as error:
            for engine in engines:
                child = self._children[engine.name]
                child.link_gone = True
                child.exit_reason = f"the fork server cannot be reached: {error.strerror}"
                self._loop.call_soon(self._report_if_dead, engine.name, child)
        for engine in engines:
            doorbell, log, *_for_clients = engine.sockets
            doorbell.close()
            log.close()

    def kill(self, name: str) -> None:
        """Kill an engine's process. Its death is reported as usual."""
        child = self._children.get(name)
        if child is not None and child.pid:
            try:
                os.kill(child.pid, signal.SIGKILL)
            except ProcessLookupError:
                pass  # The process has already exited.

    def disable(self, name: str) -> None:
        """Close the socket of an engine that will not be restarted."""
        if name in self._listeners:
            close_listener(self._listeners[name])

    def cpu_time(self, name: str) -> float | None:
        """Return the CPU seconds used by an engine's process if it is runnable, otherwise None.

        An engine that has no process yet is waiting for the fork server to load its modules, so that process is measured instead.
        """
        child = self._children.get(name)
        return process.runnable_cpu_time(child.pid or self._fork_server.pid) if child is not None else None

    def send(self, name: str, messages: list[tuple[RingId, ToEngine]]) -> None:
        """Queue messages for an engine until ``flush``. Messages for a dead engine are dropped."""
        child = self._children.get(name)
        if child is None or child.link_gone:
            return
        writer = child.end.writer
        try:
            for ring_id, message in messages:
                writer.ring_id = ring_id
                writer.send(message)
        except (BacklogFull, ValueError) as error:
            self._log.error("engine_send_failed", engine=name, reason=str(error))
            self.kill(name)
        self._touched.append(child)

    def flush(self) -> None:
        """Write what was queued since the last flush."""
        if self._touched:
            for child in self._touched:
                if child.loop is not None:
                    child.loop.flush()
            self._touched.clear()

    def set_polled(self, polled: bool) -> None:
        """Switch polling on or off. While it is on, high-traffic engines do not wake the executive, which must call ``poll``."""
        loops = self._polled
        if polled:
            children = self._children.items()
            loops = {name: child.loop for name, child in children if child.loop and self._specs[name].ring_bytes == RING_BYTES}
        self._polled = loops if polled else {}
        for loop in loops.values():
            loop.set_polled(polled)

    def poll(self) -> list[tuple[str, list[Frame]]]:
        """Return the frames that the polled engines have written."""
        return [(name, frames) for name, loop in self._polled.items() if (frames := loop.poll())]

    def close(self) -> None:
        """Close every engine link. The engines exit when their doorbells close."""
        self._loop.remove_reader(self._fork_server.fileno())
        if self._client_sockets is not None:
            self._client_sockets.close(self.kill)
        for name in list(self._children):
            self._drop(name)

    def _on_log(self, name: str, child: _Child) -> None:
        events = read_events(child.log, self._specs[name].subsystem)
        if events is None:
            self._loop.remove_reader(child.log.fileno())
            child.log.close()
            return
        for event in events:
            self._log.forward(event)

    def _on_reports(self) -> None:
        for report in self._fork_server.read_reports():
            if isinstance(report, Confined):
                self._on_confined(report.names, Result(report.active, report.missing))
                continue
            if isinstance(report, PriorityRefused):
                if runs_in_real_time():  # Otherwise the executive has reported its own refusal.
                    self._log.warning("engine_realtime_denied", reason=report.reason)
                continue
            child = self._children.get(report.name)
            if child is None:
                continue
            if isinstance(report, Spawned):
                child.pid = report.pid
            elif isinstance(report, SpawnFailed):
                child.link_gone = True
                child.exit_reason = report.reason
                self._report_if_dead(report.name, child)
            elif isinstance(report, Exited) and report.pid == child.pid:
                child.exit_reason = self._describe(child, report)
                self._report_if_dead(report.name, child)
        if self._fork_server.closed:
            self._loop.remove_reader(self._fork_server.fileno())
            self._loss(self._fork_server.describe_end())
            for name, child in list(self._children.items()):
                child.link_gone = True
                child.exit_reason = child.exit_reason or "the fork server has died"
                self._report_if_dead(name, child)

    def _describe(self, child: _Child, report: Exited) -> str:
        if report.status >= 0:
            return f"exit status {report.status}"
        reason = f"killed by {signal.Signals(-report.status).name}"
        client = child.end.memory_note.client()
        if -report.status in _BY_FOREIGN_MEMORY and client is not None:
            reason += f" while it used the memory of process {client.pid} of user {client.uid}"
            if client.uid not in (0, os.getuid()):
                child.by_client = True
                self._refuse(client.uid, client.gid)
                reason += ", who may not connect to any engine until this node is restarted"
        return reason

    def _refuse(self, user: int, group: int) -> None:
        """Ban a user. Running engines are sent a message, and later ones get the ban in their options."""
        self._refused_users[user] = group
        for name, child in self._children.items():
            self.send(name, [(child.end.writer.ring_id, Refuse(tuple(self._refused_users), self._refused_groups()))])

    def _refused_groups(self) -> tuple[int, ...]:
        """Return the groups that have at least two banned users.

        A user admitted by group alone may control 65,536 user ids (user_namespaces(7), subuid(5)), so the second ban covers the
        group.
        """
        return tuple(group for group, users in Counter(self._refused_users.values()).items() if users > 1)

    def _on_link_broken(self, name: str, child: _Child, reason: str) -> None:
        child.link_gone = True
        if reason != PEER_ENDED:
            self._log.error("engine_protocol_error", engine=name, reason=reason)
        self.kill(name)
        self._report_if_dead(name, child)

    def _report_if_dead(self, name: str, child: _Child) -> None:
        if child.link_gone and child.exit_reason and self._children.get(name) is child:
            assert self._client_sockets is not None
            self._client_sockets.engine_died(name)
            self._drop(name)
            self._death(name, child.exit_reason, child.by_client)

    def _drop(self, name: str) -> None:
        child = self._children.pop(name)
        self._touched = [other for other in self._touched if other is not child]
        self._polled.pop(name, None)
        if child.loop is not None:
            child.loop.close()
        child.end.close()
        if child.log.fileno() >= 0:
            self._on_log(name, child)
            if child.log.fileno() >= 0:
                self._loop.remove_reader(child.log.fileno())
                child.log.close()
