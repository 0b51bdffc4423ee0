"""The functions through which the executive reaches the rest of its node."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

from corosyncd.executive.statistics import Parts, Values

Watcher = Callable[[int, int, bytes], None]
"""Sees a delivered message's source, function and body."""


class Hooks(NamedTuple):
    """What the daemon or the simulator supplies. No field has a default, so that none can be forgotten."""

    statistics: Callable[[], Parts]
    """Returns the parts of the statistics that concern the ring, the transport and the process."""
    link_states: Callable[[int | None], Values]
    """Returns the current state of the links to one node, or whether each link to any node is connected."""
    clear_statistics: Mapping[str, Callable[[], None]]
    """The function that resets each group of counters: totem, knet (the transport) and schedmiss."""
    cpu_time: Callable[[str], float | None]
    """Returns the CPU seconds used by a runnable engine, or None if it is not runnable."""
    links_reliable_until: Callable[[], float]
    """Returns the time after which the transport may reach no other member."""
    read_configuration: Callable[[float], Sequence[str] | None]
    """Applies the file, or returns the reasons for refusing it, or None if ``Reloads.resume`` will follow."""
    watchers: Sequence[tuple[str, Watcher]]
    """Pairs of an engine's name and a function that sees its messages on delivery, before the engine does."""
