"""The options of an engine's process, which the executive passes through the fork server."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any


@dataclass(frozen=True, slots=True)
class EngineOptions:
    """Everything that an engine needs except its descriptors: the doorbell, the log relay and any listening socket."""

    engine: str
    """``module:Class`` of the engine."""
    node_id: int
    link: dict[str, Any]
    """The engine link's description, from ``LinkEnd.create``."""
    system: dict[str, Any]
    """The ``system`` section as it was at startup, with defaults applied."""
    saved_state: bytes | None = None
    """The state saved by the engine's previous process."""
    serves_later: bool = False
    """Whether new clients wait for the first sync round instead of getting TRY_AGAIN. Set for a restarted engine."""
    daemon_uid: int = 0
    """The daemon's own user, whose clients may always connect."""
    refused_users: tuple[int, ...] = ()
    """Users banned for crashing an engine by truncating shared files. Never includes root or the daemon's own user."""
    refused_groups: tuple[int, ...] = ()
    """Groups that no longer grant access, because several of their members are banned."""
