"""Records the state of one node's stack in the cluster's history, as it changes. It runs on the node, with either daemon.

Usage: python3 -m tests.release.programs.observer HISTORY
"""

import contextlib
import json
import socket
import subprocess
import sys
import threading
import time

from coroipc.errors import LibraryError, TryAgain
from libquorum.api import Quorum
from libquorum.messages import QuorumNotification

CONNECT_INTERVAL_SECONDS = 0.05


def record(kind, age=0.0):
    """Append an event that happened ``age`` seconds ago."""
    with open(sys.argv[1], "a") as history:
        history.write(f"{time.clock_gettime(time.CLOCK_BOOTTIME) - age:.3f} {socket.gethostname()} {kind}\n")


def follow_daemon():
    """Record the quorum notifications of the running daemon until it exits. Return immediately if none runs."""
    with contextlib.suppress(LibraryError, TryAgain), Quorum() as quorum:
        quorum.trackstart()
        quorate = False  # A daemon that has not yet joined has no quorum to lose.
        try:
            for event in quorum.events():
                if isinstance(event, QuorumNotification) and bool(event.quorate) != quorate:
                    quorate = not quorate
                    record("quorate" if quorate else "quorum-lost")
        finally:
            record("daemon-down")


def follow_pacemaker():
    """Record when systemd has started Pacemaker, and when it begins to stop it or finds that it has failed."""
    command = ("journalctl", "--boot", "--follow", "--lines=all", "--output=json", "_PID=1", "UNIT=pacemaker.service")
    with subprocess.Popen(command, stdout=subprocess.PIPE) as journal:
        for entry in map(json.loads, journal.stdout):
            job = entry.get("JOB_TYPE"), entry.get("JOB_RESULT")
            age = time.monotonic() - int(entry["__MONOTONIC_TIMESTAMP"]) / 1e6  # journald announces entries in batches.
            if job == ("start", "done"):
                record("pacemaker-up", age)
            elif job == ("stop", None) or "UNIT_RESULT" in entry:
                record("pacemaker-down", age)


def main():
    pacemaker = threading.Thread(target=follow_pacemaker, daemon=True)
    pacemaker.start()
    while pacemaker.is_alive():
        follow_daemon()
        time.sleep(CONNECT_INTERVAL_SECONDS)
    sys.exit("journalctl has exited")


if __name__ == "__main__":
    main()
