"""What the guard knows about a cluster. The dataclasses travel in the agent's replies, so a new field needs a default."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Final, NamedTuple

from corosyncctl.cluster.prediction import Keys
from corosyncctl.cluster.snapshot import Snapshot

_RENAMING_VERSION: Final = (3, 0, 2)


@dataclass(frozen=True)
class Role:
    """The nodes on which a resource is started or promoted. A promoted instance counts in both roles."""

    resource: str
    promoted: bool
    nodes: Sequence[str]
    parents: Sequence[str] = ()
    """The clone, bundle and group that contain the resource, outermost first."""
    may_stop: bool = False
    """Whether the resource, or anything that contains it, is marked as allowed to be down while its node is."""

    @property
    def label(self) -> str:
        """The name in messages, which also identifies the role."""
        return f"{self.resource} (promoted)" if self.promoted else self.resource

    def is_among(self, names: Collection[str]) -> bool:
        """Return whether the resource, or anything that contains it, has one of these names."""
        return any(name in names for name in (self.resource, *self.parents))


@dataclass(frozen=True)
class Failure:
    """A failed action of a resource."""

    resource: str
    node: str
    text: str
    """The action, its time and its result."""


@dataclass(frozen=True)
class PacemakerNode:
    """A cluster node in Pacemaker's configuration."""

    name: str
    online: bool = False
    unclean: bool = False
    """Whether the node has failed, and has not been fenced."""
    maintenance: bool = False
    resources: int = 0
    """The number of active resources."""
    permanent: Mapping[str, str] = field(default_factory=dict)
    transient: Mapping[str, str] = field(default_factory=dict)
    """The node attributes that are lost when Pacemaker stops there."""
    fences: int = 0
    """The number of completed and pending fences of this node in the fencer's history."""
    directories: Sequence[str] = ()
    """The mount points of its active resources."""
    standby: bool = False


@dataclass(frozen=True)
class Pacemaker:
    """The cluster as one node's Pacemaker sees it."""

    nodes: Mapping[int, PacemakerNode]
    dc: str = ""
    """The name of the designated controller; empty during an election."""
    idle: bool = False
    maintenance: bool = False
    properties: Mapping[str, str] = field(default_factory=dict)
    remote_nodes: Sequence[str] = ()
    """The Pacemaker Remote and guest nodes that are online."""
    dlm_resources: Sequence[str] = ()
    """The active resources that run dlm_controld."""
    remembered: Sequence[int] = ()
    """The ids in the controller's cache or in the CIB's status, from which a removed node can be written back."""
    roles: Sequence[Role] = ()
    """Every resource that is meant to run, even if it runs nowhere. Fence devices are omitted."""
    failures: Sequence[Failure] = ()
    guests: Mapping[str, str] = field(default_factory=dict)
    """The node that hosts each guest node or bundle replica."""
    watchdog_nodes: Sequence[str] = ()
    """The nodes, in lower case, to which a fence_watchdog device limits self-fencing; empty if all nodes do it."""
    cache_unknown: bool = False
    """Whether the controller did not list its cache, so that ``remembered`` may be incomplete."""

    def exempts_from_watchdog(self, name: str) -> bool:
        """Return whether a fence_watchdog device omits this node, so that Pacemaker never assumes that it has reset itself."""
        return bool(self.watchdog_nodes) and name.lower() not in self.watchdog_nodes


@dataclass(frozen=True)
class Forecast:
    """What Pacemaker's scheduler would do if some nodes stopped."""

    before: Sequence[Role] = ()
    after: Sequence[Role] = ()
    blocked: Sequence[str] = ()
    """The nodes whose shutdown would never finish."""
    left_running: Sequence[str] = ()
    """The resources that would still be active on the stopped nodes."""
    error: str = ""
    """Why there is no forecast."""


@dataclass(frozen=True)
class Sbd:
    """A node's sbd, which is running or will start with the daemon."""

    running: bool = True
    diskless: bool = True
    """Whether the watchdog is fed only while the cluster is healthy: there is no disk, or sbd cannot rely on its disks."""
    timeout: int | None = None
    """The configured watchdog timeout in seconds; None if it could not be read."""
    outdated: bool = False
    """Whether the configuration has been edited since sbd started, so that ``timeout`` may not be in force."""
    msgwait: int | None = None
    name: str | None = None
    """The name by which its file has it look for its node, in Pacemaker and on its disks; None if that is not known."""
    name_may_be_new: bool = False
    """Whether that name is not the host's, and may have been put into the file since sbd started."""
    unit_edited: bool = False
    """Whether its systemd unit could give it another name."""


