"""The three interfaces that the driver connects: the ring, its user, and the node's I/O."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Protocol

from corosyncd.totem.events import Configuration, Group, Output


class DrivenRing(Protocol):
    """The part of ``corosyncd.totem.ring.Ring`` that the driver uses."""

    def start(self, now: float) -> None: ...
    def receive(self, buffer: bytes, segment_size: int, now: float, source: int = ...) -> None: ...
    def handle_timer(self, now: float) -> None: ...
    def next_timer(self) -> float | None: ...
    def outputs(self) -> list[Output]: ...
    def deliveries(self) -> list[Output]: ...
    def exit_notice(self) -> bytes: ...
    def resume_after_pause(self, gap: float, now: float, drain: Callable[[], None]) -> None: ...


class RingUser(Protocol):
    """The part of ``corosyncd.executive.executive.Executive`` that the driver uses."""

    @property
    def sends_first(self) -> bool: ...
    @property
    def watches_ring(self) -> bool: ...
    def deliver(self, delivered: Sequence[tuple[int, Group, bytes]], now: float, /) -> None: ...
    def configuration(self, change: Configuration, now: float, /) -> None: ...
    def ring_advanced(self, now: float) -> None: ...
    def next_timer(self) -> float: ...
    def handle_timer(self, now: float) -> None: ...


class NodeIO(Protocol):
    """The network, the engines' processes, storage and timers: real or simulated."""

    def receive(self) -> list[tuple[bytes, int, int]]:
        """Read a batch of datagram trains as (data, segment size, source node)."""

    def send(self, frames: list[bytes], target: int, token: bytes | None) -> None:
        """Send frames to every peer, followed by a token to ``target``."""

    def transport_timer(self) -> float:
        """Return the time at which ``handle_transport_timer`` is due."""

    def handle_transport_timer(self, now: float) -> None:
        """Let the transport send its heartbeats and probes."""

    def poll_engines(self, now: float) -> bool:
        """Process messages that engines have written without a wake-up, and return whether there were any."""

    def run_actions(self, now: float) -> None:
        """Carry out the pending actions of the ring's user."""

    def ring_event(self, output: Output, now: float) -> None:
        """Store or log an output that is neither a frame nor a delivery."""

    def prepare_exit_notice(self, frame: bytes) -> None:
        """Prepare the frame to be sent if the daemon dies. An empty frame cancels the notice."""

    def arm(self, ring_due: float, due: float, now: float) -> None:
        """Schedule ``ring_ready`` if ``ring_due`` has passed, and ``timer_expired`` for the earliest other deadline."""
