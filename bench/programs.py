"""Compiles the C load generators, runs them on lab nodes and parses their JSON reports."""

from __future__ import annotations

import contextlib
import json
import shutil
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from corosynclab import DEADLINE, Node, wait_until

SOURCES = Path(__file__).resolve().parent


class MissingRequirement(Exception):
    """A prerequisite of the benchmark is missing. The message is one sentence."""


class BenchError(Exception):
    """A load generator failed or received incorrect data."""


@dataclass(frozen=True, slots=True)
class Programs:
    """The compiled programs, and a directory for their output."""

    folder: Path
    cpg_load: Path


def require_programs(**packages: str) -> None:
    """Raise MissingRequirement unless these programs are installed. Each is given with its Debian package."""
    if missing := [f"{program} (package {package})" for program, package in packages.items() if shutil.which(program) is None]:
        raise MissingRequirement(f"this needs {' and '.join(missing)}.")


@contextlib.contextmanager
def compiled() -> Iterator[Programs]:
    """Compile the programs in a temporary directory. Raises MissingRequirement."""
    with TemporaryDirectory(prefix="corosyncd-bench-") as name:
        folder = Path(name)
        yield Programs(folder, compile_program(folder, "cpg_load", "-lcpg", "-lcmap"))


def compile_program(folder: Path, name: str, *libraries: str) -> Path:
    """Compile one of the C programs into a directory. Raises MissingRequirement."""
    require_programs(gcc="gcc")
    program = folder / name
    command = ["gcc", "-std=gnu11", "-O2", "-o", str(program), str(SOURCES / f"{name}.c"), *libraries]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        reason = next(
            (line for line in done.stderr.splitlines() if "error" in line or "cannot find" in line), done.stderr.strip()
        )
        raise MissingRequirement(
            f"bench/{name}.c does not compile, which needs the packages libc6-dev, "
            f"{', '.join(f'lib{each[2:]}-dev' for each in libraries)}: {reason}."
        )
    return program


class Client:
    """A client process on a lab node. If it is still running when the lab closes, the lab kills it."""

    def __init__(self, node: Node, output: Path, *command: str | Path) -> None:
        """Start ``command``, with its output redirected to the file ``output``."""
        self.node = node
        self._output = output
        self._what = f"{Path(command[0]).name} {' '.join(map(str, command[1:]))} on node {node.number}"
        with output.open("w") as stream:
            self._process = node.popen(*command, stdout=stream)

    def wait_ready(self) -> None:
        """Wait until the client prints ``ready``. Raises BenchError, LabError."""

        def probe() -> bool:
            self.node.check_alive()
            if self._process.poll():
                raise self._failure(f"exit status {self._process.returncode}")
            return "ready\n" in self._output.read_text()

        wait_until(probe, f"{self._what} to be ready", explain=self.node.log)

    def result(self, timeout: float = DEADLINE) -> dict[str, Any]:
        """Wait for the client to exit, and return its report. Raises BenchError, LabError."""

        def probe() -> bool:
            self.node.check_alive()
            return self._process.poll() is not None

        wait_until(probe, f"the end of {self._what}", self.node.log, timeout)
        if self._process.returncode != 0:
            raise self._failure(f"exit status {self._process.returncode}")
        lines = self._output.read_text().splitlines()
        try:
            report = json.loads(lines[-1])
        except (IndexError, ValueError):
            raise self._failure("no report") from None
        if not isinstance(report, dict):
            raise self._failure("no report")
        return report

    def _failure(self, what: str) -> BenchError:
        return BenchError(f"{self._what}: {what}\n{self._output.read_text()}")
