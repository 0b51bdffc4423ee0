"""The timers that make a cut-off node give up quorum before the device votes for its peer.

Source: corosync-qdevice 3.0.3. A client sends a heartbeat every 0.8 device timeouts (qdevice-net-instance.c), and drops its vote
two heartbeats after the last one that was answered (qdevice-net-echo-request-timer.c). The server reassigns the vote after
``dpd_interval_coefficient`` heartbeats of silence (qnetd-client-dpd-timer.c), so the coefficient must exceed 2.

A client that has already dropped its vote does not answer a new ring until its next poll, up to half a device timeout later
(qdevice-model-net.c), and its node reports the old quorum meanwhile. The ring must therefore form within one heartbeat.
"""

from __future__ import annotations

import math
from typing import Final, NamedTuple

from corosyncctl.change.editor import Editor
from corosyncctl.change.edits import DEVICE
from corosyncctl.change.file_keys import all_keys_of
from corosyncctl.cluster.timers import DEVICE_TIMEOUT_MS, Timers

COEFFICIENT: Final = 2.25
"""Leaves a quarter of a heartbeat between the two decisions, and suits other clusters that have the default timeouts."""
DEFAULT_COEFFICIENT: Final = 1.5
CLIENT_HEARTBEATS: Final = 2
HEARTBEAT_FACTOR: Final = 0.8
SHORTEST_TIMEOUT_MS: Final = 5000
"""A shorter timeout would cost a single remaining node its quorum whenever the server is slow for a moment."""
MARGIN_MS: Final = 500
"""Allows for forming the ring, and for the vote's way to the node."""


class Timing(NamedTuple):
    """A cluster's timeouts in milliseconds, and its server's dpd_interval_coefficient."""

    ring_ms: int
    """The token timeout plus the consensus timeout."""
    timeout_ms: int
    sync_timeout_ms: int
    coefficient: float

    @classmethod
    def of(cls, file: Editor, coefficient: float) -> Timing:
        """Read the timeouts from a configuration."""
        timers = Timers.of(all_keys_of({file.name: file.text}))
        return cls(timers.ring_ms, timers.device_timeout_ms, timers.sync_timeout_ms, coefficient)

    @property
    def server_waits(self) -> bool:
        """Whether the server reassigns the vote only after a cut-off client has dropped it."""
        return self.coefficient > CLIENT_HEARTBEATS

    @property
    def outlasts_ring(self) -> bool:
        """Whether a cut-off node forms its new ring before its client can drop the vote."""
        return self.timeout_ms * HEARTBEAT_FACTOR >= self.ring_ms + MARGIN_MS

    @property
    def silence_ms(self) -> float:
        """How long the server waits for a silent client."""
        return self.coefficient * HEARTBEAT_FACTOR * self.timeout_ms

    @property
    def votes_in_time(self) -> bool:
        """Whether the survivor gets the vote before its new ring stops waiting for it, which would cost it quorum."""
        return self.silence_ms + MARGIN_MS <= self.sync_timeout_ms

    @property
    def failover_seconds(self) -> float:
        """The longest time from the loss of a host until its peer has the vote."""
        return max(self.ring_ms, self.silence_ms) / 1000

    def with_shortest_safe_timeout(self) -> Timing:
        """Return a copy with the shortest device timeout that outlasts the ring, whether or not it then votes in time."""
        needed = math.ceil((self.ring_ms + MARGIN_MS) / HEARTBEAT_FACTOR / 100) * 100
        return self._replace(timeout_ms=max(needed, SHORTEST_TIMEOUT_MS))

    def notice(self, server: str) -> str:
        """Return the lines that report the failover time, and what can still give two quorums."""
        failover = f"Failover from a lost host takes up to {self.failover_seconds:.0f} s"
        if not self.votes_in_time:
            return (
                f"Warning: {server} waits {self.silence_ms / 1000:.0f} s for a lost node, so the others can lose quorum "
                "meanwhile. Raise quorum.device.sync_timeout above that, or lower quorum.device.timeout."
            )
        if not self.server_waits:
            return f"{failover}, plus any fencing. {self._advice(server)}"
        usual = self._replace(timeout_ms=DEVICE_TIMEOUT_MS, coefficient=DEFAULT_COEFFICIENT).failover_seconds
        failover += f" ({usual:.0f} s with the device's defaults), plus any fencing."
        if self.outlasts_ring:
            return f"A cut-off node gives up quorum before the device votes for the others.\n{failover}"
        safe = self.with_shortest_safe_timeout()
        return (
            f"{failover}\nA cut-off node can keep quorum for about {self.timeout_ms / 2000:.0f} s after the others have "
            f"continued. Preventing that takes {safe._settings()}, and failover of up to {safe.failover_seconds:.0f} s."
        )

    def _advice(self, server: str) -> str:
        safe = self._replace(coefficient=COEFFICIENT).with_shortest_safe_timeout()
        return (
            f"A cut-off node can keep quorum for several seconds after the others have continued.\n"
            f"To prevent that, add '-S dpd_interval_coefficient={COEFFICIENT}' to COROSYNC_QNETD_OPTIONS on {server} and restart "
            f"corosync-qnetd, which affects all its clusters, and set {safe._settings()}. "
            f"Failover then takes up to {safe.failover_seconds:.0f} s."
        )

    def _settings(self) -> str:
        sync_timeout = math.ceil((self.silence_ms + MARGIN_MS) / 1000) * 1000
        return f"quorum.device.timeout: {self.timeout_ms}" + f" with sync_timeout: {sync_timeout}" * (not self.votes_in_time)


def choose(file: Editor, coefficient: float) -> Timing:
    """Return the timing for a device that is not yet running. An explicit timeout stays, and so does sync_timeout.

    A long token keeps the default timeout: outlasting it would more than double a failover time that is already long.
    """
    present = Timing.of(file, coefficient)
    safe = present.with_shortest_safe_timeout()
    return safe if file.get(DEVICE, "timeout") is None and safe.server_waits and safe.votes_in_time else present
