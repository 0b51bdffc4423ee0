"""A libcpg client that keeps small messages in flight: ``python -m bench.python_load SECONDS [bulk]``. Prints its rate."""

from __future__ import annotations

import json
import sys
import time
from typing import Final

from libcpg import Cpg, Deliver

WINDOW: Final = 256
SIZE: Final = 64
PATIENCE: Final = 30.0


def main() -> None:
    """Send for the given time and print the rate. Exit with an error if a message is missing or out of order."""
    sent = delivered = 0
    bulk = sys.argv[2:] == ["bulk"]
    with Cpg(timeout=PATIENCE) as cpg:
        cpg.join("bench-python")
        start = time.perf_counter()
        end = start + float(sys.argv[1])
        while (sending := time.perf_counter() < end) or delivered < sent:
            while sending and sent - delivered < WINDOW:
                if bulk:
                    sent += cpg.mcast_many([number.to_bytes(SIZE, "little") for number in range(sent, delivered + WINDOW)])
                else:
                    cpg.mcast(sent.to_bytes(SIZE, "little"))
                    sent += 1
            first = cpg.next_event(PATIENCE)
            if first is None:
                sys.exit(f"message {delivered} was not delivered")
            for event in (first, *cpg.events(0.0)):
                if isinstance(event, Deliver):
                    if int.from_bytes(event.data, "little") != delivered:
                        sys.exit(f"message {delivered} is missing or repeated")
                    delivered += 1
    print(json.dumps({"per_second": delivered / (time.perf_counter() - start)}))


if __name__ == "__main__":
    main()
