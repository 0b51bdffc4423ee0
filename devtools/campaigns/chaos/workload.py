"""The load: one C and one Python client on every node, all sending continuously in one group.

Each sends a batch, waits for its delivery, pauses, and sends the next. Senders use disjoint message numbers, so a message
attributed to the wrong sender is detected. A client exits when its connection fails, and is then replaced.
"""

from __future__ import annotations

import contextlib
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from random import Random
from typing import Final

from corosyncd.totem.events import RingId
from corosynclab import DEADLINE, Node, faults
from corosynclab.faults import ActiveFault
from corosyncsim.record.group_views import Address, Changed, DeliveredMessage, Program, RingChange
from devtools.campaigns.chaos.transcripts import Transcript, told
from devtools.campaigns.plan import Fault, Kind

KINDS: Final = ("c", "python")
LOST: Final = 3
"""A participant's exit status when its connection has failed."""
SIZES: Final = ((8, 200), (8, 200), (8, 200), (1000, 4000), (20_000, 60_000))
"""Ranges of message sizes in bytes. One range is chosen for each batch."""
BATCH: Final = (1, 20)
LARGE_BATCH: Final = 3
"""Maximum number of messages in a batch from the largest size range."""
FLOOD: Final = (8, 60_000)
"""Number and size of the messages in a batch of a flooding client."""
PAUSE_SECONDS: Final = (0.0, 0.6)
RESTART_SECONDS: Final = 0.5
"""Delay before a client that has exited is replaced."""
NUMBERS_EACH: Final = 1 << 32


class Member:
    """One client process."""

    def __init__(self, node: Node, kind: str, group: str, participant: Path, path: Path, index: int) -> None:
        """Start the client without waiting for its join. ``index`` selects its range of message numbers."""
        self.node, self.kind = node, kind
        self.transcript = Transcript(path)
        command: list[str | Path] = [participant, group, "timed"]
        if kind == "python":
            command = [sys.executable, "-m", "devtools.lab.participant", group, "timed"]
        with path.open("w") as output:
            # nsenter and env both exec, so this is the client's pid.
            self.process = node.popen(*command, stdout=output, stderr=subprocess.STDOUT)
        self.program = Program(Address(node.number, self.process.pid))
        self.members: frozenset[Address] = frozenset()
        self.ring_id: RingId | None = None
        """The last ring reported to the client."""
        self.last: dict[Address, int] = {}
        """The highest message number received from each sender."""
        self.strange: list[str] = []
        """Unexpected output lines and exit statuses."""
        self.next_number = index * NUMBERS_EACH
        self.ready_at = 0.0
        self.ended_at: float | None = None
        self.expected_end = False

    def __str__(self) -> str:
        return f"{self.kind} program {self.process.pid} of node {self.node.number}, {self.transcript.path.name}"

    def read(self, origin: float) -> None:
        """Process the client's new output."""
        for words in self.transcript.more():
            try:
                event = told(words, origin)
            except (ValueError, IndexError):
                self.strange.append(" ".join(words))
                continue
            if event is None:
                continue
            self.program.told.append(event)
            if isinstance(event, DeliveredMessage):
                self.last[event.sender] = event.number
            elif isinstance(event, Changed):
                self.members = event.members
            elif isinstance(event, RingChange):
                self.ring_id = event.ring_id

    @property
    def own_delivered(self) -> bool:
        """Whether the client has received all of its own messages."""
        return not self.program.sizes or self.last.get(self.program.address) == self.next_number - 1

    def send(self, count: int, size: int) -> None:
        """Ask the client to send a batch. The previous batch must have been delivered."""
        self.program.sizes.update(dict.fromkeys(range(self.next_number, self.next_number + count), size))
        assert self.process.stdin is not None
        with contextlib.suppress(BrokenPipeError):
            self.process.stdin.write(f"send {self.next_number} {count} {size}\n")
            self.process.stdin.flush()
        self.next_number += count

    def close_input(self) -> None:
        """Ask the client to close its connection and exit."""
        assert self.process.stdin is not None
        with contextlib.suppress(BrokenPipeError):
            self.process.stdin.close()


