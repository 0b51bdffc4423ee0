"""Runs a lab with quarantine, as in production, and releases nodes as an operator would after a repair."""

from __future__ import annotations

import math
import time
from collections.abc import Collection, Iterable
from contextlib import suppress
from typing import Final

from coroipc.errors import LibraryError, NotExist, TimedOut, TryAgain
from corosyncd.icmap.runtime_keys import RELEASE_KEY
from corosyncd.totem.config import DEFAULTS
from corosynclab import Node
from libcmap import Cmap

QUARANTINE: Final = {"quarantine_hold": DEFAULTS["quarantine_hold"]}
"""Restores the default ``totem`` setting, because labs disable quarantine."""
RELEASE_SECONDS: Final = 1.0
"""The interval between releases, and the timeout for a daemon's reply."""


class Releaser:
    """Call ``step`` while waiting for a whole ring. One release is not enough: the last fault may not have been noticed yet."""

    def __init__(self, nodes: Iterable[Node], repaired: Collection[int]) -> None:
        self._nodes = [node for node in nodes if not node.upstream]
        self._repaired = repaired
        self._last = -math.inf

    def step(self) -> None:
        """On each responsive corosyncd node, release the repaired nodes that are not in its ring."""
        if not self._repaired or time.monotonic() < self._last + RELEASE_SECONDS:
            return
        for node in self._nodes:
            with suppress(LibraryError, TimedOut, TryAgain), node.network(), Cmap(timeout=RELEASE_SECONDS) as cmap:
                for number in self._repaired:
                    if not _is_member(cmap, number):
                        with suppress(NotExist):
                            cmap.delete(RELEASE_KEY)  # Setting an unchanged value triggers no notification.
                        cmap.set(RELEASE_KEY, number)
        self._last = time.monotonic()


def _is_member(cmap: Cmap, number: int) -> bool:
    try:
        return cmap.get(f"runtime.members.{number}.status") == "joined"
    except NotExist:
        return False
