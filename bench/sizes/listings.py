"""Listings and commands on one running node of a small and of a large cluster. Figures are the CPU time of client and daemon."""

from __future__ import annotations

import asyncio
import resource
import sys
import time
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Final

from bench.calls import compile_calls, cost, running
from bench.programs import BenchError
from bench.sizes.table import medians, print_head, print_row
from bench.usage import exact_processor_time
from corosynclab import Node
from libcmap import AsyncCmap, Cmap

NODES, CLIENTS, KEYS = (3, 30), (10, 100), (300, 3000)
SECONDS: Final = 0.2
"""The duration of a run of calls, and a pause after which corosyncd no longer reuses a snapshot of the statistics."""
LISTINGS: Final = 5


def _children_seconds() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def _with_daemon(node: Node, clock: Callable[[], float], work: Callable[[], object]) -> float:
    pids = list(node.processes())
    daemon, client = exact_processor_time(pids), clock()
    work()
    return clock() - client + exact_processor_time(pids) - daemon


def _command_ms(node: Node, packages: Path, *command: str | Path) -> float:
    time.sleep(SECONDS)
    return 1000 * _with_daemon(node, _children_seconds, partial(node.run, "env", f"PYTHONPATH={packages}", *command))


def _items_us(node: Node, keys: int, *, blocking: bool) -> float:
    """Return the cost per key."""

    async def count() -> int:
        return len([each async for each in asynchronous.items("bench.key")])

    def work() -> None:
        for _ in range(LISTINGS):
            if (found := len(list(cmap.items("bench.key"))) if blocking else runner.run(count())) != keys:
                raise BenchError(f"listed {found} keys of {keys}")

    with node.connect(Cmap) as cmap, asyncio.Runner() as runner, node.network():
        asynchronous = AsyncCmap(instance=node.instance)
        runner.run(asynchronous.connect())
        try:
            return 1e6 * _with_daemon(node, time.process_time, work) / LISTINGS / keys
        finally:
            runner.run(asynchronous.aclose())


def measure(packages: Path, folder: Path, repeats: int) -> None:
    program, tools = compile_calls(folder), Path(sys.executable).parent

    def in_c(node: Node, call: str) -> float:
        return cost(node, program, call, SECONDS, with_client=True)

    def items(node: Node, size: int, blocking: bool = True) -> float:
        return 1e6 * in_c(node, "items") / KEYS[size] if node.upstream else _items_us(node, KEYS[size], blocking=blocking)

    def cmapctl(node: Node, *arguments: str) -> float:
        return _command_ms(node, packages, (Path("/usr/sbin") if node.upstream else tools) / "corosync-cmapctl", *arguments)

    def row(label: str, sizes: tuple[int, int], unit: str, figure: Callable[[Node, int], float]) -> None:
        print_row(label, sizes, unit, medians(repeats, [partial(figure, node, size) for node, size in nodes]))

    with ExitStack() as stack:
        nodes = [
            (stack.enter_context(running(program, side, NODES[size], CLIENTS[size], KEYS[size])), size)
            for side in (packages, None)
            for size in (0, 1)
        ]
        print_head("Corosync")
        row("`Cmap.items`, µs per key", KEYS, "keys", items)
        row("`AsyncCmap.items`, µs per key", KEYS, "keys", partial(items, blocking=False))
        row("`corosync-cmapctl -m stats`, ms", NODES, "nodes", lambda node, _: cmapctl(node, "-m", "stats"))
        row("of which starting the tool, ms", NODES, "nodes", lambda node, _: cmapctl(node, "-h"))
        row("every node's status in C, ms", NODES, "nodes", lambda node, _: 1000 * in_c(node, "every-node-status"))
        row(
            "`corosyncctl metrics`, ms",
            NODES,
            "nodes",
            lambda node, _: _command_ms(node, packages, tools / "corosyncctl", "metrics"),
        )
