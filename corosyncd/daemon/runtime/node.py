"""The executive's process: its sockets, engine links and timers, on one asyncio loop.

It supplies the I/O of ``corosyncd.executive.driver``, which decides the order of steps. See docs/internals/architecture.md.
"""

from __future__ import annotations

import asyncio
import contextlib
import gc
import select
import signal
from collections.abc import Callable
from dataclasses import dataclass
from math import inf
from typing import TYPE_CHECKING, Any, Final

from corosyncd.daemon.children.engine_links import EngineLinks
from corosyncd.daemon.children.link_polling import LinkPolling
from corosyncd.daemon.children.persistent_counter import EXIT_RING_STORE, PersistentCounter, StoreError
from corosyncd.daemon.runtime.network_monitor import NetworkMonitor
from corosyncd.daemon.runtime.reload import Reload
from corosyncd.daemon.runtime.statistics_keys import Delays
from corosyncd.daemon.system import process
from corosyncd.daemon.system.life_cycle import crash
from corosyncd.daemon.system.notify import notify
from corosyncd.daemon.system.start_error import EXIT_SERVICES
from corosyncd.executive import actions
from corosyncd.executive.driver import Driver, dispatch
from corosyncd.executive.executive import Executive
from corosyncd.link.frames import Frame
from corosyncd.log.api import Logger
from corosyncd.log.event import LogEvent
from corosyncd.log.text import one_line
from corosyncd.totem.events import Configuration, Multicast, Output, PacketLoss, StoreRingSequence
from corosyncd.totem.ring import PAUSE_FRACTION, Ring
from corosyncd.transport.exit_notice import ExitNotice
from corosyncd.transport.protocol import Transport

if TYPE_CHECKING:
    from corosyncd.executive.key_change import CryptoKeyChange

EXIT_FAILED: Final = 15
"""The exit status after an internal error in the executive."""
FULL_COLLECTION: Final = 200
"""Number of periodic checks between full garbage collections. The other checks collect only the young generations."""
TIMER_ROUNDING: Final = 0.0006
"""Seconds added to deadlines. uvloop rounds to milliseconds, and a timer rounded down would fire early repeatedly."""
WATCH_PERIOD: Final = 0.25
"""Minimum seconds between periodic checks."""
WAKE_UPS_PER_PAUSE: Final = 2
"""Minimum wake-ups within the shortest pause that must be detected, so that an idle ring is not mistaken for a pause."""


@dataclass(slots=True)
class Parts:
    """The components that ``Boot`` creates for the node."""

    ring: Ring
    executive: Executive
    transport: Transport
    ring_store: PersistentCounter
    votes_store: PersistentCounter | None
    """The stored highest expected votes; None unless expected_votes_tracking is enabled."""
    links: EngineLinks
    log: Logger
    reload: Reload
    reopen_logs: Callable[[], None]
    log_crash: Callable[[BaseException], None]
    delays: Delays
    """Records the periods in which this process was not scheduled."""
    exit_notice: ExitNotice
    key_change: CryptoKeyChange | None


