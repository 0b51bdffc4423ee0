"""The named tuples that a dictionary returns. This module is never compiled, because mypyc would replace their annotations."""

from typing import NamedTuple


class Entry(NamedTuple):
    """A key's value, with the revision and the owner of its last write."""

    value: bytes
    revision: int
    """The revision of the last write. Keys from the first stored format share one revision."""
    owner: int | None
    """The node id of the replica that owns an ephemeral key; None for an ordinary key."""


class Change(NamedTuple):
    """A key was set or deleted."""

    key: str
    value: bytes | None
    """The new value; None if the key was deleted."""
    previous: bytes | None
    """The previous value; None if the key is new."""
    revision: int
    """Counts the dictionary's changes, and is the same on all replicas. A forced recovery makes it skip ahead."""


class Holder(NamedTuple):
    """The holder of a lock."""

    node: int
    """The node id of its replica."""
    token: int | None
    """Its fencing token; None if this replica has the lock from a snapshot of version 1.3.0."""
