"""Releases the packets of one message evenly over a given time, for a path that drops the tail of every burst."""

from __future__ import annotations

from typing import Final

from corosyncd.knet.monitor import Datagrams, make_datagrams

STEP: Final = 0.001
"""The shortest time in seconds between two releases, which is the resolution of the event loop's timers."""
WAITING_LIMIT: Final = 256
"""Maximum number of sends that wait behind a spaced message. At this number, the rest of the message leaves immediately."""


class Spacer:
    """The unsent packets of a message, and the sends that must not overtake it.

    A token that overtook the message would have it requested again. Receivers also discard an incomplete message once later ones
    have arrived. At the end, the packets are repeated as a burst, so that the time is not wasted if the loss is random.
    """

    def __init__(self, datagrams: list[Datagrams], began: float, seconds: float) -> None:
        self.waiting: list[tuple[list[bytes], int, bytes | None]] = []
        """The arguments of ``Knet.send``."""
        self.burst = datagrams
        self.due = began + STEP
        self._began, self._seconds = began, seconds
        # Alternate between the peers, so that the packets are spaced at this node's port and at each of theirs.
        longest = max([len(each.packets) for each in datagrams], default=0)
        self._packets = [
            make_datagrams((each.link, each.address, [each.packets[index]]))
            for index in range(longest)
            for each in datagrams
            if index < len(each.packets)
        ]
        self._released = 0

    @property
    def done(self) -> bool:
        """Whether every packet has been released."""
        return self._released == len(self._packets)

    def release(self, now: float) -> list[Datagrams]:
        """Return the packets that are due. A late call catches up, so a busy host does not delay the token any further."""
        first = self._released
        self._released = max(first, int(len(self._packets) * min((now - self._began) / self._seconds, 1.0)))
        self.due = now + STEP
        return self._packets[first : self._released]
