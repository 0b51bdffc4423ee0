"""Frames survive encoding and decoding, and malformed ones raise ValueError."""

from __future__ import annotations

import struct
from collections.abc import Sequence
from contextlib import suppress
from typing import Any

import msgpack
import pytest
from hypothesis import given
from hypothesis import strategies as st

from corosyncd.link.codec import TO_ENGINE, TO_EXECUTIVE, Codec
from corosyncd.link.frame_writer import FrameWriter
from corosyncd.link.frames import decode
from corosyncd.link.messages import Credit, Deliver, Multicast, Ready, SaveState, ToEngine
from corosyncd.totem.events import RingId

ring_ids = st.builds(RingId, st.integers(0, 2**32 - 1), st.integers(0, 2**64 - 1))
bodies_of_messages = st.lists(st.binary(max_size=60), min_size=1, max_size=12)
codecs = st.sampled_from([TO_ENGINE, TO_EXECUTIVE])


def finished(writer: FrameWriter) -> bytes:
    """The only frame of a writer."""
    writer.seal()
    pieces = writer.head()
    assert pieces is not None
    writer.pop()
    assert writer.head() is None
    return b"".join(pieces)


def encode(ring_id: RingId, messages: Sequence[ToEngine]) -> bytes:
    """One frame to an engine."""
    writer = FrameWriter(TO_ENGINE)
    writer.ring_id = ring_id
    for message in messages:
        writer.send(message)
    return finished(writer)


@pytest.mark.extensive
@given(ring_ids, st.lists(bodies_of_messages, max_size=4), st.integers(0, 2**64 - 1))
def test_a_frame_to_an_engine_comes_back_as_it_was(ring_id: RingId, batches: list[list[bytes]], size: int) -> None:
    messages: list[ToEngine] = [Credit(size)]
    for bodies in batches:
        messages += [Deliver([(source, source % 7, body) for source, body in enumerate(bodies)]), Credit(size)]
    assert decode(encode(ring_id, messages), TO_ENGINE) == (ring_id, messages)


@pytest.mark.extensive
@given(ring_ids, st.lists(bodies_of_messages, max_size=4), st.binary(max_size=20))
def test_a_frame_to_the_executive_comes_back_as_it_was(ring_id: RingId, batches: list[list[bytes]], state: bytes) -> None:
    writer = FrameWriter(TO_EXECUTIVE)
    writer.ring_id = ring_id
    writer.send(SaveState(state))
    for kind, bodies in enumerate(batches):
        for body in bodies:
            writer.multicast(kind, (body,), len(body))
    assert decode(finished(writer), TO_EXECUTIVE) == (
        ring_id,
        [SaveState(state), *(Multicast(kind, bodies) for kind, bodies in enumerate(batches))],
    )


@given(st.binary(max_size=200), codecs)
def test_random_bytes_are_refused_or_decoded_but_never_break_the_reader(chunk: bytes, codec: Codec) -> None:
    with suppress(ValueError):
        decode(chunk, codec)


@given(st.data(), codecs)
def test_a_frame_with_bytes_changed_is_refused_or_decoded_within_its_bounds(data: st.DataObject, codec: Codec) -> None:
    chunk = bytearray(encode(RingId(1, 8), [Deliver([(0, 0, b"abc"), (1, 1, b""), (2, 2, b"defg")])]))
    for _ in range(data.draw(st.integers(1, 4))):
        chunk[data.draw(st.integers(0, len(chunk) - 1))] = data.draw(st.integers(0, 255))
    try:
        frame = decode(bytes(chunk), codec)
    except ValueError:
        return
    assert sum(len(body) for message in frame.messages if isinstance(message, Deliver) for *_, body in message.messages) <= len(
        chunk
    )


def packed(content: Any) -> bytes:
    raw = msgpack.packb(content)
    return EMPTY + struct.pack("=IiI", len(raw), -1, 0) + raw


EMPTY = struct.pack("=4xIQ", 1, 2)


def test_the_layout() -> None:
    assert encode(RingId(1, 2), [Deliver([(7, 3, b"abc")])]) == EMPTY + struct.pack("=IiI", 3, 3, 7) + b"abc"
    assert decode(packed([2]), TO_EXECUTIVE) == ((1, 2), [Ready()])


@pytest.mark.parametrize("codec", [TO_ENGINE, TO_EXECUTIVE])
@pytest.mark.parametrize(
    "chunk",
    [
        b"",
        EMPTY[:-1],
        EMPTY + bytes(11),
        EMPTY + struct.pack("=IiI", 4, 0, 5) + b"abc",
        EMPTY + struct.pack("=IiI", 2, 0, 5) + b"abc",
        EMPTY + struct.pack("=IiI", 2**32 - 1, 0, 5) + b"abc",
        EMPTY + struct.pack("=IiI", 3, -2, 5) + b"abc",
        EMPTY + struct.pack("=IiI", 0, -1, 0),
        EMPTY + struct.pack("=IiI", 3, -1, 0) + b"abc",
        packed(1),
        packed([]),
        packed(["x"]),
        packed([1, [5, 0, 4]]),
        packed([3, 0, [1]]),
        packed([20, {1: 2}]),
    ],
)
def test_a_malformed_frame_is_refused(chunk: bytes, codec: Codec) -> None:
    with pytest.raises(ValueError):
        decode(chunk, codec)
