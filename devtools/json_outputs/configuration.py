"""The outputs of ``reload`` and ``config``."""

from __future__ import annotations

from typing import Literal, TypedDict

from devtools.json_outputs.cluster import Versioned


class ReloadedNode(TypedDict):
    """One node's result of a reload."""

    id: int
    """The node id."""
    name: str
    """The node's name."""
    status: Literal["applied", "refused", "reading", "unknown", "absent"]
    """The result: `reading` if the node has not finished, and `unknown` if it reports no result."""
    detail: str
    """Why the node refused its file, or another remark."""


class Reload(Versioned):
    """The result of a reload."""

    nodes: list[ReloadedNode]
    """Every node of the resulting nodelist."""


class Change(TypedDict):
    """A setting or a consequence that a reload would change."""

    name: str
    """The key, or the name of the consequence."""
    before: str
    """The present value; empty if there is none."""
    after: str
    """The value after the reload; empty if there is none."""


class DryRun(Versioned):
    """What a reload would do on this node."""

    refused: list[str]
    """Why the daemon would refuse the file; empty if it would not."""
    at_once: list[Change]
    """Changes that take effect immediately."""
    after_restart: list[Change]
    """Changes that need a restart of every node."""
    all_stopped: list[str]
    """The names of those changes that a rolling restart cannot apply, because they need all nodes stopped."""
    consequences: list[Change]
    """Derived values that change, such as the failure detection time."""
    warnings: list[str]
    """Changes that have no effect or endanger the membership."""


class Problem(TypedDict):
    """An error or warning in a configuration file."""

    file: str
    """The file's path."""
    line: int
    """The line number, starting at 1; 0 if the problem concerns the whole file."""
    column: int
    """The column number, starting at 1; 0 if it is not known."""
    key: str
    """The setting concerned."""
    found: str
    """The value in the file."""
    allowed: str
    """A description of the allowed values."""
    message: str
    """What is wrong, and what to do."""
    status: int
    """The daemon's exit status for this error; 0 for a warning."""


class ConfigCheck(Versioned):
    """The problems of a configuration file."""

    file: str
    """The file that was checked."""
    errors: list[Problem]
    """The problems that prevent the daemon from starting."""
    warnings: list[Problem]
    """The warnings that the daemon would log at startup."""


class Setting(TypedDict):
    """One effective setting."""

    value: str
    """The value that the daemon would use."""
    written: str | None
    """The value in the file; null for a default."""


class ConfigShow(Versioned):
    """The effective settings of a configuration file."""

    file: str
    """The file that was read."""
    settings: dict[str, Setting]
    """The settings, by key."""


class ConfigDiff(Versioned):
    """The settings in which configuration files differ."""

    files: list[str]
    """The files that were compared."""
    differences: dict[str, list[str | None]]
    """For each key, its value in each file; null where it is absent. Secrets appear as `differs`."""
