"""What the ring asks the transport to measure about lost pings, and what the transport reports.

The ring cannot see pings, and knet knows nothing of votes or members. So several times per second, the ring passes down a
``Watch``, which names the nodes that matter, and gets back a ``Loss`` for each node. Every duration in this code is in seconds
or a multiple of T, the time that the ring needs to evict a silent node: ``token`` plus ``consensus``, or 8 s by default.
T is passed as ``timeouts``.

A link that loses pings can be in three conditions, from the mildest to the worst:

| Condition | Meaning | Consequence |
|---|---|---|
| *troubled* | It has lost a ping since its last 16 replies, or within T/4. | It gets extra pings, to measure it. |
| *losing* | It has lost 5 of its last 12 pings, by loss or an outage. | It gets no fast pings, unless its node is carried. |
| *lossy* | For T, it has lost 36 % of its pings at random, or has flapped. | Its node is quarantined, if it can be spared. |

A node is *carried* while its measurement lasts: its last link is kept up, so that the ring keeps working until the verdict.

To follow a fault, read ``knet/loss_watch.py`` (which pings are sent), ``knet/loss_meter.py`` (how many are lost),
``knet/downtime.py`` (random loss or outages), and ``totem/protections/quarantine/detectors/loss.py`` (who is to blame).
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Final, NamedTuple

HEAVY_SHARE: Final = 46 / 128
"""The share of lost pings, 36 %, from which TCP has no useful throughput. ``knet/loss_meter.py`` derives it."""
REPORTED_SHARE: Final = 0.028
"""The share of lost pings from which the operator is warned. ``knet/loss_rate.py`` derives it."""
REPAIRED_SECONDS: Final = 150.0
"""How long that warning outlasts the last lost ping."""


class Watch(NamedTuple):
    """The nodes whose loss matters to the ring."""

    judged: Collection[int] = ()
    """These get extra pings while their link is troubled."""
    quarantined: Collection[int] = ()
    """These are quarantined for loss, and get extra pings until they have proved clean."""
    references: tuple[int, ...] = ()
    """The members that share the same number of extra pings, for comparison."""
    carried: Collection[int] = ()
    """These keep their last link and their fast pings, although they lose packets."""


class Loss(NamedTuple):
    """The pings lost to one node. A share includes the pings that are still unanswered."""

    current: float = 0.0
    """The share that was lost during the last T."""
    overall: float = 0.0
    """The share of all remembered pings that was lost."""
    for_return: float = 1.0
    """The share that decides whether a quarantined node may return: that of the last 64 pings.

    It is 1 if fewer are remembered, and for T after an outage.
    """
    gaps: int = 0
    """The number of separate runs of lost pings that are remembered."""
    losing: bool = False
    lossy: bool = False
    late: bool = False
    """Whether, during the last T, a reply took as long as an outage. Such a link is no proof that this node's port works."""


NO_LOSS: Final = Loss()
