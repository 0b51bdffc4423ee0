"""The executive's actions, which the driver runs in order.

Actions without fields are dataclasses, because empty tuples would all compare equal.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import NamedTuple

from corosyncd.icmap.values import Value
from corosyncd.log.event import LogEvent


class SpawnEngine(NamedTuple):
    """Start or restart an engine's process with the state that its previous process saved.

    With ``serves_later``, new clients wait for the restarted engine's first sync round instead of getting TRY_AGAIN, which some
    (such as Pacemaker) treat as fatal.
    """

    name: str
    saved_state: bytes | None
    serves_later: bool = False


class KillEngine(NamedTuple):
    """Kill an engine's process because it has stalled or violated the engine link protocol."""

    name: str
    reason: str


class DisableEngine(NamedTuple):
    """Close the socket of an engine that will not be restarted, so that clients get an error instead of waiting."""

    name: str


@dataclass(frozen=True, slots=True)
class StartRing:
    """Start the ring, now that every engine is ready."""


@dataclass(frozen=True, slots=True)
class Ready:
    """Notify the init system that a synchronisation has completed. Like upstream, the daemon does so every time."""


class Exit(NamedTuple):
    """Exit with the given status. The node has already left the ring if it could."""

    status: int
    reason: str


@dataclass(frozen=True, slots=True)
class ReopenLogs:
    """Reopen the log files."""


class SettingsChanged(NamedTuple):
    """Apply the logging and ring settings after a reload, or after a client has changed a key."""

    keys: tuple[tuple[str, Value], ...]
    """All keys below ``totem.`` and ``logging.``, and the quorum device's model."""


class StoreExpectedVotes(NamedTuple):
    """Persist a new highest value of expected votes (expected_votes_tracking) for the next start."""

    expected_votes: int


Action = (
    SpawnEngine
    | KillEngine
    | DisableEngine
    | StartRing
    | Ready
    | Exit
    | ReopenLogs
    | SettingsChanged
    | StoreExpectedVotes
    | LogEvent
)
