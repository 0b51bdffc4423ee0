"""Property 25: the loss of one link changes no configuration, while another link connects all nodes.

Promised with knet's and totem's default timeouts, on links where chance loses nothing. A link that falls silent goes down after
half the token timeout, on the next tick of 0.2 s. The token that was lost on it is sent again a token retransmit timeout later,
over another link. Together with the time that an idle ring holds the token this is just less than the token timeout.

Not promised, as with upstream: in the first ten seconds of a link, and after it was down, its silence is tolerated for longer; a
link that comes back needs three answered pings before it can stand in for another. So nothing else may have happened for a while.
Source: docs/protocol/knet.md §3.1 to §3.4.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from corosyncd.totem.events import ConfigurationKind
from corosyncsim.checkers.violation import Property, Violation
from corosyncsim.injection import faults
from corosyncsim.record.history import Failed, History, Installed, Strike

PROPERTY = Property(25, "no configuration changes for one lost link")
LOSSES: Final = frozenset((faults.PARTITION, faults.ISOLATE, faults.ONE_WAY, faults.NOT_TRANSITIVE))
"""Faults that cut a link between some nodes."""
SETTLING: Final = 12.0
"""Seconds without another fault, start or death, in which links come up and their silence is tolerated no longer."""


def check(history: History) -> Iterator[Violation]:
    """Every configuration between the loss of one link and the next thing that happens; linear in events times losses."""
    if history.reliable_links < 2:
        return
    ends = [event.time for events in history.events.values() for event in events if isinstance(event, Failed)]
    lives = [*history.started.values(), *ends]
    for loss in history.strikes:
        others = [strike for strike in history.strikes if strike is not loss]
        before = [*lives, *(min(strike.until, loss.time) for strike in others if strike.time <= loss.time)]
        if loss.kind not in LOSSES or loss.link is None or any(0 <= loss.time - time < SETTLING for time in before):
            continue
        if not _united(history, loss):
            continue
        after = [*lives, *(strike.time for strike in others)]
        until = min((time for time in after if time > loss.time), default=float("inf"))
        for process, events in history.events.items():
            for event in events:
                if isinstance(event, Installed) and loss.time < event.time < until and event.kind is ConfigurationKind.REGULAR:
                    expected = f"no configuration was due: since {loss.time:.3f} s there was nothing but a {loss.text}"
                    yield PROPERTY.broken(process.node_id, event.time, expected)


def _united(history: History, loss: Strike) -> bool:
    """Whether all nodes were one configuration when the link was lost."""
    rings = set()
    for events in history.events.values():
        past = [event for event in events if event.time <= loss.time]
        if past and isinstance(past[-1], Failed):
            continue
        installed = [event for event in past if isinstance(event, Installed)]
        rings.add((installed[-1].ring, installed[-1].members) if installed else None)
    return len(rings) == 1 and None not in rings
