"""Warns a cluster that prevents two quorums with its own quorum.device.timeout when new timers defeat that setting.

A cut-off node gives up quorum in time only if it forms its new ring within one of corosync-qdevice's heartbeats. See
docs/howto/two_nodes.md, "Failover time".
"""

from __future__ import annotations

import math
from collections.abc import Mapping
from contextlib import suppress
from typing import Final

from corosyncctl.agent.state import State
from corosyncctl.change.plan import ChangePlan
from corosyncctl.cluster.timers import Timers
from corosyncctl.config_files.file_keys import all_keys_of
from corosyncctl.ssh import TargetHost
from corosyncctl.tool import Failed

TIMEOUT: Final = "quorum.device.timeout"
HEARTBEAT_FACTOR: Final = 0.8
"""The interval between heartbeats, in device timeouts (qdevice-net-instance.c)."""
MARGIN_MS: Final = 500
"""Allows for forming the ring."""


def warn_of_outgrown_timeout(states: Mapping[TargetHost, State], plan: ChangePlan) -> None:
    """Warn if an explicit device timeout outlasts the ring's present timeouts, but not the planned ones."""
    for host, files in plan.files.items():
        with suppress(Failed):  # The present file may be invalid.
            before, after = _shortfall_ms(states[host].files), _shortfall_ms(files)
            if before is not None and after is not None and before <= 0 < after:
                print(
                    "Warning: with these timers, a cut-off node can keep quorum briefly after the others have continued. "
                    f"To prevent that, raise {TIMEOUT} by {after}, and keep sync_timeout above 1.8 times the result."
                )
                return


def _shortfall_ms(files: Mapping[str, str]) -> int | None:
    """Return by how much the device's timeout is too short, or None if the files do not set it."""
    keys = all_keys_of(files) if files else {}
    if TIMEOUT not in keys:
        return None
    timers = Timers.of(keys)
    return math.ceil((timers.ring_ms + MARGIN_MS) / HEARTBEAT_FACTOR) - timers.device_timeout_ms
