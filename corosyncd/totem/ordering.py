"""The total order: which frames are here, and what a visit of the token does about it.

Source: Amir et al. 1995, section 4 (total ordering); docs/protocol/totem.md §3.7, whose steps A to H the comments name.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Final, Protocol

from corosyncd.totem.config import TotemConfig
from corosyncd.totem.events import RingId
from corosyncd.totem.packing import UNLIMITED
from corosyncd.totem.sequence import BEFORE_ZERO, MASK, lower, precedes
from corosyncd.totem.statistics import Statistics
from corosyncd.totem.wire import MAXIMUM_RETRANSMIT_ENTRIES, OrfToken, RetransmitRequest, make_orf_token, originator

WINDOW: Final = 16384
"""Frames in a sort queue, from the first that is not released. Upstream's arrays have this size: its tokens must fit it."""
_HALF: Final = 0x80000000
NEW_FRAMES: Final = WINDOW // 2
"""Half of the window is for new frames of an operational ring. All that a member lacks may have to pass the recovery of the next
ring, where nothing is released: the rest is room for the copies that several members send there, without which it would not end.
"""
YIELD_VISITS: Final = 8
"""One in so many visits leaves the retransmits to the next node. More often, ``FrameLoss`` would not see persistent loss."""
QUIET_VISITS: Final = 2
"""Visits in a row that found the token's seq unchanged: beyond them nobody has sent anything for a whole rotation."""


class FrameSource(Protocol):
    """Where the frames of a visit come from: the packer, or in recovery the frames of the old ring."""

    def backlog(self) -> int:
        """Frames that wait."""

    def take(self, limit: int, seq: int, this_seqno: int, ring: RingId, budget: int) -> list[bytes]:
        """At most ``limit`` frames for the places from ``seq`` on, of ``budget`` bytes in all, rounded to whole frames."""


class SortQueue:
    """The frames of one ring by their place in the order. Invariant: released ≤ high_delivered ≤ aru ≤ high_seq."""

    __slots__ = ("aru", "frames", "high_delivered", "high_seq", "members", "released", "ring_id", "senders", "stable")

    def __init__(self, ring_id: RingId, members: Iterable[int], own: int = 0, start: int = 0) -> None:
        self.ring_id = ring_id
        self.members = frozenset(members)
        """The only nodes whose frames belong here."""
        self.senders = self.members - {own}
        """Those whose frames come from the network; this node's ``own`` never do."""
        self.frames: dict[int, bytes] = {}
        self.aru = start
        """Everything up to here is here."""
        self.high_seq = start
        self.high_delivered = start
        self.released = start
        """Everything up to here is everywhere, and gone from ``frames``."""
        self.stable = start
        """Every member has everything up to here: safe frames may be delivered."""

    def is_of(self, representative: int, sequence: int) -> bool:
        """Whether that is its ring's id."""
        return self.ring_id.representative == representative and self.ring_id.sequence == sequence

    def insert(self, seq: int, frame: bytes) -> bool:
        """Take a frame; False for a duplicate and for one outside the window."""
        frames = self.frames
        if ((seq - self.released - 1) & MASK) >= WINDOW or seq in frames:
            return False
        frames[seq] = frame
        if ((seq - self.high_seq - 1) & MASK) < _HALF:
            self.high_seq = seq
        aru = self.aru
        if seq == (aru + 1) & MASK:
            while seq in frames:
                aru = seq
                seq = (seq + 1) & MASK
            self.aru = aru
        return True

    def append(self, frames: list[bytes]) -> None:
        """Take this node's own new frames, which follow ``high_seq`` directly."""
        seq = self.high_seq
        if self.aru == seq:
            self.aru = (seq + len(frames)) & MASK
        slots = self.frames
        for frame in frames:
            seq = (seq + 1) & MASK
            slots[seq] = frame
        self.high_seq = seq

    def release(self, seq: int) -> None:
        """Forget the frames up to ``seq``: every member has them."""
        released, frames = self.released, self.frames
        if ((seq - released) & MASK) > WINDOW:
            return
        while released != seq:
            released = (released + 1) & MASK
            frames.pop(released, None)
        self.released = released

    def mark_all_delivered(self) -> None:
        """Count everything so far as delivered and released (recovery frames, once every member has them)."""
        self.high_delivered = self.released = self.stable = self.aru = self.high_seq
        self.frames.clear()


