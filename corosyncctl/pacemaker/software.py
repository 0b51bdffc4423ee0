"""Looks on this host for the agents, units and programs of the resources that a failover would start here. It runs none of them.

A file may rightly be absent from a passive host, because it lies on storage that a resource mounts first.
"""

from __future__ import annotations

import os
import re
import shutil
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

from corosyncctl.cluster import units
from corosyncctl.cluster.programs import output_of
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
        absent = {name: agent for name, agent in self.agents.items() if name not in state.active_on(self.name)}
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
        properties = ("Id", "LoadState", "ExecStart", "RootDirectory", "RootImage")
        shown = units.show(list(wanted.values()), *properties, ask=partial(output_of, seconds=UNIT_SECONDS))
        found = {name: self._check_unit(unit) for name, unit in zip(wanted, shown, strict=False) if len(shown) == len(wanted)}
        for name, (standard, kind) in agents.items():
            if standard in AGENTS and AGENTS[standard].is_dir():
                file = AGENTS[standard].joinpath(*kind.split(":"))
                found[name] = Checked() if os.access(file, os.X_OK) else self._missing(str(file), f"its agent {file}")
        return {name: found.get(name, Checked(doubt="its agent could not be looked up")) for name in resources}

    def _check_unit(self, unit: Mapping[str, str]) -> Checked:
        """The package's removal can leave a unit loaded, so its program is looked up too."""
        name, load_state = unit.get("Id", ""), unit.get("LoadState")
        if load_state == "not-found":
            link = UNIT_LINKS / name
            return self._missing(str(link) if link.is_symlink() else "", f"the unit {name}")
        if load_state != "loaded":
            return Checked(f"the unit {name} is {'masked' if load_state == 'masked' else 'invalid'}")
        command = re.search(r"path=(.+?) ; .* ignore_errors=no", unit.get("ExecStart", ""))
        if not command or unit.get("RootDirectory") or unit.get("RootImage") or shutil.which(command[1]):
            return Checked()
        return self._missing(command[1], f"{command[1]}, which {name} runs,")

    def _missing(self, path: str, subject: str) -> Checked:
        if path and self.is_on_storage(path):
            return Checked(doubt=f"{subject} may lie on storage that is not mounted here")
        return Checked(f"{subject} is missing")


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
