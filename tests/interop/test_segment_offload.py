"""A path that silently drops UDP_SEGMENT batches but carries single datagrams."""

import pytest

from corosynclab import DEADLINE, Lab
from libcmap import Cmap
from libcpg import Cpg, Deliver
from tests.support.groups import join_when_synchronised
from tests.support.live_settings import observes

pytestmark = pytest.mark.interop

MESSAGE = bytes(20_000)
LOSE_TRAINS = (  # veth hands a train over as one packet.
    "add table ip t; add chain ip t i { type filter hook input priority 0; }; "
    "add rule ip t i ip protocol udp meta length > 1500 counter drop"
)


def loses_a_train(lab):
    """Send a message over such a path; it must arrive in any case."""
    with lab[1].connect(Cpg) as sender, lab[2].connect(Cpg) as receiver:
        for client in (receiver, sender):
            join_when_synchronised(client, "trains")
            next(client.events(timeout=DEADLINE))
        lab[2].run("nft", LOSE_TRAINS)
        sender.mcast(MESSAGE)
        assert next(event for event in receiver.events(timeout=DEADLINE) if isinstance(event, Deliver)).data == MESSAGE
    counted = lab[2].run("nft", "list table ip t").stdout
    lab[2].run("nft", "delete table ip t")
    return "packets 0 " not in counted


@pytest.mark.parametrize("transport", ["knet", "udpu"])
@observes("totem", "segment_offload")
def test_offload_can_be_switched_off_and_falls_back_by_itself(transport):
    with Lab(2, namespaces=True, totem={"transport": transport, "crypto_cipher": "none", "segment_offload": "no"}) as lab:
        lab.start()
        ring = lab[1].membership()
        assert not loses_a_train(lab)
        with lab[1].connect(Cmap) as cmap:
            cmap.set("totem.segment_offload", "yes")
        assert loses_a_train(lab)
        assert lab[1].membership() == ring