LONE_SENDER_RESERVE: Final = 10
"""A lone sender leaves this part of the window (a tenth) to a node that begins to send: it need not wait a rotation."""


@dataclass(slots=True, eq=False)
class Ordering:
    """The ordering state that a node keeps between two visits of the token."""

    node_id: int
    config: TotemConfig
    _statistics: Statistics
    this_seqno: int = 0
    """Frames sent since the start: an informational field of every mcast."""
    last_seq: int = 0
    token_seq_seen: int = BEFORE_ZERO
    seq_unchanged: int = 0
    """Visits in a row on which the token's seq had not moved."""
    held: bool = False
    """Whether the token is believed to rest at the representative."""
    failed_to_receive: bool = False
    missing: tuple[RetransmitRequest, ...] = ()
    """The retransmit list after the last visit."""
    asked: tuple[RetransmitRequest, ...] = ()
    """The list after the visit before."""
    standstill: int = 0
    """Visits in a row on which neither this node's aru nor the token's had moved."""
    retransmits: int = 0
    """Frames retransmitted during the last visit."""
    retransmitted_bytes: int = 0
    new_bytes: int = 0
    """Bytes of the last visit's other frames."""
    sends_copies: bool = False
    """Whether the transport may be sending retransmits twice; half as many leave then, to keep the load the same."""
    _own_aru: int = 0
    _misses: dict[int, int] = field(default_factory=dict)
    """Frame to the visits that missed it. What the list has no room for keeps its count, or a long gap would take five times
    the visits; frames that have come are forgotten with the gap, or when there are many."""
    _last_aru: int = 0
    _forwarded_aru: int = 0
    aru_count: int = 0
    """Visits in a row on which a member has held down the token's aru."""
    _sent_last: int = 0
    backlog_reported: int = 0

    def commit(self) -> None:
        """A ring is being formed: its flow control sums have no part of this node yet."""
        self._sent_last = self.backlog_reported = 0

    def recover(self) -> None:
        """The token of a new ring is about to start."""
        self.token_seq_seen = (self.config.first_sequence - 1) & MASK
        self.seq_unchanged = self.aru_count = self.standstill = 0
        self._misses.clear()

    def operational(self) -> None:
        """The new ring is installed."""
        self._last_aru = self.config.first_sequence
        self.aru_count = self.standstill = 0
        self.failed_to_receive = False

    def observe_seq(self, seq: int, representative: bool) -> bool:
        """Follow the token's seq; returns whether it moved. Sets ``held``: the representative counts one visit more."""
        if seq != self.last_seq:
            self.last_seq = seq
            self.seq_unchanged = 0
            self.held = False
            return True
        seq_unchanged = self.seq_unchanged = self.seq_unchanged + 1
        limit = self.config.seqno_unchanged_const
        self.held = seq_unchanged > limit if representative else seq_unchanged >= limit
        return False

    def visit(
        self, token: OrfToken, queue: SortQueue, source: FrameSource, target: int, release: bool, budget: int = UNLIMITED
    ) -> tuple[list[bytes], OrfToken]:
        """Steps A to H: the frames to multicast, and the token as it goes on to node ``target``.

        ``release`` is set in an operational ring, where delivered frames may be forgotten. ``budget`` limits the bytes.
        """
        seq, aru = token.seq, token.aru
        frames: list[bytes]
        previous_aru, self._last_aru = self._last_aru, aru
        if self.seq_unchanged > QUIET_VISITS and aru == seq == previous_aru:
            token = self._correct_sums(token)
        if release:
            # A member that lacked any of these frames would have lowered the aru during the rotation.
            queue.stable = lower(aru, self._forwarded_aru)
            unneeded = lower(lower(aru, previous_aru), queue.high_delivered)
            if unneeded != queue.released:
                queue.release(unneeded)
        backlog = source.backlog()
        allowed = self._allowed(token, backlog, release)
        requests, frames = token.rtr, []
        self.retransmitted_bytes = self.new_bytes = 0
        if requests and not self._yields_retransmits(token, queue):
            copies = 2 if self.sends_copies else 1
            requests, frames = self._retransmit(requests, queue, (allowed + copies - 1) // copies, budget // copies)
            budget -= copies * self.retransmitted_bytes
        sent = self.retransmits = len(frames)
        if queue.aru != seq:
            requests = self._request(requests, queue, seq)
        elif self._misses:
            self._misses.clear()
        self.asked, self.missing = self.missing, requests
        if self.held and self.config.cancel_token_hold_on_retransmit and (requests or sent):
            self.held = False
        allowed -= sent
        # C and D. Numbers that would leave somebody's window are not given out: an upstream node aborts there.
        limit = queue.released + (NEW_FRAMES if release else WINDOW) - allowed - self.config.window_size
        if backlog and allowed > 0 and budget > 0 and not precedes(limit & MASK, seq):
            new = source.take(allowed, (seq + 1) & MASK, self.this_seqno, queue.ring_id, budget)
            for frame in new:
                self.new_bytes += len(frame)
            # The token's seq counts frames that have not arrived here, too.
            queue.high_seq = seq
            queue.append(new)
            seq = queue.high_seq
            self.this_seqno = (self.this_seqno + len(new)) & MASK
            sent += len(new)
            if release:
                self._statistics.mcast_tx += len(new)
            frames.extend(new)
            # Work that came just before the visit at which the token would rest has sent no hold cancel.
            self.held = False
        # E. The sums change by exactly this node's contribution, or the whole ring starves or floods.
        fcc = (token.fcc + sent - self._sent_last) & MASK
        total_backlog = (token.backlog + backlog - self.backlog_reported) & MASK
        self._sent_last = sent
        self.backlog_reported = backlog
        # F. A node that lacks frames lowers the aru; the node that lowered it last may raise it again.
        mine, holder = queue.aru, token.aru_addr
        self.standstill = self.standstill + 1 if mine == self._own_aru and aru == previous_aru else 0
        self._own_aru = mine
        if holder == self.node_id or holder not in queue.members or precedes(mine, aru):
            aru = mine
            holder = 0 if mine == seq else self.node_id
        # G. If this node has held the aru down for thousands of visits, it does not receive.
        if holder and aru == previous_aru:
            self.aru_count += 1
            self.failed_to_receive = self.aru_count > self.config.fail_recv_const and holder == self.node_id
        else:
            self.aru_count = 0
        # H.
        self.token_seq_seen = token.token_seq
        self._forwarded_aru = aru
        # fmt: off
        onward = make_orf_token((0, self.node_id, target, seq, (token.token_seq + 1) & MASK, aru, holder,
                                 token.ring_representative, token.ring_sequence, total_backlog, fcc, token.retrans_flg, requests))
        # fmt: on
        return frames, onward

    def _yields_retransmits(self, token: OrfToken, queue: SortQueue) -> bool:
        """Whether to leave the requests to the next node, as it does now and then while the predecessor makes no progress.

        This node sees the predecessor's requests first. If its own frames are lost, the predecessor would be blamed.
        It never yields for its own frames, which nobody else may have.
        """
        config = self.config
        stuck = token.aru_addr == token.nodeid and self.aru_count > config.miss_count_const + 2
        if not (stuck and config.stall_recovery and self.aru_count % YIELD_VISITS == 0):
            return False
        frames = [queue.frames.get(request.seq) for request in token.rtr]
        return all(frame is None or originator(frame) != self.node_id for frame in frames)

    def _correct_sums(self, token: OrfToken) -> OrfToken:
        """Nobody has sent anything for a rotation, and nobody lacks anything: only this node's own part of the sums can be true.

        A false sum, which members would otherwise carry along for ever, ends here. That of the backlogs comes second: a false
        fcc may be the reason why nobody sends.
        """
        if token.fcc != self._sent_last:
            return token._replace(fcc=self._sent_last)
        if token.backlog != self.backlog_reported:
            return token._replace(backlog=self.backlog_reported)
        return token

    def _allowed(self, token: OrfToken, backlog: int, operational: bool) -> int:
        """Flow control: the window of the whole ring, this node's part of it, and its share of what all have waiting.

        Where nobody else has anything waiting, max_messages protects nobody: a lone sender takes what is free of the window, its
        own frames of the last rotation counted as free, less a reserve for whoever comes next. The sums stay exact, so upstream
        nodes see an ordinary ring whose window is used well. Recovery has no such exception: it restarts if it loses the token.
        """
        config = self.config
        window_size = config.window_size
        # Below zero, as a sum that was false may be, it counts as zero.
        fcc = token.fcc if token.fcc < _HALF else 0
        others = (token.backlog - self.backlog_reported) & MASK
        if operational and not others and config.adaptive_window:
            free = window_size - fcc + self._sent_last - window_size // LONE_SENDER_RESERVE
            if free > config.max_messages:
                return free
        allowed = min(config.max_messages, window_size - fcc)
        waiting = (others + backlog) & MASK
        if waiting:
            share = window_size * self.backlog_reported // waiting
            if 0 < share < allowed:
                return share
        return allowed if allowed > 0 else 0

    def _retransmit(
        self, requests: tuple[RetransmitRequest, ...], queue: SortQueue, allowed: int, budget: int
    ) -> tuple[tuple[RetransmitRequest, ...], list[bytes]]:
        """A. Serve what is asked for and here; what is not served stays in the list for the next node.

        A request for what every member has, or for another ring's frame, would stay for ever and take the room of others.
        """
        unserved: list[RetransmitRequest] = []
        frames: list[bytes] = []
        ring, slots = queue.ring_id, queue.frames
        for request in requests:
            if request[:2] != ring or not precedes(queue.released, request.seq):
                continue
            frame = slots.get(request.seq)
            if frame is None or len(frames) >= allowed or (frames and self.retransmitted_bytes + len(frame) > budget):
                unserved.append(request)
            else:
                frames.append(frame)
                self.retransmitted_bytes += len(frame)
        self._statistics.mcast_retx += len(frames)
        return tuple(unserved), frames

    def _request(self, requests: tuple[RetransmitRequest, ...], queue: SortQueue, seq: int) -> tuple[RetransmitRequest, ...]:
        """B. Ask for frames that were missing on several visits; until then they may only be late."""
        room = MAXIMUM_RETRANSMIT_ENTRIES - len(requests)
        asked = {request.seq for request in requests}
        representative, sequence = queue.ring_id
        slots, misses, wanted = queue.frames, self._misses, queue.aru
        if len(misses) > WINDOW:
            misses = self._misses = {missed: count for missed, count in misses.items() if precedes(wanted, missed)}
        limit = self.config.miss_count_const
        added: list[RetransmitRequest] = []
        while wanted != seq and room > 0:
            wanted = (wanted + 1) & MASK
            if wanted in slots:
                continue
            count = misses[wanted] = misses.get(wanted, 0) + 1
            if count >= limit and wanted not in asked:
                added.append(RetransmitRequest(representative, sequence, wanted))
                room -= 1
        return (*requests, *added) if added else requests
