"""Engines need not wake the executive for each message while the token rotates: it reads their links when the token comes.

Nothing can be sent before that anyway. A wake-up costs both sides more than the message itself.
"""

from __future__ import annotations

import asyncio
from typing import Final

from corosyncd.daemon.children.engine_links import EngineLinks

PATIENCE: Final = 0.01
"""Seconds without a token after which engines have to ring their doorbells again: it may be lost."""


class LinkPolling:
    """Decides at each visit of the token whether links are polled."""

    def __init__(self, loop: asyncio.AbstractEventLoop, links: EngineLinks) -> None:
        """Doorbells ring at first."""
        self._loop = loop
        self._links = links
        self._timer: asyncio.TimerHandle | None = None
        self._token_came = False
        self.active = False

    def token_came(self, *, soon_again: bool) -> None:
        """A visit of the token is over, and whether the next one follows without a pause."""
        self._token_came = True
        if soon_again is not self.active:
            self._set(soon_again)
            if self._timer is None:
                self._timer = self._loop.call_later(PATIENCE, self._check)

    def _check(self) -> None:
        self._timer = None
        if self.active and self._token_came:
            self._token_came = False
            self._timer = self._loop.call_later(PATIENCE, self._check)
        elif self.active:
            self._set(False)

    def _set(self, active: bool) -> None:
        self.active = active
        self._links.set_polled(active)
