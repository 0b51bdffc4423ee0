"""The names of one node's links in the statistics map."""

from __future__ import annotations

import re
from typing import Final

_NODE: Final = re.compile(r"stats\.knet\.node([0-9]{1,10})\.")


def links_to(node_id: int) -> str:
    """Return the prefix of the links to a node."""
    return f"stats.knet.node{node_id}."


def node_of(name: str) -> int | None:
    """Return the node whose links a key or prefix concerns, if it concerns only one."""
    found = _NODE.match(name)
    return int(found[1]) if found else None
