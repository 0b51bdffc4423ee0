"""Reads a node's quarantine entry from the statistics map, and describes it in the same words for all commands."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, NamedTuple

from coroipc.errors import NotExist
from corosyncctl.tool import counted, printable
from libcmap import Cmap

HELD_COUNT: Final = "stats.totem.quarantined"
"""A statistics key that exists only if the daemon supports quarantine."""
_ENTRIES: Final = "stats.totem.quarantine."
UNSTABLE_FAULTS: Final = 2
_CAUSES: Final = {
    "departed": ("it left without notice (a crash or an outage)", "Check its log, its power and its network."),
    "unresponsive": (
        "the token was lost because of it (an outage, a pause or heavy packet loss)",
        "Check its network and its load with corosyncctl doctor there.",
    ),
    "stalled": (
        "it stalled the ring (frames to or from it were lost)",
        "Check its MTU and its log; run corosyncctl doctor there.",
    ),
    "unreachable": (
        "it and {peer} cannot reach each other",
        "Check firewall rules, VLANs and switch ports between these two, that neither loses packets, "
        "and that each has the other in its nodelist.",
    ),
    "silent": ("it transmits but never responds", "Check its firewall for incoming traffic."),
    "lossy": (
        "it loses too many packets",
        "Check its cable, its switch port and the error counters (ip -s link), and whether the link is saturated.",
    ),
}
"""The reason and the remedy for each cause."""
_OTHER_CAUSE: Final = ("it disrupted the ring ({cause})", "Check its log.")
_RETRIED: Final = ("unreachable", "silent")
"""The causes for which ``Quarantine.left`` is the time until a readmission attempt, which may fail."""


def reason(cause: str, peer: str) -> str:
    """Describe a cause as a clause about the node. ``peer`` is the name of the node that it cannot reach."""
    return _CAUSES.get(cause, _OTHER_CAUSE)[0].format(cause=cause, peer=peer)


class Quarantine(NamedTuple):
    """The local daemon's record of a node that has disrupted the ring. Times are in seconds."""

    state: str
    """``held`` if the node is kept out of the ring, or ``watched`` if it is admitted but had a recent fault."""
    cause: str
    peer: int = 0
    """The id of the peer that the node cannot reach, if that is the cause."""
    faults: int = 0
    hold: int = 0
    """How long the node must pass the health check (heartbeats and full-size packets) before it is readmitted."""
    healthy: int = 0
    """How long the node has been passing the health check."""
    left: int = 0
    """The time until readmission if the node keeps passing, or until the next readmission attempt."""
    passing: bool = False

    @property
    def held(self) -> bool:
        """Whether the node is kept out of the ring."""
        return self.state == "held"

    @property
    def is_carried(self) -> bool:
        """Whether the node is losing packets now, and is not known to be quarantined."""
        return not self.held and self.cause == "lossy" and not self.faults

    @property
    def is_lossy(self) -> bool:
        """Whether the node is losing packets now."""
        return self.is_carried or (self.held and self.cause == "lossy")

    @property
    def is_problem(self) -> bool:
        """Whether the node is held or unstable. A single fault, such as a reboot after fencing, is routine."""
        return self.held or self.is_carried or self.faults >= UNSTABLE_FAULTS

    def headline(self, name: str) -> str:
        """Return the node's state as a clause, such as ``node3 is quarantined``."""
        if self.held:
            return f"{name} is quarantined"
        if self.is_carried:
            return f"{name} is losing packets"
        faults = counted(self.faults, "recent fault")
        return f"{name} is unstable ({faults})" if self.is_problem else f"{name} is admitted ({faults})"

    def why(self, name: str, name_of: Callable[[int], str]) -> str:
        """Return the node's state and its cause as a sentence."""
        because = reason(self.cause, name_of(self.peer))
        if self.is_carried:
            return f"{self.headline(name)}."
        if not self.held:
            return f"{self.headline(name)}; last cause: {because}."
        faults = f" after {self.faults} recent faults" if self.faults > 1 else ""
        return f"{self.headline(name)}{faults}: {because}."

    def until(self) -> str:
        """Return a sentence that states when a quarantined node will be readmitted."""
        if not self.passing:
            when = f"{self.hold} s after" if self.hold else "as soon as"
            return f"It fails the health check, and returns {when} it is repaired."
        if not self.left:
            return "It passes the health check, and is about to return."
        if self.cause in _RETRIED:
            return f"The next attempt to readmit it is in {self.left} s."
        return f"It passes the health check, and returns in {self.left} s if it stays healthy."

    def advice(self, node: int) -> str:
        """Return the recommended action, in complete sentences."""
        remedy = _CAUSES.get(self.cause, _OTHER_CAUSE)[1]
        if self.is_carried:  # A node cannot tell loss at its own port from loss everywhere.
            return f"{remedy} If the other nodes report the same of themselves, check the switch instead, and stop no node."
        return f"{remedy} To readmit it now: {release_command(node)}" if self.held else remedy


def release_command(node: int) -> str:
    """Return the command that readmits a quarantined node."""
    return f"corosyncctl quarantine release {node}"


def nodes_with_entries(statistics: Cmap) -> set[int]:
    """Return the nodes that ``read`` would find. Asking for a missing key would cost the daemon a copy of all statistics."""
    return {int(entry.key.split(".")[3]) for entry in statistics.iterate(_ENTRIES)}


def read(statistics: Cmap, node: int) -> Quarantine | None:
    """Return a node's entry, or None if it has none or the entry expires meanwhile. Raises CorosyncError."""
    prefix = f"{_ENTRIES}{node}."
    try:
        state, cause = (printable(str(statistics.get(prefix + name))) for name in ("state", "cause"))
        peer, faults, hold, healthy, left, passing = (int(statistics.get(prefix + name)) for name in Quarantine._fields[2:])
    except NotExist:
        return None
    return Quarantine(state, cause, peer, faults, hold, healthy, left, bool(passing))
