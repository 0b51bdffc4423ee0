"""The steps in which a command describes itself to the guard. Nodes are given by id."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from enum import Enum, auto

from corosyncctl.cluster.prediction import Keys
from corosyncctl.guard.facts import Forecast
from corosyncctl.guard.verdict import NodeLoss
from corosyncctl.guard.vote_change import Plan


class How(Enum):
    """The ways in which a node stops."""

    STOP = auto()
    """Pacemaker stops first, and then the daemon."""
    RESTART = auto()
    """The same, and the node starts again before the next step."""
    LEAVE = auto()
    """The daemon shuts down. Pacemaker must have been stopped before."""
    REMOVE = auto()
    """The same, as part of a ``Reconfigure`` that accounts for its votes."""


@dataclass(frozen=True)
class Stop:
    """These nodes stop together."""

    nodes: Collection[int]
    how: How
    forecast: Forecast | None = None
    """None if none of them is online in Pacemaker."""
    maintenance: bool = False
    """Whether the command turns Pacemaker's maintenance mode on first."""
    allowed_outages: Collection[str] = ()


@dataclass(frozen=True)
class Lose:
    """A node fails without warning. ``status`` and ``doctor`` ask that about each node, and ``expel`` about its victim."""

    outlook: NodeLoss
    """The node, and what Pacemaker's fence devices and scheduler say of its loss."""
    ignores_quorum: bool = False
    """Whether Pacemaker acts without quorum."""


@dataclass(frozen=True)
class Start:
    """These nodes start together, with their services."""

    nodes: Collection[int]
    pacemaker: Collection[int] = ()
    """Those of them on which Pacemaker starts."""
    new_dlm: Collection[int] = ()
    """Those on which DLM starts although it has not been enabled."""


@dataclass(frozen=True)
class Reconfigure:
    """These nodes get new settings, which the running ones apply."""

    keys: Mapping[int, Keys]
    plan: Plan | None = None
    """The phases of a rollout; None if the command has seen only the local node."""
    keeps_sbd_rules: bool = False
    """Whether newly breaking a watchdog rule is an objection, instead of a warning."""
    changes_encryption: bool = False
    """Whether the ring switches to another key, cipher or hash."""


@dataclass(frozen=True)
class Expect:
    """The expected votes are set."""

    votes: int


@dataclass(frozen=True)
class Continue:
    """Nothing changes: the cluster is judged as it is."""


Step = Stop | Lose | Start | Reconfigure | Expect | Continue
