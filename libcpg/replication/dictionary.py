"""A replicated dictionary with compare-and-set, atomic updates and watches."""

from __future__ import annotations

import builtins
import os
from collections.abc import Callable, Collection, Mapping
from functools import partial
from types import EllipsisType

from coroipc.handshake import Daemon
from libcpg.replication.async_replica import TIMEOUT, AsyncReplica
from libcpg.replication.core import FAILURE_TIMEOUT
from libcpg.replication.errors import LockLost
from libcpg.replication.lock_conditions import LockCondition, required_requests
from libcpg.replication.protocol.wire import UpdateCommand
from libcpg.replication.replica import Replica
from libcpg.replication.state.commands import (
    NOT_HELD,
    SUCCEEDED,
    Operation,
    checked_key,
    checked_revision,
    extended_command,
    swap_command,
    update_command,
    write_command,
)
from libcpg.replication.state.dictionary import DictionaryState
from libcpg.replication.status import State, Status
from libcpg.replication.upkeep.managed_state import ManagedState
from libcpg.replication.values import Entry
from libcpg.replication.watch import AsyncWatch, Watch, close_watches
from libcpg.session import Group


class DictionaryOptions(Daemon, total=False):
    """A dictionary's keyword arguments, for annotating functions that forward them."""

    create: bool
    failure_timeout: float
    state_directory: str | os.PathLike[str] | None


class ReplicatedDictionary(Replica[DictionaryState]):
    """A linearizable map from text to bytes. Writes raise as ``Replica.submit`` does, and reads as ``Replica.read`` does.

    A write with ``lock=token`` is applied only while that acquisition holds its lock, and otherwise raises LockLost. A tuple
    needs all of its tokens, and ``lock=False`` needs none. Inside ``with lock:``, and in the tasks that it starts, a write
    also needs the tokens of the open blocks, and may omit ``lock``. Anywhere else, omitting it raises BadOperation if this object
    has a lock. It also does so between the task's ``acquire`` and ``release`` of any lock.
    """

    def __init__(
        self,
        group: Group,
        replicas: Collection[int],
        *,
        create: bool = False,
        failure_timeout: float = FAILURE_TIMEOUT,
        on_change: Callable[[Status], object] | None = None,
        on_keys_lost: Callable[[builtins.set[str]], object] | None = None,
        state_directory: str | os.PathLike[str] | EllipsisType | None = ...,
        instance: str | None = None,
        socket_directory: str | None = None,
        server_user: int | str | None = None,
    ) -> None:
        """The parameters are those of :class:`Replica`, without ``machine``. ``strict_results`` is always on.

        :param on_keys_lost: Called in the replica's thread with the keys that ``wait_keys_lost`` describes. It must not block.
        """
        state = self._state = ManagedState()
        state.lost_keys.callback = on_keys_lost
        super().__init__(
            group,
            state,
            replicas,
            create=create,
            failure_timeout=failure_timeout,
            on_change=partial(_changed, state, on_change),
            state_directory=state_directory,
            strict_results=True,
            instance=instance,
            socket_directory=socket_directory,
            server_user=server_user,
        )

    def get(self, key: str, *, local: bool = False, timeout: float | None = TIMEOUT) -> bytes | None:
        """Return a key's value, or None if it is absent."""
        checked_key(key)
        return self.read(lambda state: state.data.get(key), local=local, timeout=timeout)

    def items(
        self,
        prefix: str = "",
        *,
        limit: int | None = None,
        after: str | None = None,
        local: bool = False,
        timeout: float | None = TIMEOUT,
    ) -> dict[str, bytes]:
        """Return a consistent copy of the items whose keys start with ``prefix``, sorted by key.

        To read a page, pass ``limit``, and as ``after`` the last key of the previous page. Each page is a read of its own.
        """
        return self.read(lambda state: state.data.with_prefix(prefix, limit, after), local=local, timeout=timeout)

    def entry(self, key: str, *, local: bool = False, timeout: float | None = TIMEOUT) -> Entry | None:
        """Return a key's value with its revision, or None if it is absent."""
        checked_key(key)
        return self.read(lambda state: state.entry(key), local=local, timeout=timeout)

    def set(
        self,
        key: str,
        value: bytes,
        timeout: float | None = TIMEOUT,
        *,
        ephemeral: bool = False,
        lock: LockCondition = None,
    ) -> None:
        """Set a key. An ``ephemeral`` key is deleted when this replica exits or fails, unless it has been overwritten by then."""
        self._write(_set_command(key, value), timeout, ephemeral, lock)

    def delete(self, key: str, timeout: float | None = TIMEOUT, *, lock: LockCondition = None) -> bool:
        """Delete a key, and return whether it existed."""
        return self._write(write_command(key, None), timeout, False, lock)

    def compare_and_set(
        self,
        key: str,
        expected: bytes | None,
        value: bytes | None,
        timeout: float | None = TIMEOUT,
        *,
        ephemeral: bool = False,
        lock: LockCondition = None,
    ) -> bool:
        """Set a key if it has the expected value, and return whether it was set.

        In both values, None stands for an absent key.
        """
        return self._write(swap_command(key, expected, value), timeout, ephemeral, lock)

    def replace(
        self,
        key: str,
        revision: int,
        value: bytes | None,
        timeout: float | None = TIMEOUT,
        *,
        ephemeral: bool = False,
        lock: LockCondition = None,
    ) -> bool:
        """Like ``compare_and_set``, but compare the key's revision, which is 0 if it is absent."""
        return self._write(write_command(key, value), timeout, ephemeral, lock, checked_revision(revision))

    def update(
        self,
        writes: Mapping[str, bytes | None],
        timeout: float | None = TIMEOUT,
        *,
        expected: Mapping[str, bytes | int | None] | None = None,
        ephemeral: bool = False,
        lock: LockCondition = None,
    ) -> bool:
        """Apply all ``writes`` in one step if the ``expected`` conditions hold, and return whether they did.

        A value of None deletes its key. A condition is a value, None for an absent key, or a revision as in ``replace``.
        """
        return _succeeded(self.submit(_update(self._replica, writes, expected, ephemeral, lock), timeout))

    def watch(self, prefix: str = "", *, local: bool = False, timeout: float | None = TIMEOUT) -> Watch:
        """Read the items whose keys start with ``prefix``, and follow their confirmed changes in order.

        If this replica catches up by snapshot, it reports only the last of the changes that it missed for each key.
        """
        watch = self.read(lambda state: Watch(state, prefix), local=local, timeout=timeout)
        watch._check_may_wait = self._check_may_wait
        return watch

    def wait_keys_lost(self, *keys: str, timeout: float | None = None) -> builtins.set[str]:
        """Wait until this replica has lost any of these ephemeral keys, or any at all if none is given, and return those.

        A key is lost if the others have deleted it because this replica seemed to be gone, which it learns on its return, or if
        the replica is closed. Each loss is returned once, even if it precedes the call. The set is empty after ``timeout``
        seconds. Raises BadHandle once the replica is closed and no loss is left.
        """
        return self._state.lost_keys.wait(keys, timeout, self._check_may_wait)

    def _write(
        self,
        command: bytes,
        timeout: float | None,
        ephemeral: bool,
        lock: LockCondition,
        revision: int | None = None,
    ) -> bool:
        return _succeeded(self.submit(_extended(self._replica, command, ephemeral, revision, lock), timeout))


