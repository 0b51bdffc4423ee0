"""What is wrong or doubtful in a configuration: collected whole, each with its place and what to do about it."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import NamedTuple, cast

from corosyncd.config.settings import DaemonSettings, KnetSettings
from corosyncd.icmap.values import Value

STATUS_LOGGING = 7
STATUS_CONFIGURATION = 8
STATUS_TOTEM = 15
STATUS_STATE_DIRECTORY = 16
"""Exit statuses of the daemon, docs/protocol/configuration.md §19.2."""

MAXIMUM_PROBLEMS = 200
"""Errors, and warnings, that are kept one by one; what follows is counted."""


class Place(NamedTuple):
    """Where in which file; lines and columns count from 1, 0 where the whole file is meant."""

    file: str
    line: int = 0
    column: int = 0

    def __str__(self) -> str:
        """``file:line:column`` as editors understand it."""
        return f"{self.file}:{self.line}:{self.column}" if self.line else self.file


@dataclass(frozen=True, slots=True)
class Problem:
    """One error or warning.

    ``message`` says what is wrong and what to do; ``status`` is the daemon's exit status, 0 for a warning.
    """

    file: str
    line: int
    column: int
    key: str
    found: str
    allowed: str
    message: str
    status: int

    def __str__(self) -> str:
        """``file:line:column: key: message``."""
        place = str(Place(self.file, self.line, self.column))
        line = f"{place}: {self.key}: {self.message}" if self.key else f"{place}: {self.message}"
        return "".join(letter if letter.isprintable() else ascii(letter)[1:-1] for letter in line)


@dataclass(frozen=True, slots=True)
class RingNode:
    """A node of the ring."""

    position: int
    """In the nodelist."""
    node_id: int
    name: str
    links: dict[int, str]
    """Its numeric address on every link, the first link first."""

    @property
    def address(self) -> str:
        """That of its first link."""
        return next(iter(self.links.values()))


class UnresolvedLink(NamedTuple):
    """A node's address on one link, written as a name that does not resolve yet."""

    position: int
    node_id: int
    name: str
    """The node's."""
    link: int
    host: str
    """What is to be resolved."""


@dataclass(slots=True)
class Outcome:
    """What a configuration file says. With errors the rest is what could be made out, for a report only."""

    keys: list[tuple[str, Value]] = field(default_factory=list)
    warnings: list[Problem] = field(default_factory=list)
    errors: list[Problem] = field(default_factory=list)
    local: RingNode | None = None
    """The one that is this host."""
    nodes: list[RingNode] = field(default_factory=list)
    """Every node of the ring, in the order of the nodelist."""
    settings: DaemonSettings = field(default_factory=lambda: cast(DaemonSettings, {}))
    """Empty if the file could not be parsed."""
    knet_key: bytes | bytearray = field(default=b"", repr=False)
    """The ring's key; apart from the settings, which are handed to engines. The daemon erases it once it is loaded."""
    awaited: list[Problem] = field(default_factory=list)
    """At startup only: the errors that time may cure. If they leave ``local`` unset, the daemon waits."""
    unresolved: list[UnresolvedLink] = field(default_factory=list)
    """At startup only: the links that ``nodes`` lacks. A node without any resolved link is absent from ``nodes``."""

    @property
    def knet(self) -> KnetSettings:
        """The knet settings of a valid configuration that uses knet."""
        assert self.settings["knet"] is not None
        return self.settings["knet"]

    @property
    def addresses(self) -> dict[int, str]:
        """Node id to address, for every node of the ring."""
        return {node.node_id: node.address for node in self.nodes}

    @property
    def links(self) -> dict[int, dict[int, str]]:
        """Numeric addresses by node id and link number."""
        return {node.node_id: node.links for node in self.nodes}

    @property
    def exit_status(self) -> int:
        """What the daemon ends with if it cannot go on: that of the first error in the file; 0 without errors."""
        return self.errors[0].status if self.errors else 0


class Problems:
    """Errors and warnings in the order in which they were found."""

    def __init__(self, *, strict: bool = False, starting: bool = False) -> None:
        """None yet. ``strict``: what Corosync accepts is no excuse, not even in a corosync.conf.

        ``starting``: temporary errors go to ``awaited`` instead of ``errors``.
        """
        self.strict = strict
        self.starting = starting
        self.awaited: list[Problem] = []
        self.corosync_confs: set[str] = set()
        """Files in the format of corosync.conf: what Corosync 3.1 starts with is no error there."""
        self.invisible: dict[tuple[str, int], str] = {}
        """The first invisible character of each line that has one, by file and line number."""
        self.errors: list[Problem] = []
        self.warnings: list[Problem] = []
        self._uncounted = {"errors": 0, "warnings": 0}

    def error(
        self,
        place: Place,
        key: str,
        message: str,
        *,
        found: str = "",
        allowed: str = "",
        status: int = STATUS_CONFIGURATION,
        upstream_accepts: bool = False,
        temporary: str = "",
    ) -> None:
        """The configuration cannot be used.

        What ``upstream_accepts``, and what does not endanger quorum, is a warning in a corosync.conf.
        If the error may go away without a change to the file, ``temporary`` says what a starting daemon waits for.
        """
        if temporary and self.starting:
            self.awaited.append(Problem(*place, key, found, allowed, temporary, status))
        elif upstream_accepts and not self.strict and place.file in self.corosync_confs:
            self.warning(place, key, message, found=found, allowed=allowed)
        elif len(self.errors) < MAXIMUM_PROBLEMS:
            # YAML often notices a mistake only on the following line.
            for line in (place.line,) if key else (place.line - 1, place.line):
                character = self.invisible.get((place.file, line), "")
                if character not in message:
                    message += f" (line {line} contains the invisible character {character})"
            self.errors.append(Problem(*place, key, found, allowed, message, status))
        else:
            self._uncounted["errors"] += 1

    def warning(self, place: Place, key: str, message: str, *, found: str = "", allowed: str = "") -> None:
        """The configuration can be used, though perhaps not as meant."""
        if len(self.warnings) < MAXIMUM_PROBLEMS:
            self.warnings.append(Problem(*place, key, found, allowed, message, 0))
        else:
            self._uncounted["warnings"] += 1

    @property
    def overflowing(self) -> bool:
        """Whether there are too many problems to report each."""
        return any(self._uncounted.values())

    def refused(self, key: str) -> bool:
        """Whether there is an error of this key: then what follows from it is not reported."""
        return any(problem.key == key for problem in self.errors)

    def finished(self) -> tuple[list[Problem], list[Problem]]:
        """Errors and warnings, each in the order of the file, with a last line for those beyond the limit."""
        answer = []
        for kind, problems in (("errors", self.errors), ("warnings", self.warnings)):
            ordered = sorted(problems, key=lambda problem: (problem.file, problem.line, problem.column))
            more = self._uncounted[kind]
            if more:
                last = ordered[-1]
                ordered.append(Problem(last.file, 0, 0, "", "", "", f"and {more} more {kind}; correct these first", last.status))
            answer.append(ordered)
        return answer[0], answer[1]
