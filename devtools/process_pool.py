"""The process pool of the simulator and the lab. It forks one worker per call.

Unlike with ``concurrent.futures``, a worker's crash fails only its own call, and running workers can be terminated.
"""

from __future__ import annotations

import multiprocessing
import signal
from collections.abc import Callable, Generator, Iterable, Iterator
from contextlib import contextmanager, suppress
from itertools import islice
from multiprocessing.connection import Connection, wait
from multiprocessing.process import BaseProcess
from typing import Final, TypeVar

K = TypeVar("K")
R = TypeVar("R")

FORK: Final = multiprocessing.get_context("fork")
"""Forked workers inherit their input, so only results need to be pickled."""


def as_completed(
    calls: Iterable[tuple[K, Callable[[], R]]], jobs: int, died: Callable[[K, str], R], *, daemon: bool
) -> Generator[tuple[K, R]]:
    """Yield each call's key and result as it finishes. A worker that exits without a result gives ``died(key, reason)``.

    Workers start with SIGINT blocked. Closing the generator terminates them and waits for them. ``daemon`` workers are also
    terminated when this process exits, but cannot have workers of their own.
    """
    waiting = iter(calls)
    running: dict[Connection, tuple[K, BaseProcess]] = {}
    try:
        while True:
            for key, call in islice(waiting, jobs - len(running)):
                receiver, sender = FORK.Pipe(duplex=False)
                with sender, _without_interrupts():
                    process: BaseProcess = FORK.Process(target=_work, args=(sender, call), daemon=daemon)
                    process.start()
                    running[receiver] = key, process
            if not running:
                return
            for receiver in running.keys() & wait(running):
                key, process = running[receiver]
                try:
                    result = receiver.recv()
                except (EOFError, OSError):  # OSError: it died while sending.
                    process.join()
                    result = died(key, f"its process exited with status {process.exitcode}")
                process.join()
                del running[receiver]
                receiver.close()
                yield key, result
    finally:
        for _, process in running.values():
            process.terminate()
        for receiver, (_, process) in running.items():
            process.join()
            receiver.close()


@contextmanager
def _without_interrupts() -> Iterator[None]:
    """Block SIGINT while forking. Ctrl-C signals the whole process group, but only the parent should handle it."""
    before = signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGINT})
    try:
        yield
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)


def _work(sender: Connection, call: Callable[[], object]) -> None:
    with suppress(KeyboardInterrupt, BrokenPipeError):  # The parent no longer wants the result.
        sender.send(call())
