"""The changes that an observer gets when its replica catches up by snapshot."""

from random import Random

import pytest

from libcpg.replication.state import dictionary as dictionary_state
from libcpg.replication.state.commands import write_command
from libcpg.replication.upkeep.managed_state import ManagedState


def catch_up(seed, forced=False):
    """Return the changes of a replica that applied every write, and of one that missed the last ones."""
    random, states, seen = Random(seed), (ManagedState(), ManagedState()), ([], [])
    writes = [write_command(f"key {random.randrange(12)}", random.choice((None, b"1", b"2"))) for _ in range(50)]
    for state, changes in zip(states, seen, strict=True):
        state.create(1)
        for write in writes[:30]:
            state.apply(write)
        state.observers = (changes.append,)
    ahead, behind = states
    before = dict(behind.data)
    for write in writes[30:]:
        (behind if forced else ahead).apply(write)
    if forced:
        ahead.skip_ahead(10**15)
    behind.restore(ahead.snapshot())
    for change in seen[1]:
        assert before.pop(change.key, None) == change.previous
        before.update({} if change.value is None else {change.key: change.value})
    assert before == ahead.data
    return seen


def test_each_key_has_its_last_change_with_the_same_revision():
    for seed in range(50):
        applied, restored = catch_up(seed)
        last = {change.key: change for change in applied}
        existed = {change.key: change.previous is not None for change in reversed(applied)}
        expected = [each for each in applied if each is last[each.key] and (existed[each.key] or each.value is not None)]
        assert [(*each[:2], each.revision) for each in restored] == [(*each[:2], each.revision) for each in expected]


@pytest.mark.parametrize("forced", [False, True], ids=["forgotten deletions", "forced recovery"])
def test_revisions_rise_even_if_they_are_unknown(monkeypatch, forced):
    monkeypatch.setattr(dictionary_state, "DELETIONS_LIMIT", 100)
    for seed in range(50):
        revisions = [change.revision for change in catch_up(seed, forced)[1]]
        assert revisions == sorted(set(revisions))


@pytest.mark.pure
def test_remembered_deletions_are_limited(monkeypatch):
    monkeypatch.setattr(dictionary_state, "DELETIONS_LIMIT", 1000)
    state = ManagedState()
    state.create(1)
    for number in range(1000):
        state.apply(write_command(str(number), b""))
        state.apply(write_command(str(number), None))
    assert len(state.snapshot()) < 1000