class AsyncReplicatedDictionary(AsyncReplica[DictionaryState]):
    """The asyncio variant of ``ReplicatedDictionary``."""

    def __init__(
        self,
        group: Group,
        replicas: Collection[int],
        *,
        create: bool = False,
        failure_timeout: float = FAILURE_TIMEOUT,
        on_change: Callable[[Status], object] | None = None,
        on_keys_lost: Callable[[builtins.set[str]], object] | None = None,
        state_directory: str | os.PathLike[str] | EllipsisType | None = ...,
        instance: str | None = None,
        socket_directory: str | None = None,
        server_user: int | str | None = None,
    ) -> None:
        """The parameters are those of :class:`ReplicatedDictionary`. The constructor does not connect."""
        state = self._state = ManagedState()
        state.lost_keys.callback = on_keys_lost
        super().__init__(
            group,
            state,
            replicas,
            create=create,
            failure_timeout=failure_timeout,
            on_change=partial(_changed, state, on_change),
            state_directory=state_directory,
            strict_results=True,
            instance=instance,
            socket_directory=socket_directory,
            server_user=server_user,
        )

    async def get(self, key: str, *, local: bool = False, timeout: float | None = TIMEOUT) -> bytes | None:
        """``ReplicatedDictionary.get`` for asyncio."""
        checked_key(key)
        return await self.read(lambda state: state.data.get(key), local=local, timeout=timeout)

    async def items(
        self,
        prefix: str = "",
        *,
        limit: int | None = None,
        after: str | None = None,
        local: bool = False,
        timeout: float | None = TIMEOUT,
    ) -> dict[str, bytes]:
        """``ReplicatedDictionary.items`` for asyncio."""
        return await self.read(lambda state: state.data.with_prefix(prefix, limit, after), local=local, timeout=timeout)

    async def entry(self, key: str, *, local: bool = False, timeout: float | None = TIMEOUT) -> Entry | None:
        """``ReplicatedDictionary.entry`` for asyncio."""
        checked_key(key)
        return await self.read(lambda state: state.entry(key), local=local, timeout=timeout)

    async def set(
        self,
        key: str,
        value: bytes,
        timeout: float | None = TIMEOUT,
        *,
        ephemeral: bool = False,
        lock: LockCondition = None,
    ) -> None:
        """``ReplicatedDictionary.set`` for asyncio."""
        await self._write(_set_command(key, value), timeout, ephemeral, lock)

    async def delete(self, key: str, timeout: float | None = TIMEOUT, *, lock: LockCondition = None) -> bool:
        """``ReplicatedDictionary.delete`` for asyncio."""
        return await self._write(write_command(key, None), timeout, False, lock)

    async def compare_and_set(
        self,
        key: str,
        expected: bytes | None,
        value: bytes | None,
        timeout: float | None = TIMEOUT,
        *,
        ephemeral: bool = False,
        lock: LockCondition = None,
    ) -> bool:
        """``ReplicatedDictionary.compare_and_set`` for asyncio."""
        return await self._write(swap_command(key, expected, value), timeout, ephemeral, lock)

    async def replace(
        self,
        key: str,
        revision: int,
        value: bytes | None,
        timeout: float | None = TIMEOUT,
        *,
        ephemeral: bool = False,
        lock: LockCondition = None,
    ) -> bool:
        """``ReplicatedDictionary.replace`` for asyncio."""
        return await self._write(write_command(key, value), timeout, ephemeral, lock, checked_revision(revision))

    async def update(
        self,
        writes: Mapping[str, bytes | None],
        timeout: float | None = TIMEOUT,
        *,
        expected: Mapping[str, bytes | int | None] | None = None,
        ephemeral: bool = False,
        lock: LockCondition = None,
    ) -> bool:
        """``ReplicatedDictionary.update`` for asyncio."""
        return _succeeded(await self.submit(_update(self, writes, expected, ephemeral, lock), timeout))

    async def watch(self, prefix: str = "", *, local: bool = False, timeout: float | None = TIMEOUT) -> AsyncWatch:
        """``ReplicatedDictionary.watch`` for asyncio."""
        return await self.read(lambda state: AsyncWatch(state, prefix), local=local, timeout=timeout)

    async def wait_keys_lost(self, *keys: str, timeout: float | None = None) -> builtins.set[str]:
        """``ReplicatedDictionary.wait_keys_lost`` for asyncio."""
        return await self._state.lost_keys.wait_async(keys, timeout)

    async def _write(
        self,
        command: bytes,
        timeout: float | None,
        ephemeral: bool,
        lock: LockCondition,
        revision: int | None = None,
    ) -> bool:
        return _succeeded(await self.submit(_extended(self, command, ephemeral, revision, lock), timeout))


