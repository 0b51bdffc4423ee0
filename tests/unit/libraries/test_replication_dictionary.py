"""The dictionary's state machine and its watches."""

import pytest

from coroipc.errors import NameTooLong, QueueFull
from libcpg.replication import Change, Watch, watch
from libcpg.replication.state import dictionary as dictionary_state
from libcpg.replication.state.commands import KEY_LIMIT, SUCCEEDED, Operation, extended_command, swap_command, write_command
from libcpg.replication.state.dictionary import DictionaryState


def test_compare_and_set_tells_empty_from_absent():
    state = DictionaryState()
    swaps = [(b"", b"x"), (None, b""), (None, b"x"), (b"", b"y"), (b"x", None), (b"y", None), (None, None)]
    assert [state.apply(swap_command("é", *swap)) == SUCCEEDED for swap in swaps] == [False, True, False, True, False, True, True]
    assert (state.data, state.revision) == ({}, 3)


def test_size_limit_holds_across_a_snapshot(monkeypatch):
    monkeypatch.setattr(dictionary_state, "DICTIONARY_LIMIT", 40)
    original, copy = DictionaryState(), DictionaryState()
    original.apply(write_command("a", bytes(11)))
    copy.restore(original.snapshot())
    for state in (original, copy):
        with pytest.raises(ValueError, match="exceed 40"):
            state.apply(write_command("b", bytes(12)))
        state.apply(write_command("b", bytes(11)))
        assert (state.data, state.revision) == ({"a": bytes(11), "b": bytes(11)}, 2)


def test_invalid_keys_and_values_are_rejected():
    with pytest.raises(NameTooLong):
        write_command("k" * (KEY_LIMIT + 1), b"")
    for key, value in ((b"key", b""), ("key", "text")):
        with pytest.raises(TypeError):
            write_command(key, value)


def test_watch_continues_from_its_initial_items_and_across_a_snapshot():
    state, ahead = DictionaryState(), DictionaryState()
    for each in (state, ahead):
        each.apply(extended_command(Operation.UPGRADE, (0, 0), 1, 0, b""))
        each.apply(write_command("a/old", b"1"))
    with Watch(state, "a/") as changes:
        assert changes.next_change(0) is None
        for each in (state, ahead):
            each.apply(write_command("b", b"2"))
            each.apply(write_command("a/new", b"3"))
        for key, value in (("a/new", b"4"), ("a/new", b"5"), ("a/old", None)):
            ahead.apply(write_command(key, value))
        state.restore(ahead.snapshot())
    assert changes.initial == {"a/old": b"1"}
    assert list(changes) == [Change("a/new", b"3", None, 3), Change("a/new", b"5", b"3", 5), Change("a/old", None, b"1", 6)]


def test_watch_that_falls_behind_ends_with_an_error(monkeypatch):
    monkeypatch.setattr(watch, "WATCH_LIMIT", 500)
    state = DictionaryState()
    changes = Watch(state, "")
    for key in "abcd":
        state.apply(write_command(key, b""))
    assert [changes.next_change().key for _ in range(2)] == ["a", "b"]
    with pytest.raises(QueueFull, match=r"has ended: start a new one$"):
        changes.next_change()
