"""What a node may conclude from frames that waited in its socket during a pause."""

from corosyncd.totem.contact import Contact
from corosyncd.totem.wire import memb_join

MEMBERS = frozenset({1, 2, 3})
JOIN = memb_join(sender=1, ring_seq=8, proc=(1, 2, 3))
TERM = 1.0


def resumed_at_ten():
    contact = Contact(3)
    contact.token_received(MEMBERS, 0.0)
    contact.token_received(MEMBERS, 0.1)
    contact.paused()
    contact.token_received(MEMBERS, 10.0)
    return contact


def test_a_token_that_waited_does_not_make_the_joins_behind_it_fresh():
    contact = resumed_at_ten()
    contact.join_received(JOIN, 8, 10.0)
    assert contact.deadline(1, TERM, 10.0) == 0.1 + TERM


def test_joins_vouch_again_once_the_token_has_made_a_whole_rotation():
    contact = resumed_at_ten()
    contact.token_received(MEMBERS, 10.1)
    contact.join_received(JOIN, 8, 12.0)
    assert contact.deadline(1, TERM, 12.0) == 12.5
