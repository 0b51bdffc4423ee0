"""The cluster of these benchmarks, which reports its settings and has an agent for a floating address."""

import contextlib
from collections.abc import Collection, Iterator
from pathlib import Path
from typing import Final

from bench.lab import BenchLab
from corosynclab.node import PACKAGES
from devtools.stack.failover import USUAL, FailoverCluster, Options, booted
from devtools.stack.installation import AGENTS

_AGENTS: Final = AGENTS | {"usr/lib/ocf/resource.d/heartbeat/Floating": Path(__file__).with_name("Floating").read_text()}


@contextlib.contextmanager
def started(
    members: Collection[int], upstream: bool, logs: Path, packages: Path = PACKAGES, options: Options = USUAL
) -> Iterator[FailoverCluster]:
    """Yield a cluster that runs the resource."""
    with booted(members, upstream, logs, packages, options, lab_class=BenchLab, agents=_AGENTS) as cluster:
        cluster.start()
        yield cluster
