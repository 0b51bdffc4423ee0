"""A synchronisation wakes the engines about as often in a large ring as in a small one."""

import pytest

from corosyncd.engines.host import EngineHost
from corosyncd.link.messages import Deliver
from corosyncsim.cluster import Cluster
from corosyncsim.network import Conditions
from corosyncsim.plan.faults import IDLE, Plan
from corosyncsim.plan.options import Options

NODES, STEPS = 6, 3


@pytest.mark.pure  # A compiled class cannot be patched.
def test_each_engine_gets_the_data_of_a_step_in_few_batches(monkeypatch):
    received, receive = [], EngineHost.receive
    monkeypatch.setattr(EngineHost, "receive", lambda host, frame: received.extend(frame.messages) or receive(host, frame))
    cluster = Cluster(Plan(1, tuple(range(1, NODES + 1)), {"token": 1000}, Conditions(), IDLE, False, (), 0.0, Options()))
    cluster.start()
    assert cluster.run_until(lambda: not cluster.still_apart(), 60.0)
    cluster.run(0.3)
    received.clear()
    cluster.nodes[1].force_gather()
    cluster.run(0.5)
    assert STEPS <= sum(type(message) is Deliver for message in received) / NODES <= 2 * STEPS
