"""What the ring asks the transport to measure, and what it reports. See docs/internals/quarantine.md, "Lossy nodes"."""

from __future__ import annotations

from collections.abc import Collection
from typing import Final, NamedTuple


class Watch(NamedTuple):
    """The nodes whose loss matters to the ring."""

    judged: Collection[int] = ()
    """These get extra pings while they lose some."""
    quarantined: Collection[int] = ()
    """These are quarantined for loss, and get extra pings until they have proved clean."""
    references: tuple[int, ...] = ()
    """The members that share the same number of extra pings, for comparison."""
    carried: Collection[int] = ()
    """These keep their last link and their fast pings, although they lose packets."""


class Loss(NamedTuple):
    """The pings lost to one node. A share includes the pings that are still unanswered."""

    current: float = 0.0
    """The share during the last ``token`` plus ``consensus``."""
    overall: float = 0.0
    """The share of all remembered pings."""
    latest: float = 1.0
    """The share of as many pings as it takes to prove a link clean; 1 if fewer are remembered, or after an outage."""
    losing: bool = False
    """Whether many of the last few pings were lost, which one outage also causes."""
    repeated: bool = False
    """Whether the losses are too many and too scattered for an outage or two."""
    lasting: bool = False
    """Whether the loss leaves TCP no useful throughput, has done so for ``token`` plus ``consensus``, and continues."""


NO_LOSS: Final = Loss()
