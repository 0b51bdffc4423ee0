"""An example client application: it joins a group, multicasts, and keeps a record of deliveries.

``python -m demo.program`` reads lines of the form ``ROUND COUNT`` from standard input, and multicasts COUNT messages for each. It
writes reports to standard output as JSON lines. At end of input it leaves the group and exits. If its daemon dies, it keeps
trying to reconnect, and then rejoins.
"""

from __future__ import annotations

import asyncio
import hashlib
import json
import os
import random
import struct
import sys
from dataclasses import dataclass, field
from typing import Any

from coroipc.errors import LibraryError, TryAgain
from libcpg import AsyncCpg, ConfigurationChange, Deliver

GROUP = "demo"
SIZES = (64, 2000)
"""Minimum and maximum message size, in bytes."""
RECONNECT_SECONDS = 0.05
FLOW_CONTROL_SECONDS = 0.002
"""Delay before retrying a send that flow control rejected with TryAgain."""
REPORT_EVERY = 100
"""Number of deliveries between progress reports."""

_HEADER = struct.Struct("!II?")
"""Message header: the round, the sender's counter (from 1) and a last-message flag. Random bytes follow."""
_RECORD = struct.Struct("!IIIII")
"""The record that is hashed ahead of each delivered message: node id, pid, round, counter and message length."""


def report(kind: str, **content: Any) -> None:
    """Write one JSON report to standard output."""
    print(json.dumps({"kind": kind, **content}), flush=True)


@dataclass
class Account:
    """The deliveries of one round. Virtual synchrony makes them identical for all clients that stay together."""

    round: int
    sequence: Any = field(default_factory=hashlib.sha256)
    """Hash of all messages and membership changes, in delivery order."""
    streams: dict[int, Any] = field(default_factory=dict)
    """A separate hash of each node's messages, by node id."""
    counters: dict[int, int] = field(default_factory=dict)
    count: int = 0
    gaps: int = 0
    finished: set[int] = field(default_factory=set)
    """The nodes whose last message of the round was delivered."""

    def message(self, event: Deliver) -> None:
        """Record a message of this round."""
        round_number, counter, last = _HEADER.unpack_from(event.data)
        self.sequence.update(_RECORD.pack(event.nodeid, event.pid, round_number, counter, len(event.data)))
        self.sequence.update(event.data)
        self.streams.setdefault(event.nodeid, hashlib.sha256()).update(event.data)
        self.count += 1
        if counter != self.counters.get(event.nodeid, 0) + 1:
            self.gaps += 1
        self.counters[event.nodeid] = counter
        if last:
            self.finished.add(event.nodeid)

    def membership(self, members: set[int]) -> None:
        """Record a membership change. Every client sees it at the same position among the messages."""
        self.sequence.update(b"members %r" % sorted(members))

    def report(self, sent: str) -> None:
        """Report the round. ``sent`` is the hash of the messages that this client sent."""
        report(
            "round",
            round=self.round,
            count=self.count,
            gaps=self.gaps,
            counters=self.counters,
            sequence=self.sequence.hexdigest(),
            streams={nodeid: stream.hexdigest() for nodeid, stream in self.streams.items()},
            sent=sent,
        )


class Program:
    """A group member that reconnects to the daemon named in its environment whenever the connection is lost."""

    def __init__(self) -> None:
        self._delivered = 0
        self._members: set[int] = set()
        self._account: Account | None = None
        self._sent = hashlib.sha256()

    async def run(self, commands: asyncio.StreamReader) -> None:
        """Execute commands until end of input."""
        while not commands.at_eof():
            try:
                async with AsyncCpg() as cpg:
                    await cpg.join(GROUP)
                    async with asyncio.TaskGroup() as tasks:
                        tasks.create_task(self._listen(cpg, await cpg.local_nodeid()))
                        tasks.create_task(self._run_commands(cpg, commands))
            except* (LibraryError, TryAgain) as errors:
                self._lost(str(errors.exceptions[0]))
                await asyncio.sleep(RECONNECT_SECONDS)

    def _lost(self, reason: str) -> None:
        """Handle a lost or failed connection. Earlier deliveries remain valid, but the unfinished round is discarded."""
        if self._members:
            report("disconnected", reason=reason)
        self._members = set()
        self._account = None

    async def _run_commands(self, cpg: AsyncCpg, commands: asyncio.StreamReader) -> None:
        async for line in commands:
            round_number, count = map(int, line.split())
            await self._multicast(cpg, round_number, count)
        await cpg.leave(GROUP)

    async def _multicast(self, cpg: AsyncCpg, round_number: int, count: int) -> None:
        chance = random.Random()
        self._sent = hashlib.sha256()
        for counter in range(1, count + 1):
            content = chance.randbytes(chance.randint(*SIZES) - _HEADER.size)
            message = _HEADER.pack(round_number, counter, counter == count) + content
            # Hash the message before sending it, because its delivery may end the round.
            self._sent.update(message)
            while True:
                try:
                    await cpg.mcast(message)
                    break
                except TryAgain:
                    await asyncio.sleep(FLOW_CONTROL_SECONDS)
            await asyncio.sleep(0)  # mcast does not suspend, so yield to the listener.

    async def _listen(self, cpg: AsyncCpg, own_nodeid: int) -> None:
        """Handle events until this client's own leave is delivered."""
        async for event in cpg:
            if isinstance(event, Deliver):
                self._on_message(event)
            elif isinstance(event, ConfigurationChange):
                self._on_membership(event)
                if any((address.nodeid, address.pid) == (own_nodeid, os.getpid()) for address in event.left):
                    return

    def _on_message(self, event: Deliver) -> None:
        round_number = _HEADER.unpack_from(event.data)[0]
        if self._account is None or self._account.round != round_number:
            self._account = Account(round_number)
        self._account.message(event)
        self._delivered += 1
        if self._delivered % REPORT_EVERY == 0:
            report("progress", delivered=self._delivered)
        self._end_round_if_complete()

    def _on_membership(self, event: ConfigurationChange) -> None:
        self._members = {address.nodeid for address in event.members}
        report("members", members=event.members, joined=event.joined, left=event.left)
        if self._account is not None:
            self._account.membership(self._members)
            self._end_round_if_complete()

    def _end_round_if_complete(self) -> None:
        """End the round once all remaining members have finished it. This happens at the same point for every client."""
        account = self._account
        if account is not None and account.finished >= self._members:
            report("progress", delivered=self._delivered)
            account.report(self._sent.hexdigest())
            self._account = None


async def main() -> None:
    """Run the client until end of input."""
    commands = asyncio.StreamReader()
    await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(commands), sys.stdin)
    await Program().run(commands)


if __name__ == "__main__":
    asyncio.run(main())
