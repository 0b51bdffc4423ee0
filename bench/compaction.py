"""Measures how compaction affects a replicated dictionary with state directories.

``python -m bench.compaction`` takes about a minute. It fills the dictionary with values of 1 KiB, and then keeps overwriting
them while it holds a lock, until every replica has compacted at least twice.
"""

from __future__ import annotations

import argparse
import os
import statistics
import time
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from bench.replication import NODES, dictionary
from corosynclab import Lab
from corosynclab.node import PACKAGES
from libcpg.replication import Lock, ReplicatedDictionary
from libcpg.replication.dictionary_state import write_command
from libcpg.replication.transfer import Sizes

VALUE_BYTES: Final = 1024
BURST: Final = 128
"""The number of writes that are submitted together."""


def write(replica: ReplicatedDictionary, keys: int, count: int) -> list[float]:
    """Write ``count`` values. Return the seconds that the slowest write of each burst took."""
    seconds = []
    for first in range(0, count, BURST):
        value = os.urandom(VALUE_BYTES)
        commands = [write_command(str(number % keys), value) for number in range(first, first + BURST)]
        start = time.perf_counter()
        for future in [replica.submit_nowait(command, 120) for command in commands]:
            future.result()
        seconds.append(time.perf_counter() - start)
    return seconds


def peak_mebibytes(pid: int) -> int:
    return int(Path(f"/proc/{pid}/status").read_text().partition("VmHWM:")[2].split()[0]) >> 10


def measure(lab: Lab, mebibytes: int, folder: Path) -> str:
    """Return a row of the table."""
    keys = (mebibytes << 20) // VALUE_BYTES
    with dictionary(lab, os.urandom(8).hex(), 1, folder) as (replica, others):
        lock = Lock(replica, "held")
        lock.acquire(60)
        seconds = write(replica, keys, keys + max(keys, Sizes().log // VALUE_BYTES) * 2)
        memory = max(map(peak_mebibytes, [os.getpid(), *(process.pid for process in others.values())]))
        disk = max(sum(file.stat().st_size for file in folder.glob(f"*.{node}.db*")) for node in NODES) >> 20
        times = f"{1000 * statistics.median(seconds):.0f} | {1000 * max(seconds):,.0f}"
        if kept := lock.held:
            lock.release()  # Closing the replica would log it as lost.
        return f"| {mebibytes} | {times} | {memory} | {disk} | {'kept' if kept else 'lost'} |"


def main() -> None:
    parser = argparse.ArgumentParser(prog="bench.compaction", description=(__doc__ or "").splitlines()[0])
    parser.add_argument("--build", type=Path, default=PACKAGES, metavar="FOLDER", help="another build, such as build/compiled")
    parser.add_argument("--disk", default="/var/tmp", metavar="FOLDER", help="where the replicas keep their data (/var/tmp)")
    parser.add_argument("--mebibytes", type=int, nargs="+", default=[10, 100], help="the sizes of the state (10 100)")
    options = parser.parse_args()
    print("| State, MiB | Median write, ms | Longest write, ms | Peak memory, MiB | Directory, MiB | Lock |")
    print("|--:|--:|--:|--:|--:|---|")
    with Lab(len(NODES), packages=options.build.absolute(), totem={"transport": "udpu"}) as lab:
        lab.start()
        for mebibytes in sorted(options.mebibytes):  # This process's peak memory never falls.
            with TemporaryDirectory(dir=options.disk) as folder:
                print(measure(lab, mebibytes, Path(folder)), flush=True)


if __name__ == "__main__":
    main()
