"""The harness of a plain test, which advances time itself, and whose clients are callbacks."""

from __future__ import annotations

from typing import Any, NoReturn

from corosyncsim.applications.forming import form, plan_for
from corosyncsim.applications.logged import LoggedCluster
from corosyncsim.applications.sandbox import SimulationError
from corosyncsim.run import violations_of


class SteppedCluster(LoggedCluster):
    """A cluster whose time passes in ``run`` and ``run_until``."""

    def spawn(self, *unused: object, **options: object) -> NoReturn:
        """Explain a forgotten marker."""
        raise SimulationError("this needs virtual time; mark the async test with @pytest.mark.simulation, or use simulate()")

    wait_until = random_faults = spawn


class SteppedHarness:
    """Makes a test's clusters, and checks the ring's guarantees afterwards."""

    def __init__(self) -> None:
        self._clusters: list[SteppedCluster] = []

    def make_cluster(self, *arguments: Any, **options: Any) -> SteppedCluster:
        """See ``MakeCluster``."""
        cluster = SteppedCluster(plan_for(1, *arguments, **options), checks_packets=True)
        self._clusters.append(cluster)
        form(cluster)
        return cluster

    def close(self) -> None:
        """Raise AssertionError if a cluster has violated a property."""
        for cluster in self._clusters:
            violations = violations_of(cluster)
            assert not violations, "\n".join(map(str, violations))
