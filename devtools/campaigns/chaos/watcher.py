"""Records a node's quorum notifications: ``python -m devtools.campaigns.chaos.watcher``, run on the node.

Each line has the monotonic time in seconds, then ``quorum yes|no NODE.SEQUENCE MEMBER ...``, or ``lost`` if the daemon is
unreachable. The watcher reconnects indefinitely. It also polls for quorum, and records each reply as ``answered SECONDS`` with
the time of the request.
"""

from __future__ import annotations

import select
import sys
import threading
import time
from contextlib import suppress

from coroipc.errors import CorosyncError, TryAgain
from libcmap import Cmap, Map
from libquorum import Quorum, QuorumNotification, Track

RECONNECT_SECONDS = 0.1
POLL_SECONDS = 0.1
STATISTICS_SECONDS = 3.0


def write(text: str) -> None:
    """Print a timestamped line."""
    sys.stdout.write(f"{time.monotonic():.9f} {text}\n")
    sys.stdout.flush()


def watch() -> None:
    """Connect, and record events until the connection fails."""
    with Quorum() as quorum:
        quorum.trackstart(Track.CURRENT | Track.CHANGES)
        while True:
            while (event := quorum.next_event(0.0)) is not None:
                if isinstance(event, QuorumNotification):
                    ring = f"{event.ring_nodeid}.{event.ring_sequence}"
                    write(" ".join(("quorum", "yes" if event.quorate else "no", ring, *map(str, event.members))))
            if not select.select([quorum.fileno()], [], [], POLL_SECONDS)[0]:
                asked = time.monotonic()
                with suppress(TryAgain):
                    quorum.getquorate()
                    write(f"answered {asked:.9f}")


def read_statistics() -> None:
    """Make every process of the daemon report its counters, as monitoring does. The trial notices if one fails."""
    while True:
        with suppress(CorosyncError), Cmap(Map.STATS) as statistics:
            statistics.get("stats.ipcs.global.active")
        time.sleep(STATISTICS_SECONDS)


def main() -> None:
    """Watch until killed."""
    threading.Thread(target=read_statistics, daemon=True).start()
    while True:
        try:
            watch()
        except TryAgain:
            pass  # Not synchronised yet.
        except CorosyncError:
            write("lost")
        time.sleep(RECONNECT_SECONDS)


if __name__ == "__main__":
    main()
