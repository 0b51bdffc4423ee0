"""The daemon's CPU time per client call, and how it grows with the cluster: ``python -m bench.calls``.

One node runs, and the others are only configured. A call's answer has the same size in both clusters.
The daemon's background work during the calls is included.
"""

from __future__ import annotations

import argparse
import json
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from bench import command_line
from bench.lab import BenchLab
from bench.programs import BenchError, Client, compile_program
from bench.sizes.table import medians
from bench.usage import exact_processor_time
from corosynclab import DEADLINE, Lab, Node
from corosynclab.lab import ENCRYPTED_KNET
from corosynclab.node import PACKAGES

CALLS: Final = {
    "connect": "connect and disconnect",
    "get": "`cmap_get`",
    "set": "`cmap_set`",
    "list": "list `runtime.config.`",
    "counter": "read one statistic, uncached",
    "quorate": "`quorum_getquorate`",
    "votes": "`votequorum_getinfo`",
    "node-status": "`corosync_cfg_node_status_get`",
    "addresses": "`corosync_cfg_get_node_addrs`",
    "members": "`cpg_membership_get`",
    "one-group": "open an iteration of one group",
    "join": "connect, and join a group",
}
NODES, CLIENTS, KEYS = 6, 20, 200
"""The small cluster. Each client is in a group of its own."""
GROWTH: Final = 10


def compile_calls(folder: Path) -> Path:
    return compile_program(folder, "calls", "-lcpg", "-lcmap", "-lcfg", "-lquorum", "-lvotequorum")


def list_absent_nodes(lab: Lab, nodes: int) -> None:
    """Extend the nodelist of a one-node lab to this many nodes."""
    for number in range(2, nodes + 1):
        addresses = {f"ring{link}_addr": address for link, address in enumerate(lab.network.addresses(number))}
        lab.nodelist.append({"name": f"node{number}", "nodeid": number, **addresses})
    lab.configure(lab[1])


@contextmanager
def running(program: Path, packages: Path | None, nodes: int, clients: int = 0, keys: int = 0) -> Iterator[Node]:
    """Run corosyncd from ``packages``, or else Corosync."""
    with BenchLab(
        1, namespaces=True, upstream=() if packages else (1,), packages=packages or PACKAGES, totem=ENCRYPTED_KNET
    ) as lab:
        list_absent_nodes(lab, nodes)
        lab.start()
        Client(lab[1], program.with_name(lab.name), program, "populate", str(clients), str(keys)).wait_ready()
        yield lab[1]


def cost(node: Node, program: Path, call: str, seconds: float, *, with_client: bool = False) -> float:
    """Return the CPU seconds per call of the daemon, and optionally of the client. Raises BenchError."""
    pids = list(node.processes())
    client = node.popen(program, call, str(seconds))
    assert client.stdin is not None
    assert client.stdout is not None
    lines = [client.stdout.readline()]
    before = exact_processor_time(pids)
    if lines == ["ready\n"]:
        print(file=client.stdin, flush=True)
    lines.append(client.stdout.readline())
    used = exact_processor_time(pids) - before
    client.communicate(timeout=DEADLINE)
    if client.returncode:
        raise BenchError(f"{call} on {'Corosync' if node.upstream else 'corosyncd'}: {''.join(lines)}")
    report = json.loads(lines[1])
    return (used + with_client * float(report["cpu"])) / int(report["calls"])


def main() -> None:
    """Print a table."""
    parser = argparse.ArgumentParser(prog="bench.calls", description=(__doc__ or "").splitlines()[0])
    command_line.add_comparison_options(parser)
    parser.add_argument("--seconds", type=command_line.seconds, default=0.2, help="of each run (0.2)")
    options = parser.parse_args()
    command_line.require_lab()
    sides = (options.compiled or PACKAGES, None)
    with TemporaryDirectory() as folder:
        program = compile_calls(Path(folder))
        print(f"| Call | corosyncd, µs | at {GROWTH} times the size | Corosync, µs | at {GROWTH} times the size |")
        print("|---|--:|--:|--:|--:|")
        with ExitStack() as stack:
            sizes = [(NODES * factor, CLIENTS * factor, KEYS * factor) for factor in (1, GROWTH)]
            nodes = [stack.enter_context(running(program, side, *size)) for side in sides for size in sizes]
            for call, label in CALLS.items():
                costs = medians(options.repeats, [partial(cost, node, program, call, options.seconds) for node in nodes])
                cells = " | ".join(f"{each * 1e6:,.0f}" for each in costs)
                print(f"| {label} | {cells} |", flush=True)


if __name__ == "__main__":
    command_line.run_main("bench.calls", main)
