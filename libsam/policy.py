"""The recovery policy, and the settings that each instance of the supervised process inherits.

Source: sam_initialize(3), sam_overview(3), docs/protocol/client-api.md §7.1.
"""

from __future__ import annotations

import signal
from dataclasses import dataclass
from enum import IntFlag
from typing import Final

from coroipc.errors import InvalidParameter, TooBig

INTERVAL_LIMIT_MS: Final = (1 << 31) - 1
"""The longest health-check interval, which is an ``int`` in the C API."""
DATA_LIMIT: Final = 1 << 26
"""The maximum size for ``data_store`` in bytes. The supervisor holds the data in memory, and each instance inherits it."""
LAST_INSTANCE: Final = (1 << 31) - 1
"""The instance number wraps to 0 after this value."""


class Policy(IntFlag):
    """sam_recovery_policy_t: QUIT or RESTART, with QUORUM, CMAP or both."""

    QUIT = 1
    """Do not restart a failed process. The supervisor exits too."""
    RESTART = 2
    """Restart a failed process."""
    QUORUM = 0x08
    """``start`` waits for quorum, and the loss of quorum is a failure."""
    QUORUM_QUIT = QUORUM | QUIT
    QUORUM_RESTART = QUORUM | RESTART
    CMAP = 0x10
    """Publish the process's state in the configuration map."""
    CONFDB = CMAP


@dataclass(slots=True)
class Settings:
    """The supervision settings. Each new instance inherits the supervisor's copy."""

    interval_ms: int
    """The longest permitted gap between heartbeats; 0 for no limit."""
    policy: Policy
    warn_signal: int = signal.SIGTERM
    data: bytes | None = None
    """Application data that survives a restart."""
    instance: int = 0
    """The number of instances started so far, including the current one."""

    @property
    def interval(self) -> float:
        """The heartbeat interval in seconds."""
        return self.interval_ms / 1000.0


def checked_settings(interval_ms: int, policy: int) -> Settings:
    """Validate the arguments of ``initialize`` and return the initial settings. Raises InvalidParameter."""
    if not 0 <= interval_ms <= INTERVAL_LIMIT_MS:
        raise InvalidParameter(f"sam_initialize: an interval of {interval_ms} ms")
    # Use plain integers, because the complement of an IntFlag drops undefined bits.
    if int(policy) & ~int(Policy.QUORUM | Policy.CMAP) not in (Policy.QUIT, Policy.RESTART):
        raise InvalidParameter(f"sam_initialize: recovery policy {policy:#x} is neither QUIT nor RESTART")
    return Settings(interval_ms, Policy(policy))


def checked_signal(number: int) -> int:
    """Validate a signal number. Raises InvalidParameter."""
    if number not in signal.valid_signals():
        raise InvalidParameter(f"sam_warn_signal_set: signal {number}")
    return int(number)


def checked_data(data: bytes | bytearray | memoryview | None) -> bytes | None:
    """Return a copy of the data, or None for None. Raises TooBig if it exceeds DATA_LIMIT."""
    if data is None:
        return None
    size = memoryview(data).nbytes
    if size > DATA_LIMIT:
        raise TooBig(f"sam_data_store: {size} bytes, at most {DATA_LIMIT}")
    return bytes(data)
