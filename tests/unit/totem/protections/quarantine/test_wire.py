"""The quarantine's frames: they survive encoding, damage is refused, and older daemons see a hold cancel of no ring."""

from __future__ import annotations

import pytest

from corosyncd.totem.events import NO_RING
from corosyncd.totem.protections.quarantine.wire import FAILING, Notice, Probe, Report, decode, encode, is_health_frame
from corosyncd.totem.protections.view import Cause
from corosyncd.totem.wire import TOKEN_HOLD_CANCEL, MalformedFrame, decode_token_hold_cancel, ring_id

NOTICE = Notice(1, 1 << 40, 3, True, Cause.UNREACHABLE, 2, 4, 30.5, (1, 2))
RELEASED_NOTICE = (
    "70c00305000100000000000000000000000000000000000000020000000000010000030000000104020000000400012477000002000100000002000000"
)
FRAMES = [NOTICE, Report(3, 12.5, FAILING), Probe(3, True, 1400)]


@pytest.mark.parametrize("frame", FRAMES)
def test_a_frame_is_decoded_as_it_was_and_cancels_no_ring_s_hold(frame):
    content = encode(frame)
    assert is_health_frame(content)
    assert decode(content) == frame
    assert ring_id(decode_token_hold_cancel(content)) == NO_RING


@pytest.mark.parametrize("frame", FRAMES[:2])
def test_a_truncated_frame_is_refused(frame):
    content = encode(frame)
    for length in range(TOKEN_HOLD_CANCEL.size + 1, len(content)):
        with pytest.raises(MalformedFrame):
            decode(content[:length])


@pytest.mark.parametrize("change", [{"cause": 9}, {"members": (1, 0)}, {"members": tuple(range(1, 386))}])
def test_an_impossible_notice_is_refused(change):
    with pytest.raises(MalformedFrame):
        decode(encode(NOTICE._replace(**change)))


def test_a_notice_of_the_first_release_candidate_is_read():
    assert decode(bytes.fromhex(RELEASED_NOTICE)) == NOTICE
