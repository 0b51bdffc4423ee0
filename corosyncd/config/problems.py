"""Configuration errors and warnings, each with its position and a suggested fix, and the result of loading a file."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import NamedTuple, cast

from corosyncd.config.redaction import Secrets
from corosyncd.config.settings import DaemonSettings, KnetSettings
from corosyncd.escaping import printable
from corosyncd.icmap.values import Value

STATUS_LOGGING = 7
STATUS_CONFIGURATION = 8
STATUS_TOTEM = 15
STATUS_STATE_DIRECTORY = 16
"""The daemon's exit statuses; see docs/protocol/configuration.md §19.2."""

MAXIMUM_PROBLEMS = 200
"""The limit on recorded errors, and separately on warnings. Further ones are only counted."""


class Place(NamedTuple):
    """A position in a file. Lines and columns start at 1; line 0 refers to the whole file."""

    file: str
    line: int = 0
    column: int = 0

    def __str__(self) -> str:
        """Format the position as ``file:line:column``."""
        return f"{self.file}:{self.line}:{self.column}" if self.line else self.file


@dataclass(frozen=True, slots=True)
class Problem:
    """An error or a warning.

    ``message`` describes the problem and its fix. ``status`` is the daemon's exit status, or 0 for a warning.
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
        """Format the problem as ``file:line:column: key: message``."""
        place = str(Place(self.file, self.line, self.column))
        return printable(f"{place}: {self.key}: {self.message}" if self.key else f"{place}: {self.message}")


@dataclass(frozen=True, slots=True)
class RingNode:
    """A cluster node with its resolved addresses."""

    position: int
    """The node's index in the nodelist."""
    node_id: int
    name: str
    links: dict[int, str]
    """The numeric address on each link, in link order."""

    @property
    def address(self) -> str:
        """The address on the node's first link."""
        return next(iter(self.links.values()))


class UnresolvedLink(NamedTuple):
    """A node's address on one link, written as a name that does not resolve yet."""

    position: int
    node_id: int
    name: str
    """The node's name."""
    link: int
    host: str
    """The host name to resolve."""


@dataclass(slots=True)
class LoadedConfiguration:
    """The result of loading a configuration file. If there are errors, the other fields are partial and only for reporting."""

    keys: list[tuple[str, Value]] = field(default_factory=list)
    warnings: list[Problem] = field(default_factory=list)
    errors: list[Problem] = field(default_factory=list)
    local: RingNode | None = None
    """The local node."""
    nodes: list[RingNode] = field(default_factory=list)
    """All nodes, in nodelist order."""
    settings: DaemonSettings = field(default_factory=lambda: cast(DaemonSettings, {}))
    """The daemon's settings; empty if the file could not be parsed."""
    knet_key: bytes | bytearray = field(default=b"", repr=False)
    """The encryption key. It is kept out of ``settings``, which engines receive, and the daemon erases it after loading it."""
    awaited: list[Problem] = field(default_factory=list)
    """At startup only: errors that may resolve themselves. If they leave ``local`` unset, the daemon waits."""
    unresolved: list[UnresolvedLink] = field(default_factory=list)
    """At startup only: the links that ``nodes`` lacks. A node without any resolved link is absent from ``nodes``."""
    unclear_encryption: str = ""
    """Why the file does not tell whether to encrypt. That is also among the ``errors``, unless the host starts Corosync."""

    @property
    def knet(self) -> KnetSettings:
        """The knet settings of a valid configuration that uses knet."""
        assert self.settings["knet"] is not None
        return self.settings["knet"]

    @property
    def addresses(self) -> dict[int, str]:
        """Each node's first address, by node id."""
        return {node.node_id: node.address for node in self.nodes}

    @property
    def links(self) -> dict[int, dict[int, str]]:
        """Numeric addresses by node id and link number."""
        return {node.node_id: node.links for node in self.nodes}

    @property
    def exit_status(self) -> int:
        """The exit status of the first error in the file, or 0 if there are no errors."""
        return self.errors[0].status if self.errors else 0


class Problems:
    """Collects errors and warnings in the order in which they are found."""

    def __init__(self, *, strict: bool = False, starting: bool = False) -> None:
        """With ``strict``, errors are not downgraded to warnings even if Corosync accepts them.

        With ``starting``, temporary errors go to ``awaited`` instead of ``errors``.
        """
        self.strict = strict
        self.starting = starting
        self.awaited: list[Problem] = []
        self.corosync_confs: set[str] = set()
        """The files in corosync.conf format. In these, mistakes that Corosync 3.1 tolerates are only warnings."""
        self.invisible: dict[tuple[str, int], str] = {}
        """The first invisible character of each line that has one, by file and line number."""
        self.errors: list[Problem] = []
        self.warnings: list[Problem] = []
        self._uncounted = {"errors": 0, "warnings": 0}
        self._sources: list[bytes] = []
        self._secrets: Secrets | None = None

    def add_source(self, data: bytes) -> None:
        """Register a file's content, so that no problem quotes a key in it."""
        self._sources.append(data)
        self._secrets = None

    def _problem(self, place: Place, key: str, found: str, allowed: str, message: str, status: int) -> Problem:
        if self._secrets is None:
            self._secrets = Secrets((data.decode(errors="surrogateescape") for data in self._sources), shortest=8)
        clean = self._secrets.removed_from
        return Problem(*place, clean(key), clean(found), allowed, clean(message), status)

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
        """Record an error.

        ``upstream_accepts`` marks a mistake that Corosync tolerates and that cannot endanger quorum; in a corosync.conf it
        becomes a warning. If the error may clear without editing the file, ``temporary`` describes what a starting daemon should
        wait for.
        """
        if temporary and self.starting:
            self.awaited.append(self._problem(place, key, found, allowed, temporary, status))
        elif upstream_accepts and not self.strict and place.file in self.corosync_confs:
            self.warning(place, key, message, found=found, allowed=allowed)
        elif len(self.errors) < MAXIMUM_PROBLEMS:
            # YAML often notices a mistake only on the following line.
            for line in (place.line,) if key else (place.line - 1, place.line):
                character = self.invisible.get((place.file, line), "")
                if character not in message:
                    message += f" (line {line} contains the invisible character {character})"
            self.errors.append(self._problem(place, key, found, allowed, message, status))
        else:
            self._uncounted["errors"] += 1

    def warning(self, place: Place, key: str, message: str, *, found: str = "", allowed: str = "") -> None:
        """Record a warning: the configuration is usable, but may not do what was intended."""
        if len(self.warnings) < MAXIMUM_PROBLEMS:
            self.warnings.append(self._problem(place, key, found, allowed, message, 0))
        else:
            self._uncounted["warnings"] += 1

    @property
    def overflowing(self) -> bool:
        """Whether there are too many problems to report each."""
        return any(self._uncounted.values())

    def refused(self, key: str) -> bool:
        """Return whether this key already has an error, so that follow-on errors can be suppressed."""
        return any(problem.key == key for problem in self.errors)

    def finished(self) -> tuple[list[Problem], list[Problem]]:
        """Return the errors and the warnings, each in file order and followed by a count of any beyond the limit."""
        answer = []
        for kind, problems in (("errors", self.errors), ("warnings", self.warnings)):
            ordered = sorted(problems, key=lambda problem: (problem.file, problem.line, problem.column))
            more = self._uncounted[kind]
            if more:
                last = ordered[-1]
                ordered.append(Problem(last.file, 0, 0, "", "", "", f"and {more} more {kind}; correct these first", last.status))
            answer.append(ordered)
        return answer[0], answer[1]
