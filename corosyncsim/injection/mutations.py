"""Deliberate defects by name, those of the ring, of the links below it and of what is above: what they change in a cluster."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from corosyncsim.cluster import Cluster
from corosyncsim.injection import defects as ring
from corosyncsim.injection import link_defects as links
from corosyncsim.model.node import MakeCore
from corosyncsim.services import defects as above

NAMES: Final = (*ring.DEFECTS, *links.DEFECTS, *above.DEFECTS)
Mutant = tuple[str, int]
"""The name of a defect, and the node that has it."""
Changes = tuple[Callable[[MakeCore], MakeCore] | None, Callable[[Cluster], None]]
"""What is done to the cores of a cluster, and to the cluster before anything runs."""


def changes(mutant: Mutant | None) -> Changes:
    """What the defect changes, nothing without one; raises KeyError for a name that is none of ``NAMES``."""
    if mutant is None:
        return None, lambda cluster: None
    name, node_id = mutant
    if name in ring.DEFECTS:
        return ring.DEFECTS[name].adapt(node_id), lambda cluster: None
    if name in links.DEFECTS:
        return None, links.spoil(name, node_id)
    return None, above.DEFECTS[name].spoil(node_id)


def needs_services(name: str) -> bool:
    """Whether the defect is in what stands on the ring."""
    return name in above.DEFECTS


def needs_links(name: str) -> bool:
    """Whether the defect is in knet."""
    return name in links.DEFECTS
