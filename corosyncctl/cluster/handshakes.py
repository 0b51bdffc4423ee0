"""How far knet has come with a link. corosyncd publishes that; for Corosync it is derived by watching the link's counters."""

from __future__ import annotations

import time
from collections.abc import Sequence
from contextlib import suppress
from enum import StrEnum
from typing import Final

from coroipc.errors import TryAgain
from corosyncctl.cluster.snapshot import ObservedLink, Snapshot, take

LISTEN_SECONDS: Final = 5.0


class Handshake(StrEnum):
    """The states of a link."""

    SILENT = "silent"
    HEARD = "heard"
    """The peer's pings arrive. It is too early to tell whether it answers this node's."""
    UNANSWERED = "unanswered"
    ANSWERED = "answered"
    """The peer answers, and knet is counting its pongs."""
    NEW = "new"
    """The link has come up so recently that its other end may still be down, and the ring may still be forming."""
    ESTABLISHED = "established"


IN_PROGRESS: Final = (Handshake.HEARD, Handshake.ANSWERED, Handshake.NEW)
RECEIVING: Final = (Handshake.HEARD, Handshake.UNANSWERED, Handshake.ANSWERED)
"""The states of a link that is down although the peer's packets arrive."""


def listen(snapshot: Snapshot) -> Snapshot:
    """Watch briefly the links whose state is about to show, and return a new snapshot with their handshakes.

    knet pings four times per token timeout, and marks a link down after half the token timeout.
    """
    started, token = time.monotonic(), snapshot.token_timeout_seconds
    links = [link for node in snapshot.nodes for link in node.links]
    least = token / 3 if any(link.packets_received and link.handshake is None for link in links) else 0
    samples, latest = [snapshot], with_handshakes([snapshot], 0)
    while time.monotonic() - started < min(token if _is_undecided(latest) else least, LISTEN_SECONDS):
        time.sleep(min(token / 10, 0.5))
        with suppress(TryAgain):
            samples.append(take()._replace(stalled=snapshot.stalled, cpg_refused=snapshot.cpg_refused))
        latest = with_handshakes(samples, time.monotonic() - started)
    return latest


def is_sparse(link: ObservedLink) -> bool:
    """Return whether a link that is down has received far fewer packets than it has sent pings."""
    return 2 * (link.packets_received or 0) < (link.pings_sent or 0)


def _is_undecided(snapshot: Snapshot) -> bool:
    links = [link for node in snapshot.nodes for link in node.links]
    starting = any(link.handshake in IN_PROGRESS for link in links)
    # Under heavy loss, a few pings in a row look like a firewall until the next gap.
    may_pause = any(link.handshake == Handshake.UNANSWERED and is_sparse(link) for link in links)
    return starting or may_pause or any(node.reachable for node in snapshot.missing)


def with_handshakes(samples: Sequence[Snapshot], seconds: float) -> Snapshot:
    """Return the last of the snapshots that were taken over ``seconds``, with the handshakes that the daemon omits."""
    last = samples[-1]
    tables = [{(node.id, link.number): link for node in each.nodes for link in node.links} for each in samples]

    def completed(node: int, member: bool, link: ObservedLink) -> ObservedLink:
        history = [table[node, link.number] for table in tables if (node, link.number) in table]
        if link.handshake is not None or (member and link.connected):
            return link
        if not link.connected:
            return link._replace(handshake=_while_down(history))
        settled = seconds >= last.token_timeout_seconds and all(each.connected for each in history)
        return link._replace(handshake=Handshake.ESTABLISHED if settled else Handshake.NEW)

    nodes = (node._replace(links=tuple(completed(node.id, node.member, link) for link in node.links)) for node in last.nodes)
    return last._replace(nodes=tuple(nodes))


def _while_down(history: Sequence[ObservedLink]) -> Handshake | None:
    """Return None if nothing has arrived, since the peer's next ping may not have been due."""
    counted = [each for each in history if each.packets_received is not None]
    if not counted:
        return None
    first, last = counted[0], counted[-1]
    if (last.pongs_received or 0) > (first.pongs_received or 0):
        return Handshake.ANSWERED
    heard = next((each for each in counted if (each.packets_received or 0) > (first.packets_received or 0)), None)
    if heard is None:
        return None
    # The ping must have been sent before the previous sample, or its pong could still be on its way.
    return Handshake.UNANSWERED if (counted[-2].pings_sent or 0) > (heard.pings_sent or 0) else Handshake.HEARD
