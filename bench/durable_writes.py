"""Compares the replicated dictionary with state directories against a three-member etcd on the same disk.

``python -m bench.durable_writes`` needs Debian's etcd-server and nghttp2-client, and takes about two minutes. In both systems a
write is confirmed once a majority of three processes has synced it. etcd's client is h2load, which speaks gRPC from C, so that
the client does not limit it.
"""

from __future__ import annotations

import argparse
import json
import statistics
import subprocess
import urllib.request
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from bench import command_line
from bench.programs import require_programs
from bench.replication import NODES, VALUE, WINDOW, measure_dictionary
from corosynclab import Lab, wait_until
from corosynclab.loopback import free_port
from corosynclab.node import PACKAGES

_DIRECT = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def status(url: str) -> dict[str, Any]:
    """Return a member's status; empty if it does not answer yet."""
    with suppress(OSError), _DIRECT.open(f"{url}/v3/maintenance/status", b"{}", timeout=5) as reply:
        return dict(json.load(reply))
    return {}


def load(url: str, folder: Path, window: int, seconds: float) -> list[int]:
    """Keep ``window`` puts in flight. Return the latency of each in microseconds."""
    key, log = b"key 1", folder / f"requests-{window}"
    message = b"\x0a%c%b\x12%c%b" % (len(key), key, len(VALUE), VALUE)  # etcdserverpb.PutRequest
    (folder / "body").write_bytes(b"\0" + len(message).to_bytes(4) + message)
    before = int(status(url)["header"]["revision"])
    options = [f"--duration={round(seconds * 1000)}ms", f"--max-concurrent-streams={window}", f"--data={folder}/body"]
    headers = ["--header=content-type: application/grpc", "--header=te: trailers"]
    subprocess.run(
        ["h2load", *options, *headers, f"--log-file={log}", f"{url}/etcdserverpb.KV/Put"], check=True, capture_output=True
    )
    latencies = [int(line.split()[2]) for line in log.read_text().splitlines()]
    if not latencies or int(status(url)["header"]["revision"]) - before < len(latencies):
        raise RuntimeError("etcd has not stored every put")
    return latencies


def measure_etcd(at_leader: bool, seconds: float, folder: Path) -> tuple[float, ...]:
    """Return the median latency of a single write in ms, and the writes per second."""
    port = free_port(["127.0.0.1"])[0]
    clients, peers = ({node: f"http://127.0.0.1:{port + offset + node}" for node in NODES} for offset in (0, len(NODES)))
    cluster = ",".join(f"{node}={url}" for node, url in peers.items())
    with ExitStack() as stack:
        for node in NODES:
            command = [
                *("etcd", f"--name={node}", f"--data-dir={folder}/{node}", f"--initial-cluster={cluster}"),
                *(f"--listen-client-urls={clients[node]}", f"--advertise-client-urls={clients[node]}"),
                *(f"--listen-peer-urls={peers[node]}", f"--initial-advertise-peer-urls={peers[node]}"),
            ]
            member = stack.enter_context(subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL))
            stack.callback(member.kill)
        wait_until(lambda: all(status(url).get("leader") for url in clients.values()), "a leader of etcd")
        leads = {url: (found := status(url))["leader"] == found["header"]["member_id"] for url in clients.values()}
        url = next(url for url in leads if leads[url] == at_leader)
        return statistics.median(load(url, folder, 1, seconds / 3)) / 1000, len(load(url, folder, WINDOW, seconds)) / seconds


def main() -> None:
    parser = argparse.ArgumentParser(prog="bench.durable_writes", description=(__doc__ or "").splitlines()[0])
    parser.add_argument("--build", type=Path, default=PACKAGES, metavar="FOLDER", help="another build, such as build/compiled")
    parser.add_argument("--disk", default="/var/tmp", metavar="FOLDER", help="where both systems keep their data (/var/tmp)")
    parser.add_argument("--seconds", type=float, default=3.0, help="of each load (3)")
    parser.add_argument("--repeats", type=int, default=5, help="report the medians of this many interleaved runs (5)")
    options = parser.parse_args()
    require_programs(etcd="etcd-server", h2load="nghttp2-client")
    with Lab(len(NODES), packages=options.build.absolute(), totem={"transport": "udpu"}) as lab:
        lab.start()
        systems = {}
        for place, node in (("the leader", 1), ("a follower", 2)):
            systems[f"`libcpg.replication`, at {place}"] = partial(measure_dictionary, lab, node)
            systems[f"etcd, at {place}"] = partial(measure_etcd, node == 1)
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
