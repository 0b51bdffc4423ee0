"""Checks the arguments of the cluster factory, and forms the ring."""

from __future__ import annotations

import math
from collections.abc import Iterable, Sequence
from dataclasses import fields
from typing import Any, Final

from corosyncd.config.ring_parameters import CONSENSUS_FACTOR
from corosyncsim.cluster import Cluster, wait
from corosyncsim.network import Conditions
from corosyncsim.plan.faults import IDLE, Plan
from corosyncsim.plan.options import Options
from corosyncsim.record.payload import NODES_LIMIT

SHORTEST_TOKEN: Final = 0.13
"""In seconds. The daemon refuses a token timeout that leaves less than 30 ms for each retransmission."""
LONGEST_TOKEN: Final = 3600.0
SHORTEST_DELAY: Final = 1e-6
"""In seconds. Without a delay, the token would rotate forever at one instant."""
FORMING_SECONDS: Final = 60.0


def plan_for(
    default_seed: int,
    nodes: int | Sequence[int] = 3,
    *,
    seed: int | None = None,
    token: float = 1.0,
    wait_for_all: bool = False,
    two_node: bool = False,
    **conditions: Any,
) -> Plan:
    """Convert the arguments of ``MakeCluster``. Raises ValueError, TypeError."""
    node_ids = _node_ids(nodes)
    if not _is_number(token) or not SHORTEST_TOKEN <= token <= LONGEST_TOKEN:
        raise ValueError(f"token: expected {SHORTEST_TOKEN:g} to {LONGEST_TOKEN:g} seconds, got {token!r}")
    if two_node and len(node_ids) != 2:
        raise ValueError(f"two_node: expected exactly two nodes, got {len(node_ids)}")
    milliseconds = round(token * 1000)
    timeouts = {"token": milliseconds, "token_coefficient": 1, "join": 50, "merge": 200}
    timeouts["consensus"] = round(CONSENSUS_FACTOR * milliseconds)
    network, options = _conditions(conditions, node_ids), Options(wait_for_all=wait_for_all, two_node=two_node)
    return Plan(default_seed if seed is None else seed, node_ids, timeouts, network, IDLE, False, (), 0.0, options)


def form(cluster: Cluster) -> None:
    """Start the nodes, and wait for their ring. Raises RuntimeError."""
    cluster.start()
    if wait(cluster, FORMING_SECONDS, lambda: not cluster.still_apart()) is None:
        raise RuntimeError(f"the nodes did not form a ring: {'; '.join(cluster.still_apart())}")


def _is_number(value: object) -> bool:
    return isinstance(value, int | float) and not isinstance(value, bool) and math.isfinite(value)


def _node_ids(nodes: Any) -> tuple[int, ...]:
    listed = range(1, min(nodes, NODES_LIMIT) + 1) if type(nodes) is int else nodes
    ids = list(listed) if isinstance(listed, Iterable) else []
    if not ids or not all(type(each) is int and 0 < each < NODES_LIMIT for each in ids) or len(set(ids)) < len(ids):
        raise ValueError(f"nodes: expected a count or distinct node ids, from 1 to {NODES_LIMIT - 1}, got {nodes!r}")
    return tuple(sorted(ids))


def _conditions(given: dict[str, Any], node_ids: tuple[int, ...]) -> Conditions:
    for field in fields(Conditions):
        value, least = given.get(field.name, field.default), SHORTEST_DELAY if field.name == "delay" else 0
        if _is_number(field.default) and not (_is_number(value) and value >= least):
            raise ValueError(f"{field.name}: expected a finite number of at least {least:g}, got {value!r}")
    conditions = Conditions(**given)
    if not isinstance(conditions.queue, int):
        raise ValueError(f"queue: expected a whole number of packets, got {conditions.queue!r}")
    if not set(conditions.far) <= set(node_ids):
        raise ValueError(f"far: expected some of the nodes {list(node_ids)}, got {conditions.far!r}")
    return conditions
