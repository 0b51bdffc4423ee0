"""The daemons that a campaign compares, and its C programs."""

from __future__ import annotations

import os
import shutil
import sys
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

import yaml

from corosyncctl.cluster.timers import FAST, LINK_TIMERS
from corosynclab import LabError
from corosynclab.waiting import execute
from devtools.campaigns.compare.scenario import TOKEN_SECONDS, Timers
from devtools.lab.shaping import DELAY_LINE, compile_program

FAST_TIMERS: Final = FAST.totem | {"interface": [LINK_TIMERS]}


@dataclass(frozen=True, slots=True)
class Build:
    """The corosyncd under test, the ``totem`` timers that its ``config new`` writes, and the compiled C programs."""

    packages: Path
    timers: Mapping[str, Any]
    observer: Path
    delay_line: Path

    @classmethod
    def prepare(cls, packages: Path, folder: Path) -> Build:
        """Compile the helpers and read the timers of ``config new``. Raises LabError if a requirement is missing."""
        if missing := [name for name in ("tc", "corosync", "corosync-qdevice", "corosync-qnetd") if not shutil.which(name)]:
            raise LabError(f"the comparison needs {'; '.join(missing)}")
        file = folder / "new.yaml"
        command = ("config", "new", "a=127.0.0.1", "b=127.0.0.2", "c=127.0.0.3", "-o", file, "-k", folder / "new.key")
        command_line = (sys.executable, "-P", "-m", "corosyncctl", *command, "--timers", "standard")
        execute(*command_line, env=os.environ | {"PYTHONPATH": str(packages)})
        totem = yaml.safe_load(file.read_text())["totem"]
        timers = {key: value for key, value in totem.items() if key.startswith(("token", "consensus", "interface"))}
        observer = compile_program(Path(__file__).with_name("observer.c"), folder, "cpg", "quorum", "votequorum")
        return cls(packages, timers, observer, compile_program(DELAY_LINE, folder))

    def totem(self, timers: Timers, links: int) -> dict[str, Any]:
        """Return the ``totem`` settings for these timers and this number of links."""
        profiles: dict[Timers, Mapping[str, Any]] = {Timers.DEFAULT: {}, Timers.FAST: FAST_TIMERS, Timers.STANDARD: self.timers}
        if timers not in profiles:
            return {"token": round(1000 * TOKEN_SECONDS[timers]), "token_coefficient": 0}
        totem = profiles[timers]
        interfaces = [first | {"linknumber": link} for first in totem.get("interface", [])[:1] for link in range(links)]
        return {**totem} | ({"interface": interfaces} if interfaces else {})
