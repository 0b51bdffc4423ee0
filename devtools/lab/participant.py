"""A Python version of participant.c: a group member that prints every event.

``python -m devtools.lab.participant GROUP [timed]``. See participant.c for the commands, output and exit status.
"""

from __future__ import annotations

import os
import select
import sys
import time

from coroipc.errors import CorosyncError, TryAgain
from libcpg import Address, ConfigurationChange, Cpg, Deliver, TotemConfiguration

BATCH = 32
LOST = 3
PERIOD = 65521
NOISE = bytes(index * index % PERIOD & 0xFF for index in range(PERIOD)) * 2


def content(number: int, size: int) -> bytes:
    """Return a message's content, which is derived from its number."""
    start = number * 7919 % PERIOD
    return number.to_bytes(8, "little") + NOISE[start : start + size - 8]


def describe(event: object) -> str:
    """Format an event as an output line."""
    if isinstance(event, Deliver):
        number = int.from_bytes(event.data[:8], "little")
        if event.data != content(number, len(event.data)):
            raise SystemExit(f"damaged {event.nodeid}:{event.pid} {number}")
        return f"message {event.nodeid}:{event.pid} {number} {len(event.data)}"
    if isinstance(event, TotemConfiguration):
        return " ".join([f"ring {event.ring_nodeid}.{event.ring_sequence}", *map(str, event.members)])
    assert isinstance(event, ConfigurationChange)
    members = "".join(f" {address.nodeid}:{address.pid}" for address in event.members)
    return f"members{members} | left{_with_reasons(event.left)} | joined{_with_reasons(event.joined)}"


def _with_reasons(addresses: tuple[Address, ...]) -> str:
    return "".join(f" {address.nodeid}:{address.pid}:{int(address.reason)}" for address in addresses)


class Participant:
    """One connection, and its remaining messages to send."""

    def __init__(self, cpg: Cpg, timed: bool) -> None:
        """The connection must already have joined the group."""
        self.cpg = cpg
        self.timed = timed
        self.number, self.to_send, self.size = 0, 0, 8

    def run(self) -> None:
        """Process events and commands until standard input is closed. Connection errors propagate."""
        while True:
            waiting = [self.cpg.fileno(), *([] if self.to_send else [0])]
            ready = select.select(waiting, [], [], 0.001 if self.to_send else None)[0]
            if self.cpg.fileno() in ready:
                try:
                    for event in self.cpg.events(0.0):
                        sys.stdout.write(f"{stamp(self.timed)}{describe(event)}\n")
                finally:
                    sys.stdout.flush()
            if 0 in ready and not self.command():
                return
            self.send_some()

    def command(self) -> bool:
        """Read one command from standard input, without reading ahead. Return False at end of file."""
        line = b""
        while not line.endswith(b"\n"):
            byte = os.read(0, 1)
            if not byte:
                return False
            line += byte
        words = line.split()
        if words[0] != b"send":
            raise SystemExit(f"unknown command {words}")
        self.number, self.to_send, self.size = map(int, words[1:])
        return True

    def send_some(self) -> None:
        """Send up to BATCH messages, stopping at TryAgain, so that events are still read regularly."""
        for _ in range(min(BATCH, self.to_send)):
            try:
                self.cpg.mcast(content(self.number, self.size))
            except TryAgain:
                return
            self.number += 1
            self.to_send -= 1


def stamp(timed: bool) -> str:
    """Return the timestamp prefix of an output line."""
    return f"{time.monotonic():.9f} " if timed else ""


def connect(timed: bool) -> Cpg:
    """Connect, retrying until the daemon accepts clients."""
    while True:
        try:
            return Cpg(initial_totem_configuration=timed)
        except TryAgain:
            time.sleep(0.02)


def join(cpg: Cpg, group: str) -> None:
    """Join the group, retrying while the daemon synchronises."""
    while True:
        try:
            return cpg.join(group)
        except TryAgain:
            time.sleep(0.02)


def main() -> None:
    """Take part in the group until standard input is closed."""
    timed = sys.argv[2:] == ["timed"]
    try:
        with connect(timed) as cpg:
            join(cpg, sys.argv[1])
            Participant(cpg, timed).run()
    except CorosyncError as error:
        print(f"{stamp(timed)}lost {int(error.status)}", flush=True)
        raise SystemExit(LOST) from error


if __name__ == "__main__":
    main()
