"""Recovery: the surviving members of an old ring exchange its last frames before the new ring is installed.

Source: Amir et al. 1995, section 7; docs/protocol/totem.md §3.6, §3.8.
"""

from __future__ import annotations

from itertools import islice
from typing import Final

from corosyncd.totem import capabilities
from corosyncd.totem.events import RingId
from corosyncd.totem.messages.sort_queue import SortQueue
from corosyncd.totem.sequence import MASK, lower, precedes, range_after
from corosyncd.totem.wire import ENCAPSULATED, MAGIC, MCAST, SIGNATURES, VERSION, CommitToken, FrameType, OrfToken, originator

QUIET_VISITS: Final = 2
"""Visits with the retransmit flag clear, after which the token's seq marks the start of the new ring's own frames."""
FULL_ROTATIONS: Final = 2
"""Number of visits that must show all frames as received by all members before the ring is installed.

No member therefore installs the ring before its fourth visit. Installing earlier would put new frames into slower upstream nodes'
old queues.
"""

_PLACE: Final = tuple(MCAST.partial("seq", "ring_representative", "ring_sequence", swapped=order) for order in (False, True))


class Recovery:
    """One recovery attempt: the sort queue of the forming ring, and the old frames that this node has yet to send."""

    def __init__(self, node_id: int, token: CommitToken, old: SortQueue, old_members: tuple[int, ...], start: int = 0) -> None:
        self._start = start
        self._node_id = node_id
        self.members = token.addresses
        self.queue = SortQueue(RingId(token.ring_representative, token.ring_sequence), token.addresses, node_id, start)
        entries = dict(zip(token.addresses, token.entries, strict=True))
        shared = {node: entry for node, entry in entries.items() if node in old_members and entry[:2] == old.ring_id}
        self.transitional = tuple(shared)
        """The members that come from the same old ring, without those that restarted meanwhile."""
        self.ahead = tuple(node for node, entry in shared.items() if precedes(old.aru, entry.aru))
        """The transitional members that have old frames which this node lacks."""
        self.deliver_members: tuple[int, ...] = ()
        """The members whose old messages are delivered even after a gap."""
        delivered = old.high_delivered
        # Use the members' ``high_delivered`` values only if all members implement safe delivery. Upstream delivers safe frames
        # immediately, and the token does not show which entries are upstream's.
        if capabilities.shared(token, node_id).corosyncd:
            for entry in shared.values():
                if precedes(delivered, entry.high_delivered):
                    delivered = entry.high_delivered
        self.stable_frames = (delivered - old.high_delivered) & MASK
        """Number of frames that another member has delivered and this node has not.

        Every member of the old ring has received the safe frames among them.
        """
        self._old_ring = old.ring_id
        self._waiting: dict[int, bytes] = {}
        """Old frames still to send, by their sequence numbers in the old ring."""
        self._received = bool(entries[node_id].received_flg)
        if any(not entry.received_flg for entry in shared.values()):
            self.deliver_members = self.transitional
            low = old.high_seq
            for entry in shared.values():
                low = lower(low, entry.aru)
            if precedes(low, old.released):
                # Even if a commit token entry is corrupt, do not start before the frames that are still queued.
                low = old.released
            self._waiting = {seq: old.frames[seq] for seq in range_after(low, old.high_seq) if seq in old.frames}
        self.started = False
        """Whether the representative has sent the ring's first token."""
        self.commit_token = token
        """The first complete commit token. The one that ends the second rotation has a higher ``token_seq``."""
        self.complete = False
        self._flag_is_mine = False
        self._quiet_visits = 0
        self._install_seq = start
        self._full_rotations = 0

    def backlog(self) -> int:
        """Return the number of old frames waiting to be sent."""
        return len(self._waiting)

    def take(self, limit: int, seq: int, this_seqno: int, ring: RingId, budget: int) -> list[bytes]:
        """Return old frames encapsulated in frames of the new ring. The first may exceed ``budget``: it cannot be split."""
        frames: list[bytes] = []
        node, pack, waiting = self._node_id, MCAST.little.pack, self._waiting
        for index, old_place in enumerate(list(islice(waiting, limit))):
            budget -= len(waiting[old_place])
            if frames and budget < 0:
                break
            place, serial = (seq + index) & MASK, (this_seqno + index) & MASK
            head = pack(MAGIC, VERSION, FrameType.MCAST, ENCAPSULATED, node, 0, node, place, serial, *ring, 0, 0)
            frames.append(head + waiting.pop(old_place))
        return frames

    def accept(self, seq: int, outer: bytes) -> bool:
        """Accept an encapsulated frame; return False if it is a duplicate or outside the window.

        This node then skips sending its own copy of the old frame. Upstream sends it anyway, but nothing is released during
        recovery, so the members' copies can fill the window and keep the recovery from ever finishing.
        """
        if not self.queue.insert(seq, outer):
            return False
        if self._waiting and (inner := _inner_frame(outer, self._old_ring)) is not None:
            self._waiting.pop(inner[0], None)
        return True

    def first_token(self, target: int) -> OrfToken:
        """Return the new ring's first token, which the representative sends without first processing it."""
        self.started = True
        self._flag_is_mine = bool(self._waiting)
        node, ring, start = self._node_id, self.queue.ring_id, self._start
        return OrfToken(0, node, target, start, start, (start - 1) & MASK, node, *ring, 0, 0, int(self._flag_is_mine), ())

    def visit(self, token: OrfToken) -> OrfToken:
        """Perform the recovery steps of a token visit (§3.6), setting ``complete`` once the new ring may be installed."""
        flag = token.retrans_flg
        if self._waiting:
            if not flag:
                flag, self._flag_is_mine = 1, True
        elif flag == 1 and self._flag_is_mine:
            flag, self._flag_is_mine = 0, False
        self._quiet_visits = 0 if flag else self._quiet_visits + 1
        if self._quiet_visits == QUIET_VISITS:
            self._install_seq = token.seq
        if self._quiet_visits >= QUIET_VISITS and not self._received and not precedes(self.queue.aru, self._install_seq):
            self._received = True
            self.deliver_members = self.transitional
        if self._quiet_visits > QUIET_VISITS and not precedes(token.aru, self._install_seq):
            self._full_rotations += 1
        else:
            self._full_rotations = 0
        self.complete = self._full_rotations >= FULL_ROTATIONS
        return token if flag == token.retrans_flg else token._replace(retrans_flg=flag)

    @property
    def completing(self) -> bool:
        """Whether a member may install the ring before the token returns."""
        return self._full_rotations >= FULL_ROTATIONS - 1

    def restore(self, old: SortQueue) -> tuple[list[bytes], list[bytes]]:
        """Move the recovered frames into the old queue, and return the old ring's undelivered frames.

        The first list has the frames up to the first gap; the second has the later frames that ``deliver_members`` originated.
        """
        for seq in range_after(self._start, self.queue.aru):
            restore_frame(self.queue.frames[seq], old)
        first = [old.frames[seq] for seq in range_after(old.high_delivered, old.aru)]
        beyond_gap = [old.frames[seq] for seq in range_after(old.aru, old.high_seq) if seq in old.frames]
        rest = [frame for frame in beyond_gap if originator(frame) in self.deliver_members]
        old.mark_delivered(old.high_seq)
        return first, rest


def restore_frame(outer: bytes, old: SortQueue) -> None:
    """Insert an encapsulated frame into the old ring's queue, unless it belongs to a different old ring."""
    inner = _inner_frame(outer, old.ring_id)
    if inner is not None and originator(inner[1]) in old.senders:
        old.insert(*inner)


def _inner_frame(outer: bytes, old_ring: RingId) -> tuple[int, bytes] | None:
    """Return the sequence number and bytes of an encapsulated frame, or None if it is malformed or from another ring."""
    inner = outer[MCAST.size :]
    known = SIGNATURES.get(inner[:4])
    if outer[MCAST.offsets["encapsulated"]] != ENCAPSULATED or known is None or len(inner) < MCAST.size:
        return None
    kind, swapped = known
    seq, representative, sequence = _PLACE[swapped].unpack_from(inner)
    return (seq, inner) if kind is FrameType.MCAST and old_ring == (representative, sequence) else None
