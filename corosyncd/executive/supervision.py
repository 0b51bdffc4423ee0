"""The engines' life cycle: start, timeout, death, restart and clean shutdown.

See docs/internals/architecture.md "Failure recovery" and "Life cycle".
"""

from __future__ import annotations

from collections.abc import Callable
from math import inf
from typing import Final

from corosyncd.config.defaults import is_enabled
from corosyncd.config.ring_parameters import default_consensus
from corosyncd.executive.actions import DisableEngine, Exit, KillEngine, SpawnEngine
from corosyncd.executive.config_map_owner import ConfigMapOwner
from corosyncd.executive.control_messages import ControlMessages
from corosyncd.executive.engine_round import EngineRound
from corosyncd.executive.engine_state import DEATH_LIMIT, SYNC_TAG, EngineState, Phase
from corosyncd.executive.hooks import Hooks
from corosyncd.executive.state import ExecutiveState
from corosyncd.icmap.runtime_keys import engine_deaths
from corosyncd.icmap.values import counter32, integer_of, text, text_of
from corosyncd.link.messages import Alive, Deliver, Stop, SyncComplete
from corosyncd.totem.events import NO_RING, Queue

PROGRESS_MARGIN: Final = 1.0
"""Seconds that an engine may stall beyond the token and consensus timeouts."""
READY_LIMIT: Final = 5.0
"""Seconds that a restarted engine may take to become ready. ``progress_limit`` applies instead if it is longer."""
DEATH_WINDOW: Final = 60.0
"""Seconds within which deaths are counted. The window is extended if DEATH_LIMIT consecutive hangs would not fit."""
START_LIMIT: Final = 60.0
"""Seconds allowed for the engines' first start, possibly from a slow disk. Time spent waiting for a CPU does not count."""
STOP_LIMIT: Final = 20.0
"""Seconds that an engine may take to stop, capped by ``progress_limit``. The systemd unit allows 30 s in total."""
DRAIN_LIMIT: Final = 1.0
"""Seconds that a stopping node waits for the ring to accept any final message, or the token timeout if that is shorter.

This node may itself be stalling the ring, in which case the others cannot continue until it leaves. Corosync does not wait.
"""
DRAIN_MINIMUM: Final = 0.15
"""Seconds that it waits even if its last link is about to time out. Corosync takes about as long to unload its services."""
CHECK_PERIOD: Final = 0.25
"""Seconds between checks of the engines. A check that is a whole period late shows that this process was not scheduled."""
EARLY_CHECK: Final = 0.1
"""Seconds by which a check may be early to share a wake-up. With knet's ticks of 0.2 s, it then needs none of its own."""
PING_PERIOD: Final = 2.0
"""Seconds between pings of an idle essential engine. Without pings, the executive would not notice that it has hung."""
EXIT_FATAL: Final = 15
ESSENTIAL_ENGINES: Final = ("cmap", "cfg", "cpg", "quorum", "votequorum")
WATCHDOG_ENGINE: Final = "wd"


