"""The least that an engine adds to a round trip: two wake-ups of an empty Python process over an engine link, on one core.

Run ``python -m bench.engine_link``, or ``PYTHONPATH=build/compiled:. python -P -m bench.engine_link`` for the compiled build.
"""

from __future__ import annotations

import argparse
import os
import statistics
import time
from itertools import pairwise
from typing import Final

from corosyncd.daemon.system.event_loop import new_event_loop
from corosyncd.link.frames import Frame
from corosyncd.link.link import LinkEnd
from corosyncd.link.loop import LinkLoop
from corosyncd.link.messages import Ping, Pong

EXCHANGES: Final = 10_000


def answer(end: LinkEnd, reply: Ping | Pong) -> list[float]:
    """Answer each frame until there have been enough or the peer exits, and return their arrival times."""
    loop, arrivals = new_event_loop(), []

    def received(_frames: list[Frame]) -> None:
        arrivals.append(time.perf_counter())
        end.writer.send(reply)
        if len(arrivals) == EXCHANGES:
            loop.stop()

    link: LinkLoop = LinkLoop(loop, end, received, lambda: link.flush(), lambda _reason: loop.stop())
    try:
        loop.run_forever()
    finally:
        link.close()
        end.close()
    return arrivals


def main() -> None:
    """Print the median time of an exchange."""
    argparse.ArgumentParser(prog="bench.engine_link", description=__doc__).parse_args()
    os.sched_setaffinity(0, {min(os.sched_getaffinity(0))})
    os.sched_setscheduler(0, os.SCHED_BATCH, os.sched_param(0))  # As in the daemon, a process does not preempt its waker.
    end, description, doorbell = LinkEnd.create("bench")
    if not (child := os.fork()):
        end.doorbell.close()
        answer(LinkEnd.attach(description, doorbell), Ping())
        return
    doorbell.close()
    end.writer.send(Pong())
    exchanges = [later - earlier for earlier, later in pairwise(answer(end, Pong()))]
    os.waitpid(child, 0)
    print(f"Two wake-ups take {statistics.median(exchanges) * 1e6:.0f} µs.")


if __name__ == "__main__":
    main()
