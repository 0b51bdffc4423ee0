"""An executor with one thread. Unlike ``ThreadPoolExecutor``, it still works after the main thread has returned."""

from __future__ import annotations

import queue
import threading
import weakref
from collections.abc import Callable
from concurrent.futures import Executor, Future
from functools import partial
from typing import Any, ParamSpec, TypeVar

P = ParamSpec("P")
R = TypeVar("R")
_Calls = queue.SimpleQueue[tuple[Future[Any], Callable[[], object]] | None]


class Worker(Executor):
    """Runs calls in order. The thread starts on the first call, and exits on ``shutdown`` or when the worker is collected."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._running: tuple[_Calls, threading.Thread] | None = None

    def submit(self, function: Callable[P, R], /, *args: P.args, **kwargs: P.kwargs) -> Future[R]:
        if self._running is None:  # Not earlier, since gevent may replace both classes meanwhile.
            calls: _Calls = queue.SimpleQueue()
            self._running = calls, threading.Thread(target=_run, args=(calls,), name=self._name, daemon=True)
            weakref.finalize(self, calls.put, None).atexit = False  # An exit handler may still close a connection.
        calls, thread = self._running
        future: Future[R] = Future()
        calls.put((future, partial(function, *args, **kwargs)))
        if thread.ident is None:
            thread.start()
        return future

    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:
        if self._running is not None:
            calls, thread = self._running
            calls.put(None)
            if wait:
                thread.join()


def _run(calls: _Calls) -> None:
    for future, call in iter(calls.get, None):
        if future.set_running_or_notify_cancel():
            try:
                future.set_result(call())
            except BaseException as error:
                future.set_exception(error)
        del future, call  # An idle thread must not keep the connection alive.
