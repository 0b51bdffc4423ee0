"""Property 19, local clients: every request gets one response, in order, and a group sees each client's departure once.

Source: docs/protocol/ipc.md §4.6, docs/protocol/client-api.md §1.3; cpg_leave(3).
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from itertools import zip_longest
from typing import Final

import libcmap.messages as cmap
import libcpg.messages as cpg
import libquorum.messages as quorum
import libvotequorum.messages as votequorum
from corosyncsim.checkers.violation import Property, Violation
from corosyncsim.record.history import History
from corosyncsim.record.journal import Changed, ClientJournal, RequestSent, ResponseRead

PROPERTY = Property(19, "local programs")
RESPONSES: Final[dict[str, Mapping[int, int]]] = {
    "cmap": cmap.RESPONSE_IDS,
    "cpg": {each: cpg.Response[each.name] for each in cpg.Request if each.name in cpg.Response.__members__},
    "quorum": {each: quorum.Response[each.name] for each in quorum.Request},
    "votequorum": dict.fromkeys(votequorum.Request, votequorum.Response.STATUS)
    | {votequorum.Request.GETINFO: votequorum.Response.GETINFO},
}
"""The id of the response to each request."""
RESPONSE_BOUND: Final = 10.0
"""Seconds allowed for a response once all faults have ended."""
GENERIC_ERROR: Final = 0
"""Response id of an error that may replace any response."""


def check(history: History) -> Iterator[Violation]:
    """Check responses, leave reasons and leaked connections. Linear in the size of the journal."""
    journal = history.services
    if journal is None:
        return
    quiet = history.quiet
    answered_by = 0.0 if quiet is None else quiet.drained_at or quiet.drained_by - RESPONSE_BOUND
    for client in journal.clients:
        yield from _answers(client, answered_by)
    leavers = {(client.group, client.node_id, client.pid) for client in journal.clients if client.left_group}
    for client in journal.clients:
        for entry in client.entries:
            for node_id, pid, reason in entry.left if isinstance(entry, Changed) else ():
                if reason == cpg.Reason.LEAVE and (client.group, node_id, pid) not in leavers:
                    expected = f"{client} should not see a voluntary leave of {node_id}:{pid}, which requested none"
                    yield PROPERTY.broken(client.node_id, entry.time, expected)
    for node_id, connection in journal.leftover:
        yield PROPERTY.broken(node_id, 0.0, f"the connection of {connection} should have been freed")


def _answers(client: ClientJournal, answered_by: float) -> Iterator[Violation]:
    asked = [entry for entry in client.entries if isinstance(entry, RequestSent) and entry.answered]
    answered = [entry for entry in client.entries if isinstance(entry, ResponseRead)]
    responses = RESPONSES[client.service]
    for request, response in zip_longest(asked, answered):
        if request is None:
            yield PROPERTY.broken(client.node_id, response.time, f"{client} should get only one response per request")
            return
        if response is None:
            if request.time < answered_by and client.ended_at is None and client.lost_at is None:
                yield PROPERTY.broken(client.node_id, request.time, f"request {request.request} of {client} should be answered")
            continue
        if response.response not in (responses[request.request], GENERIC_ERROR):
            expected = f"request {request.request} of {client} should get the matching response, not response {response.response}"
            yield PROPERTY.broken(client.node_id, response.time, expected)
