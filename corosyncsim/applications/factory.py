"""The type of the cluster factory. It can be imported without pytest, and without the daemon's dependencies."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, Protocol

if TYPE_CHECKING:
    from corosyncsim.applications.cluster import SimulatedCluster


class MakeCluster(Protocol):
    """The factory that the ``simulated_cluster`` fixture provides, and that ``simulate`` passes to its test."""

    def __call__(
        self,
        nodes: int | Sequence[int] = 3,
        *,
        seed: int | None = None,
        token: float = 1.0,
        wait_for_all: bool = False,
        two_node: bool = False,
        **conditions: Any,
    ) -> SimulatedCluster:
        """Return a running cluster whose nodes have formed a ring.

        ``nodes`` is a count, or a sequence of node ids below 32. ``seed`` defaults to that of the test. ``token`` is the token
        timeout in seconds. ``wait_for_all`` and ``two_node`` are the quorum settings. ``conditions`` are fields of
        ``corosyncsim.Conditions``, such as ``delay=0.02`` or ``loss=0.05``. Raises ValueError for an impossible value, TypeError
        for an unknown field, and RuntimeError if the ring does not form within a simulated minute.
        """
        ...
