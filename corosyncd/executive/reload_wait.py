"""Stops the token while this node reads its files for a reload.

Corosync reads them as it delivers the reload message, so the reload precedes every message sent afterwards. corosyncd reads them
in a helper process, and keeps that order by holding the token. Otherwise a late reader would undo a later change of the expected
votes, the nodes would count different votes meanwhile, and a Corosync node would switch to a key that this node has not loaded.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from corosyncd.engines.cfg.wire import Function
from corosyncd.totem.ring import Ring

LONGEST_WAIT: Final = 0.45
"""The longest time that the token is held, as a fraction of the token timeout.

Two waits must fit into one timeout, because a node that misses the second of two reloads does not restart it.
"""


class ReloadWait:
    """Holds the token from the delivery of a reload until a read that began after it has finished."""

    def __init__(self, clock: Callable[[], float], ring: Ring) -> None:
        self._clock = clock
        self._ring = ring
        self._reloads = self._reloads_read = 0
        """The number of reload messages delivered, and the number covered by the latest read."""

    def delivered(self, source: int, function: int, message: bytes) -> None:
        """Handle a message of the cfg service at its position in the total order."""
        if function == Function.RELOAD_CONFIG:
            self._reloads += 1
            self._ring.hold_token(self._clock() + self._ring.config.token * LONGEST_WAIT)

    def reading_begins(self) -> None:
        """Record that a read is starting, which covers all reloads delivered so far."""
        self._reloads_read = self._reloads

    def reading_ends(self) -> None:
        """Release the token, unless another reload was delivered during the read."""
        if self._reloads_read == self._reloads:
            self._ring.release_token()
