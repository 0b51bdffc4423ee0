"""The handshake state that the daemon publishes for each link."""

from itertools import groupby

import pytest

from tests.support.knet_network import Network


def states(network, seconds):
    seen = []
    for _ in range(int(seconds / 0.05)):
        network.run(0.05)
        seen.append(network.nodes[1].hosts[2].links[0].handshake(3.0, network.now))
    return [state for state, _ in groupby(seen)]


@pytest.mark.parametrize(
    ("lost_from", "expected"), [(None, ["answered", "new", "established"]), (1, ["heard", "unanswered"]), (2, ["silent"])]
)
def test_handshake_of_a_new_link(lost_from, expected):
    network = Network()
    network.lose = lambda link, sender, receiver, packet: sender == lost_from
    assert states(network, 6) == expected


def test_link_that_fails_in_one_direction_ends_unanswered_and_then_silent():
    network = Network()
    network.run(15)
    network.lose = lambda link, sender, receiver, packet: sender == 1
    assert states(network, 4)[-1] == "unanswered"
    network.lose = lambda link, sender, receiver, packet: True
    assert states(network, 2) == ["unanswered", "silent"]
