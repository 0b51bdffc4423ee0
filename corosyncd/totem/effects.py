"""The core's outputs, in the order in which the driver must execute them.

Within a configuration, frames precede deliveries, so the token never waits for message processing. A configuration change
follows all outputs of the previous configuration.
"""

from __future__ import annotations

from collections import deque
from enum import Enum, auto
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
from corosyncd.totem.wire import MembJoin, encode_memb_join

_multicast: Final = maker(Multicast)
_unicast: Final = maker(Unicast)
_deliver: Final = maker(Deliver)


class Silence(Enum):
    """A reason to withhold this node's multicasts."""

    NODE_LIST = auto()
    QUARANTINE = auto()


def _only_adds_nodes(join: MembJoin, earlier: MembJoin) -> bool:
    """Return whether ``join`` says all that ``earlier`` does. A join that lists only its sender also announces a restart."""
    return len(earlier.proc) > 1 and join._replace(proc=join.proc[: len(earlier.proc)]) == earlier


class EffectQueue:
    """Collects the outputs, and the frames that the node loops back to itself."""

    __slots__ = ("_join", "_node_id", "_outputs", "logger", "loopback", "messages", "silenced")

    def __init__(self, node_id: int) -> None:
        self._node_id = node_id
        self._outputs: list[Output] = []
        self._join: tuple[MembJoin, bytes] | None = None
        """The last join and its frame."""
        self.messages: list[tuple[int, Group, bytes]] = []
        """Deliveries of the current configuration, put into ``Deliver`` when the outputs are drained."""
        self.loopback: deque[bytes] = deque()
        """Frames addressed to this node, which the core receives in its next step."""
        self.logger = make_logger(self._log)
        self.silenced: set[Silence] = set()

    def silence(self, reason: Silence, silent: bool) -> None:
        """Start or stop withholding multicasts for this reason."""
        self.silenced = self.silenced | {reason} if silent else self.silenced - {reason}

    def multicast(self, frames: list[bytes]) -> None:
        """Queue frames for all other configured nodes, appending them to the last output if that is a multicast."""
        outputs = self._outputs
        last = outputs[-1] if outputs else None
        if self.silenced:
            self.withhold(frames)
        elif type(last) is Multicast:
            last.frames.extend(frames)
        else:
            outputs.append(_multicast((frames,)))

    def withhold(self, frames: list[bytes]) -> None:
        """Report frames that have their place in the total order, but are not sent."""
        self._outputs.append(Withheld(frames))

    def broadcast(self, frame: bytes) -> None:
        """Send a frame to every other node, even while ordinary multicasts are withheld because of the quarantine."""
        self._outputs.append(_multicast(([frame],)))

    def multicast_and_loop(self, frame: bytes) -> None:
        """Send a frame that this node must receive as well: a merge detect, or a hold cancel."""
        self.multicast([frame])
        self.loopback.append(frame)

    def multicast_join(self, join: MembJoin) -> bool:
        """Send and loop back a join. Return False if it takes the place of the last queued frame, a join with fewer nodes.

        In a merge, a node learns of the others one by one. A join for each would make the ring's traffic cubic in its size.
        """
        frame = encode_memb_join(join)
        earlier, self._join = self._join, (join, frame)
        queued = self._last_frames()
        if earlier is None or not queued or queued[-1] is not earlier[1] or not _only_adds_nodes(join, earlier[0]):
            self.multicast_and_loop(frame)
            return True
        queued[-1] = frame
        self.loopback.append(frame)
        return False

    def _last_frames(self) -> list[bytes]:
        """Return the frames of the last output other than a log event, if it is a multicast that may be extended."""
        for output in reversed(self._outputs):
            if not isinstance(output, LogEvent):
                return output.frames if type(output) is Multicast and not self.silenced else []
        return []

    def unicast(self, node_id: int, frame: bytes) -> None:
        """Queue a frame for one node, or loop it back if that is this node."""
        if node_id == self._node_id:
            self.loopback.append(frame)
        else:
            self._outputs.append(_unicast((node_id, frame)))

    def configuration(self, configuration: Configuration) -> None:
        """Queue a configuration change after the pending deliveries."""
        self._close_deliveries()
        self._outputs.append(configuration)

    def packet_loss(self, persistent: bool, spacing: float = 0.0) -> None:
        """Queue a packet loss hint for the transport, ahead of subsequent frames."""
        self._outputs.append(PacketLoss(persistent, spacing))

    def store(self, sequence: int) -> None:
        """Queue a ring sequence number to be persisted before any subsequent frame is sent."""
        self._outputs.append(StoreRingSequence(sequence))

    def _log(self, event: LogEvent) -> None:
        self._outputs.append(event)

    @property
    def has_output(self) -> bool:
        """Whether any output other than a pending delivery is queued."""
        return bool(self._outputs)

    def _close_deliveries(self) -> None:
        if self.messages:
            self._outputs.append(_deliver((self.messages,)))
            self.messages = []

    def drain(self) -> list[Output]:
        """Remove and return all outputs. Frames in ``loopback`` stay queued."""
        self._close_deliveries()
        outputs, self._outputs = self._outputs, []
        return outputs
