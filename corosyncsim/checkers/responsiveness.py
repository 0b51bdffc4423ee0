"""Property 28: a running node answers ``votequorum_getinfo``, whatever the state of its ring.

sbd makes this call every second, and lets the watchdog reset a host that does not answer, even one that has quorum.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import zip_longest
from math import inf
from typing import Final

from coroipc.errors import Status
from corosyncsim.checkers.violation import Property, Violation
from corosyncsim.plan import faults
from corosyncsim.record.history import History
from corosyncsim.record.journal import RequestSent, ResponseRead
from libvotequorum.messages import Request

PROPERTY = Property(28, "responsiveness")
BOUND: Final = 0.25
"""Seconds allowed for a response, excluding injected stalls of the node's processes. No ring timer affects it."""


def check(history: History) -> Iterator[Violation]:
    """Report late or failed responses in a finished run. Takes O(requests × faults) time."""
    journal, quiet = history.services, history.quiet
    if journal is None or quiet is None:
        return
    stalls = [(fault.nodes[0], fault.time, fault.until) for fault in history.faults if fault.kind in faults.STALLS]
    for client in journal.clients:
        if client.service != "votequorum":
            continue
        end = min(quiet.drained_at or quiet.began, client.lost_at or inf, client.ended_at or inf)
        requests = [entry for entry in client.entries if isinstance(entry, RequestSent)]
        responses = [entry for entry in client.entries if isinstance(entry, ResponseRead)]
        for request, response in zip_longest(requests, responses[: len(requests)]):
            if request.request != Request.GETINFO:
                continue
            until = end if response is None else response.time
            stalled = sum(
                max(0.0, min(ends, until) - max(begins, request.time)) for node, begins, ends in stalls if node == client.node_id
            )
            if until - request.time - stalled > BOUND:
                expected = f"{client} should be answered within {BOUND} s; it waited {until - request.time:.3f} s"
                yield PROPERTY.broken(client.node_id, request.time, expected)
            elif response is not None and response.status != Status.OK:
                yield PROPERTY.broken(
                    client.node_id, until, f"{client} should get a successful response, not status {response.status}"
                )
