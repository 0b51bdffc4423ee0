"""Clients that open many connections to a daemon, and check that each one is served.

``python -m tests.interop.many_clients NAME COUNT`` opens COUNT cpg connections, each in its own group. For each line on standard
input, every connection multicasts and receives its own message, and "served COUNT" is printed.

``python -m tests.interop.many_clients --stand-by`` opens one connection to each service and polls them all. It prints "answered
N" after the first round and on exit. Both modes exit when standard input is closed.
"""

from __future__ import annotations

import select
import sys
import time
from contextlib import ExitStack

from coroipc.errors import TryAgain
from libcfg import Cfg
from libcmap import Cmap
from libcpg import ConfigurationChange, Cpg, Deliver
from libquorum import Quorum
from libvotequorum import Votequorum

PATIENCE = 60.0
PAUSE = 0.01


def served(members: list[Cpg], content: bytes) -> int:
    """Send a message on every connection, verify its delivery, and return the number of connections."""
    for number, cpg in enumerate(members):
        patiently(lambda cpg=cpg, number=number: cpg.mcast(b"%d %b" % (number, content)))  # type: ignore[misc]
    count = 0
    for number, cpg in enumerate(members):
        event = cpg.next_event(PATIENCE)
        assert isinstance(event, Deliver)
        assert event.data == b"%d %b" % (number, content)
        count += 1
    return count


def patiently(call: object) -> None:
    """Retry a call for as long as it raises TryAgain."""
    while True:
        try:
            call()  # type: ignore[operator]
        except TryAgain:
            time.sleep(PAUSE)
        else:
            return


def crowd(name: str, count: int) -> None:
    with ExitStack() as stack:
        members = [stack.enter_context(Cpg()) for _ in range(count)]
        for number, cpg in enumerate(members):
            patiently(lambda cpg=cpg, number=number: cpg.join(f"{name} {number}"))  # type: ignore[misc]
        for cpg in members:
            assert isinstance(cpg.next_event(PATIENCE), ConfigurationChange)
        for line in sys.stdin.buffer:
            print(f"served {served(members, line.strip())}", flush=True)


def stand_by() -> None:
    answered = 0
    with Cmap() as cmap, Cpg() as cpg, Cfg() as cfg, Quorum() as quorum, Votequorum() as votequorum:
        patiently(lambda: cpg.join("stand by"))
        while not (answered and select.select([0], [], [], PAUSE)[0]):
            assert cmap.get("nodelist.local_node_pos") == 0
            assert cfg.local_nodeid() == votequorum.getinfo().nodeid == 1
            assert quorum.getquorate()
            patiently(lambda: cpg.mcast(b"still there"))
            while not isinstance(event := cpg.next_event(PATIENCE), Deliver):
                assert event is not None
            answered += 1
            if answered == 1:
                print("answered 1", flush=True)
    print(f"answered {answered}", flush=True)


if __name__ == "__main__":
    if sys.argv[1] == "--stand-by":
        stand_by()
    else:
        crowd(sys.argv[1], int(sys.argv[2]))
