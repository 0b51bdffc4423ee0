"""Reception of multicast frames in each protocol state.

Source: Amir et al. 1995, section 5.2 and figures 3 to 6; docs/protocol/totem.md §3.7.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from corosyncd.totem.events import GatherReason, RingId
from corosyncd.totem.messages.sort_queue import WINDOW
from corosyncd.totem.sequence import MASK, precedes
from corosyncd.totem.srp.gather import enter_gather, foreign
from corosyncd.totem.srp.state import RingState, State
from corosyncd.totem.wire import (
    ENCAPSULATED,
    HEADER,
    MAXIMUM_FRAME_SIZE,
    MCAST,
    SIGNATURES,
    FrameType,
    MalformedFrame,
    Reason,
)

_ORDINARY_FRAME: Final = next(signature for signature, known in SIGNATURES.items() if known == (FrameType.MCAST, False))
_PLACE: Final[tuple[Callable[[bytes], tuple[int, int, int, int, int]], ...]] = tuple(
    MCAST.partial("encapsulated", "system_from", "seq", "ring_representative", "ring_sequence", swapped=swapped).unpack_from
    for swapped in (False, True)
)


def take_train(state: RingState, train: bytes, segment: int) -> int:
    """Queue the leading in-order frames of a batch of datagrams, usually all of them; return the offset of the rest."""
    queue = state.queue
    if (
        state.memb_state is not State.OPERATIONAL
        or queue.aru != queue.high_seq
        or not MCAST.size <= segment <= MAXIMUM_FRAME_SIZE
    ):
        return 0
    frames: list[bytes] = []
    senders, unpack = queue.senders, _PLACE[False]
    representative, sequence = queue.ring_id
    seq, last = (queue.aru + 1) & MASK, (queue.released + WINDOW) & MASK
    start, limit = 0, len(train) - MCAST.size
    while start <= limit and seq != last:
        frame = train[start : start + segment]
        encapsulated, node, place, its_representative, its_sequence = unpack(frame)
        ordinary = frame.startswith(_ORDINARY_FRAME) and encapsulated != ENCAPSULATED
        if not (
            ordinary and place == seq and node in senders and its_representative == representative and its_sequence == sequence
        ):
            break
        frames.append(frame)
        seq = (seq + 1) & MASK
        start += segment
    state.statistics.mcast_rx += len(frames)
    queue.append(frames, queue.high_seq)
    return start


def mcast_operational(state: RingState, frame: bytes, swapped: bool, now: float) -> None:
    """Insert a frame of the installed ring into the sort queue. A foreign frame starts a merge."""
    state.statistics.mcast_rx += 1
    size = len(frame)
    if size < MCAST.size or size > MAXIMUM_FRAME_SIZE:
        raise MalformedFrame(Reason.SHORT_FRAME if size < MCAST.size else Reason.LONG_FRAME)
    encapsulated, node, seq, representative, sequence = _PLACE[swapped](frame)
    queue = state.queue
    if not queue.is_of(representative, sequence):
        foreign(state, node, RingId(representative, sequence), GatherReason.FOREIGN_MCAST_OPERATIONAL, now)
    elif encapsulated == ENCAPSULATED:
        state.statistics.drop(Reason.NOT_RECOVERING)
    elif node not in queue.senders:
        _drop_originator(state, node, seq, frame, now)
    elif not queue.insert(seq, frame):
        _drop_duplicate(state, node, seq, frame, now)


def _drop_duplicate(state: RingState, node: int, seq: int, frame: bytes, now: float) -> None:
    state.statistics.drop(Reason.DUPLICATE_OR_OUTSIDE_WINDOW)
    kept = state.queue.frames.get(seq)
    if kept is not None and not precedes(state.ordering.last_seq, seq):
        return  # Another member may have requested it, and retransmits go to every member.
    state.diagnostics.repeated(node, now)
    if kept is not None and kept[HEADER.size :] != frame[HEADER.size :]:
        reform_after_forgery(state, frame, now)


def _drop_originator(state: RingState, node: int, seq: int, frame: bytes, now: float) -> None:
    """Drop a frame that originated at a non-member, or a peer's retransmit of one of this node's own frames."""
    own = node == state.node_id
    state.statistics.drop(Reason.DUPLICATE_OR_OUTSIDE_WINDOW if own else Reason.ORIGINATOR)
    if own and seq in state.queue.frames:
        state.traffic.peer_retransmitted(len(frame), now)
    elif own and precedes(state.queue.released, seq):
        state.diagnostics.forged(frame, now)


def mcast_gather(state: RingState, frame: bytes, swapped: bool, now: float) -> None:
    """Accept frames of the old ring in GATHER, until a commit token reports this node's state."""
    state.statistics.mcast_rx += 1
    encapsulated, node, seq, ring = _place(frame, swapped)
    if ring != state.ring_id:
        foreign(state, node, ring, GatherReason.FOREIGN_MCAST_GATHER, now)
    elif ring != state.queue.ring_id or encapsulated == ENCAPSULATED:
        state.statistics.drop(Reason.NOT_OPERATIONAL)
    elif node not in state.queue.senders:
        _drop_originator(state, node, seq, frame, now)
    elif not state.queue.insert(seq, frame):
        state.statistics.drop(Reason.NOT_OPERATIONAL)


def mcast_commit(state: RingState, frame: bytes, swapped: bool, now: float) -> None:
    """Drop a frame in COMMIT, where neither the old nor the new ring accepts any."""
    state.statistics.mcast_rx += 1
    _, _, _, ring = _place(frame, swapped)
    _drop_mcast(state, ring)


def mcast_recovery(state: RingState, frame: bytes, swapped: bool, now: float) -> None:
    """Accept only encapsulated frames in RECOVERY. Upstream also adds ordinary frames to its old queue (§8, item 6)."""
    state.statistics.mcast_rx += 1
    encapsulated, node, seq, ring = _place(frame, swapped)
    recovery = state.recovery
    if recovery is None or ring != state.ring_id or encapsulated != ENCAPSULATED:
        _drop_mcast(state, ring)
    elif node not in recovery.queue.senders:
        state.statistics.drop(Reason.ORIGINATOR)
    elif not recovery.accept(seq, frame):
        state.statistics.drop(Reason.DUPLICATE_OR_OUTSIDE_WINDOW)


def _drop_mcast(state: RingState, ring: RingId) -> None:
    if ring == state.ring_id:
        state.statistics.drop(Reason.NOT_OPERATIONAL)
    else:
        state.statistics.rx_msg_dropped += 1
        state.statistics.drop(Reason.FOREIGN_MCAST)


def _place(frame: bytes, swapped: bool) -> tuple[int, int, int, RingId]:
    if len(frame) < MCAST.size:
        raise MalformedFrame(Reason.SHORT_FRAME)
    encapsulated, node, seq, representative, sequence = _PLACE[swapped](frame)
    return encapsulated, node, seq, RingId(representative, sequence)


def reform_after_forgery(state: RingState, frame: bytes, now: float) -> None:
    """Re-form the ring, so that recovery gives all members the same order whether or not they received the forged frame."""
    state.diagnostics.forged(frame, now)
    enter_gather(state, GatherReason.FORGED_FRAME, now)
