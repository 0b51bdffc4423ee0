"""Adapts anyio 4, on which FastAPI and Starlette run their ``def`` endpoints, dependencies and background tasks.

anyio has threads of its own instead of an executor, one limit on them for a whole event loop, and sets of cancel scopes.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import copy_context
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

    def in_worker(scope: Any, function: Callable[[], object]) -> object:
        with module.claim_worker_thread(backend, loop):
            module.threadlocals.current_cancel_scope = scope
            return function()

    async def run_sync(func: Callable[..., object], args: Any, abandon_on_cancel: bool = False, limiter: Any = None) -> Any:
        await backend.checkpoint()
        async with limiter or default_limiter():
            with module.CancelScope(shield=not abandon_on_cancel) as scope:
                cancellable = scope if abandon_on_cancel else scope._parent_scope or scope
                job = partial(in_worker, cancellable, partial(copy_context().run, func, *args))
                return await asyncio.wrap_future(loop.owner().pools.unlimited.submit(job))

    with (
        _in_simulated_code(module.CancelScope, "__new__", new_scope),
        _in_simulated_code(backend, "current_default_thread_limiter", default_limiter),
        _in_simulated_code(backend, "run_sync_in_worker_thread", run_sync),
    ):
        yield


def _in_simulated_code(owner: type, name: str, replacement: Callable[..., object]) -> Any:
    real = getattr(owner, name)

    def call(*arguments: object, **keywords: object) -> object:
        return (real if this_thread.loop is None else replacement)(*arguments, **keywords)

    return patch.object(owner, name, staticmethod(call))
