"""Runs clients that record their events on lab nodes, and parses their transcripts.

A ``Member`` runs participant.c or participant.py. Its output goes to a file, so that it never blocks on a full pipe.
"""

from __future__ import annotations

import itertools
import subprocess
import sys
from collections.abc import Callable, Iterable
from pathlib import Path

from corosynclab import DEADLINE, Node, wait_until
from devtools.lab.shaping import compile_program

MESSAGE, MEMBERS, LOST = "message ", "members", "lost "
_counter = itertools.count()


def compile_participant(folder: Path) -> Path:
    """Build participant.c against the distribution's libcpg."""
    return compile_program(Path(__file__).with_name("participant.c"), folder, "cpg")


class Member:
    """One client in one group. ``program`` is the compiled participant, or None for the Python one."""

    def __init__(self, node: Node, group: str, program: Path | None) -> None:
        """Start the client without waiting for its join; see ``wait_joined``."""
        self.node = node
        self.kind = "python" if program is None else "c"
        self._path = node.lab.folder / f"transcript-{next(_counter)}"
        command = [program] if program else [sys.executable, "-m", "devtools.lab.participant"]
        with self._path.open("w") as output:
            # nsenter and env both exec, so this is the client's pid.
            self.process = node.popen(*command, group, stdout=output, stderr=subprocess.STDOUT)
        self.address = f"{node.number}:{self.process.pid}"

    def lines(self) -> list[str]:
        """Return all complete lines of the transcript."""
        return self._path.read_text().split("\n")[:-1]

    def messages(self) -> list[str]:
        """Return the message lines, in delivery order."""
        return [line for line in self.lines() if line.startswith(MESSAGE)]

    def changes(self) -> list[str]:
        """Return the configuration change lines, in delivery order."""
        return [line for line in self.lines() if line.startswith(MEMBERS)]

    def wait(self, accept: Callable[[list[str]], object], what: str) -> list[str]:
        """Wait until the transcript satisfies ``accept``, and return it."""

        def probe() -> list[str]:
            lines = self.lines()
            if accept(lines):
                return lines
            if self.process.poll() is not None:
                raise AssertionError(f"{self.address} ended with {self.process.returncode}; its last lines: {lines[-3:]}")
            return []

        return wait_until(probe, f"{self.address} ({self.kind}): {what}", lambda: "\n".join(self.lines()[-5:]))

    def wait_joined(self) -> None:
        """Wait until the client has seen its own join."""
        self.wait(lambda lines: any(f"joined {self.address}:1" in line for line in lines), "its own join")

    def wait_group(self, addresses: Iterable[str]) -> None:
        """Wait until the client's latest configuration has exactly these members."""
        wanted = sorted(addresses)

        def current(lines: list[str]) -> bool:
            changes = [line for line in lines if line.startswith(MEMBERS)]
            return bool(changes) and members_of(changes[-1]) == wanted

        self.wait(current, f"the members {wanted}")

    def wait_messages(self, count: int) -> None:
        """Wait until the client has received at least ``count`` messages in total."""
        self.wait(lambda lines: sum(line.startswith(MESSAGE) for line in lines) >= count, f"{count} messages")

    def wait_lost(self) -> str:
        """Wait until the client exits on a connection failure, and return its last line."""
        wait_until(lambda: self.process.poll() is not None, f"{self.address}: the end of its connection")
        return self.lines()[-1]

    def send(self, first: int, count: int, size: int = 100) -> None:
        """Ask the client to multicast ``count`` messages, numbered from ``first``."""
        assert self.process.stdin is not None
        self.process.stdin.write(f"send {first} {count} {size}\n")
        self.process.stdin.flush()

    def end(self) -> int:
        """Make the client close its connection and exit, and return its status."""
        assert self.process.stdin is not None
        self.process.stdin.close()
        return self.process.wait(DEADLINE)

    def discard(self) -> None:
        """Kill the client."""
        self.process.kill()
        self.process.wait(DEADLINE)


def members_of(change: str) -> list[str]:
    """Return the addresses after "members", sorted."""
    return sorted(change.split(" | ")[0].split()[1:])


def left_of(change: str) -> list[str]:
    """Return the NODE:PID:REASON entries after "left", sorted."""
    return sorted(change.split(" | ")[1].split()[1:])


def joined_of(change: str) -> list[str]:
    """Return the NODE:PID:REASON entries after "joined", sorted."""
    return sorted(change.split(" | ")[2].split()[1:])
