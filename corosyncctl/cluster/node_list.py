"""The configuration in force, as the map of either daemon has it: single settings, and the nodes. Source: cmap_keys(8)."""

import re
from itertools import count
from typing import NamedTuple

from coroipc.errors import CorosyncError, NotExist
from libcmap import Cmap, Plain

LINKS = range(8)


class ConfiguredNode(NamedTuple):
    """A node of the node list. ``name`` is empty where the configuration gives none."""

    id: int
    name: str
    addresses: dict[int, str]
    """By link, as the configuration has them."""
    votes: int = 1


def setting(cmap: Cmap, key: str) -> Plain | None:
    """The value of a key; None where the daemon does not tell it."""
    try:
        return cmap.get(key)
    except CorosyncError:
        return None


def node_names(cmap: Cmap) -> dict[int, str]:
    """The configured names by node id, in a third of the requests that ``configured_nodes`` takes.

    It ends at a gap, which only an operator makes who deletes keys.
    """
    names: dict[int, str] = {}
    for place in count():
        node = setting(cmap, f"nodelist.node.{place}.nodeid")
        if not isinstance(node, int):
            return names
        names[node] = str(setting(cmap, f"nodelist.node.{place}.name") or "")
    return names


def node_list(cmap: Cmap) -> list[ConfiguredNode]:
    """As ``configured_nodes``, in little more than half the requests. It relies on all nodes having the same links."""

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
    """The node list, by node id. Raises CorosyncError."""
    keys = {key: value.value for key, value in cmap.items("nodelist.node.")}
    found = []
    for key, value in keys.items():
        if isinstance(value, int) and re.fullmatch(r"nodelist\.node\.\d+\.nodeid", key):
            prefix = key.removesuffix("nodeid")
            addresses = {link: str(keys[name]) for link in LINKS if (name := f"{prefix}ring{link}_addr") in keys}
            votes = keys.get(f"{prefix}quorum_votes", 1)
            found.append(ConfiguredNode(value, str(keys.get(f"{prefix}name", "")), addresses, int(votes)))
    return sorted(found, key=lambda node: node.id)
