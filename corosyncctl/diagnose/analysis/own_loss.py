"""Recognises a node that is alone because its own port loses most packets.

The daemon reports that itself, but needs replies to its pings, and at 85 % loss only one ping in 44 is answered. So after a
restart, as by a fence, it knows nothing for minutes, and each peer looks as if it were down or behind a firewall.
The peers' own pings tell the difference. A firewall passes all of them or none, whereas a bad port passes a few.

The counters cover the daemon's whole run, so a peer that started late has sent few pings too. Its pings now arrive without a gap.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from corosyncctl.cluster.handshakes import Handshake, is_sparse
from corosyncctl.cluster.snapshot import ObservedLink
from corosyncctl.diagnose.history.event import Event, members_changed
from corosyncctl.diagnose.model.findings import Finding, Severity
from corosyncctl.diagnose.model.observations import NodeObservations
from corosyncctl.tool import listed

_CAUSES: Final = ("heavy packet loss at this node's port", "loss elsewhere on the path", "another daemon has run only briefly")


def reported(seen: NodeObservations) -> bool:
    """Return whether the daemon itself says that it is losing packets."""
    return any(node.id == seen.view.node and node.quarantine and node.quarantine.is_lossy for node in seen.view.nodes)


def suspected(seen: NodeObservations) -> Iterator[Finding]:
    """Report a node that lost contact, has restarted, and now hears its peers far less often than it pings them."""
    heard = [(node, link) for node, link in seen.links if link.packets_received]
    if any(link.connected for _, link in seen.links):
        return
    if any(is_sparse(link) and _has_gaps(link) for _, link in heard) and (earlier := _loss_before_restart(seen)):
        peers = listed(dict.fromkeys(node.name for node, _ in heard))
        summary = f"{seen.name} (this node) is losing packets: too few arrive from {peers} to bring a link up."
        step = f"Check the cable, switch port and error counters (ip -s link) of {seen.name} first, then those of {peers}."
        found = seen.finding("node-unstable", Severity.WARN, summary, step, [earlier], nodes=(seen.view.node,))
        yield found.uncertain(seen.over_ssh(otherwise=f"ping, from {seen.name} to its gateway"), *_CAUSES)


def _has_gaps(link: ObservedLink) -> bool:
    """Return whether the peer's pings, or its replies, have arrived and stopped again."""
    return link.handshake == Handshake.SILENT or (link.handshake == Handshake.UNANSWERED and bool(link.pongs_received))


def _loss_before_restart(seen: NodeObservations) -> Event | None:
    """Return the entry with which an earlier run lost contact, unless a peer has joined since.

    An entry of the present run does not count: a peer that is off soon has sent fewer pings than it was sent.
    """
    here, is_earlier = seen.view.node, False
    for event in reversed(seen.history.get(here, [])):
        if members_changed(event)[0] - {here}:
            return None
        if is_earlier and event.name in ("token_lost", "local_node_lossy", "local_node_quarantined"):
            return event
        is_earlier |= event.kind == "start"
    return None
