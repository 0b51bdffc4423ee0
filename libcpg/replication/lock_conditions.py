"""Decides a write's *lock conditions*: the acquisitions that must still hold their locks when it is applied.

A job that is left over from a lost lock makes the same calls as one that never needed the lock. So nothing is inferred: on a
dictionary with locks, each write has tokens, from its ``lock`` argument or its enclosing blocks, or it passes ``lock=False``.
The blocks do not count while the task also has a lock from ``acquire``, whose token they would leave out.
"""

from __future__ import annotations

from typing import Any, Final, Literal

from coroipc.errors import BadOperation, InvalidParameter
from libcpg.replication.async_replica import AsyncReplica
from libcpg.replication.errors import LockLost
from libcpg.replication.lock_blocks import enclosing_blocks, open_calls
from libcpg.replication.upkeep.lock_requests import LockRequests, Request

LOCK_CONDITIONS_LIMIT: Final = 512
"""The maximum number of locks that one write can need. ``apply`` recurses for each, and must not exhaust any replica's stack."""

LockCondition = int | tuple[int, ...] | Literal[False] | None
"""A write's ``lock`` argument: the tokens that it needs, False for none, or None for those of the enclosing blocks."""


def required_requests(replica: AsyncReplica[Any], lock: LockCondition) -> list[Request]:
    """Return the acquisitions that a write needs. Raises LockLost, BadOperation, TypeError, InvalidParameter, BadHandle."""
    if lock is False:
        return []
    replica._open_core()
    requests: LockRequests = replica._machine.requests
    names = _default_tokens(replica) if lock is None else {}
    tokens = list(names) if lock is None else _tokens(lock)
    if not tokens:
        requests.declare(has_locks=False)
        return []
    if len(tokens) > LOCK_CONDITIONS_LIMIT:
        raise InvalidParameter(f"lock: expected at most {LOCK_CONDITIONS_LIMIT} tokens, got {len(tokens)}")
    found = []
    for token in tokens:
        request = requests.granted.get(token)
        if request is None or not is_held(replica, request):
            if token in names:
                raise LockLost(f"the lock {names[token]!r} is not held by the block that encloses this write or started its task")
            raise LockLost(f"the lock with the token {token} is not held through this dictionary object")
        found.append(request)
    return found


def is_held(replica: AsyncReplica[Any], request: Request) -> bool:
    """Return whether an acquisition still holds its lock. Any thread may call this, even while the replica's loop is blocked.

    The lease is not enough, because the others do not wait for it once the connection has closed.
    """
    return not replica._is_inherited and replica._is_connected() and request.is_held(replica._loop.time())


def _default_tokens(replica: AsyncReplica[Any]) -> dict[int, str]:
    """Return the enclosing blocks' lock names by token. Raises BadOperation if the write may also depend on another lock."""
    names = {block.token: block.name for block in enclosing_blocks() if block.replica is replica}
    for call in open_calls(replica) if names else ():
        if call.name not in names.values():
            raise BadOperation(
                f"this write has no token, but the lock {call.name!r} was acquired without 'with', and has not been released",
                "until its release(), pass lock= with the tokens that each write needs, even inside another lock's block",
            )
    return names


def _tokens(lock: int | tuple[int, ...]) -> list[int]:
    tokens = lock if isinstance(lock, tuple) else (lock,)
    if not tokens:
        raise InvalidParameter("lock: expected at least one token, got (); pass lock=False for a write that needs no lock")
    for token in tokens:
        if not isinstance(token, int) or isinstance(token, bool):
            raise TypeError(
                f"lock: expected a token, a tuple of tokens or False, got {type(token).__name__}; "
                "pass lock=token, with the token from 'with lock as token' or from acquire()"
            )
    return list(dict.fromkeys(tokens))
