"""The names of one node's links in the statistics map."""

from __future__ import annotations

import re
from typing import Final

KNET: Final = "stats.knet."
STATES_ONLY: Final = "\0states"
"""Alone, a prefix for ``request_statistics`` that asks only whether each link to any node is connected."""
_NODE: Final = re.compile(r"stats\.knet\.node([0-9]{1,10})\.")


def links_to(node_id: int) -> str:
    """Return the prefix of the links to a node."""
    return f"{KNET}node{node_id}."


def states_of_links_to(node_id: int) -> str:
    """Return a prefix for ``request_statistics`` that asks only for the state and MTU of each link to a node."""
    return links_to(node_id) + STATES_ONLY


def node_of(name: str) -> int | None:
    """Return the node whose links a key or prefix concerns, if it concerns only one."""
    found = _NODE.match(name)
    return int(found[1]) if found else None


def is_link_state(name: str) -> bool:
    """Return whether a key says if a link is connected."""
    return name.endswith(".connected") and name.startswith(KNET)
