"""An ordered parallel map that forks one process per item. With one job, it runs in the calling process.

Unlike with ``concurrent.futures``, a worker's crash fails only its own item, and running workers can be terminated.
"""

from __future__ import annotations

import os
import signal
import traceback
from collections.abc import Callable, Generator, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from multiprocessing import get_context
from multiprocessing.connection import Connection, wait
from multiprocessing.context import ForkProcess
from time import process_time
from typing import Generic, TypeVar

A = TypeVar("A")
R = TypeVar("R")

_PROCESSES = get_context("fork")
"""Forked workers inherit their input, so only results need to be pickled."""


@dataclass(frozen=True, slots=True)
class TaskResult(Generic[A, R]):
    """The outcome for one item: its ``result``, or a description of the ``failure``."""

    item: A
    result: R | None
    failure: str
    cpu_time: float
    """CPU time in seconds."""


def parallel_map(work: Callable[[A], R], items: Iterable[A], jobs: int) -> Generator[TaskResult[A, R], None, None]:
    """Apply ``work`` to each item, ``jobs`` at a time, and yield the outcomes in order.

    Closing the generator kills the workers.
    """
    return _in_workers(work, items, jobs) if jobs > 1 else (_run(work, item) for item in items)


def _run(work: Callable[[A], R], item: A) -> TaskResult[A, R]:
    began = process_time()
    try:
        result, failure = work(item), ""
    except Exception:
        result, failure = None, traceback.format_exc().rstrip()
    return TaskResult(item, result, failure, process_time() - began)


@dataclass(slots=True)
class _Running(Generic[A]):
    number: int
    item: A
    process: ForkProcess


def _in_workers(work: Callable[[A], R], items: Iterable[A], jobs: int) -> Generator[TaskResult[A, R], None, None]:
    waiting = enumerate(items)
    running: dict[Connection, _Running[A]] = {}
    done: dict[int, TaskResult[A, R]] = {}
    due = 0
    try:
        while True:
            while len(running) < jobs and (following := next(waiting, None)) is not None:
                connection, process = _start(work, following[1])
                running[connection] = _Running(*following, process)
            if not running:
                return
            ready = wait(list(running))
            for connection in [pipe for pipe in running if pipe in ready]:
                ended = running.pop(connection)
                done[ended.number] = _collect(connection, ended)
            while due in done:
                yield done.pop(due)
                due += 1
    finally:
        for connection, left in running.items():
            left.process.terminate()
            left.process.join()
            connection.close()


def _start(work: Callable[[A], R], item: A) -> tuple[Connection, ForkProcess]:
    own, other = _PROCESSES.Pipe(duplex=False)
    process = _PROCESSES.Process(target=_worker, args=(other, work, item), daemon=True)
    with _without_interrupts():
        process.start()
    other.close()
    return own, process


@contextmanager
def _without_interrupts() -> Iterator[None]:
    """Block SIGINT while forking. Ctrl-C signals the whole process group, but only the parent should handle it."""
    before = signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGINT})
    try:
        yield
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)


def _worker(connection: Connection, work: Callable[[A], R], item: A) -> None:
    """Run one item in a worker, and send back the outcome. SIGINT stays blocked."""
    try:
        connection.send(_run(work, item))
    except BrokenPipeError:
        os._exit(1)  # The parent has exited.


def _collect(connection: Connection, ended: _Running[A]) -> TaskResult[A, R]:
    try:
        done: TaskResult[A, R] = connection.recv()
    except (EOFError, OSError):
        done = TaskResult(ended.item, None, "", 0.0)
    connection.close()
    ended.process.join()
    if done.result is None and not done.failure:
        return TaskResult(ended.item, None, f"its process exited with status {ended.process.exitcode}", 0.0)
    return done