class Workload:
    """The clients of a round."""

    def __init__(
        self, nodes: list[Node], group: str, participant: Path, folder: Path, random: Random, origin: float, kinds: Sequence[str]
    ) -> None:
        """No client starts until ``attend`` is called."""
        self._nodes, self._group, self._participant, self._folder = nodes, group, participant, folder
        self._random, self.origin = random, origin
        self._kinds = kinds
        self.flooding: set[int] = set()
        """Nodes whose C client sends without pauses."""
        self.all: list[Member] = []
        self.current: dict[tuple[int, str], Member] = {}

    def attend(self, now: float, sending: bool) -> None:
        """Read the clients' output, replace those that have exited, and give the next batch to those that are ready."""
        for node in self._nodes:
            for kind in self._kinds:
                member = self.current.get((node.number, kind))
                if member is not None:
                    self._attend_one(member, now, sending)
                if node.process is not None and (
                    member is None or (member.ended_at is not None and now >= member.ended_at + RESTART_SECONDS)
                ):
                    self._start(node, kind)

    def _start(self, node: Node, kind: str) -> None:
        index = len(self.all) + 1
        path = self._folder / f"{index:04}-node{node.number}-{kind}"
        member = Member(node, kind, self._group, self._participant, path, index)
        self.all.append(member)
        self.current[node.number, kind] = member

    def _attend_one(self, member: Member, now: float, sending: bool) -> None:
        if member.ended_at is not None:
            return
        ended = member.process.poll() is not None  # Check before reading, so that the last lines are not missed.
        member.read(self.origin)
        if ended:
            self._note_end(member, now)
        elif not sending or member.expected_end or not member.members or not member.own_delivered:
            return
        elif member.kind == "c" and member.node.number in self.flooding:
            member.send(*FLOOD)
        elif now >= member.ready_at:
            sizes = self._random.choice(SIZES)
            count = self._random.randint(*BATCH) if sizes is not SIZES[-1] else self._random.randint(1, LARGE_BATCH)
            member.send(count, self._random.randint(*sizes))
            member.ready_at = now + self._random.uniform(*PAUSE_SECONDS)

    def _note_end(self, member: Member, now: float) -> None:
        member.ended_at = now
        member.program.ended = True
        member.close_input()
        status = member.process.returncode
        if status != LOST and not member.expected_end:
            member.strange.append(f"exit status {status}")

    def live(self) -> list[Member]:
        """Return the clients that have not exited."""
        return [member for member in self.current.values() if member.ended_at is None]

    def complaints(self) -> Iterator[str]:
        """Yield the clients' unexpected output and exit statuses."""
        for member in self.all:
            for line in member.strange:
                yield f"{member}: {line}"

    def strike(self, fault: Fault) -> ActiveFault | None:
        """Apply a client fault. Return None if the client is not running."""
        member = self.current.get((fault.nodes[0], str(fault.detail)))
        if member is None or member.ended_at is not None or member.expected_end:
            return None
        if fault.kind is Kind.PAUSE_PROGRAM:
            return faults.pause(member.process.pid)
        member.expected_end = True
        if fault.kind is Kind.KILL_PROGRAM:
            return faults.kill(member.process.pid)
        member.close_input()
        return ActiveFault()

    def end(self) -> None:
        """Shut down all clients. Any that fail to exit are killed and reported."""
        for member in self.live():
            member.close_input()
        deadline = time.monotonic() + DEADLINE
        for member in self.live():
            try:
                status = member.process.wait(max(0.1, deadline - time.monotonic()))
            except subprocess.TimeoutExpired:
                member.strange.append("it does not end although its input has")
                member.process.kill()
                status = member.process.wait(DEADLINE)
            if status != 0:
                member.strange.append(f"exit status {status} at the end of its input")
            member.ended_at = time.monotonic()
