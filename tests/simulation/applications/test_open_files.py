"""The end of a process closes its files and SQLite connections, and nobody else's."""

import asyncio
import fcntl
import logging
import os
import sqlite3
from contextlib import closing
from logging.handlers import RotatingFileHandler

import pytest

from libcmap import AsyncCmap
from tests.simulation.applications.running import run_process

simulation = pytest.mark.simulation


def is_locked(path):
    with open(path) as file:
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return True
    return False


def descriptors():
    return len(os.listdir("/proc/self/fd"))


OPENERS = {
    "open": lambda path: open(path, "a"),  # noqa: SIM115
    "unbuffered": lambda path: path.open("ab", buffering=0),
    "os.open": lambda path: os.open(path, os.O_RDWR),
    "fdopen": lambda path: os.fdopen(os.open(path, os.O_RDWR), "r+b"),
}


@simulation
@pytest.mark.parametrize("end", ["kill", "host down", "_exit"])
@pytest.mark.parametrize("opener", OPENERS)
async def test_end_releases_a_file_lock_without_any_cleanup(simulated_cluster, tmp_path, opener, end):
    async def main():
        file = OPENERS[opener](path)
        try:
            fcntl.flock(file, fcntl.LOCK_EX)
            await asyncio.sleep(2)
            os._exit(1)
        finally:
            cleaned.append(True)
            os.close(file) if isinstance(file, int) else file.close()

    cluster, path, cleaned = simulated_cluster(1), tmp_path / "lock", []
    path.touch()
    process = cluster.spawn(1, main)
    await asyncio.sleep(1)
    assert is_locked(path)
    {"kill": process.kill, "host down": cluster.nodes[1].host_down, "_exit": lambda: None}[end]()
    await process.wait()
    assert (is_locked(path), cleaned) == (False, [])


@simulation
@pytest.mark.parametrize("is_killed", [True, False])
async def test_only_a_normal_exit_writes_the_buffers(simulated_cluster, tmp_path, is_killed):
    async def main():
        files.append(open(tmp_path / "log", "w"))  # noqa: SIM115
        print("flushed", file=files[0], flush=True)
        print("buffered", file=files[0])
        await asyncio.sleep(2)

    files, process = [], simulated_cluster(1).spawn(1, main)
    await asyncio.sleep(1)
    if is_killed:
        process.kill()
    await process.wait()
    files[0].close()
    assert (tmp_path / "log").read_text().split() == (["flushed"] if is_killed else ["flushed", "buffered"])


@simulation
@pytest.mark.parametrize("journal", ["DELETE", "WAL"])
@pytest.mark.parametrize("place", ["loop", "worker"])
async def test_kill_rolls_back_a_transaction_with_an_unfinished_query(simulated_cluster, tmp_path, place, journal):
    def begin():
        database = sqlite3.connect(tmp_path / "db")
        database.execute("INSERT INTO jobs VALUES ('unconfirmed')")
        return database, database.execute("SELECT * FROM jobs"), database.blobopen("jobs", "name", 1)

    async def main():
        _kept = await asyncio.to_thread(begin) if place == "worker" else begin()
        begun.set()
        await asyncio.Event().wait()

    cluster, begun = simulated_cluster(1), asyncio.Event()
    with closing(sqlite3.connect(tmp_path / "db", timeout=0, isolation_level=None)) as own:
        own.executescript(f"PRAGMA synchronous = OFF; PRAGMA journal_mode = {journal}; CREATE TABLE jobs AS SELECT 'first' name")
        process = cluster.spawn(1, main)
        await begun.wait()
        with pytest.raises(sqlite3.OperationalError, match="locked"):
            own.execute("INSERT INTO jobs VALUES ('refused')")
        process.kill()
        own.execute("INSERT INTO jobs VALUES ('next')")
        assert own.execute("SELECT * FROM jobs").fetchall() == [("first",), ("next",)]


@simulation
async def test_kill_spares_a_file_that_has_reused_a_descriptor(simulated_cluster, tmp_path):
    async def main(keeps):
        with open(tmp_path / "lock", "w") as file:
            fcntl.flock(file, fcntl.LOCK_EX)
            numbers.append(file.fileno())
            if keeps:
                await asyncio.Event().wait()
        await asyncio.Event().wait()

    cluster, numbers = simulated_cluster(1), []
    first = cluster.spawn(1, main, keeps=False)
    await cluster.wait_until(lambda: numbers)
    cluster.spawn(1, main, keeps=True)
    await cluster.wait_until(lambda: numbers[1:])
    first.kill()
    assert (numbers[0], is_locked(tmp_path / "lock")) == (numbers[1], True)


HANDLERS = {
    "delayed": lambda path: logging.FileHandler(path, delay=True),
    "rotating": lambda path: RotatingFileHandler(path, maxBytes=15, backupCount=1),
}


@simulation
@pytest.mark.parametrize("kind", HANDLERS)
async def test_end_spares_a_log_file_that_the_process_happened_to_open(simulated_cluster, tmp_path, kind):
    async def main(*lines):
        for line in lines:
            handler.handle(logging.makeLogRecord({"msg": line}))

    cluster = simulated_cluster(1)
    with closing(HANDLERS[kind](tmp_path / "log")) as handler:
        await cluster.spawn(1, main, "fills the file", "first").wait()
        await cluster.spawn(1, main, "second").wait()
    assert (tmp_path / "log").read_text().endswith("first\nsecond\n")


def test_simulation_leaks_no_descriptor_of_a_process(tmp_path):
    async def main():
        os.dup(os.open(tmp_path, os.O_RDONLY))

    before = descriptors()
    run_process(main)
    assert descriptors() <= before


@simulation
async def test_node_is_listed_under_its_host_name(simulated_cluster):
    async def main():
        async with AsyncCmap() as cmap:
            return await cmap.get(f"nodelist.node.{await cmap.get('nodelist.local_node_pos')}.name"), os.uname().nodename

    assert await simulated_cluster([2, 7]).spawn(7, main).wait() == ("node7", "node7")
