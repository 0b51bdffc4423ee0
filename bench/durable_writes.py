"""Compares the replicated dictionary with state directories against etcd on the same disk.

``python -m bench.durable_writes`` needs root, Debian's etcd-server and nghttp2-client, and takes about a minute. In both
systems a write is confirmed once a majority has synced it. etcd's client is h2load, which speaks gRPC from C,
so that the client does not limit it.
"""

from __future__ import annotations

import argparse
import logging
import statistics
from collections.abc import Callable
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

from bench import command_line, etcd
from bench.programs import require_programs
from bench.replication import VALUE, WINDOW, Figures, compare, library_rows
from bench.site import Meter, Result, Site, add_options, running_sites


def measure_etcd(site: Site, at_leader: bool, seconds: float, folder: Path) -> Figures:
    def run(window: int, figure: Callable[[list[int]], float]) -> Result:
        """``figure`` gets the latency of each write in microseconds."""
        meter = Meter(site)
        latencies = etcd.load(url, "KV/Put", etcd.message(b"key 1", VALUE), folder, window, seconds)
        return meter.result(figure(latencies), len(latencies))

    with etcd.cluster(site, folder, at_leader=at_leader) as (url, _pid):
        return run(1, lambda times: statistics.median(times) / 1000), run(WINDOW, lambda times: len(times) / seconds)


def main() -> None:
    parser = argparse.ArgumentParser(prog="bench.durable_writes", description=(__doc__ or "").splitlines()[0])
    add_options(parser)
    parser.add_argument("--disk", default="/var/tmp", metavar="FOLDER", help="where both systems keep their data (/var/tmp)")
    options = parser.parse_args()
    require_programs(etcd="etcd-server", h2load="nghttp2-client")
    logging.disable(logging.WARNING)

    def on_empty_disk(system: Callable[[float, Path], Figures]) -> Figures:
        with TemporaryDirectory(dir=options.disk) as folder:
            return system(options.seconds, Path(folder))

    with running_sites(options) as (ours, upstream):
        systems = library_rows(ours, upstream)
        systems["etcd, at the leader"] = partial(measure_etcd, ours, True)
        systems["etcd, at a follower"] = partial(measure_etcd, ours, False)
        compare({name: partial(on_empty_disk, system) for name, system in systems.items()}, options.repeats)


if __name__ == "__main__":
    command_line.run_main("bench.durable_writes", main)
