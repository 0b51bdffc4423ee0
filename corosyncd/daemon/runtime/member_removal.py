"""Excludes running members that a reload has removed from the nodelist.

All remaining nodes must do so at about the same time, or they interpret each other's joins as a nodelist mismatch. corosyncd
nodes therefore time the removal from the last reload report, which they all see at the same point, and then re-form the ring
without a stall. An upstream node sends no report: it just stops sending to the removed member, and lists it in its joins until
the timers declare it failed. In a mixed ring this node does the same.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from typing import Final

from corosyncd.icmap.config_map import ConfigMap
from corosyncd.icmap.runtime_keys import RELOAD_REPORTS
from corosyncd.icmap.values import text_of
from corosyncd.totem.ring import Ring, State
from corosyncd.transport.protocol import Transport

POLL_SECONDS: Final = 0.05
DEADLINE_FACTOR: Final = 3
"""The deadline for excluding a removed member, as a multiple of the token plus consensus timeouts."""


async def remove_members(ring: Ring, transport: Transport, keys: ConfigMap, listed: Mapping[int, str]) -> None:
    """Restrict the transport and the ring to the ``listed`` nodes, in step with the other members."""
    clock, token = asyncio.get_running_loop().time, ring.config.token
    started = unfinished_at = clock()
    deadline = started + DEADLINE_FACTOR * (token + ring.config.consensus)
    silenced = False
    # The extra token timeout allows for tools that copy the file and reload node by node.
    while clock() < min(unfinished_at + token, deadline) and not set(ring.members) <= listed.keys():
        await asyncio.sleep(POLL_SECONDS)
        reports = {text_of(keys.get(f"{RELOAD_REPORTS}{node}.status")) for node in ring.members if node in listed}
        if reports & {"", "reading"}:
            unfinished_at = clock()
        if "" in reports and not silenced and (clock() > started + token or ring.state is not State.OPERATIONAL):
            silenced = True
            transport.set_members(listed)
    transport.set_members(listed)
    ring.set_nodes(listed, clock())
