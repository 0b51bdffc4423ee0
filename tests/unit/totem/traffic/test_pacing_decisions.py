"""When pacing starts, ends and is tried again, visit by visit."""

import pytest

from corosyncd.totem.traffic.pacing import Pacing

UNPACED, PACED = 1 / 1024, 1 / 256
"""Seconds per rotation: a paced visit must carry four times the messages to keep the rate."""


class Sender:
    def __init__(self):
        self.pacing, self.now, self.delivered = Pacing(), 0.0, 0

    def visit(self, messages, rotation, from_others=0):
        """Returns whether the next token would wait."""
        self.now += rotation
        self.pacing.count(messages)
        self.delivered += messages + from_others
        self.pacing.visited(self.delivered, self.now)
        return self.pacing.until > self.now

    def visits_until_paced(self, messages):
        return next(count for count in range(1, 20_000) if self.visit(messages, UNPACED))

    def visits_until_unpaced(self, messages):
        return next(count for count in range(1, 1000) if not self.visit(messages, PACED))


def paced(messages):
    sender = Sender()
    sender.visits_until_paced(messages)
    return sender


def test_pacing_starts_after_two_samples():
    sender = Sender()
    assert sender.pacing.until < 0
    assert sender.visits_until_paced(2) == 96
    assert sender.pacing.until == pytest.approx(sender.now + 0.0025)


@pytest.mark.parametrize(
    ("messages", "seconds", "stream"),
    [(8, 0.05, False), (9, 0.05, True), (9, 0.099, True), (99, 0.101, False), (99, 0, False)],
)
def test_a_stream_needs_eight_messages_that_share_a_visit_with_another(messages, seconds, stream):
    sender = Sender()
    for _ in range(64):
        sender.visit(2, UNPACED)
    for _ in range(31):
        sender.visit(0, 0.0)
    assert sender.visit(messages, seconds) is stream


@pytest.mark.parametrize(("percent", "visits"), [(79, 8), (81, 32), (104, 32), (106, 256)])
def test_pacing_needs_80_percent_of_the_rate_at_first_then_105_and_lasts_a_second(percent, visits):
    assert paced(25).visits_until_unpaced(percent) == visits


@pytest.mark.parametrize("earlier_reviews", [0, 1, 2])
@pytest.mark.parametrize(("messages", "continues"), [(127, False), (128, True)])
def test_every_eight_paced_visits_must_carry_sixteen_messages_each(earlier_reviews, messages, continues):
    sender = paced(2)
    assert all(sender.visit(100, PACED) for _ in range(8 * earlier_reviews))
    assert all(sender.visit(0, PACED) for _ in range(7))
    assert sender.visit(messages, PACED) is continues


@pytest.mark.parametrize("idle_at", [40, 70])
def test_idle_time_in_a_sample_does_not_make_pacing_seem_to_pay(idle_at):
    sender = Sender()
    assert any(sender.visit(16, 0.09 if visit == idle_at else UNPACED / 4) for visit in range(96))
    assert sender.visits_until_unpaced(32) == 8


def test_a_starved_stream_with_fewer_messages_than_visits_is_paced():
    sender = Sender()
    assert any(sender.visit(messages, UNPACED) for messages in ([4] + [0] * 7) * 12)


def test_pacing_continues_while_the_senders_take_turns():
    sender = paced(2)
    assert all(sender.visit(own, PACED, from_others=100 - own) for own in ([0] * 16 + [100] * 8) * 10)


def test_pacing_ends_if_other_senders_lose_more_than_this_node_gains():
    sender = Sender()
    assert any(sender.visit(2, UNPACED, from_others=64) for _ in range(96))
    assert [sender.visit(32, PACED, from_others=64) for _ in range(8)] == [True] * 7 + [False]


def test_a_node_does_not_pace_for_the_streams_of_others():
    sender = Sender()
    assert not any(sender.visit(1, UNPACED, from_others=4) for _ in range(1000))


def pause_after(sender, unpaced, batch):
    """Seconds without pacing after an attempt with ``batch`` messages per visit."""
    sender.visits_until_unpaced(batch)
    return sender.visits_until_paced(unpaced) * UNPACED


def test_failed_attempts_back_off_from_a_tenth_of_a_second_to_ten_seconds():
    sender = paced(25)
    pauses = [pause_after(sender, 25, 25) for _ in range(9)]
    assert pauses == pytest.approx([0.1, 0.2, 0.4, 0.8, 1.6, 3.2, 6.4, 10, 10], abs=32 * UNPACED)


@pytest.mark.parametrize(("unpaced", "batch"), [(2, 15), (25, 100)], ids=["batches too small", "no gain"])
def test_an_attempt_fails_unless_it_pays_for_a_tenth_of_a_second(unpaced, batch):
    assert pause_after(paced(unpaced), unpaced, batch) == 128 * UNPACED


def test_a_successful_term_resumes_after_one_sample_and_resets_the_backoff():
    sender = paced(25)
    pauses = [pause_after(sender, 25, batch) / UNPACED for batch in (25, 25, 200, 25)]
    assert pauses == [128, 224, 32, 128]
