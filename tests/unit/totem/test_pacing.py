"""Token pacing: which clients it batches, and which it must leave alone."""

from itertools import pairwise

import pytest

from corosyncd.totem.pacing import LONGEST_ROTATION, STEP
from tests.support.totem_cluster import formed

TICK = 0.00005
"""One rotation of the test cluster."""
SECONDS = 0.05


def offer(count, messages_due):
    """Node 2 sends ``messages_due(undelivered)`` messages per tick; returns its messages per visit, and the longest rotation."""
    cluster = formed(count)
    sender, statistics = cluster[2], cluster[2].ring.statistics
    visits, sent = statistics.orf_token_rx, 0
    configurations = len(sender.trace)
    sender.sent.clear()
    end = cluster.now + SECONDS
    while cluster.now < end:
        due = messages_due(sent - len(sender.trace) + configurations)
        sender.send(*[b"m"] * due)
        sent += due
        cluster.run(TICK)
    tokens = [time for time, receiver, _ in sender.sent if receiver]
    longest = max(later - earlier for earlier, later in pairwise(tokens))
    return sent / (statistics.orf_token_rx - visits), longest, sent


def test_a_stream_is_batched_within_the_longest_rotation():
    per_visit, longest, _ = offer(3, lambda undelivered: 2)
    assert per_visit > 40
    assert longest < LONGEST_ROTATION + STEP + 2 * TICK


def test_a_request_reply_client_is_never_delayed():
    _, longest, _ = offer(3, lambda undelivered: int(not undelivered))
    assert longest < STEP


@pytest.mark.parametrize("window", [4, 60])
def test_a_client_with_a_window_loses_almost_nothing(window):
    _, _, sent = offer(3, lambda undelivered: window - undelivered)
    assert sent > 0.8 * window * SECONDS / TICK
