"""The executive's part of the statistics map: counters of the ring, of the transport and of the scheduler, as typed values.

Names and types: docs/protocol/totem.md §7, docs/protocol/client-api.md §2.5; docs/reference/statistics.md for those that upstream
does not have.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from math import ceil
from typing import Final

from coroipc.map_values import ValueType
from corosyncd.executive.statistics import Parts
from corosyncd.icmap.runtime_keys import MEMORY_LOCKED_KEY, REALTIME_KEY
from corosyncd.icmap.values import Value, counter32, number, text, uint8, uint32, uint64
from corosyncd.log.api import Logger
from corosyncd.totem.protections.view import PairStatus, QuarantineStatus
from corosyncd.totem.ring import Ring
from corosyncd.totem.statistics import COUNTERS, OWN_COUNTERS, Statistics
from corosyncd.totem.wire import Reason
from corosyncd.transport.datagrams import Counters

DELAYS_KEPT: Final = 10
DELAY_FRACTION: Final = 0.8
"""Pauses longer than this fraction of the token timeout are recorded, as upstream does."""

_TRANSPORT: Final = ("foreign_source", "send_full", "send_refused", "send_unreachable", "truncated")
_U32: Final = ("continuous_gather", "continuous_sendmsg_failures", "mtt_rx_token", "avg_token_workload", "avg_backlog_calc")


def ring_parts(ring: Ring, counters: Counters, clock: Callable[[], float]) -> Parts:
    """Return the parts of the statistics that describe the ring and its socket."""
    statistics = ring.statistics

    def current_srp_keys() -> dict[str, Value]:
        statistics.refresh(clock())
        statistics.continuous_sendmsg_failures = counters.multicast_failures
        return srp_keys(statistics)

    def totem_keys() -> dict[str, Value]:
        keys = {f"stats.totem.{name}": uint64(getattr(statistics, name)) for name in OWN_COUNTERS}
        return keys | link_keys(ring.broken_pairs(clock())) | quarantine_keys(ring.quarantined(clock()))

    return {
        "stats.srp.": current_srp_keys,
        "stats.srp.dropped.": lambda: {f"stats.srp.dropped.{why}": uint64(statistics.dropped.get(why, 0)) for why in Reason},
        "stats.totem.": totem_keys,
        # Upstream never updates msg_queue_avail, but tools that compare the maps expect both keys.
        "stats.pg.": lambda: {"stats.pg.msg_queue_avail": uint32(0), "stats.pg.msg_reserved": uint32(1)},
        "stats.net.": lambda: transport_keys(counters),
    }


def srp_keys(statistics: Statistics) -> dict[str, Value]:
    """Return upstream's ``stats.srp.*``."""
    keys: dict[str, Value] = {f"stats.srp.{name}": uint64(getattr(statistics, name)) for name in COUNTERS}
    keys["stats.srp.time_since_token_last_received"] = uint64(statistics.time_since_token_last_received)
    keys |= {f"stats.srp.{name}": counter32(getattr(statistics, name)) for name in _U32}
    keys["stats.srp.firewall_enabled_or_nic_failure"] = uint8(statistics.firewall_enabled_or_nic_failure)
    return keys


def transport_keys(counters: Counters) -> dict[str, Value]:
    """Return ``stats.net.*``, the transport's counts of receive and send failures."""
    return {f"stats.net.{name}": uint64(getattr(counters, name)) for name in _TRANSPORT}


def process_keys(realtime: str, memory_locked: bool) -> dict[str, Value]:
    """Return corosyncd's own keys about the executive's scheduling and memory."""
    return {REALTIME_KEY: text(realtime), MEMORY_LOCKED_KEY: uint8(memory_locked)}


class Delays:
    """The most recent long scheduling delays of this process, newest first (``stats.schedmiss.*``)."""

    def __init__(self, token_timeout: float, clock: Callable[[], float], log: Logger) -> None:
        """``clock`` gives seconds since the epoch."""
        self.token_timeout = token_timeout
        self._clock = clock
        self._log = log
        self._seen: deque[tuple[float, float]] = deque(maxlen=DELAYS_KEPT)

    def paused(self, seconds: float) -> None:
        """Record and log a pause of this process; short ones are ignored."""
        threshold = self.token_timeout * DELAY_FRACTION
        if seconds > threshold:
            at = self._clock()
            self._seen.appendleft((at, seconds))
            self._log.warning(
                "process_not_scheduled", epoch_ms=int(at * 1000), pause_ms=seconds * 1000, threshold_ms=threshold * 1000
            )

    def clear(self) -> None:
        """Discard the recorded delays."""
        self._seen.clear()

    def keys(self) -> dict[str, Value]:
        """Return the timestamp and duration of each delay, both in milliseconds."""
        keys: dict[str, Value] = {}
        for position, (at, seconds) in enumerate(self._seen):
            keys[f"stats.schedmiss.{position}.timestamp"] = uint64(int(at * 1000))
            keys[f"stats.schedmiss.{position}.delay"] = number(ValueType.FLOAT, seconds * 1000)
        return keys


def link_keys(links: Sequence[PairStatus]) -> dict[str, Value]:
    """Return corosyncd's own keys ``stats.totem.broken_pair.*`` and ``stats.totem.silent_node.*``."""
    keys = {"stats.totem.broken_pairs": uint32(sum(not link.silent for link in links))}
    for link in links:
        low, high = link.ends
        name = f"stats.totem.silent_node.{link.excluded}" if link.silent else f"stats.totem.broken_pair.{low}-{high}"
        if not link.silent:
            keys[f"{name}.excluded"] = uint32(link.excluded)
        keys[f"{name}.backoff"] = counter32(link.backoff)
        keys[f"{name}.left"] = counter32(link.left)
    return keys


def quarantine_keys(nodes: Sequence[QuarantineStatus]) -> dict[str, Value]:
    """Return corosyncd's own keys ``stats.totem.quarantine*``."""
    keys = {"stats.totem.quarantined": uint32(sum(status.held for status in nodes))}
    for status in nodes:
        values = {
            "state": text("held" if status.held else "watched"),
            "cause": text(status.cause.name.lower()),
            "peer": uint32(status.peer),
            "faults": counter32(status.faults),
            "hold": counter32(ceil(status.hold)),
            "healthy": counter32(int(max(status.healthy, 0.0))),
            "passing": uint8(int(status.healthy >= 0.0)),
            "left": counter32(ceil(status.left)),
        }
        keys |= {f"stats.totem.quarantine.{status.node}.{name}": value for name, value in values.items()}
    return keys
