"""Polls the engine links on each token visit, so that engines need not wake the executive for every message.

Nothing can be sent until the token arrives anyway, and a wake-up costs both sides more than the message itself.
"""

from __future__ import annotations

import asyncio
from typing import Final

from corosyncd.daemon.children.engine_links import EngineLinks

TOKEN_SILENCE_LIMIT: Final = 0.01
"""Seconds without a token after which polling stops, since the token may have been lost."""


class LinkPolling:
    """Decides on each token visit whether to poll the engine links."""

    def __init__(self, loop: asyncio.AbstractEventLoop, links: EngineLinks) -> None:
        """Start with polling off."""
        self._loop = loop
        self._links = links
        self._timer: asyncio.TimerHandle | None = None
        self._token_came = False
        self.active = False

    def token_came(self, *, soon_again: bool) -> None:
        """Record a token visit. ``soon_again`` is whether the token is rotating without being held."""
        self._token_came = True
        if soon_again is not self.active:
            self._set(soon_again)
            if self._timer is None:
                self._timer = self._loop.call_later(TOKEN_SILENCE_LIMIT, self._check)

    def _check(self) -> None:
        self._timer = None
        if self.active and self._token_came:
            self._token_came = False
            self._timer = self._loop.call_later(TOKEN_SILENCE_LIMIT, self._check)
        elif self.active:
            self._set(False)

    def _set(self, active: bool) -> None:
        self.active = active
        self._links.set_polled(active)
