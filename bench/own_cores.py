"""The layout that resembles a deployment: each node runs with its clients on a core of its own."""

from __future__ import annotations

import os
from pathlib import Path
from tempfile import TemporaryDirectory

from bench.programs import MissingRequirement
from corosyncd.daemon.system.process import set_realtime
from corosynclab import Lab, Node
from corosynclab.namespaces import Namespaces
from corosynclab.waiting import execute
from devtools.lab.shaping import DELAY_LINE, Cable, compile_program, shape


def nodes(most: int = 2) -> tuple[int, ...]:
    """Return the numbers of as many nodes as there are cores, up to ``most``. Raises MissingRequirement."""
    if (cores := len(os.sched_getaffinity(0))) < 2:
        raise MissingRequirement("this needs two cores, one for each node; --rings encrypted runs on one.")
    return tuple(range(1, min(cores, most) + 1))


def core(number: int) -> int:
    """Return a node's core."""
    return sorted(os.sched_getaffinity(0))[number - 1]


def pin(node: Node, number: int) -> None:
    """Move every thread of a running daemon to the core of the node with this number."""
    for pid in node.processes():
        for thread in os.listdir(f"/proc/{pid}/task"):
            os.sched_setaffinity(int(thread), {core(number)})


def add_delay(lab: Lab, delay_ms: float) -> None:
    """Delay the packets between any two nodes, in each direction.

    The delay lines run in real time, or the daemons would add to the delay. Two nodes need only one line.
    """
    assert isinstance(lab.network, Namespaces)
    with TemporaryDirectory() as folder:
        program = compile_program(DELAY_LINE, Path(folder))
        delays = {2: delay_ms} if len(lab.nodes) == 2 else dict.fromkeys(lab.nodes, delay_ms / 2)
        for number, delay in delays.items():
            shape(lab.network, number, Cable(delay_ms=delay), program)
    for pid in execute("ip", "netns", "pids", lab.network.switch).stdout.split():
        try:
            set_realtime(int(pid))
        except PermissionError:
            raise MissingRequirement("a ring with a delay needs the right to run in real time.") from None
