"""An ordered parallel map that forks one process per item. With one job, it runs in the calling process."""

from __future__ import annotations

import traceback
from collections.abc import Callable, Generator, Iterable
from contextlib import closing
from dataclasses import dataclass
from functools import partial
from time import process_time
from typing import Generic, TypeVar

from devtools.process_pool import as_completed

A = TypeVar("A")
R = TypeVar("R")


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


def _in_workers(work: Callable[[A], R], items: Iterable[A], jobs: int) -> Generator[TaskResult[A, R], None, None]:
    def died(numbered: tuple[int, A], reason: str) -> TaskResult[A, R]:
        return TaskResult(numbered[1], None, reason, 0.0)

    calls = (((number, item), partial(_run, work, item)) for number, item in enumerate(items))
    done: dict[int, TaskResult[A, R]] = {}
    due = 0
    with closing(as_completed(calls, jobs, died, daemon=True)) as outcomes:
        for (number, _), outcome in outcomes:
            done[number] = outcome
            while due in done:
                yield done.pop(due)
                due += 1
