"""A client that streams one-way requests does not wake the server for each of them."""

import socket
from unittest.mock import Mock

import pytest

from coroipc.messages import request
from coroipc.server.client_ring import ClientProcess
from coroipc.server.connection import COALESCE_SECONDS, STREAM_WAKEUPS, Connection

pytestmark = pytest.mark.pure


@pytest.fixture
def served():
    """A connection, its event loop, and a function that sends one request."""
    ours, theirs = socket.socketpair()
    server, files = Mock(), Mock()
    server.handler.budget.return_value = 1 << 20
    files.requests.read_many.side_effect = lambda *limits: [request(2)]
    files.requests.unread.return_value = 0
    files.events.write_many.side_effect = len
    connection = Connection(server, ours, files, 1, ClientProcess(1, 0, 0), 1 << 20)
    connection.start()

    def send():
        theirs.send(b"\0")
        server.loop.add_reader.call_args.args[1]()

    with ours, theirs:
        yield connection, server.loop, send


def test_the_socket_is_ignored_for_a_moment_after_a_streak(served):
    _, loop, send = served
    for _ in range(STREAM_WAKEUPS):
        assert not loop.remove_reader.called
        send()
    assert loop.remove_reader.called
    seconds, listen_again = loop.call_later.call_args.args
    listen_again()
    assert (seconds, loop.add_reader.call_count) == (COALESCE_SECONDS, 2)


def test_a_client_that_waits_for_responses_is_never_delayed(served):
    connection, loop, send = served
    for _ in range(3 * STREAM_WAKEUPS):
        send()
        connection.respond(b"response")
    assert not loop.remove_reader.called


@pytest.mark.parametrize(("batch", "paused"), [(1, False), (6, False), (16, False), (64, True)])
def test_a_client_whose_messages_come_back_at_once_is_paused_only_if_it_leaves_many_unread(served, batch, paused):
    connection, loop, send = served
    for sent in range(3 * batch):
        send()
        connection._files.events.unread.return_value = sent % batch
        connection.notify([b"event"])
    assert loop.remove_reader.called is paused


def test_a_connection_that_closes_meanwhile_is_not_read_again(served):
    connection, loop, send = served
    for _ in range(STREAM_WAKEUPS):
        send()
    connection.close("test")
    loop.call_later.call_args.args[1]()
    assert loop.add_reader.call_count == 1
