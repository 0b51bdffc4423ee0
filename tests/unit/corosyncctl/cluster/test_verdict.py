"""The vote counts in the heading of ``status``."""

from corosyncctl.cluster.snapshot import Votes
from corosyncctl.cluster.verdict import verdict
from tests.support.observations import view


def test_a_node_that_has_never_been_seen_is_counted_beside_the_device():
    assert verdict(view(2, (1,), quorate=True, votes=Votes(2, 2, 2, "Qdevice", 1, ()))) == "quorate: 2 votes of 3, 2 needed"


def test_expected_votes_that_were_lowered_are_shown():
    assert verdict(view(4, (1,), quorate=True, votes=Votes(2, 2, 2, "Qdevice", 1, ()))) == "quorate: 2 votes of 2, 2 needed"
