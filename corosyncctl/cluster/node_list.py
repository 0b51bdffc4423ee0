"""Reads settings and the nodelist from the map of a running corosyncd or Corosync. Source: cmap_keys(8)."""

import re
from itertools import count
from typing import NamedTuple

from coroipc.errors import CorosyncError, NotExist
from libcmap import Cmap, Plain

LINKS = range(8)


class ConfiguredNode(NamedTuple):
    """A nodelist entry. ``name`` is empty if none is configured."""

    id: int
    name: str
    addresses: dict[int, str]
    """The addresses as configured, by link number."""
    votes: int = 1


def setting(cmap: Cmap, key: str) -> Plain | None:
    """Return the value of a key, or None if it cannot be read."""
    try:
        return cmap.get(key)
    except CorosyncError:
        return None


def node_names(cmap: Cmap) -> dict[int, str]:
    """Return the configured names by node id. This needs a third as many requests as ``configured_nodes``.

    The scan stops at the first gap in the list, which exists only if an operator has deleted keys.
    """
    names: dict[int, str] = {}
    for place in count():
        node = setting(cmap, f"nodelist.node.{place}.nodeid")
        if not isinstance(node, int):
            return names
        names[node] = str(setting(cmap, f"nodelist.node.{place}.name") or "")
    return names


def node_list(cmap: Cmap) -> list[ConfiguredNode]:
    """Return the nodelist, assuming that all nodes have the same links.

    This needs about half as many requests as ``configured_nodes``.
    """

    def get(place: int, name: str) -> Plain | None:
        try:
            return cmap.get(f"nodelist.node.{place}.{name}")
        except NotExist:
            return None

    links = [link for link in LINKS if get(0, f"ring{link}_addr") is not None]
    found: list[ConfiguredNode] = []
    while isinstance(node := get(place := len(found), "nodeid"), int):
        addresses = {link: str(address) for link in links if (address := get(place, f"ring{link}_addr")) is not None}
        votes = get(place, "quorum_votes")
        found.append(ConfiguredNode(node, str(get(place, "name") or ""), addresses, votes if isinstance(votes, int) else 1))
    return sorted(found, key=lambda each: each.id)


def configured_nodes(cmap: Cmap) -> list[ConfiguredNode]:
    """Return the nodelist, sorted by node id. Raises CorosyncError."""
    keys = {key: value.value for key, value in cmap.items("nodelist.node.")}
    found = []
    for key, value in keys.items():
        if isinstance(value, int) and re.fullmatch(r"nodelist\.node\.\d+\.nodeid", key):
            prefix = key.removesuffix("nodeid")
            addresses = {link: str(keys[name]) for link in LINKS if (name := f"{prefix}ring{link}_addr") in keys}
            votes = keys.get(f"{prefix}quorum_votes", 1)
            found.append(ConfiguredNode(value, str(keys.get(f"{prefix}name", "")), addresses, int(votes)))
    return sorted(found, key=lambda node: node.id)
