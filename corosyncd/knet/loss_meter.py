"""Measures the share of a link's pings that are lost, and tells lasting loss from an outage or a slow peer.

A ping counts as lost once a later one has been answered. A paused or overloaded peer answers late, and so loses none.
"""

from __future__ import annotations

from collections import deque
from itertools import islice
from math import inf
from typing import Final

from corosyncd.link_loss import Loss

WINDOW: Final = 128
"""The number of pings that are remembered. Half as many can prove a link clean."""
MEMORY: Final = 4
"""How long a ping is remembered, as a multiple of ``token`` plus ``consensus``."""
HEAVY: Final = 46
"""Losses in the window that make a link useless. 10 % in each direction give 24 ± 4, and 25 % give 56 ± 6."""
LONGEST_GAP: Final = 12
"""At most this many consecutive losses count, unless the outage is long."""
OUTAGE: Final = 0.125
"""The share of ``token`` plus ``consensus`` from which a gap is an outage. A link is not clean for that whole time after one."""
LONG_OUTAGE: Final = 0.42
"""The share from which an outage counts as half of HEAVY. Corosync survives little more."""
FORGIVEN: Final = 0.85
"""The share without a loss after which earlier losses are forgotten, so that a later fault is judged on its own."""
RECENT: Final = 12
CONTINUING: Final = 0.125
"""The share of ``token`` plus ``consensus`` for which pings must be answered to show that the loss has ended."""
CLEARED: Final = 16
"""Consecutive replies after which a link that has lost a ping needs no extra ones."""
LOSING: Final = 5
"""Losses among the last RECENT pings from which a link gets no fast pings, unless its host is carried."""
STILL_LOSING: Final = 2
"""The same for a losing link whose share of lost pings is HEAVY. It would otherwise be helped through every lucky stretch."""
PENDING_LIMIT: Final = 1024
"""Maximum number of unanswered pings that are remembered."""
_BACKGROUND: Final = 0.25
_ROUNDING: Final = 1e-6


class LossMeter:
    """The outcomes of a link's latest pings. ``timeouts`` is ``token`` plus ``consensus``, in seconds."""

    def __init__(self) -> None:
        self.lost = 0
        """The number of lost pings in the window."""
        self.recent = 0
        """The same, among the last RECENT pings."""
        self.losing = False
        """Whether many of the last few pings were lost."""
        self.round_trip = inf
        """The seconds that the latest reply took."""
        self._recovers_at = self._clean_since = -inf
        self._run = 0
        self._outcomes: deque[tuple[float, bool]] = deque(maxlen=WINDOW)
        """When each ping was sent, and whether it was lost."""
        self._pending: deque[tuple[float, bool]] = deque(maxlen=PENDING_LIMIT)
        """When each unanswered ping was sent, and whether it is an extra one."""

    @property
    def suspect(self) -> bool:
        """Whether a ping was lost lately."""
        return self.lost > 0 and self._run < CLEARED

    def ping(self, now: float, timeouts: float, *, extra: bool = False) -> None:
        """Record a ping, and forget old ones."""
        self._pending.append((now, extra))
        self._forget(now - MEMORY * timeouts)
        self._count()

    def pong(self, sent_at: float, now: float, timeouts: float) -> bool:
        """Record the reply to the ping of ``sent_at``, and return whether that was an extra one.

        A duplicate or overtaken reply is ignored.
        """
        pending, gap = self._pending, []
        while pending and pending[0][0] < sent_at - _ROUNDING:
            gap.append(pending.popleft()[0])
        if not pending or pending[0][0] > sent_at + _ROUNDING:
            return False
        if gap and self.round_trip < inf:  # Before its first reply, the peer may not have been running.
            self._outcomes.extend(_losses(gap[0], gap[-1], len(gap), timeouts))
            self.lost, self._run, self._clean_since = 1, 0, sent_at
            if gap[-1] - gap[0] >= OUTAGE * timeouts:
                self._recovers_at = now + timeouts
        self._outcomes.append((sent_at, False))
        if self.lost and sent_at - self._clean_since >= FORGIVEN * timeouts:
            self._forget(self._clean_since)
        self._run = min(self._run + 1, WINDOW)
        self.round_trip = now - sent_at
        self._count()
        return pending.popleft()[1]

    def refused(self) -> None:
        """Forget the unanswered pings: they met a closed port or a firewall."""
        self._pending.clear()

    def _forget(self, before: float) -> None:
        while self._outcomes and self._outcomes[0][0] < before:
            self._outcomes.popleft()

    def _count(self) -> None:
        if self.lost:
            self.lost = sum([lost for _, lost in self._outcomes])
            self.recent = sum([lost for _, lost in islice(reversed(self._outcomes), RECENT)])
            heavy = self.losing and self.lost * WINDOW >= HEAVY * len(self._outcomes)
            self.losing = self.recent >= (STILL_LOSING if heavy else LOSING)

    def is_steady(self, now: float) -> bool:
        """Return whether the link loses few pings, and has had no outage for the timeouts."""
        return not self.losing and now >= self._recovers_at

    def run(self) -> int:
        """Return how many pings have been answered since the last loss."""
        return self._run

    def silence(self, now: float) -> float:
        """Return the seconds for which pings have gone unanswered."""
        return now - self._pending[0][0] if self._pending else 0.0

    def measure(self, now: float, timeouts: float) -> Loss:
        """Summarise the window, taking the unanswered pings for lost."""
        pending, outcomes = self._pending, list(self._outcomes)
        if pending:
            outcomes = (outcomes + _losses(pending[0][0], pending[-1][0], len(pending), timeouts))[-WINDOW:]
        lost = [each for _, each in outcomes]
        gaps = sum([lost[place] and not lost[place + 1] for place in range(len(lost) - 1)])
        continues = self.recent > 1 and self._outcomes[-1][0] - self._clean_since < CONTINUING * timeouts
        return Loss(
            current=_share([each for time, each in outcomes if time >= now - timeouts]),
            overall=_share(lost),
            latest=_share(lost[-WINDOW // 2 :]) if len(lost) >= WINDOW // 2 and now >= self._recovers_at else 1.0,
            losing=self.losing,
            repeated=gaps > 2 and _share(lost) >= HEAVY / WINDOW,
            lasting=continues and sum(lost) >= HEAVY and now - _onset(outcomes) >= timeouts,
        )


def _losses(first: float, last: float, count: int, timeouts: float) -> list[tuple[float, bool]]:
    """Return the outcomes that stand for ``count`` consecutive losses. An outage counts by its length, however few its pings."""
    weight = max(min(count, LONGEST_GAP), int(HEAVY / 2 * min((last - first) / (LONG_OUTAGE * timeouts), 1.0)))
    return [(first + (last - first) * place / max(weight - 1, 1), True) for place in range(weight)]


def _share(lost: list[bool]) -> float:
    return sum(lost) / len(lost) if lost else 1.0


def _onset(outcomes: list[tuple[float, bool]]) -> float:
    """Return when the heavy loss most likely began. The first loss in the window may be an unrelated one."""
    onset, excess, highest = inf, 0.0, 0.0
    for time, lost in reversed(outcomes):
        excess += lost - _BACKGROUND
        if excess > highest:
            onset, highest = time, excess
    return onset
