"""Writes new files to pmxcfs as Proxmox VE does, by renaming a temporary file, until SIGTERM. It runs on a node.

Usage: python3 -m tests.release.programs.pmxcfs_writer DIRECTORY RECORD

RECORD receives a line of sha256sum for each file that pmxcfs has acknowledged.
"""

import hashlib
import itertools
import os
import signal
import socket
import sys
import uuid
from pathlib import Path

INTERVAL_SECONDS = 0.1
SIZES = (*[300] * 19, 200_000)
"""In bytes. pmxcfs sends a large file in messages of up to 128 KiB."""


def main():
    directory, record = map(Path, sys.argv[1:])
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
    for size in itertools.cycle(SIZES):
        if signal.sigtimedwait([signal.SIGTERM], INTERVAL_SECONDS):
            return
        name, content = f"{socket.gethostname()}-{uuid.uuid4().hex}", os.urandom(size)
        try:
            (directory / f"{name}.tmp").write_bytes(content)
            (directory / f"{name}.tmp").rename(directory / name)
        except OSError:
            continue  # pmxcfs has no quorum, or is not running.
        with record.open("a") as file:
            file.write(f"{hashlib.sha256(content).hexdigest()}  {name}\n")


if __name__ == "__main__":
    main()
