"""The supervisor's state machine, which decides when to warn, kill or restart a process. It uses no I/O and no clock.

It deliberately differs from the C library in three ways. Heartbeats cannot postpone the kill that follows a loss of quorum.
Without an interval, that kill comes after WARNED_SECONDS. Restarting health checks clears an earlier warning.

Source: sam_overview(3), docs/protocol/client-api.md §7.2, docs/protocol/services.md §7.
"""

from __future__ import annotations

from enum import Enum
from typing import Final

from libsam.policy import Policy, Settings

WARNED_SECONDS: Final = 1.0
"""The grace period between the warning and the kill after a loss of quorum, if no interval is set."""


class Phase(Enum):
    """The supervision state of one instance."""

    STOPPED = "health checks are off"
    WAITING = "start is waiting for quorum"
    RUNNING = "health checks are on"
    WARNED = "warned after a missed heartbeat"
    LEAVING = "warned after a loss of quorum"
    KILLED = "killed with SIGKILL"


class Input(Enum):
    """The events that drive the state machine."""

    START = "start health checks"
    STOP = "stop health checks"
    HEARTBEAT = "heartbeat"
    SETTING = "new data or warning signal"
    MARK_FAILED = "marked as failed"
    BREACH = "protocol violation"
    TIMEOUT = "the deadline has passed"
    QUORATE = "the partition is quorate"
    NOT_QUORATE = "the partition is not quorate, or the daemon has gone"


class Action(Enum):
    """The action that the supervisor must take after a transition."""

    NOTHING = "nothing"
    REPLY = "acknowledge the command"
    WARN = "send the warning signal"
    KILL = "send SIGKILL"


class Verdict(Enum):
    """The supervisor's response to an instance's exit."""

    RESTART = "fork the next instance"
    QUIT = "exit normally: health checks were off, or the supervisor was asked to stop"
    FAIL = "exit: the process failed"


_PHASES_WITH_COMMANDS: Final = (Phase.STOPPED, Phase.RUNNING, Phase.WARNED, Phase.LEAVING)
_CHECKED: Final = (Phase.RUNNING, Phase.WARNED, Phase.LEAVING)

TABLE: Final[dict[tuple[Phase, Input], tuple[Phase, Action]]] = {
    (Phase.STOPPED, Input.START): (Phase.WAITING, Action.NOTHING),
    # A signal handler may send a heartbeat while ``stop`` is awaiting its acknowledgement.
    (Phase.STOPPED, Input.HEARTBEAT): (Phase.STOPPED, Action.NOTHING),
    (Phase.STOPPED, Input.QUORATE): (Phase.STOPPED, Action.NOTHING),
    (Phase.STOPPED, Input.NOT_QUORATE): (Phase.STOPPED, Action.NOTHING),
    (Phase.WAITING, Input.QUORATE): (Phase.RUNNING, Action.REPLY),
    (Phase.WAITING, Input.NOT_QUORATE): (Phase.WAITING, Action.NOTHING),
    (Phase.RUNNING, Input.TIMEOUT): (Phase.WARNED, Action.WARN),
    (Phase.RUNNING, Input.NOT_QUORATE): (Phase.LEAVING, Action.WARN),
    (Phase.WARNED, Input.TIMEOUT): (Phase.KILLED, Action.KILL),
    (Phase.WARNED, Input.NOT_QUORATE): (Phase.KILLED, Action.KILL),
    (Phase.LEAVING, Input.TIMEOUT): (Phase.KILLED, Action.KILL),
    (Phase.LEAVING, Input.NOT_QUORATE): (Phase.LEAVING, Action.NOTHING),
    **{(phase, Input.QUORATE): (phase, Action.NOTHING) for phase in _CHECKED},
    **{(phase, Input.HEARTBEAT): (phase, Action.NOTHING) for phase in _CHECKED},
    **{(phase, Input.STOP): (Phase.STOPPED, Action.REPLY) for phase in _CHECKED},
    **{(phase, Input.SETTING): (phase, Action.REPLY) for phase in _PHASES_WITH_COMMANDS},
    **{(phase, each): (Phase.KILLED, Action.KILL) for phase in Phase for each in (Input.MARK_FAILED, Input.BREACH)},
    **{(Phase.KILLED, each): (Phase.KILLED, Action.NOTHING) for each in Input},
}
"""The transition table. A command that is not listed for a phase is a protocol violation (BREACH)."""

_SIGNS_OF_LIFE: Final = frozenset({Input.START, Input.STOP, Input.HEARTBEAT, Input.SETTING})
_REARMED: Final = (Phase.RUNNING, Phase.WARNED)


class Supervision:
    """The state machine for one instance, from its fork to its exit."""

    def __init__(self, settings: Settings, *, quorate: bool) -> None:
        """``quorate`` is the initial quorum state. It is ignored without the QUORUM policy."""
        self._settings = settings
        self._marked_failed = False
        self.quorate = quorate or not settings.policy & Policy.QUORUM
        self.phase = Phase.STOPPED
        self.deadline: float | None = None
        """The time at which TIMEOUT is due, on the clock passed to ``step``."""

    def step(self, happened: Input, now: float) -> Action:
        """Process an input at time ``now`` (in seconds), and return the action to take."""
        if happened in (Input.QUORATE, Input.NOT_QUORATE):
            self.quorate = happened == Input.QUORATE
        self._marked_failed |= happened == Input.MARK_FAILED
        before = self.phase
        self.phase, action = TABLE.get((before, happened), TABLE[before, Input.BREACH])
        if self.phase != before or (happened in _SIGNS_OF_LIFE and self.phase in _REARMED):
            self._rearm(now)
        if self.phase == Phase.WAITING and self.quorate:
            return self.step(Input.QUORATE, now)
        return action

    def verdict(self, *, is_stopping: bool = False) -> Verdict:
        """Decide what to do after the instance has exited. That is no failure if the supervisor has been asked to stop."""
        if self.phase in (Phase.STOPPED, Phase.WAITING) or (is_stopping and not self._marked_failed):
            return Verdict.QUIT
        restart = self._settings.policy & Policy.RESTART and not self._marked_failed
        return Verdict.RESTART if restart else Verdict.FAIL

    def _rearm(self, now: float) -> None:
        interval = self._settings.interval
        if self.phase == Phase.LEAVING:
            self.deadline = now + (interval or WARNED_SECONDS)
        else:
            self.deadline = now + interval if interval and self.phase in _REARMED else None
