"""Compares the replicated dictionary with state directories against a three-member etcd on the same disk.

``python -m bench.durable_writes`` needs root, Debian's etcd-server and nghttp2-client, and takes about two minutes. In both
systems a write is confirmed once a majority of three processes has synced it. etcd's client is h2load, which speaks gRPC from C,
so that the client does not limit it.
"""

from __future__ import annotations

import argparse
import statistics
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

from bench import command_line, etcd
from bench.programs import require_programs
from bench.replication import VALUE, WINDOW, add_lab_options, measure_dictionary, running_lab
from corosynclab import Lab


def measure_etcd(lab: Lab, at_leader: bool, seconds: float, folder: Path) -> tuple[float, ...]:
    """Return the median latency of a single write in ms, and the writes per second."""
    with etcd.cluster(lab, folder, at_leader=at_leader) as (url, _pid):
        load = partial(etcd.load, url, "KV/Put", etcd.message(b"key 1", VALUE), folder)
        return statistics.median(load(1, seconds / 3)) / 1000, len(load(WINDOW, seconds)) / seconds


def main() -> None:
    parser = argparse.ArgumentParser(prog="bench.durable_writes", description=(__doc__ or "").splitlines()[0])
    add_lab_options(parser)
    parser.add_argument("--disk", default="/var/tmp", metavar="FOLDER", help="where both systems keep their data (/var/tmp)")
    parser.add_argument("--seconds", type=float, default=3.0, help="of each load (3)")
    parser.add_argument("--repeats", type=int, default=5, help="report the medians of this many interleaved runs (5)")
    options = parser.parse_args()
    require_programs(etcd="etcd-server", h2load="nghttp2-client")
    with running_lab(options) as lab:
        systems = {}
        for place, node in (("the leader", 1), ("a follower", 2)):
            systems[f"`libcpg.replication`, at {place}"] = partial(measure_dictionary, lab, node)
            systems[f"etcd, at {place}"] = partial(measure_etcd, lab, node == 1)
        samples: dict[str, list[tuple[float, ...]]] = {name: [] for name in systems}
        for name in list(systems) * options.repeats:
            with TemporaryDirectory(dir=options.disk) as folder:
                samples[name].append(systems[name](options.seconds, Path(folder))[:2])
    print(f"| System | One write, median | Writes/s, {WINDOW} in flight |\n|---|--:|--:|")
    for name, figures in samples.items():
        latency, rate = map(statistics.median, zip(*figures, strict=True))
        print(f"| {name} | {latency:.2f} ms | {rate:,.0f} |")


if __name__ == "__main__":
    command_line.run_main("bench.durable_writes", main)
