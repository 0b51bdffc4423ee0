"""The state machine of the replicated dictionary.

The first stored formats lack some or all of the extended ``commands``, so those are refused until an UPGRADE command enables
them, and a stored log replays as it was first applied.

An *owner* is one incarnation of a replica. Its locks and ephemeral keys are removed when it expires.
"""

from __future__ import annotations

from collections import OrderedDict, deque
from collections.abc import Callable, Mapping
from itertools import compress, filterfalse
from typing import Any, Final

from coroipc.errors import NotSupported
from libcpg.replication.compiling import mypyc_attr
from libcpg.replication.errors import CommandFailed
from libcpg.replication.protocol.submissions import COMMAND_LIMIT, Verdict
from libcpg.replication.protocol.wire import MALFORMED, NUMBER
from libcpg.replication.state.commands import (
    ABSENT,
    ANY,
    COMMAND,
    ESCAPE,
    EXTENDED,
    NOT_HELD,
    SUCCEEDED,
    Condition,
    Operation,
    decode_update,
    effect,
)
from libcpg.replication.state.lock_table import LockTable, Owner, shared_owner
from libcpg.replication.state.snapshot import pack_snapshot, unpack_snapshot
from libcpg.replication.state.sorted_items import Place, SortedItems
from libcpg.replication.state.watch_index import WatchIndex
from libcpg.replication.values import Change, Entry

DICTIONARY_LIMIT = 512 << 20
"""The size limit for all keys and values, plus 8 bytes per key. It ensures that the snapshot can be transferred."""
KEY_COUNT_LIMIT = 2_000_000
"""The number of keys from which new ones are refused. It keeps a snapshot shorter than the default ``failure_timeout``.

The submitter checks it, and ``apply`` must not, since a stored log may have exceeded it.
"""
DELETIONS_LIMIT: Final = 1 << 20
"""The size limit for the remembered revisions of deleted keys. Each counts 64 plus the key's length."""
_DELETION_OVERHEAD: Final = 64
_KEYS_PER_COMMAND: Final = COMMAND_LIMIT // 9
"""The most keys that one update can add. Each takes two lengths and a mark."""

_TOKENS_PER_MICROSECOND: Final = 1024
"""The factor from the time of day to a lock token, in a service that was created by a version up to 1.0.0rc9."""
_LOCKS: Final = ("locks", "guarding locks")
"""A snapshot's JSON key for the locks, without and with lock conditions."""