class NodeRuntime:
    """Runs one node on an event loop, providing the driver's I/O."""

    def __init__(self, loop: asyncio.AbstractEventLoop, parts: Parts) -> None:
        """Create the runtime. Nothing is started until ``run`` is called."""
        self._loop = loop
        self._parts = parts
        self._ring = parts.ring
        self._executive = parts.executive
        self._transport = parts.transport
        self._timer: asyncio.TimerHandle | None = None
        self._timer_at = 0.0
        self._status: int | None = None
        transport = parts.transport
        self._network_monitor = NetworkMonitor(
            parts.ring, transport.counters, lambda: transport.node_ids, transport.port, transport.group
        )
        self._polling = LinkPolling(loop, parts.links)
        self._pause_limit = parts.ring.config.token * PAUSE_FRACTION
        self._driver = Driver(parts.ring, parts.executive, self, parts.key_change, parts.reload.node_list)
        self._alive_at = loop.time()
        self._watches = 0
        self._watch_at = 0.0
        self._soon = False
        self._woken_by_datagram = False
        self._sockets = select.poll()
        self._sockets.register(transport.fileno(), select.POLLIN)

    def run(self) -> int:
        """Start the engines, run the event loop until the node stops, and return the exit status."""
        loop = self._loop
        loop.set_exception_handler(self._failed)
        for number in process.SIGNALS:
            loop.add_signal_handler(number, self._on_signal, number)
        # Keep signals from startup pending until the loop runs, because uvloop would miss them before then.
        found_mask = signal.pthread_sigmask(signal.SIG_BLOCK, process.SIGNALS)
        loop.call_soon(signal.pthread_sigmask, signal.SIG_UNBLOCK, process.SIGNALS)
        self._parts.ring_store.watch(loop, self._parts.log, lambda reason: self._stop(EXIT_RING_STORE, reason))
        if self._parts.votes_store is not None:
            self._parts.votes_store.watch(loop, self._parts.log, self._on_votes_store_lost)
        # Freeze without collecting first: startup leaves only a few hundred garbage objects, and finding them takes 20 ms.
        gc.freeze()
        gc.disable()
        self.start()
        loop.run_forever()
        signal.pthread_sigmask(signal.SIG_SETMASK, found_mask)
        for number in process.SIGNALS:
            loop.remove_signal_handler(number)
        return EXIT_FAILED if self._status is None else self._status

    def start(self) -> None:
        """Spawn the engines. Everything else happens in event loop callbacks."""
        self._parts.links.start(self._on_frames, self._on_engine_death, self._on_fork_server_death, self._on_no_space)
        now = self._loop.time()
        self._executive.start(now)
        self._driver.step(now)

    def step(self) -> None:
        """Carry out the work that a change from outside the callbacks has caused."""
        self._driver.step(self._now())

    def resume_reload(self) -> None:
        """Finish a reload that has waited for lookups."""
        self._executive.reloads.resume(self._now())
        self.step()

    # Input callbacks.

    def _on_datagrams(self) -> None:
        now = self._now()
        statistics = self._ring.statistics
        tokens = statistics.orf_token_rx
        self._woken_by_datagram = True
        self._driver.datagrams_ready(now)
        if statistics.orf_token_rx != tokens:
            statistics.token_worked(self._loop.time() - now)
            self._polling.token_came(soon_again=self._ring.rotating and not self._executive.sync.in_process)

    def _on_timer(self) -> None:
        self._timer = None
        now = self._now()
        for notice in self._transport.notices():
            self._parts.log.forward(notice)
        self._driver.timer_expired(now)
        if now >= self._watch_at:
            self._watch(now)

    def _on_refusals(self) -> None:
        now = self._now()
        self._ring.count_refusals(self._transport.refusals())
        self._driver.step(now)

    def _on_soon(self) -> None:
        self._soon = False
        self._driver.ring_ready(self._now())

    def _on_frames(self, name: str, frames: list[Frame]) -> None:
        now = self._now()
        self._receive_frames(name, frames, now)
        self._driver.step(now)

    def _receive_frames(self, name: str, frames: list[Frame], now: float) -> None:
        try:
            for frame in frames:
                self._executive.receive(name, frame, now)
        except ValueError as error:
            self._parts.log.error("engine_protocol_error", engine=name, reason=str(error))
            self._parts.links.kill(name)

    def _on_engine_death(self, name: str, reason: str, by_client: bool) -> None:
        now = self._now()
        self._executive.engine_died(name, reason, now, by_client)
        self._driver.step(now)

    def _on_signal(self, number: int) -> None:
        now = self._now()
        name = signal.Signals(number).name
        log = self._parts.log.throttled(now, name)
        if number in process.STOP_SIGNALS:
            self._parts.log.throttled(now).notice("shutdown_signal", signal=name)
            self._executive.shutdown(name, now)
        elif number == signal.SIGHUP:
            log.notice("reload_signal", signal=name)
            self._executive.request_reload(now)
        else:
            # Support tools send SIGUSR2 to make Corosync dump its flight record.
            log.notice("signal_ignored", signal=name)
        self._driver.step(now)

    def shut_down(self, reason: str, status: int) -> None:
        """Begin an orderly shutdown that ends with this exit status."""
        now = self._now()
        self._executive.shutdown(reason, now, status)
        self._driver.step(now)

    def _on_fork_server_death(self, reason: str) -> None:
        self.shut_down(reason, EXIT_FAILED)

    def _on_no_space(self, reason: str) -> None:
        self.shut_down(reason, EXIT_SERVICES)

    def _on_votes_store_lost(self, reason: str) -> None:
        self._parts.votes_store = None
        self._parts.log.error("expected_votes_not_stored", subsystem="VOTEQ", reason=reason)

    def _now(self) -> float:
        now = self._loop.time()
        gap = now - self._alive_at
        self._alive_at = now
        if gap > self._pause_limit and self._driver.started:
            self._parts.delays.paused(gap)
            self._driver.resume(gap, now)
        return now

    def _watch(self, now: float) -> None:
        """Run periodic checks, after another timer's work, so that they need no wake-up of their own.

        The hot path creates no reference cycles, so garbage is collected only here and never during a token visit.
        """
        self._watch_at = now + WATCH_PERIOD
        self._network_monitor.check(now)
        self._driver.step(now)
        self._watches += 1
        gc.collect(2 if self._watches % FULL_COLLECTION == 0 else 1)

    # The driver's NodeIO.

    def receive(self) -> list[tuple[bytes, int, int]]:
        expected, self._woken_by_datagram = self._woken_by_datagram, False
        # A timer usually finds the sockets empty, and polling is cheaper than raising BlockingIOError.
        return self._transport.receive() if expected or self._sockets.poll(0) else []

    def send(self, frames: list[bytes], target: int, token: bytes | None) -> None:
        self._transport.send(frames, target, token)

    def transport_timer(self) -> float:
        return self._transport.next_timer

    def handle_transport_timer(self, now: float) -> None:
        self._parts.ring.check_losses(self._transport.losses, now)
        self._transport.handle_timer(now)
        self._executive.share_wake_up(now)

    def poll_engines(self, now: float) -> bool:
        if not self._polling.active:
            return False
        heard = self._parts.links.poll()
        for name, frames in heard:
            self._receive_frames(name, frames, now)
        return bool(heard)

    def ring_event(self, output: Output, now: float) -> None:
        if isinstance(output, Configuration):
            self._network_monitor.configuration(output, now)
        elif isinstance(output, PacketLoss):
            self._transport.packet_loss(output.persistent, now, output.spacing)
        elif isinstance(output, StoreRingSequence):
            try:
                self._parts.ring_store.store(output.sequence)
            except StoreError as error:
                self._stop(EXIT_RING_STORE, str(error))
        elif isinstance(output, LogEvent):
            self._parts.log.forward(output)

    def run_actions(self, now: float) -> None:
        links = self._parts.links
        dispatch(self._executive, self._run_action, links.send)
        links.flush()

    def _run_action(self, action: actions.Action) -> None:
        parts, now = self._parts, self._alive_at
        match action:
            case LogEvent():
                parts.log.forward(action)
            case actions.SpawnEngine(name, saved_state, serves_later):
                parts.links.spawn(name, saved_state, serves_later)
            case actions.KillEngine(name, reason):
                parts.log.error("engine_killed", engine=name, reason=reason)
                parts.links.kill(name)
            case actions.DisableEngine(name):
                parts.links.disable(name)
            case actions.StartRing():
                self._loop.add_reader(self._transport.fileno(), self._on_datagrams)
                self._loop.add_reader(self._transport.errors_fileno(), self._on_refusals)
                self._driver.start_ring(now)
                self.arm(inf, now, now)
            case actions.Ready():
                notify("READY=1")
            case actions.ReopenLogs():
                parts.reopen_logs()
            case actions.SettingsChanged(keys):
                parts.reload.apply_settings(keys)
                self._driver.prepare_exit_notice()
                token = self._ring.config.token
                self._pause_limit = token * PAUSE_FRACTION
                parts.delays.token_timeout = token
                parts.executive.set_token_timeout(token)
            case actions.StoreExpectedVotes(expected_votes):
                if parts.votes_store is not None:
                    with contextlib.suppress(StoreError):
                        parts.votes_store.store(expected_votes)
            case actions.Exit(status, reason):
                notify("STOPPING=1")
                self._driver.prepare_exit_notice()
                self._stop(status, reason if status else "")

    def prepare_exit_notice(self, frame: bytes) -> None:
        try:
            self._parts.exit_notice.prepare(self._transport.exit_routes(frame) if frame else [])
        except OSError as error:
            self._parts.log.throttled(self._loop.time()).warning("exit_notice_failed", reason=error.strerror)

    def _stop(self, status: int, reason: str) -> None:
        if self._status is not None:
            return
        self._status = status
        notify(f"STATUS={one_line(reason)}")
        if reason:
            self._parts.log.error("daemon_exiting", status=status, reason=reason)
        else:
            self._parts.log.notice("daemon_exiting", status=0, reason="")
        self._loop.call_soon(self._finish)

    def _failed(self, loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
        """Exit immediately if an internal error has interrupted a step, as this node's state may now differ from its peers'."""
        error = context.get("exception")
        if error is None:
            # This is only a warning from the event loop; no step was interrupted.
            self._parts.log.error("event_loop_error", reason=str(context.get("message")))
            return
        crash(EXIT_FAILED, error, self._parts.log_crash)

    def _finish(self) -> None:
        with contextlib.suppress(OSError):
            frames = [frame for output in self._ring.outputs() if isinstance(output, Multicast) for frame in output.frames]
            if frames:
                self._transport.send(frames)
        self._loop.stop()

    def arm(self, ring_due: float, due: float, now: float) -> None:
        due = min(due, now + self._pause_limit / WAKE_UPS_PER_PAUSE)
        if ring_due > now:
            due = min(due, ring_due)
        elif not self._soon:
            self._soon = True
            self._loop.call_soon(self._on_soon)
        if self._timer is not None:
            if due >= self._timer_at:
                return  # The armed timer is due no later, and is re-armed when it fires.
            self._timer.cancel()
        self._timer_at = due
        self._timer = self._loop.call_at(due + TIMER_ROUNDING if due > now else due, self._on_timer)
