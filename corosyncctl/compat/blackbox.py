"""``corosync-blackbox``: prints the local flight record of corosyncd or Corosync.

Source: corosync-blackbox(8), docs/protocol/tools.md §8.
"""

from __future__ import annotations

import fileinput
import os
import sys
import time
from collections.abc import Sequence
from glob import glob
from operator import attrgetter

from coroipc.errors import CorosyncError
from corosyncctl.cluster.flight_record import FILES, read_entry, state_directory
from corosyncctl.compat.conventions import error_name, run
from libcmap import Cmap

NOT_INSTALLED = 127
KEYS = ("runtime.blackbox.dump_state", "runtime.blackbox.dump_flight_data")
"""Changing these keys makes Corosync write its flight record."""


def main(arguments: list[str] | None = None) -> int:
    """Print the flight record. For Corosync's own record, the exit status is that of qb-blackbox."""
    return run(_run, arguments)


def _run(arguments: Sequence[str]) -> int:
    if arguments:
        print("usage: corosync-blackbox\n\nPrints what has happened to this node. corosyncctl events shows the same to people.")
        return 0
    folder = state_directory()
    try:
        with Cmap() as cmap:
            for key in KEYS:
                cmap.set(key, str(int(time.time())))
    except CorosyncError as error:
        for _ in KEYS:  # Upstream's script connects once per key, so it prints the error twice.
            print(f"Failed to initialize the cmap API. Error {error_name(error)}", file=sys.stderr)
    files = glob(os.path.join(folder, FILES))
    if not files:
        import shutil  # Slow to import, and needed only for Corosync's record.

        program = shutil.which("qb-blackbox")
        if program is None:
            print(f"corosync-blackbox: there is no flight record in {folder}", file=sys.stderr)
            return NOT_INSTALLED
        os.execv(program, ["qb-blackbox", os.path.join(folder, "fdata")])
    print(f"Dumping the contents of {folder}/fdata")
    with fileinput.input(files, encoding="utf-8", errors="replace") as lines:
        entries = [entry for line in lines if (entry := read_entry(line))]
    for entry in sorted(entries, key=attrgetter("time")):
        moment = f"{entry.time:%b %d %H:%M:%S}.{entry.time.microsecond // 1000:03}"
        print(f"{entry.level:7} {moment} {entry.subsystem}(0):0: {entry.text}")
    return 0


if __name__ == "__main__":
    sys.exit(main())
