"""The batched listings of the configuration map and the statistics."""

import asyncio
import os
from contextlib import suppress

import pytest

from coroipc.errors import NotExist
from corosyncctl.cluster.reload_preview import DryRun, predict
from corosyncctl.cluster.snapshot import Reader, take
from corosyncctl.diagnose.collect.files import host_facts
from corosyncd.config.load import load
from corosyncd.icmap.config_map import MAXIMUM_NAME_LENGTH, MAXIMUM_VALUE_LENGTH
from corosyncd.icmap.runtime_keys import FILE_KEY
from libcmap import AsyncCmap, Cmap, Map, ValueType
from libcmap.messages import BATCH_BYTES, ROW

SMALLEST = 1
"""A ``max_message_size`` that gets the smallest ring buffers."""


@pytest.fixture
def node(cluster):
    return cluster[1]


@pytest.fixture
def cmap(node):
    with node.connect(Cmap) as cmap:
        yield cmap
        for entry in cmap.iterate("lab."):
            cmap.delete(entry.key)


def fill(cmap, values):
    items = [(f"lab.{number:03}".ljust(MAXIMUM_NAME_LENGTH, "x"), value) for number, value in enumerate(values)]
    for key, value in items:
        cmap.set(key, value)
    return items


def requests(library, monkeypatch):
    """Return a list that gets each later request."""
    sent, call_raw = [], library._caller.call_raw
    monkeypatch.setattr(
        library._caller, "call_raw", lambda each, *rest, **named: sent.append(each) or call_raw(each, *rest, **named)
    )
    return sent


@pytest.mark.parametrize("listing", ["items", "iterate"])
def test_listing_takes_few_requests(node, cmap, listing, monkeypatch):
    async def list_statistics():
        async with AsyncCmap(Map.STATS, instance=node.instance) as statistics:
            sent = requests(statistics, monkeypatch)
            return len([each async for each in getattr(statistics, listing)()]), len(sent)

    sent = requests(cmap, monkeypatch)
    for keys, count in ((len(list(getattr(cmap, listing)())), len(sent)), asyncio.run(list_statistics())):
        assert 10 * count < keys


def test_full_batches_fit_the_smallest_ring_buffer(node, cmap):
    fitting = BATCH_BYTES - ROW.size - MAXIMUM_NAME_LENGTH
    items = fill(cmap, [1, bytes(fitting), "text", bytes(fitting + 1), b"", 0.5, *[b"x" * 700] * 30])
    with node.connect(Cmap, max_message_size=SMALLEST) as small:
        assert [(key, value.value) for key, value in small.items("lab.")] == items


def test_largest_values_are_listed_in_order(node, cmap):
    items = fill(cmap, [os.urandom(MAXIMUM_VALUE_LENGTH), 1, "x" * MAXIMUM_VALUE_LENGTH, bytes(MAXIMUM_VALUE_LENGTH), 2])
    assert [(key, value.value) for key, value in cmap.items("lab.")] == items
    with node.connect(Cmap, max_message_size=SMALLEST) as small:
        assert [entry.length - MAXIMUM_VALUE_LENGTH for entry in small.iterate("lab.") if entry.length > 4] == [0, 1, 0]


def test_listing_shows_its_own_connections_changes(cmap):
    keys = [key for key, _ in fill(cmap, range(4))]
    items, entries = cmap.items("lab."), cmap.iterate("lab.")
    next(items), next(entries)
    cmap.delete(keys[1])
    cmap.set(keys[2], "new")
    cmap.increment(keys[3])
    assert [(key, value.value) for key, value in items] == [(keys[2], "new"), (keys[3], 4)]
    assert list(entries) == [(keys[2], 4, ValueType.STRING), (keys[3], 4, ValueType.UINT32)]


def test_unchanged_keys_are_listed_once_while_another_client_changes_the_rest(node, cmap):
    keys = [key for key, _ in fill(cmap, [bytes(2000)] * 24)]
    listed = []
    with node.connect(Cmap) as reader:
        for key, _ in reader.items("lab."):
            listed.append(key)
            with suppress(NotExist):
                cmap.delete(key)
                cmap.delete(keys[-2 * len(listed) % len(keys) | 1])
            cmap.set(f"lab.-{len(listed)}", 1)
    assert (listed == sorted(set(listed)), set(keys[::2]) - set(listed), set(listed) - set(keys)) == (True, set(), set())


def test_prediction_of_a_reload_skips_the_keys_of_applications(node, cmap, monkeypatch):
    monkeypatch.setenv("COROSYNC_INSTANCE", node.instance)
    fill(cmap, [1])
    listed, items = [], Cmap.items
    monkeypatch.setattr(Cmap, "items", lambda *arguments: (listed.append(each[0]) or each for each in items(*arguments)))
    loaded = load(str(cmap.get(FILE_KEY)), hint="1", host=host_facts(take()))
    assert predict(loaded) == DryRun()
    assert {key.partition(".")[0] for key in listed} & {"lab", "totem"} == {"totem"}


def test_snapshot_asks_for_no_missing_statistic(node, monkeypatch):
    """Each would cost the daemon a copy of all statistics, and so the square of the number of nodes."""
    monkeypatch.setenv("COROSYNC_INSTANCE", node.instance)
    reader, asked = Reader(), []
    try:
        get = reader.statistics.get
        monkeypatch.setattr(reader.statistics, "get", lambda key: asked.append(key) or get(key))
        reader.snapshot()
        assert set(asked) - {entry.key for entry in reader.statistics.iterate()} == set()
    finally:
        reader.close()


def test_every_listed_statistic_can_be_read_alone(node):
    """The reader is not the lister, whose reads would use its listing. Other tests' connections may close meanwhile."""
    with node.connect(Cmap, Map.STATS) as lister, node.connect(Cmap, Map.STATS) as reader:
        keys = [key for key, _ in lister.items() if not key.startswith("stats.ipcs.service")]
        assert "stats.services.dropped.short" in keys
        for key in keys:
            reader.get(key)
