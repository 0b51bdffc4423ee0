"""The benchmark's metrics, the daemons that it compares, and the ring configurations."""

from __future__ import annotations

import statistics
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

PURE: Final = "pure"
COMPILED: Final = "compiled"
UPSTREAM: Final = "upstream"
SIDES: Final = (PURE, COMPILED, UPSTREAM)
"""corosyncd as Python, corosyncd with its hot modules compiled to C, and the distribution's corosync."""


@dataclass(frozen=True, slots=True)
class Window:
    """A ring's configuration and layout, used for all sides."""

    name: str
    title: str
    totem: Mapping[str, int | str]
    own_cores: bool = False
    """Whether two nodes have a core each, with their clients. Otherwise three nodes share all cores."""
    delay_ms: float = 0
    """The delay that is added in each direction between two such nodes."""
    spare_core: bool = False
    """Whether both daemons share one core instead, and leave the other to the clients."""


UDPU: Final = Window("udpu", "udpu", {"transport": "udpu"})
KNET: Final = Window("knet", "knet in clear", {"transport": "knet", "crypto_cipher": "none", "crypto_hash": "none"})
ENCRYPTED: Final = Window(
    "encrypted",
    "three nodes on shared cores, encrypted knet",
    {"transport": "knet", "crypto_cipher": "aes256", "crypto_hash": "sha256"},
)
WIDE: Final = Window(
    "wide", "udpu, window_size 300, max_messages 150", {"transport": "udpu", "window_size": 300, "max_messages": 150}
)
UNPACED: Final = Window("unpaced", "encrypted knet without token pacing", {**ENCRYPTED.totem, "token_pacing": "no"})
OWN_CORES: Final = Window("own-cores", "two nodes with a core each, encrypted knet", ENCRYPTED.totem, own_cores=True)
LAN: Final = Window("lan", "two nodes with a core each, encrypted knet, 0.25 ms there and back", ENCRYPTED.totem, True, 0.125)
SPARE: Final = Window("spare", "two daemons on one core and their clients on another", ENCRYPTED.totem, True, spare_core=True)
WINDOWS: Final = (OWN_CORES, LAN, SPARE, ENCRYPTED, UDPU, KNET, WIDE, UNPACED)
USUAL: Final = (OWN_CORES, LAN, ENCRYPTED)
"""The configurations measured by default."""


@dataclass(frozen=True, slots=True)
class Figure:
    """One kind of measurement."""

    name: str
    label: str
    digits: int = 0
    windows: tuple[Window, ...] = WINDOWS

    @property
    def is_rate(self) -> bool:
        """Whether a higher value is better."""
        return self.name.endswith("_rate")


FIGURES: Final = (
    Figure("small_rate", "messages of 64 bytes, per second"),
    Figure("small_cpu", "daemons' CPU time per 64-byte message, µs", 1),
    Figure("all_rate", "messages of 64 bytes from all nodes, per second", windows=(OWN_CORES,)),
    Figure("python_rate", "Python client, 256 in flight, messages per second", windows=(OWN_CORES,)),
    Figure("python_bulk_rate", "Python client with mcast_many, messages per second", windows=(OWN_CORES,)),
    Figure("other_python_rate", "the same with single sends and --libraries", windows=(OWN_CORES,)),
    Figure("medium_rate", "messages of 1 KB, per second"),
    Figure("bulk_rate", "messages of 1 MB, MB per second", 1),
    Figure("round_trip_p50", "round trip of a message, median, µs"),
    Figure("round_trip_p99", "round trip of a message, 99th percentile, µs"),
    Figure("safe_p50", "round trip of a safe message (upstream: agreed), median, µs", windows=(OWN_CORES,)),
    Figure("after_idle_p50", "first message after 150 ms of idle, median, µs"),
    Figure("idle_cpu", "CPU time of an idle node, % of a core", 2, windows=(OWN_CORES,)),
    Figure("memory", "memory of an idle node, MB", 1, windows=(OWN_CORES,)),
)

Samples = dict[tuple[str, str, str], list[float]]
"""One value per repeat, by configuration, side and figure."""


@dataclass(frozen=True, slots=True)
class Row:
    """The samples of one figure in one configuration, for each measured side."""

    window: Window
    figure: Figure
    values: Mapping[str, Sequence[float]]

    @property
    def ratio(self) -> float | None:
        """The ratio of corosyncd's median (compiled, if measured) to upstream's; None if either is missing or upstream's is 0."""
        own = self.values.get(COMPILED) or self.values.get(PURE)
        upstream = self.values.get(UPSTREAM)
        below = statistics.median(upstream) if upstream else 0.0
        return statistics.median(own) / below if own and below else None

    @property
    def advantage(self) -> float | None:
        """The ratio, inverted for times and sizes, so that a value above 1 always favours corosyncd."""
        ratio = self.ratio
        return ratio if self.figure.is_rate or not ratio else 1 / ratio


def rows(samples: Samples, sides: Collection[str]) -> Iterator[Row]:
    """Yield the measured rows in table order."""
    for window in WINDOWS:
        for figure in FIGURES:
            if (window.name, next(iter(sides)), figure.name) in samples:
                yield Row(window, figure, {side: samples[window.name, side, figure.name] for side in sides})
