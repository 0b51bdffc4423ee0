"""Reports the packet loss that corosyncd has measured with its heartbeats, which may be too slight to disturb the ring."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from corosyncctl.cluster.snapshot import ObservedLink
from corosyncctl.diagnose.history.event import Event
from corosyncctl.diagnose.model.findings import Finding, Severity
from corosyncctl.diagnose.model.observations import Links, NodeObservations
from corosyncctl.tool import listed
from corosyncd.ping_loss import REPAIRED_SECONDS, REPORTED_SHARE

MOVE_SERVICES: Final = 'To have Pacemaker move services off such a port, see "Moving services off a bad port" in the manual.'
_AFTERMATH_SECONDS: Final = 20
"""Retransmits are logged in batches, so their last entry can follow the last lost ping."""
_CHECK: Final = "its cable, its switch port and its error counters (ip -s link), and whether the link is saturated"


def losing(links: Links) -> Links:
    """Return those of the links whose loss is worth reporting."""
    return [(node, link) for node, link in links if (link.loss or 0.0) >= REPORTED_SHARE]


def explains(seen: NodeObservations, peer: int, sign: Event) -> bool:
    """Return whether measured loss accounts for a logged outage or retransmits, which must not prolong its finding."""
    links = (link for node, link in seen.links if node.id == peer and sign.fields.get("link", link.number) == link.number)
    age = (seen.now - sign.time).total_seconds()
    return any(link.last_loss_seconds and link.last_loss_seconds <= age + _AFTERMATH_SECONDS for link in links)


def findings(seen: NodeObservations, lossy: Links) -> Iterator[Finding]:
    """Report these links, with one finding for each link number, because each has its own ports."""
    for number in sorted({link.number for _, link in lossy}):
        yield _finding(seen, number, [(node, link) for node, link in lossy if link.number == number])


def _was_clean(link: ObservedLink, age: int) -> bool:
    """Return whether a link is known to have lost nothing when another one lost a ping ``age`` seconds ago."""
    has_forgotten = 0 < (link.last_loss_seconds or 0) <= age + REPAIRED_SECONDS
    return not link.loss and not has_forgotten


def _finding(seen: NodeObservations, number: int, lossy: Links) -> Finding:
    """Name the port that the lossy links share.

    This node's port is cleared only if no other link has lost anything. The link to the next node in the ring gets the most
    pings, so the others are slower to show the same loss. After a repair, they also forget it at different times.
    """
    peers = listed(node.name for node, _ in lossy)
    share = max(link.loss or 0.0 for _, link in lossy)
    age = min(link.last_loss_seconds or 0 for _, link in lossy)
    summary = f"Packet loss on link {number} to {peers}: about {100 * share:.0f} % of the pings, most recently {age} s ago."
    measured = [link for node, link in seen.links if link.number == number and node.member and link.loss is not None]
    others = [link for link in measured if (link.loss or 0.0) < REPORTED_SHARE]
    if age > REPAIRED_SECONDS / 2:  # The other links may have forgotten a loss by now, so they neither clear a port nor blame it.
        step = f"The loss has stopped. Unless it returns, this warning ends in {max(REPAIRED_SECONDS - age, 1):.0f} s."
        return seen.finding("packet-loss", Severity.WARN, summary, step, links=lossy)
    if len(lossy) > max(len(others), 1):
        step = f"The lossy links share the port of {seen.name}, unless all nodes report this. Check {_CHECK}."
    elif others and all(_was_clean(link, age) for link in others):
        step = f"The other nodes are reached without loss, so check the port of {peers}: {_CHECK}."
    else:
        step = f"The fault may be at either port, that of {seen.name} or of {peers}. For each, check {_CHECK}."
    return seen.finding("packet-loss", Severity.WARN, summary, f"{step}\n{MOVE_SERVICES}", links=lossy)
