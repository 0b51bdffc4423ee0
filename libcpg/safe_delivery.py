"""corosyncd's additions to the cpg IPC protocol for safe delivery. Corosync ignores the flag that enables them."""

from typing import Final, NamedTuple

from coroipc.layouts import RESPONSE, U32, Buffer, layout, message
from libcpg.messages import Addresses, GroupName, Response

SAFE_DELIVERY_FLAG: Final = 1 << 16
"""Set in ``JoinRequest.flags`` by clients that understand this module's messages."""
TRANSITIONAL_EVENT: Final = 1000
"""Chosen far above Corosync's event ids to avoid collisions."""


def asks_for_safe_delivery(flags: int) -> bool:
    """Return whether join flags request safe delivery. All upper 16 bits must match, since C clients can pass arbitrary flags."""
    return flags & 0xFFFF0000 == SAFE_DELIVERY_FLAG


@message(RESPONSE, Response.JOIN, "cpg_join")
class SafeJoinResponse(NamedTuple):
    """The reply to a join with ``SAFE_DELIVERY_FLAG``. Other daemons reply with the header alone."""

    flags: U32 = SAFE_DELIVERY_FLAG


def offers_safe_delivery(response: Buffer) -> bool:
    """Return whether a join reply comes from a daemon that implements safe delivery."""
    joined = layout(SafeJoinResponse)
    return len(response) >= joined.size and bool(joined.decode(response).flags & SAFE_DELIVERY_FLAG)


@message(RESPONSE, TRANSITIONAL_EVENT, "cpg_dispatch")
class TransitionalConfiguration(NamedTuple):
    """The ring changed before every node was known to have the safe message that follows.

    Only the nodes of ``members`` are guaranteed to have it. Other members of the group may or may not deliver it.
    """

    group: GroupName
    members: Addresses
