"""Checks that a history of dictionary operations is linearizable, and that fencing tokens increase.

Linearizability is local (Herlihy and Wing, 1990), so each key is checked alone, or each pair that updates change.
The search is Wing and Gong's, with memoisation.
"""

import math
from collections import defaultdict
from typing import NamedTuple

UNCHANGED = "unchanged"
"""In an update's values or conditions: it does not concern this key of the pair."""


class Operation(NamedTuple):
    """One call. If its outcome is unknown, ``end`` is infinite: it may take effect at any later time, or never.

    Calls that were reported as not applied are left out of a history, so that any effect of theirs is a violation.
    """

    kind: str
    """get, set, delete or cas; or update, whose values are pairs. A pair of absent keys is None."""
    key: str
    start: float
    end: float
    value: str | None = None
    expected: str | None = None
    result: str | bool | None = None
    """The value for get, whether the key existed for delete, and success for cas and update."""


def step(state, operation):
    """Return the value after an operation, and the result that it must have had."""
    match operation.kind:
        case "get":
            return state, state
        case "set":
            return operation.value, None
        case "delete":
            return None, state is not None
        case "cas":
            return (operation.value, True) if state == operation.expected else (state, False)
        case "update":
            before = state or (None, None)
            if any(expected not in (UNCHANGED, each) for expected, each in zip(operation.expected, before, strict=True)):
                return state, False
            after = tuple(each if value == UNCHANGED else value for value, each in zip(operation.value, before, strict=True))
            return after if any(after) else None, True
    raise ValueError(f"unknown operation {operation.kind}")


def is_linearizable(operations):
    """Return whether the operations on one key, which is initially absent, have a legal order."""
    known = sorted((each for each in operations if each.end < math.inf), key=lambda each: each.start)
    unknown = [each for each in operations if each.end == math.inf and each.kind != "get"]
    everything = (1 << len(known)) - 1
    # For each set of completed operations and value, the sets of unknown operations that were spent on reaching it.
    seen = defaultdict(list)
    stack = [(0, 0, None, False)]
    while stack:
        done, spent, state, after_unknown = stack.pop()
        if done == everything:
            return True
        if any(earlier & spent == earlier for earlier in seen[done, state]):
            continue
        seen[done, state].append(spent)
        candidates, horizon = [], math.inf
        for index in range((~done & (done + 1)).bit_length() - 1, len(known)):
            if known[index].start > horizon:
                break
            if not done >> index & 1:
                horizon = min(horizon, known[index].end)
                candidates.append(index)
        legal = [index for index in candidates if step(state, known[index])[1] == known[index].result]
        # An operation that only observed this value can always go first, so it needs no alternatives.
        if observed := sum(1 << index for index in legal if known[index].kind == "get" or known[index].result is False):
            stack.append((done | observed, spent, state, False))
            continue
        for index, operation in enumerate(unknown):
            # An unknown write that directly overwrites another makes that one needless.
            is_needless = after_unknown and operation.kind in ("set", "delete")
            if not spent >> index & 1 and operation.start <= horizon and not is_needless:
                stack.append((done, spent | 1 << index, step(state, operation)[0], True))
        for index in sorted(legal, key=lambda index: -known[index].end):
            stack.append((done | 1 << index, spent, step(state, known[index])[0], False))
    return False


def violations(history):
    """Return the keys whose operations are not linearizable."""
    by_key = defaultdict(list)
    for operation in history:
        by_key[operation.key].append(operation)
    return [key for key, operations in by_key.items() if not is_linearizable(operations)]


class Grant(NamedTuple):
    """One successful acquisition of a lock."""

    token: int
    start: float
    end: float


def token_violations(grants):
    """Return the tokens that two holders share, or that are lower than one granted before they were requested."""
    problems, previous, latest_start = [], None, -math.inf
    for grant in sorted(grants):
        if grant.token == previous:
            problems.append(f"two holders share the token {grant.token}")
        elif grant.end < latest_start:
            problems.append(f"the token {grant.token} was followed by a lower one")
        previous, latest_start = grant.token, max(latest_start, grant.start)
    return problems