@mypyc_attr(allow_interpreted_subclasses=True)
class DictionaryState:
    """A map from text keys to byte values. Every Change is passed to the ``observers``, and to its key's ``watches``.

    A watch's reader never finds only some of the changes of one command or snapshot.
    """

    def __init__(self) -> None:
        self.data = SortedItems()
        """The items. Their revisions are 0 until the upgrade."""
        self.revision = 0
        self.observers: tuple[Callable[[Change], object], ...] = ()
        self.watches = WatchIndex()
        self.upgraded = False
        """Whether extended commands are enabled. Until then, snapshots have the first format."""
        self.has_lock_conditions = False
        """Whether TRY and LOCK_CONDITION are enabled."""
        self.exact_tokens = False
        """Whether the locks' tokens have never been scaled by ``_TOKENS_PER_MICROSECOND``.

        Such tokens only skip ahead to the time of day in microseconds, so a double represents them exactly.
        ``apply`` must not depend on it, since versions up to 1.0.0rc9 drop it from their snapshots.
        """
        self.locks = LockTable()
        self.ephemeral: dict[Owner, set[str]] = {}
        self._deletions: OrderedDict[str, int] = OrderedDict()
        """The revisions of the latest deletions, oldest first. Only watches need them, so replicas may know different ones."""
        self._size = self._deletions_size = 0
        self._unpublished: list[Change] = []
        self._staged: dict[Any, None] = {}
        """The watches that hold back changes."""

    def entry(self, key: str) -> Entry | None:
        """Return a key's Entry, or None if it is absent."""
        if key not in self.data:
            return None
        place, _, revision = self.data.find(key)
        owner = self.data.owner(place)
        return Entry(self.data[key], revision or self.revision, owner and owner[0])

    @property
    def is_nearly_full(self) -> bool:
        """Whether one command could take the dictionary beyond KEY_COUNT_LIMIT."""
        return len(self.data) + _KEYS_PER_COMMAND > KEY_COUNT_LIMIT

    def judge(self, command: bytes) -> Verdict:
        """Refuse a command that would now add keys beyond the limit. One that deletes any can make room."""
        try:
            expected, writes, _ = effect(command)
        except MALFORMED:  # A read barrier, or a command that ``apply`` will reject.
            return None, False
        added = sum((value is not None) - (key in self.data) for key, value in writes.items())
        if added <= 0 or len(self.data) + added <= KEY_COUNT_LIMIT or not self._meets(expected):
            return None, None in writes.values()
        problem = f"the dictionary would exceed its limit of {KEY_COUNT_LIMIT:,} keys"
        return CommandFailed(problem, "delete some before adding others"), False

    def apply(self, command: bytes) -> bytes:
        """Apply a command, and return its result.

        A write returns SUCCEEDED or an empty result, and a lock request returns a packed number. A command whose lock condition
        fails returns NOT_HELD. Raises NotSupported for an operation that no UPGRADE has enabled yet.
        """
        if not command.startswith(ESCAPE):
            return self._write(command, None)
        operation, node, incarnation, number, counter = EXTENDED.unpack_from(command, len(ESCAPE))
        owner, rest = shared_owner(node, incarnation), command[len(ESCAPE) + EXTENDED.size :]
        if not (self.has_lock_conditions if operation >= Operation.TRY else self.upgraded or operation == Operation.UPGRADE):
            raise NotSupported(f"operation {operation} needs an upgraded dictionary")
        match Operation(operation):
            case Operation.UPGRADE:
                if not self.upgraded:
                    self.data.set_revisions(self.revision)
                if number and not self.has_lock_conditions:
                    self._raise_tokens(self.revision)
                self.upgraded, self.has_lock_conditions = True, self.has_lock_conditions or bool(number)
            case Operation.LOCK_CONDITION:
                return DictionaryState.apply(self, rest) if self.locks.holds(owner, number) else NOT_HELD
            case Operation.TRY:
                return NUMBER.pack(self.locks.try_acquire(rest.decode(), owner, number, counter))
            case Operation.UPDATE:
                return self._update(*decode_update(number, rest), owner if node else None)
            case Operation.WRITE:
                return self._write(rest, owner if node else None, counter if number else None)
            case Operation.ACQUIRE:
                return NUMBER.pack(self.locks.acquire(rest.decode(), owner, number, counter))
            case Operation.RELEASE:
                self.locks.release(owner, number)
            case Operation.EXPIRE:
                self._expire(owner)
        return b""

    def token_epoch(self, epoch: int) -> int:
        """Return the epoch to put into a lock's command.

        A high one would raise exact tokens above the clock, so that they fell after a restore, and then above EXACT_LIMIT.
        """
        return 0 if self.exact_tokens else epoch

    def _expire(self, owner: Owner) -> None:
        """Release all of an owner's lock requests, and delete its ephemeral keys.

        The replica does nothing else meanwhile, and may have millions, so they are deleted a page at a time.
        """
        for number in list(self.locks.requests.get(owner, ())):
            self.locks.release(owner, number)
        if self.ephemeral.pop(owner, None) is None:
            return
        latest: deque[tuple[list[str], int]] = deque()
        remembered = 0
        for keys, values in self.data.delete_owned(owner):
            first, self.revision = self.revision + 1, self.revision + len(keys)
            self._size -= 8 * len(keys) + len("".join(keys).encode()) + sum(map(len, values))
            latest.append((keys, first))
            remembered += len(keys)
            while remembered - len(latest[0][0]) > DELETIONS_LIMIT // _DELETION_OVERHEAD:
                remembered -= len(latest.popleft()[0])
            if self.observers or self.watches:
                self._unpublished = [
                    Change(key, None, values[index], first + index)
                    for index, key in enumerate(keys)
                    if self.observers or self.watches.of_key(key)
                ]
                self._stage()
        self._publish()
        for keys, first in latest:
            for revision, key in enumerate(keys, first):
                self._note_deletion(key, revision)

    def _raise_tokens(self, microseconds: int) -> None:
        """Raise the locks' token counter to at least ``microseconds`` times ``_TOKENS_PER_MICROSECOND``.

        This keeps new tokens above those that were issued before a forced recovery. Such a recovery sets the revision to the
        time of day in microseconds, so callers may pass the revision.
        """
        self.locks.token = max(self.locks.token, microseconds * _TOKENS_PER_MICROSECOND)

    def _write(self, command: bytes, owner: Owner | None, revision: int | None = None) -> bytes:
        """Apply a plain command, and notify the observers if it sets a key or deletes an existing one.

        An ``owner`` makes the key ephemeral. With a ``revision``, the key must have that revision, where 0 means absent. A
        conditional write returns SUCCEEDED if its condition held, and an unconditional one if the key existed. Raises
        ValueError if the dictionary would exceed DICTIONARY_LIMIT.
        """
        key_length, expected_length, value_length = COMMAND.unpack_from(command)
        start = COMMAND.size + key_length
        key = command[COMMAND.size : start].decode()
        place, previous, last_revision = self.data.find(key)
        if revision is not None and revision != last_revision:
            return b""
        if expected_length != ANY:
            if previous != (None if expected_length == ABSENT else command[start : start + expected_length]):
                return b""
            start += max(expected_length, 0)
        value = None if value_length == ABSENT else command[start:]
        if value is not None or previous is not None:
            self._grow(_size_of(key_length, value) - _size_of(key_length, previous))
            self._change(key, place, previous, value, owner)
            self._publish()
        return b"" if expected_length == ANY and previous is None and revision is None else SUCCEEDED

    def _update(self, expected: Mapping[str, Condition], writes: Mapping[str, bytes | None], owner: Owner | None) -> bytes:
        """Apply all writes, or none. Everything that can fail comes before the first change."""
        if not self._meets(expected):
            return b""
        growth, find = 0, self.data.find
        for key, value in writes.items():
            key_length = len(key.encode())
            growth += _size_of(key_length, value) - _size_of(key_length, find(key)[1])
        self._grow(growth)
        for key, value in writes.items():
            place, previous, _ = find(key)
            if value is not None or previous is not None:
                self._change(key, place, previous, value, owner)
        self._publish()
        return SUCCEEDED

    def _meets(self, expected: Mapping[str, Condition]) -> bool:
        for key, condition in expected.items():
            _, value, revision = self.data.find(key)
            if condition != (revision if isinstance(condition, int) else value):
                return False
        return True

    def _grow(self, growth: int) -> None:
        if self._size + growth > DICTIONARY_LIMIT:
            raise ValueError(f"the dictionary would exceed {DICTIONARY_LIMIT} bytes")
        self._size += growth

    def _change(self, key: str, place: Place, previous: bytes | None, value: bytes | None, owner: Owner | None) -> None:
        """Set or delete a key. The caller accounts for the size, and calls ``_publish``."""
        owner = None if value is None else owner
        revision = self.revision = self.revision + 1
        former = None if previous is None else self.data.owner(place)
        if former != owner:
            self._reassign(key, former, owner)
        if value is None:
            self.data.delete(place)
            self._note_deletion(key, revision)
        elif previous is None:
            self.data.insert(place, key, value, revision if self.upgraded else 0, owner)
        else:
            self.data.overwrite(place, value, revision if self.upgraded else 0, owner)
        if self.observers or self.watches:
            self._unpublished.append(Change(key, value, previous, revision))

    def _note_deletion(self, key: str, revision: int) -> None:
        if self._deletions.pop(key, None) is None:
            self._deletions_size += _DELETION_OVERHEAD + len(key)
        self._deletions[key] = revision
        while self._deletions_size > DELETIONS_LIMIT:
            self._deletions_size -= _DELETION_OVERHEAD + len(self._deletions.popitem(last=False)[0])

    def _reassign(self, key: str, former: Owner | None, owner: Owner | None) -> None:
        """Move a key between the sets in ``ephemeral``. None stands for an ordinary or absent key."""
        if former:
            self.ephemeral[former].remove(key)
            if not self.ephemeral[former]:
                del self.ephemeral[former]
        if owner:
            self.ephemeral.setdefault(owner, set()).add(key)

    def snapshot(self) -> bytes:
        """Serialise the state. The JSON key of the locks shows whether TRY and LOCK_CONDITION are enabled."""
        if not self.upgraded:
            return pack_snapshot(self.revision, self.data, None)
        rest = {_LOCKS[self.has_lock_conditions]: self.locks.as_json(), "exact": self.exact_tokens}
        rest["tokens"], rest["deletions"] = self.locks.tokens, list(self._deletions.items())
        return pack_snapshot(self.revision, self.data, rest)

    def restore(self, snapshot: bytes) -> None:
        """Replace the state with a snapshot's. Observers get the last Change of each key, which is all that a snapshot has."""
        revision, before = self.revision, self.data
        self.revision, items, extensions, self._size = unpack_snapshot(snapshot)
        self.data = SortedItems(items)
        self.ephemeral = {}
        for key, owner in compress(zip(items.keys, items.owners, strict=True), items.owners):
            self._reassign(key, None, owner)
        self._restore_extensions(extensions)
        if self.observers or self.watches:
            self._unpublished = self._changes_since(revision, before)
            self._publish()

    def _changes_since(self, revision: int, before: SortedItems) -> list[Change]:
        """Return the changes that lead from an earlier state to this one, in the order of their revisions.

        A change whose revision is unknown gets one that no other uses: a forgotten deletion, or a write that a forced recovery
        has undone. A consumer that skips the revisions that it has seen thus misses nothing.
        """
        changes = []
        for key, (previous, earlier), (value, latest) in before.differences(self.data):
            latest = self._deletions.get(key, 0) if value is None else latest
            if previous != value or (earlier and revision < latest):
                changes.append(Change(key, value, previous, latest if latest > revision else 0))
        used = {change.revision for change in changes}
        # Not a generator expression, which mypyc would evaluate whole: a forced recovery makes this range huge.
        unused = filterfalse(used.__contains__, range(revision + 1, self.revision + 1))
        changes = [change if change.revision else Change(*change[:3], next(unused, self.revision)) for change in changes]
        return sorted(changes, key=lambda change: change.revision)

    def _restore_extensions(self, rest: dict[str, Any] | None) -> None:
        """Restore the latest deletions and the locks. ``rest`` is None before the upgrade."""
        self.upgraded, self.has_lock_conditions, self.locks = rest is not None, False, LockTable()
        self.exact_tokens, self._deletions, self._deletions_size = False, OrderedDict(), 0
        if rest is not None:
            self.has_lock_conditions = _LOCKS[True] in rest
            self.exact_tokens = rest.get("exact", False)
            self.locks = LockTable.from_json(rest[_LOCKS[self.has_lock_conditions]], rest.get("tokens"))
            for key, revision in rest.get("deletions", ()):
                self._note_deletion(key, revision)

    def _stage(self) -> None:
        """Pass on the changes so far, which the watches hold back. One that overflows ends now, and costs nothing further."""
        changes, self._unpublished = self._unpublished, []
        for change in changes:
            for observer in self.observers:
                observer(change)
            for reference in self.watches.of_key(change.key):
                if (watch := reference()) is not None:
                    watch._stage(change)
                    self._staged[watch] = None

    def _publish(self) -> None:
        """Let the watches' readers see the changes of a command or a snapshot."""
        if self._unpublished:
            self._stage()
        if self._staged:
            staged, self._staged = self._staged, {}
            for watch in staged:
                watch._publish()


def _size_of(key_length: int, value: bytes | None) -> int:
    """Return what an item counts towards DICTIONARY_LIMIT."""
    return 0 if value is None else 8 + key_length + len(value)
