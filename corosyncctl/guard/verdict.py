"""What the guard has to say about a command's steps, or about the loss of a node."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from corosyncctl.tool import Failed

NO_QUORUM: Final = "quorum"
OUTAGE: Final = "outage"
"""The ids of the obstacles that a command may avoid by waiting, or by taking its steps in another order."""


class Refused(Failed):
    """The guard objects."""


@dataclass(frozen=True)
class Obstacle:
    """Why a step would do harm. It travels in replies and bundles, so a new field needs a default."""

    id: str = ""
    """The rule that has found it."""
    reason: str = ""
    """A clause."""
    remedy: str = ""
    """Sentences. A command stands last in its line, without a full stop."""
    forceable: bool = False
    is_failure: bool = True
    """False if it is the administrator's choice, will pass by itself, or is reported by another finding."""

    @property
    def text(self) -> str:
        """The reason and the remedy, without the final full stop."""
        return f"{self.reason}. {self.remedy.removesuffix('.')}" if self.remedy else self.reason


@dataclass(frozen=True)
class NodeLoss:
    """What the loss of one node would do. It travels in replies and bundles, so a new field needs a default."""

    name: str
    id: int = 0
    """The node id; 0 for a Pacemaker Remote node."""
    obstacles: Sequence[Obstacle] = ()
    stranded: Sequence[str] = ()
    """The resources for which the scheduler would find no node, apart from the tied ones."""
    tied: Sequence[str] = ()
    """The resources that would stop, and are marked as allowed to."""
    unknown: str = ""
    """Why a question has no answer, as a clause."""
    moves: Mapping[str, Sequence[str]] = field(default_factory=dict)
    """The nodes on which each resource would be started or promoted."""
    is_planned: bool = True
    """False if the scheduler has failed, or has not finished."""

    @property
    def verdict(self) -> str:
        """One of "ready", "not ready" and "unknown". One obstacle decides, even if another question has no answer."""
        return "not ready" if self.obstacles else "unknown" if self.unknown else "ready"


@dataclass
class Verdict:
    """The guard's result."""

    obstacles: list[Obstacle] = field(default_factory=list)
    warnings: list[Obstacle] = field(default_factory=list)
    """Risks that need a further failure to do harm."""
    effects: list[str] = field(default_factory=list)
    """Sentences on what will move, and on the end state."""
    unknown: str = ""
    """Why a question about the loss of a node has no answer, as a clause."""
    stand_alone: bool = False
    """Whether the only remaining node needs two_node while the other one is removed."""

    def refuse(self, rule: str, reason: str, remedy: str = "", *, forceable: bool = False) -> None:
        """Add an obstacle."""
        self.obstacles.append(Obstacle(rule, reason, remedy, forceable))

    def predicts(self, rule: str) -> bool:
        """Return whether there is an obstacle with this id."""
        return any(each.id == rule for each in self.obstacles)

    def enforce(self, *, force: bool = False) -> None:
        """Raise Refused with the first obstacle that stands. One that ``force`` cannot override takes precedence."""
        for each in sorted(self.obstacles, key=lambda each: each.forceable):
            if not (force and each.forceable):
                raise Refused(each.text)

    def lines(self) -> list[str]:
        """Return what to print when the command proceeds, including the obstacles that were overridden."""
        return list(dict.fromkeys((*self.effects, *(f"Warning: {each.text}." for each in (*self.warnings, *self.obstacles)))))
