"""The declaration of a setting: its type, default and reload behaviour, and the transports that it applies to."""

from __future__ import annotations

from enum import Enum
from typing import NamedTuple

from corosyncd import TRANSPORTS
from corosyncd.config.kinds import Kind


class OnReload(Enum):
    """How a reload treats a changed value. The enum's values appear in the manual."""

    LIVE = "applied live"
    RESTART = "needs a restart"
    """The old value stays in force and in the map; the rest of the file is applied."""
    REFUSED = "refused"
    """The node rejects the whole file."""
    IGNORED = "no effect"
    """Accepted for compatibility with Corosync, with a warning."""


class Setting(NamedTuple):
    """A key of a section in ``schema``."""

    kind: Kind
    on_reload: OnReload
    transports: tuple[str, ...] = TRANSPORTS
    """The transports to which the setting applies. Using it with any other transport produces a warning."""
    note: str = ""
    """A remark shown in the manual. For an ignored setting, the reason why it is ignored."""
    default: int | str | None = None
    """The value that applies if the file omits the key. None if there is none, or if it is derived from other settings."""


def live(kind: Kind, *transports: str, default: int | str | None = None) -> Setting:
    """Declare a setting that a reload applies."""
    return Setting(kind, OnReload.LIVE, transports or TRANSPORTS, default=default)


def restart(kind: Kind, *transports: str, default: int | str | None = None, note: str = "") -> Setting:
    """Declare a setting that is read only at startup."""
    return Setting(kind, OnReload.RESTART, transports or TRANSPORTS, note, default)


def refused(kind: Kind, *transports: str, default: int | str | None = None, note: str = "") -> Setting:
    """Declare a setting that must not change under a running daemon."""
    return Setting(kind, OnReload.REFUSED, transports or TRANSPORTS, note, default)


def ignored(kind: Kind, reason: str = "") -> Setting:
    """Declare a setting without effect. Omit ``reason`` only if another rule warns about the setting."""
    return Setting(kind, OnReload.IGNORED, note=reason)
