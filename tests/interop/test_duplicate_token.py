"""A retransmitted token makes Corosync free frames that a later member lacks (docs/protocol/totem.md §8, item 35)."""

import pytest

from corosynclab import DEADLINE, wait_until
from libcpg import ConfigurationChange, Cpg, Deliver
from tests.interop.labs import running_lab, statistic
from tests.support.groups import join_when_synchronised

pytestmark = [pytest.mark.interop, pytest.mark.extensive]

LARGE = bytes(600)
DEAF_FROM_THE_LARGE_FRAME_ON = """table ip deaf {
    set struck { type ipv4_addr; flags dynamic; }
    chain input { type filter hook input priority 0; udp length > 600 add @struck { ip daddr }; ip daddr @struck drop; }
}"""


def delivered_until(client, members):
    messages = []
    for event in client.events(timeout=DEADLINE):
        if isinstance(event, Deliver):
            messages.append(event.data)
        elif isinstance(event, ConfigurationChange) and len(event.members) == members:
            return messages
    raise AssertionError(f"the group did not reach {members} members")


@pytest.mark.parametrize(
    ("upstream", "recovered"),
    [((1, 3), [LARGE]), ((1, 2, 3), []), ((1, 2), [])],
    ids=["corosyncd keeps the frame", "Corosync loses it", "and so cannot pass it to corosyncd"],
)
def test_recovery_after_a_duplicate_token(upstream, recovered):
    with (
        running_lab(3, upstream=upstream, totem={"transport": "udpu"}) as lab,
        lab[1].connect(Cpg) as sender,
        lab[2].connect(Cpg) as holder,
        lab[3].connect(Cpg) as deaf,
    ):
        for client in (sender, holder, deaf):
            join_when_synchronised(client, "group")
        for client in (sender, holder, deaf):
            delivered_until(client, 3)
        lab[3].run("nft", DEAF_FROM_THE_LARGE_FRAME_ON)
        sender.mcast(LARGE)
        assert next(event for event in holder.events(timeout=DEADLINE) if isinstance(event, Deliver)).data == LARGE
        tokens = statistic(lab[2], "srp.orf_token_rx")
        wait_until(lambda: statistic(lab[2], "srp.orf_token_rx") > tokens + 1, "a duplicate token")
        lab[1].faults.power_off()
        lab[3].faults.clear()
        assert delivered_until(deaf, 2) == recovered
