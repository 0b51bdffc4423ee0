"""Gives a greenlet its own running event loop and task, as a thread has.

Under gevent, a replica's thread is a greenlet, and asyncio keeps both per native thread. The other greenlets would see the
replica's loop as their own: Django would refuse their queries, and a second replica could not start its loop. A greenlet can be
switched out in any blocking call, so the two are exchanged in greenlet's trace function.

gevent may also patch the standard library after this package has been imported, as with gunicorn's ``--preload``. So the modules
look up ``queue.SimpleQueue`` no earlier than when a replica opens.
"""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

_Running = tuple[asyncio.AbstractEventLoop | None, asyncio.Task[Any] | None]
_Trace = Callable[[str, tuple[object, object]], object]


class _Switcher:
    """The trace function of one native thread. It stays installed, since a later one may have been chained to it."""

    def __init__(self, previous: _Trace | None) -> None:
        self._previous = previous
        self.inactive: dict[object, _Running] = {}
        """By isolated greenlet: its own loop and task while it is switched out, and otherwise those of the other greenlets."""

    def __call__(self, event: str, switch: tuple[object, object]) -> None:
        for greenlet in switch:
            if greenlet in self.inactive:
                self.inactive[greenlet] = _exchange(self.inactive[greenlet])
        if self._previous is not None:
            self._previous(event, switch)


@contextmanager
def own_running_loop() -> Iterator[None]:
    """Isolate the calling thread's loop and task, if gevent has made that thread a greenlet."""
    monkey = sys.modules.get("gevent.monkey")
    if monkey is None or not monkey.is_module_patched("threading"):
        yield
        return
    greenlet = sys.modules["greenlet"]
    if not isinstance(switcher := greenlet.gettrace(), _Switcher):
        greenlet.settrace(switcher := _Switcher(switcher))
    switcher.inactive[greenlet.getcurrent()] = _exchange((None, None))
    try:
        yield
    finally:
        _exchange(switcher.inactive.pop(greenlet.getcurrent()))


def _exchange(new: _Running) -> _Running:
    """Set the native thread's running loop and task, and return the previous ones."""
    loop = asyncio._get_running_loop()
    task = None if loop is None else asyncio.current_task(loop)
    if loop is not None and task is not None:
        asyncio._leave_task(loop, task)
    asyncio._set_running_loop(new[0])
    if new[0] is not None and new[1] is not None:
        asyncio._enter_task(new[0], new[1])
    return loop, task
