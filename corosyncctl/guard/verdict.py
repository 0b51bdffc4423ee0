"""What the guard has to say about a command's steps."""

from __future__ import annotations

from dataclasses import dataclass, field
from enum import Enum, auto
from typing import NamedTuple

from corosyncctl.tool import Failed


class Refused(Failed):
    """The guard objects."""


class Harm(Enum):
    """The kinds of objection that a command may avoid by waiting, or by taking its steps in another order."""

    QUORUM = auto()
    OUTAGE = auto()
    OTHER = auto()


class Objection(NamedTuple):
    """Why a step must not be taken, followed by the remedy."""

    text: str
    forceable: bool = False
    harm: Harm = Harm.OTHER


@dataclass
class Verdict:
    """The guard's result."""

    objections: list[Objection] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    """Risks that need a further failure to do harm."""
    effects: list[str] = field(default_factory=list)
    """Sentences on what will move, and on the end state."""
    stand_alone: bool = False
    """Whether the only remaining node needs two_node while the other one is removed."""

    def refuse(self, text: str, *, forceable: bool = False, harm: Harm = Harm.OTHER) -> None:
        """Add an objection."""
        self.objections.append(Objection(text, forceable, harm))

    def predicts(self, harm: Harm) -> bool:
        """Return whether there is an objection of this kind."""
        return any(each.harm is harm for each in self.objections)

    def enforce(self, *, force: bool = False) -> None:
        """Raise Refused with the first objection that stands. One that ``force`` cannot override takes precedence."""
        for each in sorted(self.objections, key=lambda each: each.forceable):
            if not (force and each.forceable):
                raise Refused(each.text)

    def lines(self) -> list[str]:
        """Return what to print when the command proceeds, including the objections that were overridden."""
        warnings = (*self.warnings, *(each.text for each in self.objections))
        return list(dict.fromkeys((*self.effects, *(f"Warning: {text}." for text in warnings))))
