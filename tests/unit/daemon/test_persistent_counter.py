"""Persistent counters: loading at startup, and the files that a write produces."""

from __future__ import annotations

import asyncio
import dataclasses
import os
import signal
import struct
from collections.abc import Iterator
from pathlib import Path

import pytest

from corosyncd.daemon.children.fork_server import ForkServer
from corosyncd.daemon.children.persistent_counter import (
    CounterFile,
    PersistentCounter,
    StoreError,
    highest_expected_votes,
    ring_sequence,
)
from corosyncd.log.api import make_logger
from corosyncd.totem.wire import MAXIMUM_RING_SEQUENCE
from corosynclab import wait_until
from tests.support.scripted_executive import running_fork_server


def test_a_missing_file_counts_as_zero_and_is_made(tmp_path: Path) -> None:
    stored = ring_sequence(tmp_path, 7)
    assert stored.load() == 0
    assert (tmp_path / "ringid_7").read_bytes() == bytes(8)
    assert stored.load() == 0


@pytest.mark.parametrize("content", [b"", b"\5\0", bytes(9)])
def test_a_file_of_another_length_counts_as_zero(tmp_path: Path, content: bytes) -> None:
    stored = highest_expected_votes(tmp_path)
    stored.path.write_bytes(content)
    assert stored.load() == 0
    assert stored.path.read_bytes() == bytes(4)


def test_every_ring_id_that_a_ring_can_follow_can_be_read_again(tmp_path: Path) -> None:
    stored = ring_sequence(tmp_path, 7)
    stored.path.write_bytes(struct.pack("=Q", MAXIMUM_RING_SEQUENCE - 2))
    assert stored.load() == MAXIMUM_RING_SEQUENCE - 2


def test_a_ring_id_that_no_ring_can_follow_is_refused_by_name(tmp_path: Path) -> None:
    stored, number = ring_sequence(tmp_path, 7), MAXIMUM_RING_SEQUENCE - 1
    stored.path.write_bytes(struct.pack("=Q", number))
    with pytest.raises(StoreError, match=rf"ringid_7 holds {number}.*remove the file"):
        stored.load()


def test_upstream_s_file_of_expected_votes_is_read(tmp_path: Path) -> None:
    (tmp_path / "ev_tracking").write_bytes(struct.pack("=I", 5))
    assert highest_expected_votes(tmp_path).load() == 5


@pytest.fixture
def fork_server() -> Iterator[ForkServer]:
    with running_fork_server() as server:
        yield server


@pytest.mark.extensive
def test_the_last_number_is_on_disk_when_the_store_is_closed(tmp_path: Path, fork_server: ForkServer) -> None:
    stored = ring_sequence(tmp_path, 1)
    store = PersistentCounter(stored, fork_server)
    for number in (4, 2**40):
        store.store(number)
    store.close()
    assert stored.load() == 2**40


def writer(fork_server: ForkServer) -> int:
    """The pid of the only helper."""

    def probe() -> list[int]:
        children = Path(f"/proc/{fork_server.pid}/task/{fork_server.pid}/children").read_text().split()
        return [
            int(pid) for pid in children if Path(f"/proc/{pid}/cmdline").read_bytes().startswith(b"corosyncd: expected votes")
        ]

    return wait_until(probe, "a writer")[0]


@pytest.mark.extensive
def test_a_writer_that_was_killed_is_replaced_and_what_it_may_have_lost_is_written(
    tmp_path: Path, fork_server: ForkServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("corosyncd.daemon.children.helper_process.RESTART_PAUSE", 0.0)
    stored = highest_expected_votes(tmp_path)
    store = PersistentCounter(stored, fork_server)
    os.kill(writer(fork_server), signal.SIGKILL)
    store.store(7)
    loop = asyncio.new_event_loop()
    lines: list[str] = []

    def log(event) -> None:
        lines.append(event.text)
        loop.stop()

    store.watch(loop, make_logger(log), lambda reason: pytest.fail(reason))
    loop.run_forever()
    loop.close()
    store.close()
    assert stored.load() == 7
    assert lines == ["The helper process 'expected votes' was killed and has been restarted"]


@pytest.mark.extensive
def test_a_file_that_cannot_be_written_is_named_with_the_reason(
    tmp_path: Path, fork_server: ForkServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(CounterFile, "read", lambda _self: 0)  # What is read from that device has no end.
    stored = dataclasses.replace(ring_sequence(tmp_path, 1), path=Path("/dev/full"))
    store = PersistentCounter(stored, fork_server)
    loop = asyncio.new_event_loop()
    reasons: list[str] = []

    def failed(reason: str) -> None:
        reasons.append(reason)
        loop.stop()

    store.watch(loop, make_logger(lambda event: None), failed)
    store.store(8)
    loop.run_forever()
    loop.close()
    store.close()
    assert reasons == ["the ring id file /dev/full cannot be written: No space left on device"]


def test_a_folder_that_is_not_there_is_named(tmp_path: Path, fork_server: ForkServer) -> None:
    stored = ring_sequence(tmp_path / "nosuch", 1)
    with pytest.raises(StoreError, match=r"ring id file .*nosuch"):
        stored.load()
    with pytest.raises(StoreError, match=r"ring id file .*nosuch"):
        PersistentCounter(stored, fork_server)
