"""A scripted daemon that replaces the client libraries' IPC layer, so that tests need neither sockets nor a clock."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable

import pytest

import coroipc.async_library
import coroipc.library
from coroipc.errors import BadHandle, CorosyncError, LibraryError
from coroipc.layouts import status_response

OK = status_response(0)


class Daemon:
    """Records requests, replies through ``answer`` and supplies events, for both the blocking and the asyncio caller."""

    def __init__(self) -> None:
        self.requests: list[bytes] = []
        self.limits: list[int] = []
        self.events: deque[bytes] = deque()
        self.pauses: list[float] = []
        self.answer: Callable[[bytes], bytes] = lambda request: OK
        self.closed = 0

    def ids(self) -> list[int]:
        return [int.from_bytes(request[:4], "little") for request in self.requests]

    def take(self, request: bytes, limit: int) -> bytes:
        self.requests.append(request)
        self.limits.append(limit)
        return self.answer(request)


class ScriptedCaller:
    """Stands in for BlockingCaller."""

    connected = True

    def __init__(self, daemon: Daemon) -> None:
        self._daemon = daemon

    @property
    def daemon(self) -> Daemon:
        if not self.connected:
            raise BadHandle
        return self._daemon

    def fileno(self) -> int:
        assert self.daemon
        return 42

    def check_open(self) -> None:
        assert self.daemon

    def call_raw(self, request: bytes, timeout: float | None = None, *, flow_limit: int = 1) -> bytes:
        return self.daemon.take(request, flow_limit)

    def send_many(self, requests, flow_limit=2, timeout=None):
        for request in requests:
            self.daemon.take(request, flow_limit)
        return len(requests)

    def next_event(self, timeout: float | None = None) -> bytes | None:
        if self.daemon.events:
            return self.daemon.events.popleft()
        if timeout is None:
            raise LibraryError("the script has no more events")
        return None

    def _abandon(self, cause):
        self.connected &= isinstance(cause, CorosyncError)

    def close(self) -> None:
        self._daemon.closed += self.connected
        self.connected = False


class AsyncScriptedCaller(ScriptedCaller):
    """Stands in for AsyncCaller."""

    connected = False

    async def connect(self, timeout: float | None = None) -> None:
        self.connected = True

    async def call_raw(self, request: bytes, timeout: float | None = None, *, flow_limit: int = 1) -> bytes:  # type: ignore[override]
        return self.daemon.take(request, flow_limit)

    async def next_event(self, timeout: float | None = None) -> bytes | None:  # type: ignore[override]
        return super().next_event(timeout)

    async def aclose(self) -> None:
        self.close()


def install(monkeypatch: pytest.MonkeyPatch) -> Daemon:
    """Route all new library connections to a scripted daemon, and return it. Sleeps are recorded instead of performed."""
    script = Daemon()

    async def pause(seconds: float) -> None:
        script.pauses.append(seconds)

    monkeypatch.setattr(coroipc.library, "BlockingCaller", lambda *args, **kwargs: ScriptedCaller(script))
    monkeypatch.setattr(coroipc.async_library, "AsyncCaller", lambda *args, **kwargs: AsyncScriptedCaller(script))
    monkeypatch.setattr("time.sleep", script.pauses.append)
    monkeypatch.setattr("asyncio.sleep", pause)
    return script
