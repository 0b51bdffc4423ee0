"""Total ordering: retransmission and flow control during a token visit.

Source: Amir et al. 1995, sections 5 and 8; docs/protocol/totem.md §3.7.
The letters A to H in comments refer to the steps there.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Final, Protocol

from corosyncd.totem.config import TotemConfig
from corosyncd.totem.events import RingId
from corosyncd.totem.messages.packing import UNLIMITED
from corosyncd.totem.messages.sort_queue import WINDOW, SortQueue
from corosyncd.totem.sequence import BEFORE_ZERO, MASK, lower, precedes
from corosyncd.totem.statistics import Statistics
from corosyncd.totem.traffic.congestion import lone_sender_frames
from corosyncd.totem.traffic.loss import shares_retransmits
from corosyncd.totem.wire import MAXIMUM_RETRANSMIT_ENTRIES, OrfToken, RetransmitRequest, make_orf_token

_HALF: Final = 0x80000000
NEW_FRAMES: Final = WINDOW // 2
"""The part of the window available to new frames in an operational ring.

Every frame that a member lacks may be retransmitted in the next recovery, during which nothing is released. The other half
leaves room for duplicates from several members, without which that recovery could not finish.
"""
QUIET_VISITS: Final = 2
"""If the token's seq is unchanged for more than this many consecutive visits, no node has sent anything for a full rotation."""


class FrameSource(Protocol):
    """The source of new frames for a token visit: the packer or, during recovery, the old ring's frames."""

    def backlog(self) -> int:
        """Return the number of frames waiting to be sent."""

    def take(self, limit: int, seq: int, this_seqno: int, ring: RingId, budget: int) -> list[bytes]:
        """Return up to ``limit`` frames numbered from ``seq``, totalling ``budget`` bytes rounded to whole frames."""


