"""What a state directory asks of the operating system, seen through SQLite's own table of system calls."""

from __future__ import annotations

import _sqlite3
import ctypes
import errno
import os
import shutil
import sqlite3
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from itertools import count
from pathlib import Path
from typing import Any

import pytest

from devtools.replication.steps import Journal, formed, submit
from libcpg.replication import StateDirectory
from libcpg.replication.disk.backup import write_backup
from libcpg.replication.disk.database import Database
from libcpg.replication.disk.rows import VERSIONS
from libcpg.replication.protocol.log import Log

LIBC = ctypes.CDLL(None, use_errno=True)
OPEN = ctypes.CFUNCTYPE(ctypes.c_int, ctypes.c_char_p, ctypes.c_int, ctypes.c_int, use_errno=True)
PREAD = ctypes.CFUNCTYPE(ctypes.c_ssize_t, ctypes.c_int, ctypes.c_void_p, ctypes.c_size_t, ctypes.c_int64, use_errno=True)
COMMANDS = [bytes([number]) * 5000 for number in range(3)]


class Vfs(ctypes.Structure):
    """The start of ``sqlite3_vfs``."""

    _fields_ = (
        ("numbers", ctypes.c_int * 3),
        ("pointers", ctypes.c_void_p * 16),
        ("xSetSystemCall", ctypes.CFUNCTYPE(ctypes.c_int, ctypes.c_void_p, ctypes.c_char_p, ctypes.c_void_p)),
    )


@contextmanager
def system_call(replacement: Any, *names: bytes) -> Iterator[None]:
    """Make SQLite call ``replacement``. A build uses one of the ``names``."""
    find = ctypes.CDLL(getattr(_sqlite3, "__file__", None)).sqlite3_vfs_find
    find.restype = ctypes.POINTER(Vfs)
    vfs = find(None)
    try:
        assert sqlite3.SQLITE_OK in [vfs.contents.xSetSystemCall(vfs, name, replacement) for name in names]
        yield
    finally:
        vfs.contents.xSetSystemCall(vfs, None, None)


@contextmanager
def failing_reads(fails: Callable[[], bool]) -> Iterator[None]:
    """Make each ``pread`` of SQLite or Python return EIO if ``fails()``."""
    in_c, in_python = PREAD(("pread", LIBC)), os.pread

    def for_sqlite(*arguments: int) -> int:
        if fails():
            ctypes.set_errno(errno.EIO)
            return -1
        return int(in_c(*arguments))

    def for_python(*arguments: int) -> bytes:
        if fails():
            raise OSError(errno.EIO, "injected")
        return in_python(*arguments)

    with system_call(PREAD(for_sqlite), b"pread", b"pread64"), pytest.MonkeyPatch.context() as patch:
        patch.setattr(os, "pread", for_python)
        yield


def load(folder: Path) -> tuple[tuple[int, int, int], list[bytes]]:
    """Return the vote and the state with which a replica would start."""
    storage, machine = StateDirectory(folder, "group", 1, [1]), Journal()
    try:
        return storage.load(Log(machine)), machine.data
    finally:
        storage.close()


@pytest.fixture(params=["closed", "crashed"])
def intact(request: pytest.FixtureRequest, tmp_path: Path) -> Path:
    """A state directory. After a crash, its rows are in the write-ahead log."""
    world = formed(1, directory=tmp_path / "closed")
    for command in COMMANDS:
        submit(world, 1, command)
    world.run(1)
    shutil.copytree(tmp_path / "closed", tmp_path / "crashed")
    world.stop(1)
    return tmp_path / str(request.param)


@pytest.mark.extensive
@pytest.mark.parametrize("drop", ["finish", "restart", "replace"])
def test_dropping_a_large_snapshot_opens_no_file_elsewhere(tmp_path: Path, drop: str) -> None:
    """SQLite would move the statement's journal to a temporary directory from about 64 MiB on."""
    opened, real = set[Path](), OPEN(("open", LIBC))

    def note(path: bytes, flags: int, mode: int) -> int:
        if flags & os.O_CREAT:
            opened.add(Path(os.fsdecode(path)).parent)
        return int(real(path, flags, mode))

    large, small = memoryview(bytes(100 << 20)), memoryview(b"small")
    with system_call(OPEN(note), b"open"):
        database = Database.create(tmp_path / "group.1.db", VERSIONS, b"", b"row")
        database.append_with_part(b"row", large, b"first", is_last=drop == "finish")
        if drop == "replace":
            database.replace(b"small", b"first")
        else:
            database.append_with_part(b"row", small, b"first", is_last=True)
        assert database.read() == (b"small", [b"first"])
        database.close()
    assert opened == {tmp_path.resolve()}


def test_backup_needs_neither_locks_nor_mappings(tmp_path: Path) -> None:
    record, unsupported = formed(1)[1].core._final_record(), ctypes.CFUNCTYPE(ctypes.c_ssize_t)(lambda: -1)
    with system_call(unsupported, b"fcntl"), system_call(unsupported, b"mmap"):
        write_backup(tmp_path / "group.1.db", record, group=b"group", node=1, replicas=[1], state_directory=None)
    assert load(tmp_path)[0] == (1, 0, 1)


@pytest.mark.extensive
@pytest.mark.parametrize("length", [1, 2, 1000], ids=["one read", "two reads", "an outage"])
def test_passing_read_error_costs_no_state(intact: Path, tmp_path: Path, length: int) -> None:
    """The error begins at each read of a start in turn."""
    reads = count()
    with failing_reads(lambda: next(reads) < 0):
        expected = load(shutil.copytree(intact, tmp_path / "control"))
    total = next(reads)
    assert (expected[1], total > len(COMMANDS)) == (COMMANDS, True)
    for first in range(total):
        folder, reads, outage = shutil.copytree(intact, tmp_path / str(first)), count(), range(first, first + length)
        with failing_reads(lambda: next(reads) in outage), suppress(OSError):  # noqa: B023
            assert load(folder) == expected
        assert (list(folder.glob("*.damaged*")), load(folder)) == ([], expected)


def test_passing_error_of_stat_does_not_make_a_backup_of_the_database(intact: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """From Python 3.14 on, ``Path.exists`` returns False on any error."""
    exists = Path.exists
    monkeypatch.setattr(Path, "exists", lambda path: path.suffix != ".epoch" and exists(path))
    (_, history, _), _ = load(intact)
    assert history
