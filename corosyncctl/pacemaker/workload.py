"""What Pacemaker runs, and what it cannot run. The dataclasses travel in replies and bundles, so a new field needs a default."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from corosyncctl.guard.facts import Dependents
from corosyncctl.guard.verdict import NodeLoss

NO_PACEMAKER: Final = "pacemaker-offline"
"""The id of the obstacle that the only other place for a resource is a member whose Pacemaker is not running."""
NO_FENCE: Final = "no-fence"
"""The id of the obstacle that the other nodes cannot fence the lost one."""


@dataclass(frozen=True)
class UncleanNode:
    """A node that Pacemaker has lost and not yet fenced. It may still run resources."""

    name: str
    id: int = 0
    """The node id; 0 for a Pacemaker Remote node."""
    blocked: bool = False
    """Whether its fence keeps failing or is no longer attempted, although this partition may fence it."""
    failures: int = 0
    """The number of failed attempts since the node was lost."""
    reason: str = ""
    """Why the last attempt failed, or why there was none; empty if Pacemaker does not say."""
    resources: Sequence[str] = ()
    """The resources that were last seen on this node and run on no other."""


@dataclass(frozen=True)
class Outage:
    """A resource that is enabled and runs nowhere, or is promoted nowhere, while Pacemaker has recorded a fault."""

    resource: str
    promoted: bool = False
    failures: Sequence[str] = ()
    """Its failed actions."""
    bans: Sequence[str] = ()
    """The ids of the location constraints that ban it from a node."""
    needs_fence_device: bool = False
    """Whether fencing is enabled without a device, as in a new cluster. Pacemaker then starts nothing."""
    faults: Sequence[str] = ()
    """What else is broken in the cluster, as clauses. None of it need be the cause."""
    standby: Sequence[str] = ()
    """The nodes that are in standby."""

    @property
    def label(self) -> str:
        """The name in messages."""
        return f"{self.resource} (promoted)" if self.promoted else self.resource


@dataclass(frozen=True)
class Failover:
    """Pacemaker's part in the loss of each node that is online in it."""

    losses: Sequence[NodeLoss] = ()
    ignores_quorum: bool = False
    unknown: str = ""
    """Why ``losses`` is empty, as a clause."""
    dependents: Dependents | None = None
    """The guard's facts about the node that was asked; None if 4.0.0 has asked it."""


@dataclass(frozen=True)
class Workload:
    """Pacemaker's resources, as one node sees them. Fence devices are omitted."""

    running: Mapping[str, Sequence[str]] = field(default_factory=dict)
    """The nodes of each resource that runs. A promoted one has a second entry, such as ``db (promoted)``."""
    stopped: Sequence[str] = ()
    """The resources that run nowhere, whether or not that is intended."""
    unclean: Sequence[UncleanNode] = ()
    outages: Sequence[Outage] = ()
    maintenance: bool = False
    unknown: str = ""
    """Why the other fields are empty, as a clause."""
    failover: Failover | None = None
    """None if the resources are unknown, or were read by 3.0.0 or earlier."""

    @property
    def down(self) -> list[str]:
        """The resources that should run and do not: those with an outage, and those that wait for a fence."""
        return [*(outage.label for outage in self.outages), *(label for node in self.unclean for label in node.resources)]

    @property
    def is_blocked(self) -> bool:
        """Whether a failover waits for a fence that will not succeed by itself."""
        return any(node.blocked for node in self.unclean)