@dataclass(slots=True, eq=False)
class Ordering:
    """The ordering state that a node keeps between two visits of the token."""

    node_id: int
    config: TotemConfig
    _statistics: Statistics
    this_seqno: int = 0
    """Number of frames sent since startup; an informational field of every mcast."""
    last_seq: int = 0
    token_seq_seen: int = BEFORE_ZERO
    seq_unchanged: int = 0
    """Consecutive visits with an unchanged token seq."""
    held: bool = False
    """Whether the representative is presumed to be holding the token."""
    failed_to_receive: bool = False
    missing: tuple[RetransmitRequest, ...] = ()
    """The retransmit list after the last visit."""
    asked: tuple[RetransmitRequest, ...] = ()
    """The retransmit list after the visit before the last."""
    standstill: int = 0
    """Consecutive visits in which neither this node's aru nor the token's advanced."""
    retransmits: int = 0
    """Frames retransmitted during the last visit."""
    retransmitted_bytes: int = 0
    new_bytes: int = 0
    """Bytes of new frames sent during the last visit."""
    _installed_at: int = BEFORE_ZERO
    """``token_seq_seen`` at the visit that installed the ring."""
    _own_aru: int = 0
    _misses: dict[int, int] = field(default_factory=dict)
    """Number of visits at which each frame was missing.

    Counts are kept for frames that do not fit in the retransmit list, as a long gap would otherwise take five times as many
    visits to fill. The counts are dropped when the gap closes or the table grows large.
    """
    _last_aru: int = 0
    _forwarded_aru: int = 0
    aru_count: int = 0
    """Consecutive visits in which a member has held back the token's aru."""
    _sent_last: int = 0
    backlog_reported: int = 0

    def configure(self, config: TotemConfig) -> None:
        """Apply new parameters."""
        self.config = config

    def commit(self) -> None:
        """Reset this node's contribution to the flow control totals, on entering COMMIT."""
        self._sent_last = self.backlog_reported = 0

    def recover(self) -> None:
        """Reset the token state for a new ring, on entering RECOVERY."""
        self.token_seq_seen = (self.config.first_sequence - 1) & MASK
        self.seq_unchanged = self.aru_count = self.standstill = 0
        self.failed_to_receive = False
        self._misses.clear()

    def operational(self) -> None:
        """Reset the aru tracking, on entering OPERATIONAL."""
        self._last_aru = self.config.first_sequence
        self._installed_at = self.token_seq_seen
        self.aru_count = self.standstill = 0
        self.failed_to_receive = False

    def visited_since_installation(self) -> bool:
        """Return whether the token has returned since this node installed the ring, by when every member has."""
        return self.token_seq_seen != self._installed_at

    def observe_seq(self, seq: int, representative: bool) -> bool:
        """Return whether the token's seq has advanced, and update ``held``. The representative waits one extra idle visit."""
        if seq != self.last_seq:
            self.last_seq = seq
            self.seq_unchanged = 0
            self.held = False
            return True
        seq_unchanged = self.seq_unchanged = self.seq_unchanged + 1
        limit = self.config.seqno_unchanged_const
        self.held = seq_unchanged > limit if representative else seq_unchanged >= limit
        return False

    def is_idle(self) -> bool:
        """Return whether, at the last visit, every member had every frame and nothing had been sent for a full rotation."""
        return self.seq_unchanged > QUIET_VISITS and self._last_aru == self.last_seq and not self.backlog_reported

    def end_idle_count(self) -> None:
        """Skip to the last idle rotation, in which the members learn that the representative will hold the token."""
        self.seq_unchanged = max(self.seq_unchanged, self.config.seqno_unchanged_const - 1)

    def restart_idle_count(self) -> None:
        """Postpone the representative's next hold of the token."""
        self.seq_unchanged = 0

    def excuse_standstill(self) -> None:
        """Record that the ring is merely idle."""
        self.standstill = 0

    def wake(self) -> None:
        """Presume that the token is rotating again."""
        self.held = False

    def visit(
        self,
        token: OrfToken,
        queue: SortQueue,
        source: FrameSource,
        target: int,
        release: bool,
        budget: int = UNLIMITED,
        retransmit_budget: int = UNLIMITED,
    ) -> tuple[list[bytes], OrfToken]:
        """Perform steps A to H; return the frames to multicast and the token to forward to ``target``.

        ``release`` is set in an operational ring, where delivered frames may be freed. The budgets limit the bytes of the new
        frames and of the retransmits.
        """
        seq, aru = token.seq, token.aru
        frames: list[bytes]
        previous_aru, self._last_aru = self._last_aru, aru
        if self.seq_unchanged > QUIET_VISITS and aru == seq == previous_aru:
            token = self._correct_sums(token)
        if release:
            # A member that lacked any of these frames would have lowered the aru during the rotation.
            queue.mark_stable(lower(aru, self._forwarded_aru))
            unneeded = lower(lower(aru, previous_aru), queue.high_delivered)
            if unneeded != queue.released:
                queue.release(unneeded)
        backlog = source.backlog()
        allowed = self._allowed(token, backlog, release)
        requests, frames = token.rtr, []
        self.retransmitted_bytes = self.new_bytes = 0
        if requests:
            shares = shares_retransmits(self.config, token, self.aru_count, target)
            if shares:  # The next node needs its part of the window.
                allowed = min(allowed, self.config.max_messages)
            requests, frames = self._retransmit(requests, queue, allowed, retransmit_budget)
            if frames and shares:
                requests = token.rtr
            # As in Corosync, a visit's worth of retransmits stops new frames, which would only be lost too.
            allowed = min(allowed, self.config.max_messages) - len(frames)
        sent = self.retransmits = len(frames)
        if queue.aru != seq:
            requests = self._request(requests, queue, seq)
        elif self._misses:
            self._misses.clear()
        self.asked, self.missing = self.missing, requests
        if self.held and self.config.cancel_token_hold_on_retransmit and (requests or sent):
            self.held = False
        # C and D. Never assign a sequence number outside any member's window: an upstream node would abort.
        limit = queue.released + (NEW_FRAMES if release else WINDOW) - allowed - self.config.window_size
        if backlog and allowed > 0 and not precedes(limit & MASK, seq):
            new = source.take(allowed, (seq + 1) & MASK, self.this_seqno, queue.ring_id, budget)
            for frame in new:
                self.new_bytes += len(frame)
            queue.append(new, seq)
            seq = queue.high_seq
            self.this_seqno = (self.this_seqno + len(new)) & MASK
            sent += len(new)
            if release:
                self._statistics.mcast_tx += len(new)
            frames.extend(new)
            # Keep the token moving: messages submitted just before the hold was due to begin have not triggered a hold cancel.
            self.held = False
        # E. The totals must change by exactly this node's contribution, or the whole ring starves or floods.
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
        # G. A node that has held back the aru for ``fail_recv_const`` visits has failed to receive.
        if holder and aru == previous_aru:
            self.aru_count += 1
            self.failed_to_receive = self.aru_count > self.config.fail_recv_const and holder == self.node_id
        else:
            self.aru_count = 0
        # H. Build the outgoing token.
        self.token_seq_seen = token.token_seq
        self._forwarded_aru = aru
        # fmt: off
        onward = make_orf_token((0, self.node_id, target, seq, (token.token_seq + 1) & MASK, aru, holder,
                                 token.ring_representative, token.ring_sequence, total_backlog, fcc, token.retrans_flg, requests))
        # fmt: on
        return frames, onward

    def _correct_sums(self, token: OrfToken) -> OrfToken:
        """Reset the flow control totals of an idle, fully caught-up ring to this node's own contribution.

        A corrupt total would otherwise circulate forever. The fcc is corrected before the backlog, since a wrong fcc may be
        the reason that no node sends.
        """
        if token.fcc != self._sent_last:
            return token._replace(fcc=self._sent_last)
        if token.backlog != self.backlog_reported:
            return token._replace(backlog=self.backlog_reported)
        return token

    def _allowed(self, token: OrfToken, backlog: int, operational: bool) -> int:
        """Return how many frames flow control allows, given the window, ``max_messages`` and this node's backlog share."""
        config = self.config
        window_size = config.window_size
        # A corrupt total may be negative; treat it as zero.
        fcc = token.fcc if token.fcc < _HALF else 0
        others = (token.backlog - self.backlog_reported) & MASK
        if operational and not others:  # Not in recovery, which restarts if it loses the token.
            free = lone_sender_frames(config, fcc - self._sent_last)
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
        """Step A: return the requests left for the next node, and the frames to retransmit.

        Requests for released frames or for another ring are dropped, since they would occupy the list forever.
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
        """Step B: request the frames that have been missing for ``miss_count_const`` visits and so are not merely late."""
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
