"""Looks on this host for the agents, units and programs of the resources that a failover would start here. It runs none of them.

A file may rightly be absent from a passive host, because it lies on storage that a resource mounts first.
"""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Final, NamedTuple

from corosyncctl.cluster import units
from corosyncctl.cluster.programs import output_of, run
from corosyncctl.guard.verdict import NodeLoss, Obstacle
from corosyncctl.pacemaker.cib import name_of
from corosyncctl.pacemaker.state import State

AGENTS: Final = {"ocf": Path("/usr/lib/ocf/resource.d"), "lsb": Path("/etc/init.d")}
UNIT_LINKS: Final = Path("/etc/systemd/system")
UNIT_SECONDS: Final = 5.0
_MOUNT_POINTS: Final = {"Filesystem": "directory", "symlink": "link"}
"""The parameter in which an agent names the path that it provides."""
_OTHER_STORAGE: Final = re.compile(r"(?i):(zfs|zpool)\b|\.(auto)?mount$")
"""The agents that may provide any path."""
_GENERATED: Final = re.compile(r"^(/var)?/(run|tmp)/|[*?[]")
"""The paths that another unit may write first, and patterns."""
_PROPERTIES: Final = (
    *("Id", "LoadState", "Requires", "EnvironmentFiles", "ExecStart", "ExecStartPre", "ExecStartPost"),
    *("User", "Group", "DynamicUser", "RootDirectory", "RootImage"),
)
_SEARCH_PATH: Final = ("/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin", "/sbin", "/bin")
"""Where systemd looks for a program without a directory."""
_NO_SUCH_KEY: Final = 2


class Checked(NamedTuple):
    """What is known about the start of a resource on this host. With neither text, nothing stands in its way."""

    fault: str = ""
    doubt: str = ""
    """Why the resource was not checked."""


class Host:
    """This host's part in a state."""

    def __init__(self, state: State, name: str) -> None:
        self.state, self.name = state, name
        self.agents = {name_of(it): it.get("resource_agent", "").replace("::", ":") for it, _ in state.resources}
        """The standard, provider and type of each resource's agent."""
        active = set(state.active_on(self.name))
        absent = {name: agent for name, agent in self.agents.items() if name not in active}
        named = (state.parameters(it).get(_MOUNT_POINTS.get(agent.split(":")[-1], "")) for it, agent in absent.items())
        self.storage = ["/"] if any(map(_OTHER_STORAGE.search, absent.values())) else [path for path in named if path]
        """The paths that resources provide, and have not provided here."""

    def is_on_storage(self, path: str) -> bool:
        """Return whether a path, or the target of its links, may appear only when the resources start."""
        return any(
            Path(resolve(path)).is_relative_to(resolve(top)) for top in self.storage for resolve in (str, os.path.realpath)
        )

    def arriving(self, losses: Sequence[NodeLoss]) -> list[str]:
        """Return the resources that one of these losses would start here, apart from the marked ones."""
        moved = {label for loss in losses for label, nodes in loss.moves.items() if self.name in nodes}
        return [
            it.label for it in self.state.roles if it.label in moved and it.label in self.state.primitives and not it.may_stop
        ]

    def check(self, resources: Collection[str]) -> dict[str, Checked]:
        """Look for the agent or the unit of each resource."""
        agents = {name: self.agents[name].split(":", 1) for name in resources}
        wanted = {name: kind for name, (standard, kind) in agents.items() if standard in ("systemd", "service")}
        shown = _show(list(wanted.values()), *_PROPERTIES)
        found = {name: self._check_unit(unit) for name, unit in zip(wanted, shown, strict=False) if len(shown) == len(wanted)}
        for name, (standard, kind) in agents.items():
            if standard in AGENTS and AGENTS[standard].is_dir():
                file = AGENTS[standard].joinpath(*kind.split(":"))
                found[name] = self._check_program(str(file), f"its agent {file}")
        return {name: found.get(name, Checked(doubt="its agent could not be looked up")) for name in resources}

    def _check_unit(self, unit: Mapping[str, str]) -> Checked:
        """Return the first fault, or else the first doubt."""
        results = [self._check_loaded(unit, f"the unit {unit.get('Id', '')}")]
        if unit.get("LoadState") == "loaded":
            results += self._check_needs(unit, unit.get("Id", ""))
        return max(results, key=lambda result: (bool(result.fault), bool(result.doubt)))

    def _check_loaded(self, unit: Mapping[str, str], subject: str) -> Checked:
        load_state = unit.get("LoadState")
        if load_state == "not-found":
            link = UNIT_LINKS / unit.get("Id", "")
            return self._missing(str(link) if link.is_symlink() else "", subject)
        return (
            Checked() if load_state == "loaded" else Checked(f"{subject} is {'masked' if load_state == 'masked' else 'invalid'}")
        )

    def _check_needs(self, unit: Mapping[str, str], name: str) -> Iterator[Checked]:
        """Look for what systemd itself needs to start a unit. The package's removal can leave a unit loaded."""
        # A mount unit appears only when a resource mounts its file system.
        required = [it for it in unit.get("Requires", "").split() if it.endswith((".service", ".socket"))]
        for other in _show(required, "Id", "LoadState", "ActiveState"):
            if other.get("ActiveState") != "active":
                yield self._check_loaded(other, f"the unit {other.get('Id', '')}, which {name} requires,")
        for path, is_optional in re.findall(r"(/.*?) \(ignore_errors=(\w+)\)", unit.get("EnvironmentFiles", "")):
            if is_optional == "no" and not _GENERATED.search(path) and _mode(path) is None:
                yield self._missing(path, f"{path}, which {name} reads,")
        if unit.get("RootDirectory") or unit.get("RootImage"):
            return
        commands = " ".join(unit.get(key, "") for key in ("ExecStart", "ExecStartPre", "ExecStartPost"))
        for program, is_optional in re.findall(r"\{ path=(.+?) ; .*? ignore_errors=(\w+)", commands):
            if is_optional == "no" and not _GENERATED.search(program):
                yield self._check_program(program, f"{program}, which {name} runs,")
        for key, database in (("User", "passwd"), ("Group", "group")):
            if unit.get("DynamicUser") != "yes" and _is_unknown(database, account := unit.get(key, "")):
                yield Checked(f"the {key.lower()} {account}, as which {name} runs, does not exist")

    def _check_program(self, program: str, subject: str) -> Checked:
        modes = [mode for folder in _SEARCH_PATH if (mode := _mode(os.path.join(folder, program))) is not None]
        if not modes:
            return self._missing(program, subject)
        return Checked() if any(mode & 0o111 for mode in modes) else Checked(f"{subject} is not executable")

    def _missing(self, path: str, subject: str) -> Checked:
        if path and self.is_on_storage(path):
            return Checked(doubt=f"{subject} may lie on storage that is not mounted here")
        return Checked(f"{subject} is missing")


