"""The core's outputs, in the order in which the driver must execute them.

Within one configuration frames come before deliveries: whatever an application does with a message, the token does not wait
for it. A configuration stays behind everything that belongs to the one before.
"""

from __future__ import annotations

from collections import deque
from typing import Final

from corosyncd.log.api import make_logger
from corosyncd.log.event import LogEvent
from corosyncd.named_tuples import maker
from corosyncd.totem.events import (
    Configuration,
    Deliver,
    Group,
    Multicast,
    Output,
    PacketLoss,
    StoreRingSequence,
    Unicast,
    Withheld,
)

_multicast: Final = maker(Multicast)
_unicast: Final = maker(Unicast)
_deliver: Final = maker(Deliver)


class EffectQueue:
    """Collects outputs, and the node's own frames on their way back to itself."""

    __slots__ = ("_node_id", "_outputs", "logger", "loopback", "messages", "muted", "parked")

    def __init__(self, node_id: int) -> None:
        self._node_id = node_id
        self._outputs: list[Output] = []
        self.messages: list[tuple[int, Group, bytes]] = []
        """Deliveries of the current configuration, put into ``Deliver`` when the outputs are drained."""
        self.loopback: deque[bytes] = deque()
        """Frames to this node itself; the core receives them in its next step."""
        self.logger = make_logger(self._log)
        self.muted = False
        """Whether multicasts reach nobody else: this node keeps apart from the others (see ``node_list``)."""
        self.parked = False
        """The same, while this node is quarantined; ``broadcast`` still reaches the others."""

    def multicast(self, frames: list[bytes]) -> None:
        """Frames for every other configured node: they join those of the last output, if that is a multicast."""
        outputs = self._outputs
        last = outputs[-1] if outputs else None
        if self.muted or self.parked:
            outputs.append(Withheld(frames))
        elif type(last) is Multicast:
            last.frames.extend(frames)
        else:
            outputs.append(_multicast((frames,)))

    def broadcast(self, frame: bytes) -> None:
        """Send a frame to every other node, even while this one is parked."""
        self._outputs.append(_multicast(([frame],)))

    def multicast_and_loop(self, frame: bytes) -> None:
        """Send a frame that this node must receive as well: a join, or a hold cancel."""
        self.multicast([frame])
        self.loopback.append(frame)

    def unicast(self, node_id: int, frame: bytes) -> None:
        """A token, for another node or for this one."""
        if node_id == self._node_id:
            self.loopback.append(frame)
        else:
            self._outputs.append(_unicast((node_id, frame)))

    def configuration(self, configuration: Configuration) -> None:
        """Close the deliveries of the configuration so far."""
        self._close_deliveries()
        self._outputs.append(configuration)

    def packet_loss(self, persistent: bool) -> None:
        """Tell the transport, ahead of the frames that follow."""
        self._outputs.append(PacketLoss(persistent))

    def store(self, sequence: int) -> None:
        """The ring sequence number to keep before any later frame."""
        self._outputs.append(StoreRingSequence(sequence))

    def _log(self, event: LogEvent) -> None:
        self._outputs.append(event)

    @property
    def has_output(self) -> bool:
        """Whether frames wait to be sent."""
        return bool(self._outputs)

    def _close_deliveries(self) -> None:
        if self.messages:
            self._outputs.append(_deliver((self.messages,)))
            self.messages = []

    def drain(self) -> list[Output]:
        """Return all outputs; only looped frames stay in the queue."""
        self._close_deliveries()
        outputs, self._outputs = self._outputs, []
        return outputs
