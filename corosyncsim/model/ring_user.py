"""The two faces of a simulated node: the protocol core that it drives, and what uses the ring."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Protocol

from corosyncd.executive import driver_ports
from corosyncd.executive.key_change import KeyChange
from corosyncd.totem.events import Group, Queue, RingId


class RingCore(driver_ports.DrivenRing, Protocol):
    """The face of ``corosyncd.totem.ring.Ring`` that a driver and an executive use."""

    token_delay: float

    @property
    def ring_id(self) -> RingId: ...
    @property
    def members(self) -> Sequence[int]: ...
    @property
    def delivered(self) -> int: ...
    def confirmed(self, place: int, *, everywhere: bool) -> bool: ...
    def set_nodes(self, addresses: Mapping[int, str], now: float) -> None: ...
    def submit(self, group: Group, messages: Sequence[bytes], queue: Queue = ..., tag: int = ...) -> None: ...
    def withdraw(self, tag: int) -> int: ...
    def queued_bytes(self, tag: int) -> int: ...
    def synchronization_complete(self) -> None: ...
    def leave(self, now: float) -> None: ...
    def blame(self, nodes: Sequence[int], now: float) -> None: ...
    def set_majority(self, votes: Mapping[int, int], needed: int, now: float) -> None: ...
    def release(self, node: int, now: float) -> None: ...
    def force_gather(self, now: float) -> None: ...
    def peer_port_refused(self, node: int, offender: int, now: float) -> None: ...


class RingUser(driver_ports.RingUser, Protocol):
    """What uses the ring during one life of the node."""

    @property
    def key_change(self) -> KeyChange | None: ...

    def start(self, now: float) -> None:
        """The life begins. Whenever it is ready, ``SimulatedNode.start_ring`` follows."""

    def run_actions(self) -> None:
        """Carry out what is pending."""

    def has_work(self) -> bool:
        """Whether something waits that comes behind datagrams and before timers."""

    def work(self, now: float) -> None:
        """Take one piece of it."""

    def leave(self, now: float) -> None:
        """The node is to stop in order: ``SimulatedNode.stop`` follows when it has."""

    def end(self, *, machine: bool) -> None:
        """The life has ended, with its whole machine or without."""
