"""The counters, hidden in the commit token, that show what all members of a new ring support.

Each corosyncd member changes them once, in the token's first rotation. Corosync ignores them, so a count is complete only if
every member has that capability.

================  ================  =======  ==========================================================================
Capability        Field             Change   Why the field is free
================  ================  =======  ==========================================================================
``corosyncd``     ``retrans_flg``   +1       Corosync forwards it unchanged.
``early_gather``  ``encapsulated``  +1       The same. The byte wraps from 255 to 1.
``quarantine``    ``token_seq``     -65,536  Corosync only increments it.
``lossy``         ``token_seq``     +1       It passes for an extra hop.
================  ================  =======  ==========================================================================
"""

from __future__ import annotations

from typing import Final, NamedTuple

from corosyncd.totem.config import TotemConfig
from corosyncd.totem.sequence import MASK
from corosyncd.totem.wire import CommitToken

QUARANTINE_COUNT: Final = 1 << 16


class Capabilities(NamedTuple):
    """What one node, or every member of a ring, takes part in."""

    corosyncd: bool
    """Safe delivery and the recovery from stalls, which need only the same implementation."""
    early_gather: bool
    quarantine: bool
    lossy: bool
    """Measuring, carrying and quarantining lossy nodes."""


def own(config: TotemConfig) -> Capabilities:
    """Return what a node with these settings takes part in."""
    lossy = config.quarantine and config.stall_recovery and config.adaptive_retransmit
    return Capabilities(True, config.early_gather_wait, config.quarantine, lossy)


def count(mine: Capabilities, token: CommitToken) -> CommitToken:
    """Return the commit token with this node counted."""
    return token._replace(
        retrans_flg=(token.retrans_flg + 1) & MASK,
        encapsulated=token.encapsulated % 255 + 1 if mine.early_gather else token.encapsulated,
        token_seq=(token.token_seq - QUARANTINE_COUNT * mine.quarantine + mine.lossy) & MASK,
    )


def shared(token: CommitToken, node_id: int) -> Capabilities:
    """Return what all members take part in, given the commit token as ``node_id`` has received it in the second rotation."""
    members = len(token.addresses)
    hops = members + token.addresses.index(node_id)
    return Capabilities(
        corosyncd=token.retrans_flg == members,
        early_gather=token.encapsulated == (members - 1) % 255 + 1,
        quarantine=(token.token_seq + QUARANTINE_COUNT * members) & MASK < QUARANTINE_COUNT,
        lossy=token.token_seq % QUARANTINE_COUNT == hops + members,
    )
