"""The executive's actions, which the driver runs in order.

Those without fields are no tuples: empty tuples would all be equal.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import NamedTuple

from corosyncd.icmap.values import Value
from corosyncd.log.event import LogEvent


class SpawnEngine(NamedTuple):
    """Start (or restart) an engine's process; ``saved_state`` is what the previous process had saved.

    ``serves_later``: programs that connect now wait for the restarted engine's first sync round instead of getting TRY_AGAIN,
    upon which some give up (Pacemaker does).
    """

    name: str
    saved_state: bytes | None
    serves_later: bool = False


class KillEngine(NamedTuple):
    """End an engine's process at once: it made no progress, or broke the protocol of its link."""

    name: str
    reason: str


class DisableEngine(NamedTuple):
    """An engine will not be restarted: close its socket, so that clients get an error instead of waiting."""

    name: str


@dataclass(frozen=True, slots=True)
class StartRing:
    """Every engine is ready: the ring may start."""


@dataclass(frozen=True, slots=True)
class Ready:
    """A synchronisation was completed: tell the init system (each time, as upstream does)."""


class Exit(NamedTuple):
    """End this process with a status; the ring was left already where that was possible."""

    status: int
    reason: str


@dataclass(frozen=True, slots=True)
class ReloadConfiguration:
    """Read the configuration file again in a helper and answer with ``Executive.configuration_read``."""


@dataclass(frozen=True, slots=True)
class ReopenLogs:
    """Close and open the log files."""


class SettingsChanged(NamedTuple):
    """A configuration was taken over, or a program has changed a key: log and run the ring by these settings from now on."""

    keys: tuple[tuple[str, Value], ...]
    """All keys below ``totem.`` and ``logging.``, and the quorum device's model."""


class StoreExpectedVotes(NamedTuple):
    """The highest expected votes ever seen have risen (expected_votes_tracking): keep them for the next start."""

    expected_votes: int


Action = (
    SpawnEngine
    | KillEngine
    | DisableEngine
    | StartRing
    | Ready
    | Exit
    | ReloadConfiguration
    | ReopenLogs
    | SettingsChanged
    | StoreExpectedVotes
    | LogEvent
)
