"""A replicated ticket dispenser: type the name of a queue to draw its next number."""

import json
import os
import sys

from libcpg import CorosyncError
from libcpg.replication import Replica


class Tickets:
    def __init__(self) -> None:
        self.last: dict[str, int] = {}

    def apply(self, command: bytes) -> bytes:
        queue = command.decode()
        self.last[queue] = self.last.get(queue, 0) + 1
        return b"%d" % self.last[queue]

    def snapshot(self) -> bytes:
        return json.dumps(self.last).encode()

    def restore(self, snapshot: bytes) -> None:
        self.last = json.loads(snapshot)


if __name__ == "__main__":
    directory = os.environ.get("STATE_DIRECTORY", "build/tickets")
    with Replica("tickets", Tickets(), replicas=[1, 2, 3], create="--create" in sys.argv, state_directory=directory) as replica:
        print("ready", replica.read(lambda tickets: dict(tickets.last), timeout=None), flush=True)
        for line in sys.stdin:
            try:
                print("ticket", replica.submit(line.strip().encode(), timeout=10).decode(), flush=True)
            except CorosyncError as error:
                print(f"{type(error).__name__}: {error}", flush=True)