@dataclass(frozen=True)
class Dlm:
    """The kernel's DLM on a node that runs dlm_controld."""

    lockspaces: Sequence[str] = ()
    mounts: Sequence[Sequence[str]] = ()
    """The mount points of each cluster file system."""
    sctp: bool = False


@dataclass(frozen=True)
class Dependents:
    """The software on a node that acts on the daemon's membership and quorum."""

    pacemaker: Pacemaker | None = None
    """None unless Pacemaker is responding."""
    stored_properties: Mapping[str, str] | None = None
    """The cluster properties in the CIB file of a Pacemaker that is not responding."""
    sbd: Sbd | None = None
    dlm: Dlm | None = None
    dlm_fences_at_start: bool = False
    """Whether DLM's own service is enabled, and fences the nodes that it has not seen."""
    proxmox_ha: bool = False
    """Whether Proxmox VE's HA manager has armed the watchdog."""
    pacemaker_silent: bool = False
    """Whether Pacemaker is running, but its tools are missing, fail or time out."""

    @property
    def runs_pacemaker(self) -> bool:
        """Whether Pacemaker is running, even if it does not respond."""
        return self.pacemaker is not None or self.pacemaker_silent

    @property
    def any_running(self) -> bool:
        """Whether a loss of quorum would stop a service or reset the host."""
        return bool(self.runs_pacemaker or self.dlm or self.proxmox_ha or (self.sbd and self.sbd.running))

    @property
    def properties(self) -> Mapping[str, str] | None:
        """Pacemaker's cluster properties; None if the CIB was not read."""
        return self.pacemaker.properties if self.pacemaker else self.stored_properties

    def property_name(self, name: str) -> str:
        """Return this CIB's name for a property.

        Pacemaker 3.0.2 has renamed stonith-* and fence-* to fencing-*, and prefers the new name. Earlier versions ignore it.
        The designated controller, whose version the CIB records, is the oldest.
        """
        known, renamed = self.properties or {}, re.sub(r"^(stonith|fence)-", "fencing-", name)
        version = tuple(int(part) for part in re.findall(r"\d+", known.get("dc-version", ""))[:3])
        if version and version < _RENAMING_VERSION:
            return name
        if renamed in known:
            return renamed
        if name not in known and (version or any(other.startswith("fencing-") for other in known)):
            return renamed
        return name

    def cluster_property(self, name: str) -> str | None:
        """Return a property of Pacemaker: "" if it is unset, and None if the CIB was not read."""
        return None if self.properties is None else self.properties.get(self.property_name(name), "")

    def is_on(self, name: str) -> bool:
        """Return whether a property that defaults to true is known to be on."""
        value = self.cluster_property(name)
        return value is not None and value.lower() not in ("false", "no", "n", "off", "0")


class Node(NamedTuple):
    """A node that a command has inspected, or assumes to be set up like the local one."""

    name: str
    running: bool
    view: Snapshot | None
    """None if the daemon is stopped, or was not asked."""
    keys: Keys
    """The quorum settings and timers in force or, on a stopped node, in its file."""
    dependents: Dependents
    hung: bool = False
    has_blank_cib: bool = False
    """Whether its CIB has neither a resource nor a second node, like the one that Debian's package leaves."""

    @property
    def is_new(self) -> bool:
        """Whether the node has no CIB that a cluster has used."""
        return self.dependents.properties is None or self.has_blank_cib


Nodes = Mapping[int, Node]
"""The nodes by id."""


def assumed_alike(view: Snapshot, keys: Keys, known: Mapping[int, Dependents]) -> Nodes:
    """Return a node's partition. A member that is not ``known`` is taken to be like the first that is, apart from its name."""
    usual = next(iter(known.values()))
    usual = replace(usual, sbd=usual.sbd and replace(usual.sbd, name=None, name_may_be_new=False))
    present = (node for node in view.nodes if node.member or node.id == view.node)
    return {it.id: Node(it.name, True, view if it.id == view.node else None, keys, known.get(it.id, usual)) for it in present}