def _extended(
    replica: AsyncReplica[DictionaryState],
    command: bytes,
    ephemeral: bool,
    revision: int | None,
    lock: LockCondition,
) -> bytes:
    if ephemeral or revision is not None:
        owner = replica._open_core()._owner if ephemeral else (0, 0)
        command = extended_command(Operation.WRITE, owner, revision is not None, revision or 0, command)
    return _with_lock_conditions(replica, command, lock)


def _update(
    replica: AsyncReplica[DictionaryState],
    writes: Mapping[str, bytes | None],
    expected: Mapping[str, bytes | int | None] | None,
    ephemeral: bool,
    lock: LockCondition,
) -> bytes:
    expected = {} if expected is None else expected
    for name, mapping in (("writes", writes), ("expected", expected)):
        if not isinstance(mapping, Mapping):
            raise TypeError(f"{name}: expected a mapping of keys, got {type(mapping).__name__}")
    owner = replica._open_core()._owner if ephemeral else (0, 0)
    return UpdateCommand(_with_lock_conditions(replica, update_command(writes, expected, owner), lock))


def _with_lock_conditions(replica: AsyncReplica[DictionaryState], command: bytes, lock: LockCondition) -> bytes:
    for request in required_requests(replica, lock):
        command = extended_command(Operation.LOCK_CONDITION, replica._open_core()._owner, request.number, 0, command)
    return command


def _succeeded(result: bytes) -> bool:
    if result == NOT_HELD:
        raise LockLost("the lock was lost before the write could be applied")
    return result == SUCCEEDED


def _set_command(key: str, value: bytes) -> bytes:
    if value is None:
        raise TypeError("expected a value as bytes, got None; use delete() to remove a key")
    return write_command(key, value)


def _changed(state: DictionaryState, on_change: Callable[[Status], object] | None, status: Status) -> None:
    if status.state is State.CLOSED:
        close_watches(state)
    if on_change is not None:
        on_change(status)
