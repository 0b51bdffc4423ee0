"""The interfaces that a simulated node drives: the protocol core and the ring user above it."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Protocol, runtime_checkable

from corosyncd.executive import driver_ports
from corosyncd.executive.key_change import CryptoKeyChange
from corosyncd.totem.events import Group, Queue, RingId


class RingCore(driver_ports.DrivenRing, Protocol):
    """The part of ``corosyncd.totem.ring.Ring`` that the driver and the executive use."""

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
    def queued_bytes(self, tag: int, queue: Queue = ...) -> int: ...
    def synchronization_complete(self) -> None: ...
    def leave(self, now: float) -> None: ...
    def set_majority(self, votes: Mapping[int, int], needed: int, now: float, fewest: int = 0, quorate: bool = False) -> None: ...
    def release(self, node: int, now: float) -> None: ...
    def force_gather(self, now: float) -> None: ...
    def count_refusals(self, count: int) -> None: ...


@runtime_checkable
class RefusalObserver(Protocol):
    """A core with an injected defect that acts on ICMP errors. The real core only counts them."""

    def port_refused(self, node: int, now: float) -> None: ...


class RingUser(driver_ports.RingUser, Protocol):
    """The layer above the ring in one incarnation of a node."""

    @property
    def synchronising(self) -> bool: ...
    @property
    def key_change(self) -> CryptoKeyChange | None: ...

    def start(self, now: float) -> None:
        """Start up, and call ``SimulatedNode.start_ring`` when ready."""

    def run_actions(self) -> None:
        """Perform the pending actions."""

    def has_work(self) -> bool:
        """Return whether work is queued. It runs after datagrams and before timers."""

    def work(self, now: float) -> None:
        """Process one item of queued work."""

    def leave(self, now: float) -> None:
        """Begin a clean shutdown, and call ``SimulatedNode.stop`` when it is complete."""

    def end(self, *, machine: bool) -> None:
        """Clean up after the daemon has exited. ``machine`` is true if the whole host went down with it."""
