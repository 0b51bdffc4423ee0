"""Recognises a host that has a node's name but not the cluster's configuration, as after a reinstallation.

Such a host has no file, or a package's example. Debian starts its example as a quorate cluster of one, with the node id 1. That
is no partition of this cluster, and its file is no candidate for the right one.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from shlex import quote
from typing import Final, NamedTuple

from corosyncctl.cluster.snapshot import Snapshot

NO_FILE: Final = "has no configuration"
EXAMPLE: Final = "has only a package's example configuration"
REJOIN: Final = "run corosyncctl node add NAME=ADDRESS on a node that has the cluster's configuration"
"""The way back, as seen from the host itself, which knows neither its cluster nor its place in it."""
_LOOPBACK: Final = "127.0.0.1"
_OUR_EXAMPLE: Final = ("example", 3, frozenset({"192.0.2.11", "192.0.2.12", "192.0.2.13"}))
"""The outline of etc/corosync.yaml.example."""


class Outline(NamedTuple):
    """What tells one cluster from another."""

    name: str
    nodes: int
    addresses: frozenset[str]

    @classmethod
    def of_snapshot(cls, view: Snapshot) -> Outline:
        """Describe the cluster of a running daemon."""
        return cls(view.cluster, len(view.nodes), frozenset(link.address for node in view.nodes for link in node.links))

    @classmethod
    def of_settings(cls, settings: Mapping[str, str]) -> Outline:
        """Describe the cluster in a file, given its flattened keys."""
        keys = [found for key in settings if (found := re.fullmatch(r"(nodelist\.node\..+)\.ring\d_addr", key))]
        addresses = frozenset(settings[key[0]] for key in keys)
        return cls(settings.get("totem.cluster_name", ""), len({key[1] for key in keys}), addresses)

    @property
    def is_example(self) -> bool:
        """Whether this is a distribution's example of one node, or ours."""
        return (self.nodes == 1 and self.addresses == {_LOOPBACK}) or (self.name, self.nodes, self.addresses) == _OUR_EXAMPLE

    def lacks(self, cluster: Outline) -> str:
        """Describe an example or a separate cluster of one that stands in for ``cluster``, as a predicate; otherwise "".

        The two sides of a split brain have the same name, even if one of them has removed the other from its nodelist.
        """
        if cluster.is_example or cluster.nodes < 2:
            return ""
        if self.is_example and (self.name != cluster.name or self.addresses.isdisjoint(cluster.addresses)):
            return EXAMPLE
        return f"is configured as a separate cluster, '{self.name}'" if self.nodes == 1 and self.name != cluster.name else ""

    def is_foreign_to(self, cluster: Outline) -> bool:
        """Return whether a daemon with this outline belongs to another cluster, even if it has the expected node id."""
        return bool(self.lacks(cluster)) or (self.name != cluster.name and self.addresses.isdisjoint(cluster.addresses))


class Unconfigured(NamedTuple):
    """A host without the cluster's configuration."""

    predicate: str
    """What it has instead, such as NO_FILE."""
    may_run: bool = False
    """Whether a daemon may be running there."""
    has_tool: bool = True
    """Whether corosyncctl is installed."""
    needs_force: bool = False
    """Whether ``node add`` replaces its file only with ``--force``."""

    def problem(self, name: str) -> str:
        """Return the sentence that describes the host."""
        return f"{name} {self.predicate}, as after a reinstallation."

    def advice(self, name: str, addresses: Sequence[str]) -> str:
        """Return the steps that make the host a node again, one on each line."""
        node = quote(f"{name}={','.join(addresses) or 'ADDRESS'}")
        steps = []
        if not self.has_tool:
            steps.append(f"On {name}, install corosyncd, or the portable corosyncctl beside Corosync.")
        if self.may_run:
            steps.append(f"On {name}, run: systemctl stop pacemaker corosync")
        where = "Then run here" if steps else "Run here"
        force = " --force" if self.needs_force else ""
        return "\n".join([*steps, f"{where}: corosyncctl node add {node}{force}"])
