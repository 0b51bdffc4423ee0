"""Warnings about ring problems, naming the node, the likely cause and the remedy.

Each warning is throttled to one per subject per minute; the messages are in ``corosyncd.log.catalog.totem``. Isolated events,
such as a duplicate or a retransmitted frame, are only counted. Many from one node in a short time cause a warning.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Collection, Iterable
from dataclasses import dataclass, field
from math import inf
from typing import Final

from corosyncd.totem.effects import EffectQueue
from corosyncd.totem.messages.sort_queue import SortQueue
from corosyncd.totem.sequence import precedes
from corosyncd.totem.wire import MAXIMUM_NODES, Reason, RetransmitRequest, originator

PERIOD: Final = 10.0
"""Length in seconds of the period over which events are counted, per kind and node, against the thresholds below."""
LATE_FRAMES: Final = 20
REPEATED_FRAMES: Final = 1000
JOINS: Final = 2000
"""Warning threshold for joins. A gathering node sends twenty per second, plus one for each change of its sets."""
UNREADABLE: Final = 10
TOKEN_LOSSES: Final = 3
TOKEN_LOSS_PERIOD: Final = 600.0
MAXIMUM_LACKING: Final = 1024
"""Number of missing frames tracked; further ones are ignored."""
MAXIMUM_TALLIES: Final = 256
RETRANSMIT_NOTICE_INTERVAL: Final = 1.0
"""Minimum seconds between ``Retransmit List`` log lines; a lossy network would otherwise produce thousands."""
SAMPLE_INTERVAL: Final = 0.01
"""Seconds between samples of the frames that arrived without a retransmit request."""

_UNREADABLE_TEXTS: Final = {
    Reason.MAGIC: "not Totem frames. Another program sends to this port, or a node of the cluster uses knet or encryption",
    Reason.SHORT_HEADER: "too short for Totem frames. Another program sends to this port, or a node of the cluster uses knet",
    Reason.VERSION: "Totem frames of a different protocol version. A node runs an incompatible release of Corosync",
    Reason.TYPE: "Totem frames of an unknown type. A node runs a newer release of Corosync",
}


@dataclass(slots=True, eq=False)
class Diagnostics:
    """Counts events that indicate trouble on the ring, and warns of them."""

    _node_id: int
    _effects: EffectQueue
    _tallies: OrderedDict[tuple[str, int], list[float]] = field(default_factory=OrderedDict)
    lacking: dict[int, float] = field(default_factory=dict)
    """Sequence numbers that this node has requested, with the time of the first request. Usually empty."""
    _late: dict[int, list[int]] = field(default_factory=dict)
    """Sizes of the frames that needed a retransmit, by originator."""
    _on_time: dict[int, int] = field(default_factory=dict)
    """Size of the largest sampled frame that needed no retransmit, by originator."""
    _sampled_at: float = 0.0
    _listed_at: float = -inf
    may_blame_mtu: bool = True
    until: float = 0.0
    """``visited`` must be called on every token visit until this time."""
    _lost_with: tuple[int, ...] = ()

    def _count_event(self, kind: str, node: int, threshold: int, period: float, now: float) -> float | None:
        """Count an event. If the count reaches ``threshold`` within ``period``, reset it and return the elapsed seconds."""
        tally = self._tallies.get((kind, node))
        if tally is None or now - tally[0] > period:
            while len(self._tallies) >= MAXIMUM_TALLIES:
                self._tallies.popitem(last=False)
            tally = self._tallies[kind, node] = [now, 0.0]
        tally[1] += 1
        if tally[1] < threshold:
            return None
        del self._tallies[kind, node]
        return now - tally[0]

    # Warnings about lost frames

    def visited(self, missing: tuple[RetransmitRequest, ...], queue: SortQueue, timeout: float, now: float) -> None:
        """Follow the frames that the token requests after a visit."""
        if missing:
            self.lacks([request.seq for request in missing if request.seq not in queue.frames], now)
        self.check(queue, timeout, now)
        if missing and now - self._listed_at >= RETRANSMIT_NOTICE_INTERVAL:
            self._listed_at = now
            self._effects.logger.notice("retransmit_list", frames="".join(f"{request.seq:x} " for request in missing))

    def lacks(self, seqs: Iterable[int], now: float) -> None:
        """Record that this node has requested retransmits of these frames."""
        self.until = now + PERIOD
        lacking = self.lacking
        for seq in seqs:
            if len(lacking) < MAXIMUM_LACKING:
                lacking.setdefault(seq, now)

    def check(self, queue: SortQueue, timeout: float, now: float) -> None:
        """Count late frames by originator, and warn of frames that have been missing for ``timeout`` seconds."""
        lacking, frames = self.lacking, queue.frames
        if now - self._sampled_at >= SAMPLE_INTERVAL:
            self._sampled_at = now
            for seq, frame in frames.items():
                if seq not in lacking:
                    node = originator(frame)
                    if node not in self._on_time and len(self._on_time) >= MAXIMUM_NODES:
                        continue
                    self._on_time[node] = max(self._on_time.get(node, 0), len(frame))
        for seq in [seq for seq in lacking if seq in frames or not precedes(queue.aru, seq)]:
            del lacking[seq]
            late = frames.get(seq)
            if late is not None:
                self._came_late(originator(late), len(late), now)
        if lacking and now - min(lacking.values()) > timeout:
            self._effects.logger.throttled(now).warning(
                "frames_missing",
                node=self._node_id,
                frames=len(lacking),
                seconds=timeout,
                largest_received=max(self._on_time.values(), default=0),
                mtu_suspected=self.may_blame_mtu,
            )

    def _came_late(self, node: int, size: int, now: float) -> None:
        if node not in self._late and len(self._late) >= MAXIMUM_NODES:
            return
        sizes = self._late.setdefault(node, [])
        sizes.append(size)
        period = self._count_event("late", node, LATE_FRAMES, PERIOD, now)
        if period is None:
            del sizes[:-LATE_FRAMES]
            return
        on_time, smallest = self._on_time.get(node, 0), min(sizes)
        sizes.clear()
        self._effects.logger.throttled(now, node).warning(
            "frames_retransmitted",
            node=node,
            local_node=self._node_id,
            frames=LATE_FRAMES,
            seconds=period,
            smallest_lost=smallest,
            largest_received=on_time,
            mtu_suspected=self.may_blame_mtu and 0 < on_time < smallest,
        )

    def failed_to_receive(self, node: int, now: float) -> None:
        """Report a node that receives the token but not the multicast frames."""
        self._effects.logger.throttled(now, node).error("failed_to_receive", node=node, local=node == self._node_id)

    def repeated(self, node: int, now: float) -> None:
        """Count a frame that is a duplicate or far outside the window."""
        period = self._count_event("repeated", node, REPEATED_FRAMES, PERIOD, now)
        if period is not None:
            self._effects.logger.throttled(now, node).warning("frame_flood", node=node, frames=REPEATED_FRAMES, seconds=period)

    def joined(self, node: int, now: float) -> None:
        """Count a received join."""
        period = self._count_event("join", node, JOINS, PERIOD, now)
        if period is not None:
            self._effects.logger.throttled(now, node).warning("join_flood", node=node, joins=JOINS, seconds=period)

    def unreadable(self, reason: Reason, now: float) -> None:
        """Count a datagram that is not a valid Totem frame."""
        period = self._count_event(reason, 0, UNREADABLE, PERIOD, now)
        text = _UNREADABLE_TEXTS.get(reason)
        if period is not None and text is not None:
            self._effects.logger.throttled(now, reason).warning(
                "datagrams_invalid", datagrams=UNREADABLE, seconds=period, reason=text
            )

    # Warnings about implausible sequence numbers

    def missing_everywhere(self, first: int, last: int, sender: int, seconds: float, now: float) -> None:
        """Warn that the ring is re-formed because frames ``first`` to ``last`` reach none of the members that request them."""
        self._effects.logger.throttled(now).warning("ring_not_delivering", node=sender, first=first, last=last, seconds=seconds)

    def forged(self, frame: bytes, now: float) -> None:
        """Report a frame whose sequence number was never assigned, or is shared with a different frame."""
        self._effects.logger.throttled(now).error("frame_forged", node=originator(frame))

    def blocked(self, holder: int, sender: int, seconds: float, now: float) -> None:
        """Warn that no node can send.

        The cause is that node ``holder`` lacks frames or, if ``holder`` is 0, that the token's flow control totals are wrong.
        """
        self._effects.logger.throttled(now).warning(
            "ring_stalled", node=holder or sender, not_receiving=bool(holder), seconds=seconds
        )

    def implausible_sequence(self, node: int, sequence: int, known: int, now: float) -> None:
        """Warn of a join with an implausibly high ring sequence number."""
        self._effects.logger.throttled(now, node).warning(
            "ring_sequence_implausible", node=node, sequence=sequence, highest=known
        )

    # Warnings about rings that fail to form or are unstable

    def no_ring(self, gathers: int, silent: Collection[int], heard: Collection[int], now: float) -> None:
        """Warn that gathers repeatedly form no ring, naming the nodes that did not agree and which of them can be heard."""
        deaf, mute = sorted(set(silent) & set(heard)), sorted(set(silent) - set(heard))
        self._effects.logger.throttled(now).warning("continuous_gather", attempts=gathers, silent=mute, disagreeing=deaf)

    def token_lost(self, members: tuple[int, ...]) -> None:
        """Record the members of an operational ring that has lost its token."""
        self._lost_with = members

    def recovery_failed(self, members: tuple[int, ...], now: float) -> None:
        """Count a token loss in RECOVERY. Warn if it repeats, since no membership change shows it to the operator."""
        period = self._count_event("recovery", 0, TOKEN_LOSSES, TOKEN_LOSS_PERIOD, now)
        if period is not None:
            self._effects.logger.throttled(now).warning(
                "recovery_failed_repeatedly", losses=TOKEN_LOSSES, seconds=period, nodes=members
            )

    def installed(self, members: tuple[int, ...], now: float) -> None:
        """Reset for a new ring. Warn of a slow node if the token is repeatedly lost although no member has failed."""
        self.lacking.clear()
        self._late.clear()
        self._on_time.clear()
        self._tallies.pop(("recovery", 0), None)
        lost_with, self._lost_with = self._lost_with, ()
        if len(members) > 1 and lost_with and set(lost_with) <= set(members):
            period = self._count_event("token", 0, TOKEN_LOSSES, TOKEN_LOSS_PERIOD, now)
            if period is not None:
                self._effects.logger.throttled(now).warning(
                    "token_lost_repeatedly", losses=TOKEN_LOSSES, seconds=period, nodes=members
                )
