"""The cpg engine's part in safe delivery."""

import pytest

from coroipc.layouts import decode, encode
from corosyncd.engines.cpg.engine import CpgEngine
from corosyncd.engines.cpg.wire import Function
from corosyncd.engines.engine import MulticastClass
from corosyncd.engines.testing import Cluster
from libcpg.messages import Address, Deliver, Fragment, Guarantee, JoinRequest, McastRequest, PartialMcastRequest
from libcpg.safe_delivery import SAFE_DELIVERY_FLAG, TransitionalConfiguration, offers_safe_delivery


def join(cluster, number, pid, flags):
    node = cluster[number]
    client = node.connect(pid)
    (response,) = node.request(client, encode(JoinRequest(b"g", pid, flags)))
    cluster.run()
    assert offers_safe_delivery(response) == bool(flags)
    return client


@pytest.mark.parametrize("guarantee", Guarantee)
def test_only_safe_messages_and_fragments_ask_the_ring_for_safe_delivery(guarantee):
    cluster = Cluster(CpgEngine, [1])
    client = join(cluster, 1, 10, 0)
    for request in (McastRequest(b"m", guarantee), PartialMcastRequest(b"m", 2, Fragment.FIRST, guarantee)):
        cluster[1].request(client, encode(request))
    expected = MulticastClass.SAFE if guarantee == Guarantee.SAFE else MulticastClass.NORMAL
    assert [kind for kind, _ in cluster[1].host.take_multicasts()] == [expected, expected]


def test_a_transitional_delivery_is_announced_only_to_clients_that_understand_it():
    cluster = Cluster(CpgEngine, [1, 2])
    node = cluster[1]
    python, c_client = join(cluster, 1, 10, SAFE_DELIVERY_FLAG), join(cluster, 1, 11, 0)
    join(cluster, 2, 20, 0)
    node.request(c_client, encode(McastRequest(b"m", Guarantee.SAFE)))
    ((_, message),) = node.host.take_multicasts()
    for client in (python, c_client):
        node.host.take_events(client)
    node.engine.deliver_transitional(1, Function.MCAST, message, (1,))
    announcement, delivery = node.host.take_events(python)
    assert decode(TransitionalConfiguration, announcement) == (b"g", (Address(1, 10), Address(1, 11)))
    assert decode(Deliver, delivery).data == b"m"
    assert node.host.take_events(c_client) == [delivery]
