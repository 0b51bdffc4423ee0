"""The outputs of the protocol core: frames to send, messages to deliver and configurations to install.

Sources: Amir et al., "The Totem Single-Ring Ordering and Membership Protocol" (ACM TOCS 13(4), 1995); Moser et al., "Extended
Virtual Synchrony" (ICDCS 1994).
"""

from __future__ import annotations

from enum import Enum, IntEnum
from typing import Final, NamedTuple

from corosyncd.log.event import LogEvent


class RingId(NamedTuple):
    """Identifies a configuration by its representative's node id and an increasing sequence number."""

    representative: int
    sequence: int

    def __str__(self) -> str:
        """Format both numbers in hexadecimal, as Corosync's logs and tools do (``1.d``)."""
        return f"{self.representative:x}.{self.sequence:x}"


NO_RING: Final = RingId(0, 0)


class Group(IntEnum):
    """The totem process groups in use: all service engines, and the sync barrier.

    The other values are variants of ENGINES that occur only in deliveries. TRANSITIONAL and INTERRUPTED mark a safe message that
    some members may lack.
    """

    ENGINES = 0
    SYNC = 1
    TRANSITIONAL = 2
    """A safe message that is delivered in a transitional configuration."""
    INTERRUPTED = 3
    """A safe message whose first fragments were sent on an earlier ring, so nodes that have joined since do not receive it."""
    RUN = 4
    """Several messages with the same id, in the format of ``corosyncd.totem.messages.runs``."""


class Queue(IntEnum):
    """The send queue for a message.

    SYNC is served instead of NORMAL from the installation of a configuration until ``Ring.synchronization_complete``. SAFE is
    the NORMAL queue with safe delivery: the message is delivered only once all members have it.
    """

    NORMAL = 0
    SYNC = 1
    SAFE = 2


class GatherReason(IntEnum):
    """The reason for entering GATHER. The numbers match upstream's logs."""

    CONSENSUS_TIMEOUT = 0
    TOKEN_LOST_OPERATIONAL = 2
    CONSENSUS_TIMEOUT_EXPIRED = 3
    TOKEN_LOST_COMMIT = 4
    TOKEN_LOST_RECOVERY = 5
    FAILED_TO_RECEIVE = 6
    FOREIGN_MCAST_OPERATIONAL = 7
    FOREIGN_MCAST_GATHER = 8
    MERGE_OPERATIONAL = 9
    MERGE_GATHER = 10
    JOIN_CHANGED_SETS = 11
    JOIN_OPERATIONAL = 12
    JOIN_COMMIT = 13
    JOIN_RECOVERY = 14
    INTERFACE_CHANGE = 15
    STANDSTILL = 17
    """Not in upstream: see ``stall``."""
    FORGED_FRAME = 18
    """Not in upstream: see ``mcast.reform_after_forgery``."""
    QUARANTINE = 19
    """Not in upstream: see ``health``."""


class ConfigurationKind(Enum):
    """The configurations of extended virtual synchrony: a transitional one ends the old ring, a regular one starts the new."""

    TRANSITIONAL = "transitional"
    REGULAR = "regular"


class Multicast(NamedTuple):
    """Send every frame, in order, to every other configured node (the core loops frames back to this node itself)."""

    frames: list[bytes]


class Withheld(NamedTuple):
    """Multicast frames that are not sent, because this node has isolated itself or is a busy ring of one."""

    frames: list[bytes]


class Unicast(NamedTuple):
    """Send one frame, such as a token, to one node, after all preceding multicasts."""

    node_id: int
    frame: bytes


class Deliver(NamedTuple):
    """Messages in total order: (originator's node id, group, body without the group header)."""

    messages: list[tuple[int, Group, bytes]]


class Configuration(NamedTuple):
    """A newly installed configuration. All later outputs belong to it."""

    kind: ConfigurationKind
    ring_id: RingId
    members: tuple[int, ...]
    joined: tuple[int, ...]
    left: tuple[int, ...]


class PacketLoss(NamedTuple):
    """A hint for the transport that packets are being lost; ``persistent`` if their retransmits are lost too."""

    persistent: bool
    spacing: float = 0.0
    """Seconds over which to spread the packets of the next frame."""


class StoreRingSequence(NamedTuple):
    """Persist this ring sequence number across restarts, before sending any subsequent frame."""

    sequence: int


Output = Multicast | Withheld | Unicast | Deliver | Configuration | PacketLoss | StoreRingSequence | LogEvent