def _show(names: Sequence[str], *properties: str) -> list[dict[str, str]]:
    """Return the properties of units. systemctl prints a line for each item of a list, and those are joined."""

    def ask(command: list[str]) -> str:
        output = output_of(command, seconds=UNIT_SECONDS) or ""
        return re.sub(r"(?m)^(\w+=).*(?:\n\1.*)+", lambda lines: lines[0].replace(f"\n{lines[1]}", " "), output)

    return units.show(names, *properties, ask=ask)


def _mode(path: str) -> int | None:
    """Return a file's mode, or None if it is missing. One that this user cannot see may be anything."""
    try:
        return os.stat(path).st_mode
    except (FileNotFoundError, NotADirectoryError):
        return None
    except OSError:
        return 0o777


def _is_unknown(database: str, account: str) -> bool:
    """systemd accepts a number without an entry. getent is asked, since a directory server may hang."""
    if not account or account.isdecimal():
        return False
    return run("getent", database, "--", account, seconds=UNIT_SECONDS)[0] == _NO_SUCH_KEY


def with_faults(losses: Sequence[NodeLoss], host: str, faults: Mapping[str, str]) -> list[NodeLoss]:
    """Add an obstacle to each loss that would start a resource on a host where it has a fault."""
    remedy = f"Repair that on {host}, or ban the resource from it."
    obstacles = {
        name: Obstacle("cannot-start", f"{name} would not start on {host}: {text}", remedy) for name, text in faults.items()
    }
    return [
        replace(loss, obstacles=[*loss.obstacles, *(it for name, it in obstacles.items() if host in loss.moves.get(name, ()))])
        for loss in losses
    ]


def faults_in(checked: Mapping[str, Checked]) -> dict[str, str]:
    """Return the faults, by resource."""
    return {name: result.fault for name, result in checked.items() if result.fault}
