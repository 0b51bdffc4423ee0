"""Messages queued on a link are sent in order, batched into frames of limited size."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from corosyncd.link import frame_writer as frame_writer
from corosyncd.link.codec import TO_ENGINE, TO_EXECUTIVE, Codec
from corosyncd.link.frame_writer import BacklogFull, FrameWriter
from corosyncd.link.frames import FRAME_BYTES, FRAME_MESSAGES, LARGEST_CODED_FRAME, LARGEST_FRAME, Frame, decode
from corosyncd.link.messages import ConfigurationChanged, Credit, Deliver, Multicast, SaveState, SyncAbort
from corosyncd.totem.events import RingId

RING = RingId(1, 4)
NEXT_RING = RingId(1, 8)


def frames(writer: FrameWriter, codec: Codec) -> list[Frame]:
    writer.seal()
    result = []
    while (pieces := writer.head()) is not None:
        result.append(decode(b"".join(pieces), codec))
        writer.pop()
    assert writer.backlog_bytes == 0
    return result


def test_consecutive_deliveries_become_one_entry_of_one_frame() -> None:
    writer = FrameWriter(TO_ENGINE)
    writer.ring_id = RING
    writer.send(Deliver([(1, 3, b"one")]))
    writer.send(Deliver([(2, 0, b"three")]))
    writer.send(Deliver([(3, 1, b"ab")]))
    assert frames(writer, TO_ENGINE) == [(RING, [Deliver([(1, 3, b"one"), (2, 0, b"three"), (3, 1, b"ab")])])]


def test_multicasts_of_two_classes_do_not_merge_and_pieces_join() -> None:
    writer = FrameWriter(TO_EXECUTIVE)
    writer.multicast(0, (b"a", b"bc"), 3)
    writer.multicast(0, (b"d",), 1)
    writer.multicast(1, (b"e",), 1)
    (frame,) = frames(writer, TO_EXECUTIVE)
    assert frame.messages == [Multicast(0, [b"abc", b"d"]), Multicast(1, [b"e"])]


def test_a_new_ring_id_ends_the_frame() -> None:
    writer = FrameWriter(TO_ENGINE)
    writer.ring_id = RING
    writer.send(SyncAbort())
    writer.ring_id = NEXT_RING
    writer.send(ConfigurationChanged((), (1,)))
    assert [frame.ring_id for frame in frames(writer, TO_ENGINE)] == [RING, NEXT_RING]


Step = tuple[str, int]


@pytest.mark.extensive
@given(st.lists(st.tuples(st.sampled_from(["message", "batch", "word"]), st.integers(0, 120_000)), max_size=40))
def test_order_is_kept_and_no_frame_passes_its_limits(steps: list[Step]) -> None:
    writer = FrameWriter(TO_ENGINE)
    for number, (what, size) in enumerate(steps):
        if what == "message":
            writer.send(Deliver([(number, 0, bytes(size))]))
        elif what == "batch":
            writer.send(Deliver([(number, 0, bytes(size)), (number, 0, b"ab")]))
        else:
            writer.send(Credit(number))
    seen: list[tuple[str, int]] = []
    for frame in frames(writer, TO_ENGINE):
        size = 0
        for message in frame.messages:
            if isinstance(message, Credit):
                seen.append(("word", message.size))
                continue
            size += sum(len(body) for _source, _function, body in message.messages)
            seen += [("message", source) for source, _function, _body in message.messages]
        assert size <= FRAME_BYTES
    expected: list[tuple[str, int]] = []
    for number, (what, _) in enumerate(steps):
        expected += [("word", number)] if what == "word" else [("message", number)] * (2 if what == "batch" else 1)
    assert seen == expected


def test_a_frame_holds_a_limited_number_of_messages() -> None:
    writer = FrameWriter(TO_ENGINE)
    for _ in range(FRAME_MESSAGES + 1):
        writer.send(Deliver([(1, 0, b"x")]))
    assert [len(frame.messages[0].messages) for frame in frames(writer, TO_ENGINE)] == [FRAME_MESSAGES, 1]


def test_the_largest_ring_message_travels_alone() -> None:
    writer = FrameWriter(TO_EXECUTIVE)
    writer.multicast(0, (b"a",), 1)
    writer.multicast(0, (bytes(1024 * 1024),), 1024 * 1024)
    writer.multicast(0, (b"b",), 1)
    assert [len(frame.messages[0].bodies[0]) for frame in frames(writer, TO_EXECUTIVE)] == [1, 1024 * 1024, 1]


@pytest.mark.extensive
def test_state_larger_than_a_frame_is_refused() -> None:
    with pytest.raises(ValueError):
        FrameWriter(TO_EXECUTIVE).send(SaveState(bytes(LARGEST_CODED_FRAME)))


def test_a_ring_message_larger_than_a_frame_is_refused() -> None:
    with pytest.raises(ValueError):
        FrameWriter(TO_ENGINE).send(Deliver([(1, 0, bytes(LARGEST_FRAME))]))


@pytest.mark.extensive
def test_the_backlog_has_a_limit() -> None:
    writer, body = FrameWriter(TO_ENGINE), bytes(1_000_000)
    fitting = frame_writer.BACKLOG_LIMIT // len(body)
    for _ in range(fitting):
        writer.send(Deliver([(1, 0, body)]))
    with pytest.raises(BacklogFull):
        writer.send(Deliver([(1, 0, body)]))
    assert len(frames(writer, TO_ENGINE)) == fitting
