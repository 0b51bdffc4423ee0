"""Runs etcd on a lab's nodes, as a peer for the replicated dictionary.

Loads come from h2load, which speaks gRPC from C. Single requests go through etcd's JSON gateway, which is several times as slow.
"""

from __future__ import annotations

import json
import subprocess
import urllib.request
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from http.client import HTTPResponse
from pathlib import Path
from typing import Any

from bench.site import Site
from corosynclab import wait_until
from corosynclab.loopback import free_port

_DIRECT = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def stream(url: str, path: str, request: object, timeout: float = 60) -> HTTPResponse:
    """Call the JSON gateway, and return its open response. Raises OSError."""
    response: HTTPResponse = _DIRECT.open(f"{url}/v3/{path}", json.dumps(request).encode(), timeout)
    return response


def post(url: str, path: str, request: object, timeout: float = 60) -> dict[str, Any]:
    """Call the JSON gateway. Raises OSError."""
    with stream(url, path, request, timeout) as reply:
        return dict(json.load(reply))


def status(url: str) -> dict[str, Any]:
    """Return a member's status; empty if it does not answer yet."""
    with suppress(OSError):
        return post(url, "maintenance/status", {}, 5)
    return {}


def metric(url: str, name: str) -> float:
    """Return one of a member's Prometheus metrics, with any labels in ``name``."""
    with _DIRECT.open(f"{url}/metrics", timeout=60) as reply:
        return float(reply.read().decode().partition(f"\n{name} ")[2].split()[0])


def field(number: int, value: bytes | int) -> bytes:
    """Encode a field of a protobuf message."""
    if isinstance(value, int):
        return _varint(number << 3) + _varint(value)
    return _varint(number << 3 | 2) + _varint(len(value)) + value


def message(*values: bytes | int) -> bytes:
    """Encode a message whose fields are numbered from 1."""
    return b"".join(field(number, value) for number, value in enumerate(values, 1))


def _varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + _varint(number >> 7)


def leads(url: str) -> bool:
    found = status(url)
    return bool(found["leader"] == found["header"]["member_id"])


def h2load(url: str, method: str, messages: Iterable[bytes], folder: Path, *options: str) -> list[str]:
    """Return a command that calls a gRPC method, and sends these messages in each call."""
    body = folder / "body"
    body.write_bytes(b"".join(b"\0" + len(each).to_bytes(4) + each for each in messages))
    headers = ["--header=content-type: application/grpc", "--header=te: trailers"]
    return ["h2load", *options, f"--data={body}", *headers, f"{url}/etcdserverpb.{method}"]


def load(url: str, method: str, message: bytes, folder: Path, window: int, seconds: float) -> list[int]:
    """Keep ``window`` calls in flight. Return the latency of each in microseconds."""
    log, before = folder / f"requests-{window}", int(status(url)["header"]["revision"])
    options = [f"--duration={round(seconds * 1000)}ms", f"--max-concurrent-streams={window}", f"--log-file={log}"]
    subprocess.run(h2load(url, method, [message], folder, *options), check=True, capture_output=True)
    latencies = [int(line.split()[2]) for line in log.read_text().splitlines()]
    if not latencies or (method != "KV/Range" and int(status(url)["header"]["revision"]) - before < len(latencies)):
        raise RuntimeError("etcd has not stored every write")
    return latencies


@contextmanager
def cluster(site: Site, folder: Path, *options: str, at_leader: bool = True) -> Iterator[tuple[str, int]]:
    """Run a member on every node, and yield the URL and the pid of the leader or of a follower.

    In the block, the caller and the threads and programs that it starts are on that member's node, as a replica's caller is.
    """
    addresses = {number: site.lab.network.addresses(number)[0] for number in site.nodes}
    first = free_port(["127.0.0.1"])[0]
    clients, peers = (
        {number: f"http://{address}:{port}" for number, address in addresses.items()} for port in (first, first + 1)
    )
    initial = ",".join(f"{number}={url}" for number, url in peers.items())
    with ExitStack() as stack:
        pids = {}
        for number, client in clients.items():
            command = (
                *("etcd", f"--name={number}", f"--data-dir={folder}/{number}", f"--initial-cluster={initial}", *options),
                *(f"--listen-client-urls={client}", f"--advertise-client-urls={client}"),
                *(f"--listen-peer-urls={peers[number]}", f"--initial-advertise-peer-urls={peers[number]}"),
            )
            pids[number] = stack.enter_context(site.program(number, *command)).pid
        with site.on(1):
            wait_until(lambda: all(status(url).get("leader") for url in clients.values()), "a leader of etcd")
            chosen = next(number for number, url in clients.items() if leads(url) == at_leader)
        with site.on(chosen):
            yield clients[chosen], pids[chosen]
