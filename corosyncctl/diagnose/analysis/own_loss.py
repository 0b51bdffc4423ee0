"""Recognises a node that is alone because its own port loses most packets.

The daemon reports that itself, but needs replies to its pings, and at 85 % loss only one ping in 44 is answered. So after a
restart, as by a fence, it knows nothing for minutes, and each peer looks as if it were down or behind a firewall.
The peers' own pings tell the difference. A firewall passes all of them or none, whereas a bad port passes a few.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from corosyncctl.cluster.handshakes import IN_PROGRESS
from corosyncctl.diagnose.history.event import Event, members_changed
from corosyncctl.diagnose.model.case import Vantage
from corosyncctl.diagnose.model.findings import Finding, Severity
from corosyncctl.tool import listed

_CAUSES: Final = ("heavy packet loss at this node's port", "loss elsewhere on the path", "another daemon has run only briefly")


def reported(seen: Vantage) -> bool:
    """Return whether the daemon itself says that it is losing packets."""
    return any(node.id == seen.view.node and node.quarantine and node.quarantine.is_lossy for node in seen.view.nodes)


def suspected(seen: Vantage) -> Iterator[Finding]:
    """Report a node that lost contact, has restarted, and now hears its peers far less often than it pings them."""
    heard = [(node, link) for node, link in seen.links if link.packets_received]
    if any(link.connected for _, link in seen.links) or all(link.handshake in IN_PROGRESS for _, link in heard):
        return
    is_sparse = any(2 * (link.packets_received or 0) < (link.pings_sent or 0) for _, link in heard)
    if is_sparse and (earlier := _loss_before_restart(seen)):
        peers = listed(dict.fromkeys(node.name for node, _ in heard))
        summary = f"{seen.name} (this node) is losing packets: too few arrive from {peers} to bring a link up."
        step = f"Check the cable, switch port and error counters (ip -s link) of {seen.name} first, then those of {peers}."
        found = seen.finding("node-unstable", Severity.WARN, summary, step, [earlier], nodes=(seen.view.node,))
        yield found.uncertain(seen.over_ssh(otherwise=f"ping, from {seen.name} to its gateway"), *_CAUSES)


def _loss_before_restart(seen: Vantage) -> Event | None:
    """Return the entry with which an earlier run lost contact, unless a peer has joined since.

    Without one, the peers may simply have started later than this node, and sent fewer pings for that reason.
    """
    here = seen.view.node
    for each in reversed(seen.history.get(here, [])):
        if members_changed(each)[0] - {here}:
            return None
        if each.name in ("token_lost", "local_node_lossy", "local_node_quarantined"):
            return each
    return None
