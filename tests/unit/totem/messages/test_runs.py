"""Runs change how deliveries are grouped, and nothing else."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from corosyncd.totem.effects import EffectQueue
from corosyncd.totem.events import Group, Queue, RingId
from corosyncd.totem.messages import runs
from corosyncd.totem.messages.assembly import NORMAL_SET, Assembly
from corosyncd.totem.messages.packing import Packer
from corosyncd.totem.statistics import Statistics

IDS = (b"\3\0\2\0", b"\0\0\2\0")
STRETCHES = st.lists(
    st.tuples(
        st.sampled_from([Group.ENGINES, Group.ENGINES, Group.SYNC]),
        st.sampled_from(IDS),
        st.lists(st.sampled_from([12, 12, 13, 40, 300, 11, 0, 3000]), min_size=3, max_size=12),
    ),
    max_size=6,
)


def frames_of(stretches, mtu, queue=Queue.NORMAL):
    packer = Packer(7, mtu)
    packer.use(Queue.NORMAL)
    for group, identifier, sizes in stretches:
        packer.submit(group, [identifier + bytes([index]) * size for index, size in enumerate(sizes)], queue, 0)
    return packer.take(1000, 1, 0, RingId(1, 5))


def receiver(delivers_runs):
    effects = EffectQueue(9)
    assembly = Assembly(effects, Statistics())
    assembly.use(NORMAL_SET)
    assembly.delivers_runs = delivers_runs
    return assembly, effects.messages


def delivered(frames, delivers_runs):
    assembly, messages = receiver(delivers_runs)
    for frame in frames:
        assembly.accept(frame)
    return messages


@pytest.mark.extensive
@settings(deadline=None)
@given(STRETCHES, st.sampled_from([200, 1410, 65_000]))
def test_runs_hold_the_same_messages_in_the_same_order(stretches, mtu):
    frames = frames_of(stretches, mtu)
    grouped = delivered(frames, True)
    assert runs.expand(grouped) == delivered(frames, False)
    for run in [body for _, group, body in grouped if group is Group.RUN]:
        messages = runs.split(run)
        assert runs.count(run) == len(messages)
        assert {message[:4] for message in messages} == {runs.first_header(run)[:4]}
        assert min(map(len, messages)) >= runs.SHORTEST_MESSAGE


def test_another_id_or_a_sync_message_ends_a_run():
    sizes = [12, 20, 30, 40]
    stretches = [(Group.ENGINES, IDS[0], sizes), (Group.ENGINES, IDS[1], sizes), (Group.SYNC, IDS[1], [12])]
    messages = delivered(frames_of([*stretches, (Group.ENGINES, IDS[1], sizes[1:])], 1410), True)
    assert [group for _, group, _ in messages] == [Group.RUN, Group.RUN, Group.SYNC, *[Group.ENGINES] * 3]


def test_every_safe_message_of_a_transitional_configuration_is_marked():
    (frame,) = frames_of([(Group.ENGINES, IDS[0], [12] * 6)], 1410, Queue.SAFE)
    assembly, messages = receiver(True)
    assembly.accept_safe(frame, True)
    assert messages == [(7, Group.TRANSITIONAL, IDS[0] + bytes([index]) * 12) for index in range(6)]


def test_truncated_or_extended_run_is_rejected():
    messages = [b"a" * 16, b"b" * 300]
    run = runs.join(messages)
    assert runs.split(run) == messages
    for damaged in [*(run[:size] for size in range(len(run))), run + b"x"]:
        with pytest.raises(ValueError, match="run of"):
            runs.split(damaged)
