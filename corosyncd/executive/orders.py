"""Messages that can stop a node or take its vote: an engine gets them once the ring has confirmed that a member sent them.

Where the ring is not encrypted, anybody on its network can send a frame in a member's name. A token that counts the frame proves
that a member sent it (docs/protocol/totem.md §3.7). It comes one rotation later, for which other messages do not wait.

What has no proof when the ring changes is dropped. Its sender keeps its own copy until all members have the message, and by then
all have had the proof; otherwise it sends the order again on the new ring.
"""

from __future__ import annotations

import sys
from collections import deque
from collections.abc import Callable, Collection
from typing import Final

from corosyncd.executive.engine_state import EngineState
from corosyncd.executive.state import ExecutiveState
from corosyncd.link.messages import RingMessage, Unconfirmed
from corosyncd.totem.events import Group, Queue

_FIRST_FIELD: Final = slice(16, 20)
"""Of a ring message, behind the header that those of all engines have."""


class Orders:
    """The messages that wait for a proof, in their total order. The ring's window limits their number."""

    def __init__(self, node_id: int, state: ExecutiveState, in_sync: Callable[[], bool]) -> None:
        """``in_sync``: whether a round is open."""
        self._node_id = node_id
        self._state = state
        self._in_sync = in_sync
        self.waiting: deque[tuple[int, EngineState, RingMessage]] = deque()
        """With the place in the ring's order at which each was delivered, or a later one."""

    def withhold(self, engine: EngineState, batch: list[RingMessage]) -> list[RingMessage]:
        """Keep what needs a proof, and return the rest. A round needs its data at once, and repeats them if it fails."""
        if engine.synchronised and self._in_sync():
            return batch
        place = self._state.ring.delivered
        self.waiting += [(place, engine, message) for message in batch if message[1] in engine.orders]
        return [message for message in batch if message[1] not in engine.orders]

    def ring_advanced(self) -> None:
        """Hand over what has its proof by now."""
        state, waiting = self._state, self.waiting
        while waiting:
            place, engine, message = waiting[0]
            if not state.ring.confirmed(place, everywhere=message[0] == self._node_id):
                break
            waiting.popleft()
            engine.deliver([message], state.now)

    def ring_changed(self, left: Collection[int]) -> None:
        """Drop what has no proof, but for what nodes that have left said or did last, and send this node's own orders again."""
        state, doubtful = self._state, set()
        waiting, self.waiting = self.waiting, deque()
        for _place, engine, message in waiting:
            source, function, body = message
            kind = engine.orders[function]
            if kind == Unconfirmed.REPEATED_TO_MEMBER and int.from_bytes(body[_FIRST_FIELD], sys.byteorder) in left:
                engine.deliver([message], state.now)
            elif kind == Unconfirmed.DROPPED:
                if source in left:
                    engine.deliver([message], state.now)
            elif source == self._node_id:
                state.ring.submit(Group.ENGINES, [body], Queue.NORMAL, tag=engine.service_id)
            else:
                doubtful.add(source)
        if doubtful:
            state.logger.warning("orders_dropped", nodes=sorted(doubtful))
