"""Control messages, which can stop a node or remove its vote, and are withheld until the token confirms their sender.

On an unencrypted ring, any host on the network can forge a member's frame. A token that counts the frame proves that a member
sent it (docs/protocol/totem.md §3.7). That takes one more rotation, which does not delay other messages.

A control message that is still unconfirmed when the ring changes is dropped. The sender withholds its own copy until all members
have the message, by which time they have all seen that token. If the ring changes first, the sender resends the message.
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
"""The first field of a ring message, after the header common to all engines."""


class ControlMessages:
    """Control messages that await confirmation, in total order. The ring's window bounds their number."""

    def __init__(self, node_id: int, state: ExecutiveState, in_sync: Callable[[], bool]) -> None:
        """``in_sync`` returns whether a synchronisation round is in progress."""
        self._node_id = node_id
        self._state = state
        self._in_sync = in_sync
        self.waiting: deque[tuple[int, EngineState, RingMessage]] = deque()
        """The withheld messages. Each entry starts with a ring sequence number no lower than that of the message's frame."""

    def withhold(self, engine: EngineState, batch: list[RingMessage]) -> list[RingMessage]:
        """Withhold a batch's control messages and return the rest. Sync data is exempt: a failed round is repeated anyway."""
        if engine.synchronised and self._in_sync():
            return batch
        place = self._state.ring.delivered
        others = []
        for message in batch:
            kind = engine.control_messages.get(message[1])
            if kind is None or (kind == Unconfirmed.REPEATED_TO_SENDER and message[0] != self._node_id):
                others.append(message)
            else:
                self.waiting.append((place, engine, message))
        return others

    def ring_advanced(self) -> None:
        """Deliver the messages that have now been confirmed."""
        state, waiting = self._state, self.waiting
        while waiting:
            place, engine, message = waiting[0]
            if not state.ring.confirmed(place, everywhere=message[0] == self._node_id):
                break
            waiting.popleft()
            engine.deliver([message], state.now)

    def ring_changed(self, left: Collection[int]) -> None:
        """Handle the messages that are still unconfirmed when the ring changes, according to their ``Unconfirmed`` kind.

        This node's own repeatable messages are resent, final messages from or to departed nodes are delivered, and the rest are
        dropped.
        """
        state, dropped_from = self._state, set()
        waiting, self.waiting = self.waiting, deque()
        for _place, engine, message in waiting:
            source, function, body = message
            kind = engine.control_messages[function]
            if kind == Unconfirmed.REPEATED_TO_MEMBER and int.from_bytes(body[_FIRST_FIELD], sys.byteorder) in left:
                engine.deliver([message], state.now)
            elif kind == Unconfirmed.DROPPED:
                if source in left:
                    engine.deliver([message], state.now)
            elif source == self._node_id:
                state.ring.submit(Group.ENGINES, [body], Queue.NORMAL, tag=engine.service_id)
            else:
                dropped_from.add(source)
        if dropped_from:
            state.logger.warning("orders_dropped", nodes=sorted(dropped_from))
