"""The counters in the commit token. Their bytes are a released format."""

import pytest

from corosyncd.config.ring_parameters import derive
from corosyncd.totem.capabilities import Capabilities, count, own, shared
from corosyncd.totem.sequence import MASK
from corosyncd.totem.wire import CommitToken

ALL = Capabilities(True, True, True, True)


def empty(members):
    return CommitToken(0, 1, 0, 0, 1, 4, 0, 0, tuple(range(1, members + 1)), ())


def received_by(node, members):
    """Return the token in its second rotation. None stands for a Corosync member."""
    token = empty(len(members))
    for member in members:
        token = token if member is None else count(member, token)
    return token._replace(token_seq=(token.token_seq + len(members) + node - 1) & MASK)


def test_bytes_of_one_member():
    token = count(ALL, empty(3))
    assert (token.retrans_flg, token.encapsulated, token.token_seq) == (1, 1, 0xFFFF0001)


@pytest.mark.parametrize(("before", "after"), [(0, 1), (1, 2), (254, 255), (255, 1)])
def test_the_count_of_waiting_members_fits_a_byte_and_skips_zero(before, after):
    assert count(ALL, empty(3)._replace(encapsulated=before)).encapsulated == after


@pytest.mark.parametrize(("members", "complete"), [(1, 1), (3, 3), (255, 255), (256, 1)])
def test_exactly_one_count_means_that_all_members_wait(members, complete):
    assert [each for each in range(256) if shared(empty(members)._replace(encapsulated=each), 1).early_gather] == [complete]


@pytest.mark.parametrize("size", [1, 2, 255, 256, 384])
@pytest.mark.parametrize("odd", [ALL, None, *(ALL._replace(**{name: False}) for name in ALL._fields[1:])], ids=str)
def test_one_odd_member_is_noticed_in_a_ring_of_any_size(size, odd):
    for node in (1, size):
        assert shared(received_by(node, [ALL] * (size - 1) + [odd]), node) == (odd or (False,) * 4)


@pytest.mark.parametrize(
    ("settings", "lacking"),
    [
        ({}, []),
        ({"early_gather_wait": 0}, ["early_gather"]),
        ({"quarantine": 0}, ["quarantine", "lossy"]),
        ({"stall_recovery": 0}, ["lossy"]),
        ({"loss_adaptation": 0}, ["lossy"]),
        ({"token_retransmit": 238}, ["lossy"]),
    ],
)
def test_settings_that_turn_a_capability_off(settings, lacking):
    assert [name for name, has in own(derive(settings, 3))._asdict().items() if not has] == lacking
