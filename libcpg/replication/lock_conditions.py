"""Decides a write's *lock conditions*: the acquisitions that must still hold their locks when it is applied.

A job that is left over from a lost lock makes the same calls as one that never needed the lock. So nothing is inferred: on a
dictionary with locks, each write has tokens, from its ``lock`` argument or its enclosing blocks, or it passes ``lock=False``.
The blocks do not suffice while the task also has a lock from ``acquire``, whose token they would leave out. An argument adds to
the open blocks, or a former leader could go on writing under an inner lock, which it simply reacquires.
"""

from __future__ import annotations

from typing import Any, Final, Literal

from coroipc.errors import BadOperation, InvalidParameter
from libcpg.replication.async_replica import AsyncReplica
from libcpg.replication.errors import LockLost
from libcpg.replication.lock_blocks import Block, enclosing_blocks, open_calls
from libcpg.replication.upkeep.lock_requests import LockRequests, Request

LOCK_CONDITIONS_LIMIT: Final = 512
"""The maximum number of locks that one write can need. ``apply`` recurses for each, and must not exhaust any replica's stack."""

LockCondition = int | tuple[int, ...] | Literal[False] | None
"""A write's ``lock`` argument: the tokens that it needs besides those of the open blocks, False for no lock at all, or None."""


def required_requests(replica: AsyncReplica[Any], lock: LockCondition) -> list[Request]:
    """Return the acquisitions that a write needs. Raises LockLost, BadOperation, TypeError, InvalidParameter, BadHandle."""
    if lock is False:
        return []
    replica._open_core()
    requests: LockRequests = replica._machine.requests
    passed = [] if lock is None else _tokens(lock)
    blocks = _open_blocks(replica, passed) if passed else _default_blocks(replica)
    tokens = {**dict.fromkeys(passed), **{block.token: block for block in blocks}}
    if not tokens:
        requests.declare(has_locks=False)
        return []
    if len(tokens) > LOCK_CONDITIONS_LIMIT:
        raise InvalidParameter(f"lock: expected at most {LOCK_CONDITIONS_LIMIT} tokens, got {len(tokens)}")
    found = []
    for token, block in tokens.items():
        request = requests.granted.get(token)
        if request is None or not is_held(replica, request):
            raise _refusal(token, block)
        found.append(request)
    return found


def is_held(replica: AsyncReplica[Any], request: Request) -> bool:
    """Return whether an acquisition still holds its lock. Any thread may call this, even while the replica's loop is blocked.

    The lease is not enough, because the others do not wait for it once the connection has closed.
    """
    return not replica._is_inherited and replica._is_connected() and request.is_held(replica._loop.time())


def _refusal(token: int, block: Block | None) -> LockLost:
    if block is None:
        return LockLost(f"the lock with the token {token} is not held through this dictionary object")
    if block.is_open:
        return LockLost(f"the lock {block.name!r} is not held by the block that encloses this write or started its task")
    return LockLost(
        f"the lock {block.name!r} is not held by the block that started this task, and that block has ended",
        "if the write does not depend on that lock, pass lock=token with the token that it needs",
    )


def _open_blocks(replica: AsyncReplica[Any], passed: list[int]) -> list[Block]:
    """Return the open blocks around a write, except for those whose lock it names by a token, perhaps of a later acquisition."""
    requests: LockRequests = replica._machine.requests
    names = {request.name for token in passed if (request := requests.granted.get(token))}
    return [block for block in enclosing_blocks() if block.replica is replica and block.is_open and block.name not in names]


def _default_blocks(replica: AsyncReplica[Any]) -> list[Block]:
    """Return the enclosing blocks, open or not. Raises BadOperation if the write may also depend on another lock."""
    blocks = [block for block in enclosing_blocks() if block.replica is replica]
    for call in open_calls(replica) if blocks else ():
        if all(block.name != call.name for block in blocks):
            raise BadOperation(
                f"this write has no token, but the lock {call.name!r} was acquired without 'with', and has not been released",
                "until its release(), pass lock= with the tokens that each write needs, even inside another lock's block",
            )
    return blocks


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
    return list(tokens)
