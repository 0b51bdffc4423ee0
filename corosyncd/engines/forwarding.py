"""The batch interface of a built-in engine that forwards its clients' messages."""

from __future__ import annotations

from typing import Final

from corosyncd.engines.engine import Client, Engine, MulticastClass

EVENTS_AT_ONCE: Final = 8192
"""The number of events, across all clients, after which the host writes them and reports progress to the executive."""


class ForwardingEngine(Engine):
    """An engine that can translate many messages in one call.

    Both methods are shortcuts without side effects: the host sends what they return. They stop at the first message that needs
    more than a translation, and the host passes that message to ``request`` or ``deliver``.
    """

    def to_ring(self, client: Client, requests: list[bytes]) -> tuple[list[bytes], MulticastClass]:
        """Translate the leading one-way requests into one complete ring message each, all NORMAL or all SAFE."""
        raise NotImplementedError

    def to_clients(self, source: int, function: int, messages: list[bytes], start: int) -> tuple[list[bytes], list[Client]]:
        """Translate messages from index ``start`` on into one event each. Return the events and the clients that get them all."""
        raise NotImplementedError
