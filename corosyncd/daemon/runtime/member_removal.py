"""Excludes running members that a reload has removed from the nodelist.

corosyncd nodes wait one token timeout, so that all have read the file, and then re-form the ring without a stall. An upstream
node only stops talking to the removed member, and asks for it in its joins until the timers declare it failed. Rejecting
those joins would evict that node too. So unless every remaining member has reported this reload, do as upstream does.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from typing import Final

from corosyncd.icmap.config_map import ConfigMap
from corosyncd.icmap.runtime_keys import RELOAD_REPORTS
from corosyncd.totem.ring import Ring
from corosyncd.transport.protocol import Transport

CHECKS_PER_TOKEN_TIMEOUT: Final = 2
"""A node that reads its file slowly delays the token, and thus the reports, by up to half the timeout."""
PATIENCE: Final = 3
"""Token plus consensus timeouts after which a removed member is excluded in any case."""


async def remove_members(ring: Ring, transport: Transport, keys: ConfigMap, listed: Mapping[int, str]) -> None:
    """Restrict the transport and the ring to the ``listed`` nodes, each at the right moment."""
    step = ring.config.token / CHECKS_PER_TOKEN_TIMEOUT
    for count in range(1, int(PATIENCE * (ring.config.token + ring.config.consensus) / step)):
        await asyncio.sleep(step)
        remaining = [node for node in ring.members if node in listed]
        if len(remaining) == len(ring.members):
            break
        if not all(keys.get(f"{RELOAD_REPORTS}{node}.status") for node in remaining):
            transport.set_members(listed)
        elif count >= CHECKS_PER_TOKEN_TIMEOUT:
            break
    transport.set_members(listed)
    ring.set_nodes(listed, asyncio.get_running_loop().time())
