"""Controls one ``demo.program`` client process, and collects its reports."""

from __future__ import annotations

import asyncio
import json
import sys
from dataclasses import dataclass
from typing import Any

import corosynclab
from demo.waiting import Changes
from libcpg import Address


@dataclass(frozen=True, slots=True)
class Round:
    """A client's report on one round. Hashes are SHA-256 in hexadecimal."""

    count: int
    """The number of messages delivered."""
    gaps: int
    """Number of discontinuities in the senders' counters."""
    counters: dict[int, int]
    """Each node's last counter."""
    sequence: str
    """Hash of all deliveries, in order."""
    streams: dict[int, str]
    """Hash of each node's messages."""
    sent: str
    """Hash of the messages that the client itself sent."""


class Participant:
    """A client process and its last reported state."""

    def __init__(self, daemon: corosynclab.Node, changes: Changes) -> None:
        """The client's standard error is appended to the daemon's log."""
        self._daemon = daemon
        self._changes = changes
        self._process: asyncio.subprocess.Process | None = None
        self.members: set[int] = set()
        """The nodes that have a client in the group, as this client sees it."""
        self.joined: list[Address] = []
        self.left: list[Address] = []
        """All leaves reported to this client, with the reasons defined in cpg_join(3)."""
        self.delivered = 0
        self.rounds: dict[int, Round] = {}
        self.disconnected = 0
        """Number of times that the client lost its connection to the daemon."""

    @property
    def pid(self) -> int:
        """The client's pid. Raises RuntimeError before ``start``."""
        return self._running().pid

    @property
    def exit_status(self) -> int | None:
        """The client's exit status, or None while it is running."""
        return self._running().returncode

    async def start(self) -> None:
        """Start the process in a new session."""
        with self._daemon.output.open("ab") as log:
            self._process = await asyncio.create_subprocess_exec(
                *(sys.executable, "-m", "demo.program"),
                env=self._daemon.environment(),
                stdin=asyncio.subprocess.PIPE,
                stdout=asyncio.subprocess.PIPE,
                stderr=log,
                start_new_session=True,
            )
        self._daemon.pids.add(self._process.pid)

    async def follow(self) -> None:
        """Read reports until the client exits."""
        process = self._running()
        assert process.stdout is not None
        async for line in process.stdout:
            self._take(json.loads(line))
            self._changes.notify()
        await process.wait()
        self._changes.notify()

    def multicast(self, round_number: int, count: int) -> None:
        """Tell the client to multicast ``count`` messages."""
        self._input().write(b"%d %d\n" % (round_number, count))

    def leave(self) -> None:
        """Tell the client to leave the group and exit."""
        self._input().close()

    async def end(self) -> None:
        """Kill the process if it is still running."""
        if self._process is not None:
            if self._process.returncode is None:
                self._process.kill()
            await self._process.wait()

    def _take(self, report: dict[str, Any]) -> None:
        match report.pop("kind"):
            case "members":
                self.members = {nodeid for nodeid, _pid, _reason in report["members"]}
                self.joined += map(Address._make, report["joined"])
                self.left += map(Address._make, report["left"])
            case "progress":
                self.delivered = report["delivered"]
            case "round":
                for name in ("counters", "streams"):  # JSON object keys are strings.
                    report[name] = {int(nodeid): value for nodeid, value in report[name].items()}
                number = report.pop("round")
                self.rounds[number] = Round(**report)
            case "disconnected":
                self.members = set()
                self.disconnected += 1

    def _running(self) -> asyncio.subprocess.Process:
        if self._process is None:
            raise RuntimeError("the program was not started")
        return self._process

    def _input(self) -> asyncio.StreamWriter:
        stream = self._running().stdin
        assert stream is not None
        return stream
