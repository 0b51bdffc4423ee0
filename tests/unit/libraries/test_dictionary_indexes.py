"""The dictionary's indexes change no result, and keep a call's work from growing with what is stored."""

import tracemalloc
from enum import Enum
from importlib import import_module
from random import Random
from types import SimpleNamespace

import pytest

from devtools.replication.previous import previous
from libcpg.replication import Watch
from libcpg.replication.protocol.log import COVER_ENTRIES, Log
from libcpg.replication.protocol.wire import ENTRY, pack_list
from libcpg.replication.state import sorted_items
from libcpg.replication.state.commands import Operation, extended_command, swap_command, update_command, write_command
from libcpg.replication.state.dictionary import DictionaryState
from libcpg.replication.state.lock_table import shared_owner
from tests.support.work import lines_run

OWNERS = ((1, 1 << 63), (2, 5))
UPGRADE = extended_command(Operation.UPGRADE, (0, 0), 1, 0, b"")


@pytest.fixture
def small_pages(monkeypatch):
    monkeypatch.setattr(sorted_items, "PAGE_KEYS", 3)


def text(random):
    return "".join(random.choices("\0ab\xe9\U0010ffff", k=random.randrange(4)))


def command(random):
    key, value, owner = text(random), random.choice((None, None, b"", b"1")), random.choice(OWNERS)
    kinds = (
        write_command(key, value),
        swap_command(key, random.choice((None, b"1")), value),
        extended_command(Operation.WRITE, owner, random.randrange(2), 0, write_command(key, value)),
        extended_command(Operation.EXPIRE, owner, 0, 0, b""),
    )
    return random.choices(kinds, (20, 5, 20, 1))[0]


def entries(state):
    return {key: tuple(state.entry(key)) for key in state.data}


def test_results_digests_and_snapshots_match_those_of_the_previous_release(small_pages):
    package = previous().__name__
    for seed in range(5):
        random = Random(seed)
        states = DictionaryState(), import_module(f"{package}.state.dictionary").DictionaryState()
        new, old = logs = Log(states[0]), import_module(f"{package}.protocol.log").Log(states[1])
        for number in range(1, 40):
            batch = [UPGRADE] if number == 10 else [command(random) for _ in range(10)]
            for log in logs:
                log.append(COVER_ENTRIES if number == 1 else ENTRY.pack(1, 1, number) + pack_list(batch))
                log.apply_up_to(number)
            assert new.full_digests.latest == old.full_digests.latest
            assert (states[0].data, states[0]._size, states[0].revision) == (states[1].data, states[1]._size, states[1].revision)
            assert states[0].ephemeral == states[1].ephemeral
            assert number < 10 or entries(states[0]) == entries(states[1])
            if number % 3 == 0:
                source, target = random.sample(logs, 2)
                target.restore(number, bytearray(source.snapshot()))


def test_prefixes_yield_what_a_scan_would(small_pages):
    for seed in range(5):
        random, state, watches, changes = Random(seed), DictionaryState(), [], []
        state.apply(UPGRADE)
        state.observers = (changes.append,)
        for _ in range(300):
            prefix = text(random)[: random.randrange(4)]
            watches.append((prefix, Watch(state, prefix)))
            assert list(watches[-1][1].initial.items()) == sorted(
                each for each in state.data.items() if each[0].startswith(prefix)
            )
            if len(watches) > 8:
                watches.pop(random.randrange(8))[1].close() if random.randrange(2) else watches.pop(random.randrange(8))
            changes.clear()
            state.apply(command(random))
            for prefix, watch in watches:
                assert list(iter(lambda watch=watch: watch.next_change(0), None)) == [
                    change for change in changes if change.key.startswith(prefix)
                ]


def test_ended_watches_leave_nothing_in_the_index():
    state = DictionaryState()
    for number in range(100):
        Watch(state, str(number))
    kept = Watch(state, "kept")
    assert (state.watches._shortest, len(state.watches._changed), kept.initial) == (["kept"], 0, {})


def filled(keys):
    state = DictionaryState()
    state.apply(UPGRADE)
    for number in range(keys):
        state.apply(write_command(f"tenant/{number // 10:07}/field{number % 10}", bytes(20)))
    return state


def test_watch_costs_the_same_among_more_keys():
    few, many = (lines_run(lambda state=filled(keys): Watch(state, "tenant/0000003/").close()) for keys in (300, 3000))  # noqa: B008
    assert many < 1.5 * few


def test_changes_cost_the_same_beside_unrelated_watches():
    def cost(count):
        shared_owner.cache_clear()  # Only the first call would otherwise run its line.
        state, ahead = filled(0), filled(50)
        watches = [Watch(state, f"job/{number}/{'x' * (number % 50)}") for number in range(count)]
        ephemeral = [extended_command(Operation.WRITE, OWNERS[0], 0, 0, write_command(f"own/{n}", b"")) for n in range(50)]
        return [
            lines_run(lambda: state.restore(ahead.snapshot())),
            lines_run(lambda: list(map(state.apply, ephemeral))),
            lines_run(lambda: state.apply(extended_command(Operation.EXPIRE, OWNERS[0], 0, 0, b""))),
            lines_run(lambda: watches.pop().close()),
        ]

    assert cost(500) == cost(1)


@pytest.mark.extensive
def test_snapshot_needs_little_more_memory_than_its_size():
    log = Log(filled(20_000))
    tracemalloc.start()
    try:
        size, (_, peak) = len(log.snapshot()), tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak < 1.3 * size


def test_snapshot_of_none_is_an_error_and_not_an_empty_state():
    with pytest.raises(TypeError, match="got None"):
        Log(SimpleNamespace(snapshot=lambda: None)).snapshot()


def test_prefix_must_be_text():
    state = DictionaryState()
    with pytest.raises(TypeError, match="prefix as str"):
        Watch(state, b"job/")
    watch = Watch(state, Enum("Prefix", {"JOBS": "job/"}, type=str).JOBS)
    state.apply(write_command("job/1", b""))
    assert watch.next_change(0).key == "job/1"


def test_truncated_snapshot_is_refused():
    with pytest.raises(ValueError, match="ends at byte"):
        DictionaryState().restore(filled(3).snapshot()[:-1])


def test_watch_gets_an_expiry_of_several_pages_whole(small_pages):
    state, waiting = filled(0), []
    state.apply(update_command({f"own/{number}": b"" for number in range(30)}, {}, OWNERS[0]))
    watch = Watch(state, "own/")
    state.observers = (lambda change: waiting.extend(watch.next_changes(0)),)
    state.apply(extended_command(Operation.EXPIRE, OWNERS[0], 0, 0, b""))
    assert (waiting, len(watch.next_changes(0))) == ([], 30)
