"""A replicated dictionary with compare-and-set and watches."""

from __future__ import annotations

from collections.abc import Callable, Collection
from functools import partial
from typing import Unpack

from coroipc.handshake import Daemon
from libcpg.replication.async_replica import TIMEOUT, AsyncReplica
from libcpg.replication.dictionary_state import SUCCEEDED, DictionaryState, swap_command, write_command
from libcpg.replication.replica import Replica
from libcpg.replication.status import State, Status
from libcpg.replication.watch import AsyncWatch, Watch, close_watches
from libcpg.session import Group


class DictionaryOptions(Daemon, total=False):
    """The keywords that are passed on to the replica."""

    create: bool
    failure_timeout: float


class ReplicatedDictionary(Replica[DictionaryState]):
    """A linearizable map from text to bytes. Writes raise as ``Replica.submit`` does, and reads as ``Replica.read`` does."""

    def __init__(
        self,
        group: Group,
        replicas: Collection[int],
        *,
        on_change: Callable[[Status], object] | None = None,
        **options: Unpack[DictionaryOptions],
    ) -> None:
        """Takes the same arguments as ``Replica``, except for the state machine."""
        state = DictionaryState()
        super().__init__(group, state, replicas, on_change=partial(_changed, state, on_change), **options)

    def get(self, key: str, *, local: bool = False, timeout: float | None = TIMEOUT) -> bytes | None:
        """Return a key's value, or None if it is absent."""
        return self.read(lambda state: state.data.get(key), local=local, timeout=timeout)

    def items(self, prefix: str = "", *, local: bool = False, timeout: float | None = TIMEOUT) -> dict[str, bytes]:
        """Return a consistent copy of the items whose keys start with ``prefix``. This scans all keys."""
        return self.read(partial(_items, prefix), local=local, timeout=timeout)

    def set(self, key: str, value: bytes, timeout: float | None = TIMEOUT) -> None:
        """Set a key."""
        self.submit(_set_command(key, value), timeout)

    def delete(self, key: str, timeout: float | None = TIMEOUT) -> bool:
        """Delete a key, and return whether it existed."""
        return self.submit(write_command(key, None), timeout) == SUCCEEDED

    def compare_and_set(self, key: str, expected: bytes | None, value: bytes | None, timeout: float | None = TIMEOUT) -> bool:
        """Set a key if it has the expected value, and return whether it had. None stands for an absent key in both values."""
        return self.submit(swap_command(key, expected, value), timeout) == SUCCEEDED

    def watch(self, prefix: str = "", *, local: bool = False, timeout: float | None = TIMEOUT) -> Watch:
        """Read the items whose keys start with ``prefix``, and follow their confirmed changes in order.

        If this replica catches up by snapshot, the changes that it missed are merged into one per key.
        """
        return self.read(lambda state: Watch(state, prefix), local=local, timeout=timeout)


class AsyncReplicatedDictionary(AsyncReplica[DictionaryState]):
    """The asyncio variant of ``ReplicatedDictionary``."""

    def __init__(
        self,
        group: Group,
        replicas: Collection[int],
        *,
        on_change: Callable[[Status], object] | None = None,
        **options: Unpack[DictionaryOptions],
    ) -> None:
        """Takes the same arguments as ``ReplicatedDictionary``, but does not connect yet."""
        state = DictionaryState()
        super().__init__(group, state, replicas, on_change=partial(_changed, state, on_change), **options)

    async def get(self, key: str, *, local: bool = False, timeout: float | None = TIMEOUT) -> bytes | None:
        """``ReplicatedDictionary.get`` for asyncio."""
        return await self.read(lambda state: state.data.get(key), local=local, timeout=timeout)

    async def items(self, prefix: str = "", *, local: bool = False, timeout: float | None = TIMEOUT) -> dict[str, bytes]:
        """``ReplicatedDictionary.items`` for asyncio."""
        return await self.read(partial(_items, prefix), local=local, timeout=timeout)

    async def set(self, key: str, value: bytes, timeout: float | None = TIMEOUT) -> None:
        """``ReplicatedDictionary.set`` for asyncio."""
        await self.submit(_set_command(key, value), timeout)

    async def delete(self, key: str, timeout: float | None = TIMEOUT) -> bool:
        """``ReplicatedDictionary.delete`` for asyncio."""
        return await self.submit(write_command(key, None), timeout) == SUCCEEDED

    async def compare_and_set(
        self, key: str, expected: bytes | None, value: bytes | None, timeout: float | None = TIMEOUT
    ) -> bool:
        """``ReplicatedDictionary.compare_and_set`` for asyncio."""
        return await self.submit(swap_command(key, expected, value), timeout) == SUCCEEDED

    async def watch(self, prefix: str = "", *, local: bool = False, timeout: float | None = TIMEOUT) -> AsyncWatch:
        """``ReplicatedDictionary.watch`` for asyncio."""
        return await self.read(lambda state: AsyncWatch(state, prefix), local=local, timeout=timeout)


def _set_command(key: str, value: bytes) -> bytes:
    if value is None:
        raise TypeError("expected a value as bytes, got None; use delete() to remove a key")
    return write_command(key, value)


def _items(prefix: str, state: DictionaryState) -> dict[str, bytes]:
    return {key: value for key, value in state.data.items() if key.startswith(prefix)}


def _changed(state: DictionaryState, on_change: Callable[[Status], object] | None, status: Status) -> None:
    if status.state is State.CLOSED:
        close_watches(state)
    if on_change is not None:
        on_change(status)
