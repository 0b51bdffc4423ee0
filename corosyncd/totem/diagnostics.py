"""Warnings about trouble on the ring: what happens, at which node, why, and what to do next.

Every warning of the ring, and of the driver that runs it, passes through ``Diagnostics.warn``: one line a subject and minute,
with the number of those left out. Single events (a frame that comes twice, one that is asked for again) are only counted here,
and become a warning when there are many of one node in a short while.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Collection, Iterable
from dataclasses import dataclass, field
from typing import Final

from corosyncd.log.rate_limit import RateLimit
from corosyncd.totem.effects import EffectQueue
from corosyncd.totem.ordering import SortQueue
from corosyncd.totem.sequence import precedes
from corosyncd.totem.wire import MAXIMUM_NODES, Reason, originator

INTERVAL: Final = 60.0
"""Seconds between two warnings on one subject."""
SPELL: Final = 10.0
"""Seconds in which so many events of one kind and node are worth a warning:"""
LATE_FRAMES: Final = 20
REPEATED_FRAMES: Final = 1000
JOINS: Final = 2000
"""A node that gathers sends twenty a second, and one more each time that its sets change."""
UNREADABLE: Final = 10
TOKEN_LOSSES: Final = 3
TOKEN_LOSS_SPELL: Final = 600.0
MAXIMUM_LACKING: Final = 1024
"""Missing frames that are followed; further ones are ignored."""
MAXIMUM_TALLIES: Final = 256
LOOK_INTERVAL: Final = 0.01
"""Seconds between two samples of the frames that came without a request."""

_UNREADABLE_TEXTS: Final = {
    Reason.MAGIC: "no Totem frames. Another program sends to this port, or a node of the cluster uses knet or encryption",
    Reason.SHORT_HEADER: "too short for Totem frames. Another program sends to this port, or a node of the cluster uses knet",
    Reason.VERSION: "Totem frames of another version of the protocol. A node runs an incompatible release of Corosync",
    Reason.TYPE: "Totem frames of an unknown type. A node runs a newer release of Corosync",
}


@dataclass(slots=True, eq=False)
class Diagnostics:
    """Counts events that indicate trouble on the ring, and warns of them."""

    _node_id: int
    _effects: EffectQueue
    _limit: RateLimit = field(default_factory=lambda: RateLimit(burst=1, interval=INTERVAL))
    _tallies: OrderedDict[tuple[str, int], list[float]] = field(default_factory=OrderedDict)
    lacking: dict[int, float] = field(default_factory=dict)
    """Frames that this node asks for, and since when; empty nearly always."""
    _late: dict[int, list[int]] = field(default_factory=dict)
    """Originator to the sizes of its frames that came only when asked for."""
    _on_time: dict[int, int] = field(default_factory=dict)
    """Originator to the largest frame that came by itself, among those seen beside the late ones."""
    _looked_at: float = 0.0
    until: float = 0.0
    """Until when ``check`` must be called on each visit."""
    _lost_with: tuple[int, ...] = ()

    def warn(self, subject: str, text: str, now: float, level: str = "warning") -> None:
        """One warning, if this subject had none for a while."""
        left_out = self._limit.admit(subject, now)
        if left_out is not None:
            more = f" ({left_out} more such warnings since the last one.)" if left_out else ""
            self._effects.notice(level, text + more)

    def _many(self, kind: str, node: int, threshold: int, spell: float, now: float) -> float | None:
        """Count an event: the seconds of the spell in which it is the ``threshold``-th, then the count begins anew."""
        tally = self._tallies.get((kind, node))
        if tally is None or now - tally[0] > spell:
            while len(self._tallies) >= MAXIMUM_TALLIES:
                self._tallies.popitem(last=False)
            tally = self._tallies[kind, node] = [now, 0.0]
        tally[1] += 1
        if tally[1] < threshold:
            return None
        del self._tallies[kind, node]
        return now - tally[0]

    # Frames that are lost on the way

    def lacks(self, seqs: Iterable[int], now: float) -> None:
        """This node asks for frames that others have."""
        self.until = now + SPELL
        lacking = self.lacking
        for seq in seqs:
            if len(lacking) < MAXIMUM_LACKING:
                lacking.setdefault(seq, now)

    def check(self, queue: SortQueue, patience: float, now: float) -> None:
        """Count late frames by originator, and warn of frames that have been missing for ``patience`` seconds."""
        lacking, frames = self.lacking, queue.frames
        if now - self._looked_at >= LOOK_INTERVAL:
            self._looked_at = now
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
        if lacking and now - min(lacking.values()) > patience:
            self.warn(
                "frames that never come",
                f"Node {self._node_id} (this one) has asked for {len(lacking)} frames for {patience:.1f} s in vain, although the "
                f"token comes. {_mtu_advice(max(self._on_time.values(), default=0))}",
                now,
            )

    def _came_late(self, node: int, size: int, now: float) -> None:
        if node not in self._late and len(self._late) >= MAXIMUM_NODES:
            return
        sizes = self._late.setdefault(node, [])
        sizes.append(size)
        spell = self._many("late", node, LATE_FRAMES, SPELL, now)
        if spell is None:
            del sizes[:-LATE_FRAMES]
            return
        on_time, smallest = self._on_time.get(node, 0), min(sizes)
        sizes.clear()
        late = f"{LATE_FRAMES} frames of node {node} in {spell:.1f} s"
        text = f"{late} reached node {self._node_id} (this one) only when asked for again. "
        if 0 < on_time < smallest:
            text += f"All of them had {smallest} bytes and more. {_mtu_advice(on_time)}"
        else:
            text += (
                "Frames are lost between the two: look for errors and drops on the interfaces of both hosts (ip -s link), for "
                "overflowing receive buffers here (nstat UdpRcvbufErrors, net.core.rmem_max), and for a busy host or switch. "
                "If the network is sound, lower totem.window_size."
            )
        self.warn(f"late {node}", text, now)

    def failed_to_receive(self, node: int, now: float) -> None:
        """A node has failed to receive: it gets the token, but not the frames."""
        what = "FAILED TO RECEIVE: " if node == self._node_id else ""
        text = (
            f"{what}node {node} gets the token, but for a long time no frames, and leaves the ring. Check that large "
            f"datagrams and multicasts reach node {node}: a firewall, the path MTU (ping -M do -s 1472 to its address), its "
            "receive buffers."
        )
        self.warn(f"failed to receive {node}", text, now, "error")

    def repeated(self, node: int, now: float) -> None:
        """A frame came that was here already, or is far outside the window."""
        spell = self._many("repeated", node, REPEATED_FRAMES, SPELL, now)
        if spell is not None:
            text = (
                f"Node {node} floods the ring: {REPEATED_FRAMES} of its frames in {spell:.1f} s came twice. A network that "
                "loops, or Corosync's known fault of sending everything several times once its interface was down and up: "
                f"restart node {node}."
            )
            self.warn(f"repeated {node}", text, now)

    def joined(self, node: int, now: float) -> None:
        """A join came."""
        spell = self._many("join", node, JOINS, SPELL, now)
        if spell is not None:
            text = (
                f"Node {node} floods the ring: {JOINS} joins in {spell:.1f} s. Nodes that do not agree who has failed answer "
                f"each other without end: see in the log of node {node} whom it does not hear; restarting it ends the dispute."
            )
            self.warn(f"joins {node}", text, now)

    def unreadable(self, reason: Reason, now: float) -> None:
        """A datagram is no frame that this node understands."""
        spell = self._many(reason, 0, UNREADABLE, SPELL, now)
        text = _UNREADABLE_TEXTS.get(reason)
        if spell is not None and text is not None:
            advice = "find the sender with: tcpdump -n udp port <mcastport>"
            self.warn(f"unreadable {reason}", f"{UNREADABLE} datagrams in {spell:.1f} s were {text}: {advice}.", now)

    # Numbers that cannot be true

    def missing_everywhere(self, first: int, last: int, sender: int, seconds: float, now: float) -> None:
        """Frames that the token announces reach no member that asks for them: the ring is formed anew."""
        text = (
            f"The ring delivers nothing: frame {first:x} is missing here and at others, although the token announces frames up "
            f"to {last:x} and has gone round for {seconds:.1f} s. The ring is formed anew. {_forged('token', sender)} If nobody "
            "does, the frame's sender gets no large datagrams through: compare the path MTU with totem.netmtu."
        )
        self.warn("missing everywhere", text, now)

    def forged(self, frame: bytes, now: float) -> None:
        """A frame is here whose number no token holder has given out, or two different frames have one number."""
        text = (
            "A frame came that no member can have sent. The ring is formed anew, without requests to stop nodes or change votes "
            f"that may have come with it. {_forged('frame', originator(frame))} Only encryption (transport knet, crypto_cipher "
            "and crypto_hash) keeps forged messages out."
        )
        self.warn("forged frame", text, now, "error")

    def blocked(self, holder: int, sender: int, seconds: float, now: float) -> None:
        """The token circulates, but nobody may send: ``holder`` lacks frames or, if it is 0, the token's sums are false."""
        reason = (
            f"node {holder} does not receive the frames that others send it again, and is left out. Check that large datagrams "
            f"and multicasts reach node {holder}."
            if holder
            else f"its numbers keep members from sending. {_forged('token', sender)}"
        )
        text = f"The ring stands still although messages wait: the token has gone round for {seconds:.1f} s, but {reason}"
        self.warn("blocked", text, now)

    def doubted_sequence(self, node: int, sequence: int, known: int, now: float) -> None:
        """A join has a ring number that is too high to be true."""
        text = (
            f"A join of node {node} has ring number {sequence:x}, although the highest so far is {known:x}: it is not believed "
            f"unless node {node} insists on it. {_forged('join', node)}"
        )
        self.warn(f"ring number {node}", text, now)

    # Rings that do not form or do not last

    def no_ring(self, gathers: int, silent: Collection[int], heard: Collection[int], now: float) -> None:
        """Warn of gathers that repeatedly form no ring: name the nodes that did not agree, and which of them are heard."""
        deaf, mute = sorted(set(silent) & set(heard)), sorted(set(silent) - set(heard))
        details = ""
        if mute:
            details += f" Nothing is heard of {_nodes(mute)}: check that it runs, and the firewall and the cable on the way here."
        if deaf:
            names = _nodes(deaf).capitalize()
            details += f" {names} is heard but does not agree: check that datagrams from here reach it, and its log."
        text = (
            "Totem is unable to form a cluster because of an operating system or network fault (reason: continuous gather). "
            "The most common cause of this message is that the local firewall is configured improperly: "
            f"{gathers} attempts in a row have failed.{details}"
        )
        self.warn("no ring", text, now)

    def token_lost(self, members: tuple[int, ...]) -> None:
        """The token of a ring that worked is lost."""
        self._lost_with = members

    def installed(self, members: tuple[int, ...], now: float) -> None:
        """A ring was installed. If no member is missing, the token was lost although all live: warn of a slow node."""
        self.lacking.clear()
        self._late.clear()
        self._on_time.clear()
        lost_with, self._lost_with = self._lost_with, ()
        if len(members) > 1 and lost_with and set(lost_with) <= set(members):
            spell = self._many("token", 0, TOKEN_LOSSES, TOKEN_LOSS_SPELL, now)
            if spell is not None:
                text = (
                    f"The token was lost {TOKEN_LOSSES} times in {spell:.0f} s although no member was gone ({_nodes(members)}): "
                    "one of them is not scheduled in time, or the network loses the token. Look for pauses in their logs; "
                    "give the slow one the processor, or raise totem.token on all."
                )
                self.warn("token", text, now)


def _mtu_advice(passed: int) -> str:
    largest = f"The largest frame that came by itself had {passed} bytes. " if passed else ""
    return (
        f"{largest}Short frames pass and long ones do not: the path MTU is smaller than totem.netmtu. Find it with "
        "ping -M do -s 1472 between the nodes, then repair the interface's or switch's MTU, or lower totem.netmtu on all nodes."
    )


def _forged(frame: str, sender: int) -> str:
    return (
        f"The {frame} came in the name of node {sender}. If that node did not send it, another machine forges its address: "
        "find it with tcpdump -e, and keep others out of the ring's network."
    )


def _nodes(nodes: Collection[int]) -> str:
    return f"node{'s' if len(nodes) > 1 else ''} {', '.join(map(str, nodes))}"