class Supervision:
    """Starts, checks, restarts and stops engines. All waits are deadlines that ``handle_timer`` checks."""

    def __init__(
        self,
        state: ExecutiveState,
        round_: EngineRound,
        keys: ConfigMapOwner,
        control_messages: ControlMessages,
        token_timeout: float,
        waits_for: Callable[[EngineState], bool],
        engine_gone: Callable[[EngineState], None],
        hooks: Hooks,
    ) -> None:
        """``token_timeout`` is in seconds.

        ``waits_for`` returns whether a legitimately slow reply is awaited from an engine, which must then still answer ``Alive``.
        ``engine_gone`` is called whenever an engine dies.
        """
        self._state = state
        self._round = round_
        self._keys = keys
        self._control_messages = control_messages
        self.token_timeout = token_timeout
        self._waits_for = waits_for
        self._engine_gone = engine_gone
        self._hooks = hooks
        self._next_check = 0.0
        self._check_was_late = False
        """Whether the last check was late."""
        self._stopping: list[EngineState] | None = None
        self._stop_deadline = 0.0
        self._leave_at: float | None = None
        self._earliest_leave = inf
        self._unsent = 0
        """The last result of ``_final_messages``."""
        self._exit = Exit(0, "")

    # Starting the engines.

    def spawn(self, engine: EngineState) -> None:
        """Request a process for an engine, passing it the state that its predecessor saved."""
        first = not engine.deaths_in_all
        engine.phase = Phase.STARTING
        engine.ready_by = self._state.now + (START_LIMIT if first else max(READY_LIMIT, self.progress_limit()))
        self._state.act(SpawnEngine(engine.name, engine.saved_state, self._round.has_served))

    def ready(self, engine: EngineState) -> None:
        """Mark an engine as ready. After a restart, redeliver its backlog and, if it has a sync step, re-form the ring."""
        state = self._state
        engine.ready_by = None
        engine.ping_due = state.now + PING_PERIOD
        if not engine.deaths_in_all:
            return
        for batch, _size in list(engine.outstanding):
            engine.send(Deliver(batch))
        if engine.outstanding:
            engine.waiting_since = state.now
        state.logger.notice("engine_restarted", engine=engine.name, restarts=engine.deaths_in_all)
        if engine.synchronised:
            # Drop the old process's queued messages: after the next round its clients belong to no group, so every node would
            # discard them.
            self._resynchronise_without_messages_of(engine)
        elif self._round.sync.ring_id != NO_RING:
            # The previous process may have died before sending AdmissionClosed, which the current round still awaits.
            self._round.send_configuration(engine)
            if not self._round.sync.in_process:
                engine.send(SyncComplete())

    # Hangs and crashes.

    def died(self, engine: EngineState, reason: str, by_client: bool = False) -> None:
        """Withdraw a dead engine's sync messages, then restart it, disable it, or stop the node.

        Messages that its clients had already submitted are still sent. ``by_client`` means that a client caused the death and is
        now banned; such a death does not count towards DEATH_LIMIT.
        """
        state = self._state
        if engine.phase in (Phase.ABSENT, Phase.STOPPED, Phase.DISABLED):
            return
        was_stopping = engine.phase is Phase.STOPPING
        state.logger.error("engine_died", engine=engine.name, reason=reason)
        engine.phase = Phase.ABSENT
        state.ring.withdraw(SYNC_TAG + engine.service_id)
        if self._round.sync.in_process and engine.sync_data_sent:
            self._round.reform = True
        lost = len(engine.outstanding[0][0]) if engine.outstanding and not engine.synchronised else 0
        undelivered = engine.reset_link()
        self._engine_gone(engine)
        if was_stopping or self._stopping is not None:
            self.stopped(engine)
            return
        if undelivered:
            engine.deliver(undelivered, state.now)
            engine.waiting_since = None
        if not by_client:
            engine.deaths.append(state.now)
        engine.deaths_in_all += 1
        self._keys.publish([(engine_deaths(engine.name), counter32(engine.deaths_in_all))])
        window = max(DEATH_WINDOW, (DEATH_LIMIT + 1) * self.progress_limit())
        if engine.crash_policy == "leave":
            self.shutdown(f"engine {engine.name} died and its crash policy is to leave", EXIT_FATAL)
        elif not self._is_enabled("system.engine_restart"):
            self.shutdown(f"engine {engine.name} died and system.engine_restart is off", EXIT_FATAL)
        elif len(engine.deaths) >= DEATH_LIMIT and state.now - engine.deaths[0] < window:
            reason = f"engine {engine.name} died {DEATH_LIMIT} times within {window:.0f} s"
            if self._is_optional(engine):
                self._disable(engine, reason)
            else:
                self.shutdown(reason, EXIT_FATAL)
        elif lost and engine.crash_policy == "auto":
            self._disable(engine, f"engine {engine.name} died and may have lost {lost} message(s); see its crash_policy")
        else:
            if lost:
                state.logger.warning("engine_lost_messages", engine=engine.name, messages=lost)
            self.spawn(engine)

    def _is_enabled(self, setting: str) -> bool:
        """Return whether a yes-or-no setting is enabled. It is read from the map, so reloads take effect."""
        return is_enabled(self._keys.config_map.get, setting)

    def _is_optional(self, engine: EngineState) -> bool:
        """Whether the node can continue without this engine. Startup needs all of them."""
        if engine.name in ESSENTIAL_ENGINES or self._state.ring_id == NO_RING:
            return False
        return engine.name != WATCHDOG_ENGINE or not any(
            name.endswith((".watchdog_device", ".recovery")) and text_of(value) not in ("", "off", "none")
            for name, value in self._keys.config_map.items("resources.")
        )

    def _disable(self, engine: EngineState, reason: str) -> None:
        """Continue as if this engine had never been loaded."""
        state = self._state
        engine.reset_link()
        engine.phase = Phase.DISABLED
        engine.ready_by = engine.saved_state = None
        state.logger.crit("engine_disabled", engine=engine.name, reason=reason)
        self._keys.publish([(f"runtime.engines.{engine.name}.disabled", text(reason))])
        state.act(DisableEngine(engine.name))
        # A round in progress may be waiting for the engine, and the other nodes must resynchronise without it.
        if engine.synchronised or self._round.sync.in_process:
            engine.synchronised = False
            self._resynchronise_without_messages_of(engine)

    def _resynchronise_without_messages_of(self, engine: EngineState) -> None:
        self._round.late.withdraw(engine.service_id)
        self._state.ring.withdraw(engine.service_id)
        self._state.ring.force_gather(self._state.now)

    def progress_limit(self) -> float:
        """Seconds that an engine may stall while work waits for it.

        A stalled Corosync daemon remains a member for the token timeout plus the consensus timeout, so a shorter stall must not
        cost clients their connections. The map holds the timeouts in force, which a reload can change.
        """
        config_map = self._keys.config_map
        token = integer_of(config_map.get("runtime.config.totem.token"), round(self.token_timeout * 1000))
        consensus = integer_of(config_map.get("runtime.config.totem.consensus"), default_consensus(token))
        return (token + consensus) / 1000 + PROGRESS_MARGIN

    # Periodic checks of the engines.

    def start(self, now: float) -> None:
        """Start the periodic checks and spawn every engine."""
        self._next_check = now + CHECK_PERIOD
        for engine in self._state.engines.values():
            self.spawn(engine)

    def next_timer(self) -> float:
        """Return the time at which ``handle_timer`` is due."""
        if self._leave_at is not None:
            # Leave while a member can still be told. Otherwise the others wait for the token and consensus timeouts.
            return min(self._leave_at, max(self._earliest_leave, self._hooks.links_reliable_until()))
        return self._next_check

    def handle_timer(self, now: float) -> None:
        """Check for overdue engines, and advance a shutdown in progress."""
        if now >= self.next_timer():
            self._check(now)

    def check_early(self, now: float) -> bool:
        """Run the check if it is nearly due, and return whether it was. A shutdown keeps its deadlines."""
        if self._leave_at is not None or now < self._next_check - EARLY_CHECK:
            return False
        self._check(now)
        return True

    def _check(self, now: float) -> None:
        late, self._next_check = now - self._next_check, now + CHECK_PERIOD
        state = self._state
        if self._leave_at is not None:
            self._leave()
            return
        previous_was_late, self._check_was_late = self._check_was_late, late > CHECK_PERIOD
        if self._check_was_late:
            self._extend_deadlines(late, now)
            if not previous_was_late:
                # Read pending replies before applying timeouts. Skip only one check, or nothing would ever time out on a busy
                # node.
                return
        if self._stopping is not None:
            if now >= self._stop_deadline and self._stopping:
                engine = self._stopping[0]
                state.act(KillEngine(engine.name, "did not stop in time"))
                self.stopped(engine)
            return
        elapsed = CHECK_PERIOD if self._check_was_late else CHECK_PERIOD + late
        for engine in state.engines.values():
            self._check_engine(engine, now, elapsed)
        self._round.overdue.check(now)

    def _extend_deadlines(self, late: float, now: float) -> None:
        """Extend the engines' deadlines by the ``late`` seconds in which this process was too busy or paused to read replies."""
        for engine in self._state.engines.values():
            engine.extend_deadlines(late, now)
        self._stop_deadline += late
        self._round.overdue.extend(late)

    def _check_engine(self, engine: EngineState, now: float, elapsed: float) -> None:
        """Ping or kill an engine as needed. ``elapsed`` is the time since the last check, less any deadline extension."""
        if engine.ready_by is not None:
            engine.ready_by += self._cpu_starvation(engine, elapsed)
            if now >= engine.ready_by:
                reason = f"engine {engine.name} was not ready in time"
                self._state.act(KillEngine(engine.name, reason))
                if self._is_optional(engine):
                    # Allow time for the process to exit; its death is then handled like any other.
                    engine.ready_by = now + READY_LIMIT
                else:
                    self.shutdown(reason, EXIT_FATAL)
        elif not engine.running:
            return
        elif engine.waiting_since is None and engine.ping_sent_at is None:
            engine.cpu_time = None
            if self._waits_for(engine) or (now >= engine.ping_due and engine.name in ESSENTIAL_ENGINES):
                engine.ping_due = now + PING_PERIOD
                engine.send(Alive())
                engine.ping_sent_at = now
        else:
            engine.extend_deadlines(self._cpu_starvation(engine, elapsed), now)
            limit = self.progress_limit()
            if any(since is not None and now - since > limit for since in (engine.waiting_since, engine.ping_sent_at)):
                engine.waiting_since = engine.ping_sent_at = None
                self._state.act(KillEngine(engine.name, f"made no progress for {limit:.1f} s"))

    def _cpu_starvation(self, engine: EngineState, elapsed: float) -> float:
        """Return the seconds since the last check in which the engine was runnable but got no CPU, and so was not hung."""
        before, engine.cpu_time = engine.cpu_time, self._hooks.cpu_time(engine.name)
        if before is None or engine.cpu_time is None:
            return 0.0
        return max(0.0, elapsed - (engine.cpu_time - before))

    # Clean shutdown.

    def shutdown(self, reason: str, status: int) -> None:
        """Stop the engines one at a time, then leave the ring. Idempotent."""
        if self._stopping is not None:
            return
        state = self._state
        state.logger.log("notice" if status == 0 else "error", "engines_unloading", status=status, reason=reason)
        self._exit = Exit(status, reason)
        # Stopping wd disarms the watchdog. After a failure, let wd exit with the executive instead, so that the host is reset.
        engines = [engine for engine in state.running() if status == 0 or engine.name != WATCHDOG_ENGINE]
        self._stopping = sorted(engines, key=lambda engine: (-engine.priority, engine.service_id))
        self._stop_next()

    def stopped(self, engine: EngineState) -> None:
        """Record that an engine has submitted its final messages, or has died while stopping."""
        engine.phase = Phase.STOPPED
        self._state.logger.notice("engine_unloaded", engine=engine.name, title=engine.title)
        if self._stopping is not None and engine in self._stopping:
            first = self._stopping[0] is engine
            self._stopping.remove(engine)
            if first:
                self._stop_next()

    def _stop_next(self) -> None:
        state = self._state
        if self._stopping:
            engine = self._stopping[0]
            engine.phase = Phase.STOPPING
            self._stop_deadline = state.now + min(STOP_LIMIT, self.progress_limit())
            engine.send(Stop())
        else:
            self._await_final_messages()

    @property
    def stopping(self) -> bool:
        """Whether a shutdown has begun."""
        return self._stopping is not None

    @property
    def leaving(self) -> bool:
        """Whether the node is shutting down and waiting for its final messages to be sent."""
        return self._leave_at is not None

    def ring_advanced(self) -> None:
        """Check the progress of the final messages after a step of the ring, and leave once they are all sent."""
        if self._leave_at is not None and self._final_messages() < self._unsent:
            self._await_final_messages()

    def _await_final_messages(self) -> None:
        self._unsent = self._final_messages()
        self._leave_at = self._state.now + (min(DRAIN_LIMIT, self.token_timeout) if self._unsent else 0.0)
        self._earliest_leave = self._state.now + DRAIN_MINIMUM

    def _final_messages(self) -> int:
        """Return the number of unsent bytes, plus one if any control message is unconfirmed.

        Such a message may be this node's own, and the other members may not yet have seen the token that confirms it.
        """
        unsent = 0
        if self._is_enabled("system.drain_on_stop"):
            ring, unsent, sync = self._state.ring, self._round.late.size, self._round.sync
            # Without its engines, this node sends no further barrier. Waiting for that round would only hold up the others.
            is_stuck = sync.queue_in_use and not sync.queue_closed
            for engine in self._state.engines.values():  # Sync data has a tag of its own, and is not awaited.
                unsent += ring.queued_bytes(engine.service_id, Queue.SYNC)
                if not is_stuck:
                    unsent += ring.queued_bytes(engine.service_id)
        return unsent + bool(self._control_messages.waiting)

    def _leave(self) -> None:
        state = self._state
        self._leave_at = self._earliest_leave = inf
        state.ring.leave(state.now)
        state.act(self._exit)
