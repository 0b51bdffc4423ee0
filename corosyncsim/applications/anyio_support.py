"""Adapts anyio 4, on which FastAPI and Starlette run their ``def`` endpoints, dependencies and background tasks.

anyio has threads of its own instead of an executor, one limit on them for a whole event loop, and sets of cancel scopes.
Only the threads are replaced, so anyio's own code still decides what a cancellation does.
"""

from __future__ import annotations

import asyncio
import concurrent.futures
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from contextvars import Context
from functools import partial
from importlib import import_module
from importlib.util import find_spec
from typing import Any, Final
from unittest.mock import patch

from corosyncsim.applications.loop import Incarnation, Loop
from corosyncsim.applications.sandbox import this_thread

DEFAULT_THREADS: Final = 40
"""The size of anyio's default limiter."""


@contextmanager
def adapted_anyio(loop: Loop) -> Iterator[None]:
    """Patch anyio's asyncio backend, if it is installed. The application may not import it until it runs."""
    module: Any = find_spec("anyio") and import_module("anyio._backends._asyncio")
    if (backend := getattr(module, "AsyncIOBackend", None)) is None:
        yield
        return
    limiters: dict[Incarnation, Any] = {}

    class Scope(module.CancelScope):  # type: ignore[misc]
        def __hash__(self) -> int:
            return int(self.seeded_hash)

    def new_scope(cls: type, **unused: object) -> Any:
        scope = object.__new__(Scope)
        scope.seeded_hash = loop.next_hash("CancelScope")
        return scope

    def default_limiter() -> Any:
        if loop.owner() not in limiters:
            limiters[loop.owner()] = module.CapacityLimiter(DEFAULT_THREADS)
        return limiters[loop.owner()]

    class WorkerThread:
        """Stands for a thread and its queue. It takes one job, since it never reports itself as idle."""

        def __init__(self, *unused: object) -> None:
            self.queue = self

        def start(self, *unused: object) -> None:
            pass

        stop = start

        def put_nowait(self, job: tuple[Context, Callable[..., object], Any, asyncio.Future[object], object]) -> None:
            context, function, arguments, future, scope = job

            def run() -> object:
                with module.claim_worker_thread(backend, loop):
                    module.threadlocals.current_cancel_scope = scope
                    return None if future.cancelled() else context.run(function, *arguments)

            loop.owner().pools.unlimited.submit(run).add_done_callback(partial(_report, future))

    with ExitStack() as stack:
        stack.enter_context(_in_simulated_code(module.CancelScope, "__new__", new_scope))
        stack.enter_context(_in_simulated_code(backend, "current_default_thread_limiter", default_limiter))
        stack.enter_context(_in_simulated_code(module, "WorkerThread", WorkerThread))
        if (pool := getattr(module, "_threadpool", None)) is not None:  # Newer versions share idle threads among event loops.
            stack.enter_context(_in_simulated_code(pool, "submit", type(pool)().submit))
        yield


def _report(future: asyncio.Future[object], job: concurrent.futures.Future[object]) -> None:
    if future.cancelled():
        return
    if (error := job.exception()) is None:
        future.set_result(job.result())
    elif isinstance(error, StopIteration):  # A future cannot hold it.
        future.set_exception(replacement := RuntimeError("coroutine raised StopIteration"))
        replacement.__cause__ = error
    else:
        future.set_exception(error)


def _in_simulated_code(owner: object, name: str, replacement: Callable[..., object]) -> Any:
    real = getattr(owner, name)

    def call(*arguments: object, **keywords: object) -> object:
        return (real if this_thread.loop is None else replacement)(*arguments, **keywords)

    return patch.object(owner, name, staticmethod(call))
