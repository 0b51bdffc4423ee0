"""libcpg.replication on three daemons of each kind. `python -m tests.replication.chaos` runs it on a mixed ring."""

import os

import pytest

from corosynclab import DEADLINE
from libcpg.replication import ReplicatedDictionary
from tests.interop.clients import NODES

pytestmark = [pytest.mark.interop, pytest.mark.timeout(600)]


def test_state_survives_a_rolling_restart(clients):
    replicas = {node: clients.open(ReplicatedDictionary, "rolling", NODES, node=node, create=True) for node in NODES}
    items = {}
    for node in NODES:
        items[str(node)] = os.urandom(400_000)
        replicas[node].set(str(node), items[str(node)], DEADLINE)
        for replica in replicas.values():
            replica.wait_ready(DEADLINE)
        replicas[node].close()
        replicas[node] = clients.open(ReplicatedDictionary, "rolling", NODES, node=node)
        assert replicas[node].items(timeout=DEADLINE) == items
