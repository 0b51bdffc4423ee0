"""The connection of an asyncio client to a simulated engine. The client's real ``AsyncCaller`` runs on top of it."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Sequence
from typing import Final

from coroipc.errors import CorosyncError, LibraryError, TooBig, TryAgain
from corosyncsim.applications.loop import Incarnation
from corosyncsim.services.connections import IpcConnection
from corosyncsim.services.services import Services

FIRST_DESCRIPTOR: Final = 1 << 30
"""Higher than any real descriptor."""


class SimulatedChannel:
    """A ``coroipc.client_transport.ClientChannel`` whose rings are queues in memory."""

    def __init__(self, service: str, max_message_size: int, descriptor: int) -> None:
        self.service, self.max_message_size, self._descriptor = service, max_message_size, descriptor
        self.lost = self.inherited = self.hung_up = False
        self.read_ahead: deque[bytes] = deque()
        self._abandoned_by = ""
        self.connection: IpcConnection | None = None
        self.inbox: dict[str, deque[bytes]] = {"response": deque(), "event": deque()}

    def fileno(self) -> int:
        return self._descriptor

    def is_readable(self) -> bool:
        return self.hung_up or bool(self.inbox["event"])

    def put(self, requests: Sequence[bytes], flow_limit: int) -> int:
        if (longest := max(map(len, requests))) > self.max_message_size:
            raise TooBig(f"{self.service}: a request of {longest} bytes")
        if self.hung_up or self.connection is None:
            raise self.error()
        for count, request in enumerate(requests):
            try:
                self.connection.put(request, flow_limit)
            except TryAgain:
                if count:
                    return count
                raise
        return len(requests)

    def wake(self) -> bool:
        return True

    def take_response(self) -> bytes | None:
        if self.lost:
            raise self.error()
        return self.inbox["response"].popleft() if self.inbox["response"] else None

    def take_events(self, maximum: int) -> list[bytes]:
        events = self.inbox["event"]
        if self.lost or not events:
            self.check_alive()
        return [events.popleft() for _ in range(min(maximum, len(events)))]

    def check_alive(self) -> None:
        if self.hung_up:
            self.lost = True
            raise self.error()

    def error(self) -> LibraryError:
        if self._abandoned_by:
            return LibraryError(self.service, f"the connection was closed because {self._abandoned_by} interrupted it; reconnect")
        return LibraryError(f"{self.service}: the daemon has closed the connection")

    def abandon(self, cause: BaseException) -> None:
        if not self.lost and not isinstance(cause, CorosyncError):
            self.lost, self._abandoned_by = True, type(cause).__name__
            self.close()

    def interrupt(self) -> None:
        """Do nothing, because closing the transport ends its wait."""

    def close(self) -> None:
        self.hung_up = True
        if self.connection is not None:
            self.connection.leave()


class SimulatedClientTransport:
    """A ``ClientTransport`` for the client, and a ``Peer`` for the engine. The client wakes after a random scheduling delay."""

    def __init__(self, services: Services, owner: Incarnation, pid: int, service: str, max_message_size: int) -> None:
        self.pid, self._services, self._owner = pid, services, owner
        self.channel = SimulatedChannel(service, max_message_size, FIRST_DESCRIPTOR + len(owner.descriptors))
        self._waiter: asyncio.Future[bytes | None] | None = None
        self._wake_due = False
        owner.descriptors[self.channel.fileno()] = self.channel.is_readable
        owner.resources.callback(self.channel.close)

    async def connect(self, node: int) -> SimulatedClientTransport:
        """Wait until the engine accepts the connection. Raises LibraryError, TryAgain."""
        service, stack = self.channel.service, self._services.stacks.get(node)
        if stack is None or service not in stack.backlogs or not self._owner.alive:
            raise LibraryError(f"{service}: no daemon offers this service on node {node}")
        stack.backlogs[service].append(self)
        self._services.wake_engine(stack, service)
        try:
            await self.take_response()
            if self.channel.connection is None:
                raise TryAgain(service) if stack.alive else self.channel.error()
        except BaseException:
            self.channel.close()
            raise
        return self

    def take_response(self) -> asyncio.Future[bytes | None]:
        self._waiter = self._owner.loop.create_future()
        if self.channel.inbox["response"]:
            self._wake_soon()
        return self._waiter

    def close(self) -> asyncio.Future[None]:
        self.channel.close()
        self._wake()
        closed: asyncio.Future[None] = self._owner.loop.create_future()
        closed.set_result(None)
        return closed

    def connected(self, connection: IpcConnection) -> None:
        self.channel.connection = connection
        if self.channel.hung_up:
            connection.leave()
        self.receive("response", b"")

    def refused(self) -> None:
        self.lost("refused")

    def receive(self, kind: str, message: bytes) -> None:
        self.channel.inbox[kind].append(message)
        self._wake_soon()

    def lost(self, reason: str) -> None:
        self.channel.hung_up = True
        self._wake_soon()

    def _wake_soon(self) -> None:
        if not self._wake_due:
            self._wake_due = True
            self._services.kernel.after(self._services.delay(), self._wake)

    def _wake(self) -> None:
        self._wake_due, responses = False, self.channel.inbox["response"]
        if self._waiter is not None and not self._waiter.done() and (responses or self.channel.hung_up):
            self._waiter.set_result(responses.popleft() if responses else None)
        self._owner.wake()
