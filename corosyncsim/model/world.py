"""The cluster interface used by workloads and fault injectors."""

from __future__ import annotations

from typing import Protocol

from corosyncd.knet.crypto import Encryption
from corosyncd.totem.config import TotemConfig
from corosyncsim.kernel import Kernel
from corosyncsim.model.node import SimulatedNode
from corosyncsim.model.recorder import Recorder
from corosyncsim.plan.faults import Plan
from corosyncsim.record.trace import Trace


class World(Protocol):
    """Implemented by ``corosyncsim.cluster.Cluster``, which creates these parts and so cannot be imported by them."""

    plan: Plan
    parameters: TotemConfig
    kernel: Kernel
    trace: Trace
    recorder: Recorder
    hosts: tuple[int, ...]
    nodes: dict[int, SimulatedNode]
    key_file: Encryption | None
