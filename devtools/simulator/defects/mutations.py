"""Looks up deliberate defects by name, whether they are in the ring, in knet or in the services."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from corosyncsim.cluster import Cluster
from corosyncsim.model.node import MakeCore
from devtools.simulator.defects import links, ring, services

NAMES: Final = (*ring.DEFECTS, *links.DEFECTS, *services.DEFECTS)
Mutant = tuple[str, int]
"""The name of a defect, and the node that has it."""
Changes = tuple[Callable[[MakeCore], MakeCore] | None, Callable[[Cluster], None]]
"""An optional wrapper for the core factory, and a function that modifies the cluster before it starts."""


def changes(mutant: Mutant | None) -> Changes:
    """Return the changes that inject a defect, or no-ops for None. Raises KeyError if the name is not in ``NAMES``."""
    if mutant is None:
        return None, lambda cluster: None
    name, node_id = mutant
    if name in ring.DEFECTS:
        return ring.DEFECTS[name].adapt(node_id), lambda cluster: None
    if name in links.DEFECTS:
        return None, links.installer(name, node_id)
    return None, services.DEFECTS[name].installer(node_id)


def needs_services(name: str) -> bool:
    """Return whether the defect is in the executive or an engine."""
    return name in services.DEFECTS


def needs_links(name: str) -> bool:
    """Return whether the defect is in knet."""
    return name in links.DEFECTS
