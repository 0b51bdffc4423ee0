"""The two faces of a simulated node: the protocol core that it drives, and what uses the ring."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Protocol

from corosyncd.totem.events import Configuration, Group, Output, Queue, RingId


class RingCore(Protocol):
    """The face of ``corosyncd.totem.ring.Ring`` that a driver and an executive use."""

    token_delay: float

    @property
    def ring_id(self) -> RingId: ...
    @property
    def members(self) -> Sequence[int]: ...
    @property
    def delivered(self) -> int: ...
    def confirmed(self, place: int, *, everywhere: bool) -> bool: ...
    def start(self, now: float) -> None: ...
    def receive(self, buffer: bytes, segment_size: int, now: float, source: int = ...) -> None: ...
    def set_nodes(self, addresses: Mapping[int, str], now: float) -> None: ...
    def handle_timer(self, now: float) -> None: ...
    def next_timer(self) -> float | None: ...
    def outputs(self) -> list[Output]: ...
    def submit(self, group: Group, messages: Sequence[bytes], queue: Queue = ..., tag: int = ...) -> None: ...
    def withdraw(self, tag: int) -> int: ...
    def queued_bytes(self, tag: int) -> int: ...
    def synchronization_complete(self) -> None: ...
    def leave(self, now: float) -> None: ...
    def exit_notice(self) -> bytes: ...
    def force_gather(self, now: float) -> None: ...
    def resume_after_pause(self, gap: float, now: float, drain: Callable[[], None]) -> None: ...
    def peer_port_refused(self, node: int, offender: int, now: float) -> None: ...


class RingUser(Protocol):
    """What uses the ring during one life of the node."""

    synchronising: bool
    """Whether the ring serves the queue of the round."""

    def start(self, now: float) -> None:
        """The life begins. Whenever it is ready, ``SimulatedNode.start_ring`` follows."""

    def deliver(self, messages: Sequence[tuple[int, Group, bytes]], now: float) -> bool:
        """Messages in total order; whether ``synchronization_complete`` is due behind them."""

    def install(self, configuration: Configuration, now: float) -> bool:
        """A configuration; whether ``synchronization_complete`` is due at once."""

    def advance(self, now: float) -> None:
        """All outputs of a step are carried out."""

    def next_timer(self) -> float | None:
        """When ``handle_timer`` is wanted."""

    def handle_timer(self, now: float) -> None:
        """The time has come."""

    def has_work(self) -> bool:
        """Whether something waits that comes behind datagrams and before timers."""

    def work(self, now: float) -> None:
        """Take one piece of it."""

    def leave(self, now: float) -> None:
        """The node is to stop in order: ``SimulatedNode.stop`` follows when it has."""

    def end(self, *, machine: bool) -> None:
        """The life has ended, with its whole machine or without."""
