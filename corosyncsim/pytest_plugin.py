"""The pytest fixture ``simulated_cluster``, for testing a replicated application on virtual time.

The application's replica runs unchanged on every node: it joins a closed process group, receives libcpg events and sends
messages. The test cuts links, kills nodes and advances time. A simulated second takes milliseconds, and a given seed always
produces the same history. ``docs/howto/testing.md`` walks through an example.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Any, Protocol

import pytest

from corosyncd.extras import needs

if TYPE_CHECKING:
    from corosyncsim.cluster import Cluster


class MakeCluster(Protocol):
    """The factory that the ``simulated_cluster`` fixture provides."""

    def __call__(
        self,
        nodes: int | Sequence[int] = 3,
        *,
        seed: int = 1,
        token: float = 1.0,
        wait_for_all: bool = False,
        **conditions: Any,
    ) -> Cluster:
        """Return a running cluster whose nodes have formed a ring.

        ``nodes`` is a count, or a sequence of node ids below 32. ``token`` is the token timeout in seconds. ``conditions`` are
        fields of ``corosyncsim.network.Conditions``, such as ``delay=0.02`` or ``loss=0.05``. Raises TypeError for an unknown
        field, and RuntimeError if the ring does not form within a simulated minute.
        """
        ...


@pytest.fixture
def simulated_cluster() -> Iterator[MakeCluster]:
    """Provide a cluster factory, and check the ring and group properties of each cluster at teardown.

    A violation fails the test with the property's name. It indicates a bug in corosyncd, not in the application.
    """
    # Import lazily, so that the plugin does not slow down pytest's startup in projects that do not use it.
    try:
        with needs("daemon"):
            from corosyncsim.cluster import Cluster
            from corosyncsim.network import Conditions
            from corosyncsim.plan.faults import Plan
            from corosyncsim.plan.options import Options
            from corosyncsim.run import violations_of
            from corosyncsim.scenarios.scenario import CONSENSUS_FACTOR, IDLE
    except SystemExit as missing:
        raise pytest.fail.Exception(f"simulated_cluster: {missing}", pytrace=False) from None

    made: list[Cluster] = []

    def make(
        nodes: int | Sequence[int] = 3, *, seed: int = 1, token: float = 1.0, wait_for_all: bool = False, **conditions: Any
    ) -> Cluster:
        node_ids = tuple(range(1, nodes + 1)) if isinstance(nodes, int) else tuple(sorted(nodes))
        milliseconds = round(token * 1000)
        timeouts = {"token": milliseconds, "token_coefficient": 1, "join": 50, "merge": 200}
        timeouts["consensus"] = round(CONSENSUS_FACTOR * milliseconds)
        options = Options(wait_for_all=wait_for_all)
        cluster = Cluster(Plan(seed, node_ids, timeouts, Conditions(**conditions), IDLE, False, (), 0.0, options))
        made.append(cluster)
        cluster.start()
        if not cluster.run_until(lambda: not cluster.still_apart(), 60.0):
            raise RuntimeError(f"the nodes did not form a ring: {'; '.join(cluster.still_apart())}")
        return cluster

    yield make
    for cluster in made:
        violations = violations_of(cluster)
        assert not violations, "\n".join(map(str, violations))
