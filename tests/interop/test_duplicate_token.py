"""A retransmitted token makes Corosync free frames that a later member lacks (docs/protocol/totem.md §8, item 35)."""

import pytest

from corosynclab import DEADLINE, wait_until
from libcpg import ConfigurationChange, Cpg, Deliver
from tests.interop.labs import running_lab, statistic
from tests.support.groups import join_when_synchronised

pytestmark = [pytest.mark.interop, pytest.mark.extensive]

LARGE = bytes(600)
FRAGMENTED = b"".join(letter.encode() * 2000 for letter in "abcde")
DEAF_FROM_THE_LARGE_FRAME_ON = """table ip deaf {
    set struck { type ipv4_addr; flags dynamic; }
    chain input { type filter hook input priority 0; udp length > 600 add @struck { ip daddr }; ip daddr @struck drop; }
}"""


def lose_fragment(letter, then=""):
    """Return nft rules that drop the frames of FRAGMENTED which have this letter at offset 250."""
    return f"""table ip deaf {{
    set struck {{ type ipv4_addr; flags dynamic; }}
    chain input {{ type filter hook input priority 0; @th,2000,8 {ord(letter)} add @struck {{ ip daddr }} drop; {then} }}
}}"""


def delivered_until(client, members):
    messages = []
    for event in client.events(timeout=DEADLINE):
        if isinstance(event, Deliver):
            messages.append(event.data)
        elif isinstance(event, ConfigurationChange) and len(event.members) == members:
            return messages
    raise AssertionError(f"the group did not reach {members} members")


def recovered_by_two(upstream, message, rules):
    """Node 1 sends a message and fails, once node 3 has lost the token. Return what nodes 2 and 3 deliver."""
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
        lab[1].run("ip", "link", "set", "eth0", "gso_max_segs", "1")  # Otherwise nft sees several frames as one packet.
        for number, rule in rules.items():
            lab[number].run("nft", rule)
        sender.mcast(message)
        assert next(event for event in sender.events(timeout=DEADLINE) if isinstance(event, Deliver)).data == message
        # The first of these can be the original.
        tokens = statistic(lab[2], "srp.orf_token_rx")
        wait_until(lambda: statistic(lab[2], "srp.orf_token_rx") > tokens + 1, "a duplicate token")
        lab[1].faults.power_off()
        for number in rules:
            assert "elements" in lab[number].run("nft", "list set ip deaf struck").stdout
            lab[number].faults.clear()
        return delivered_until(holder, 2), delivered_until(deaf, 2)


@pytest.mark.parametrize(
    ("upstream", "recovered"),
    [((1, 3), [LARGE]), ((1, 2, 3), []), ((1, 2), [])],
    ids=["corosyncd keeps the frame", "Corosync loses it", "and so cannot pass it to corosyncd"],
)
def test_recovery_after_a_duplicate_token(upstream, recovered):
    assert recovered_by_two(upstream, LARGE, {3: DEAF_FROM_THE_LARGE_FRAME_ON}) == ([LARGE], recovered)


@pytest.mark.parametrize(
    ("upstream", "lost_by_2", "lost_by_3", "recovered"),
    [
        ((1, 2, 3), "d", "b", []),
        ((2,), "d", "b", []),
        ((2,), "b", "d", [FRAGMENTED]),
        ((1, 3), "d", "b", [FRAGMENTED]),
    ],
    ids=["Corosync loses it", "and so cannot pass it to corosyncd", "it keeps those after its gap", "corosyncd keeps all"],
)
def test_recovery_when_the_survivors_lack_different_fragments(upstream, lost_by_2, lost_by_3, recovered):
    rules = {2: lose_fragment(lost_by_2), 3: lose_fragment(lost_by_3, then="ip daddr @struck udp length < 200 drop;")}
    assert recovered_by_two(upstream, FRAGMENTED, rules) == ([FRAGMENTED], recovered)
