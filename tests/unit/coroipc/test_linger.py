"""A sender that the server preempts finishes its burst, and no client waits long for that."""

import socket
from contextlib import ExitStack
from unittest.mock import Mock

import pytest

from coroipc.messages import request
from coroipc.server import linger
from coroipc.server.client_ring import ClientProcess
from coroipc.server.connection import BATCH, Connection

pytestmark = pytest.mark.pure


class Host:
    """A server and its clients on one CPU, so that the clients run only while the server sleeps."""

    def __init__(self, stack):
        self.stack, self.server, self.senders = stack, Mock(), []
        self.server.handler.budget.return_value = 1 << 20
        self.server.linger = linger.Linger(self.server.loop)
        self.slept = self.oversleep = 0.0

    def sleep(self, seconds):
        self.slept += seconds + self.oversleep
        for sender in self.senders:
            sender.unread += next(sender.later, 0)

    def end_turn(self):
        for call in self.server.loop.call_soon.call_args_list:
            call.args[0]()
        self.server.loop.call_soon.reset_mock()


class Sender:
    def __init__(self, host):
        ours, self._socket = map(host.stack.enter_context, socket.socketpair())
        self.unread, self.later, self.files = 0, iter(()), Mock()
        self.files.requests.read_many.side_effect = self._read
        self.files.requests.unread = lambda: self.unread
        self.files.events.unread.return_value = 0
        self.files.events.write_many.side_effect = len
        self.connection = Connection(host.server, ours, self.files, 1, ClientProcess(1, 0, 0), 1 << 20)
        self.connection.start()
        self._wake = host.server.loop.add_reader.call_args.args[1]
        host.senders.append(self)

    def _read(self, *limits):
        count, self.unread = self.unread, 0
        return [request(2)] * count

    def send(self, first=1, later=()):
        """Send ``first`` requests, and more during each of the server's sleeps. Return how many it read in one batch."""
        before, self.unread, self.later = self.connection.requests, first, iter(later)
        self._socket.send(b"\0")
        self._wake()
        return self.connection.requests - before


@pytest.fixture
def host(monkeypatch):
    with ExitStack() as stack:
        host = Host(stack)
        monkeypatch.setattr(linger, "sleep", host.sleep)
        monkeypatch.setattr(linger, "monotonic", lambda: 100 + host.slept)
        yield host


def streaming(host):
    sender = Sender(host)
    sender.send()
    return sender


@pytest.mark.parametrize(("reply", "content"), [("respond", b"response"), ("notify", [b"event"])])
def test_a_client_that_waits_after_each_request_is_never_delayed(host, reply, content):
    sender = Sender(host)
    for _ in range(10):
        assert sender.send() == 1
        getattr(sender.connection, reply)(content)
    assert host.slept == 0


@pytest.mark.parametrize(
    ("later", "batch", "steps"),
    [
        pytest.param([], 1, 2, id="no more"),
        pytest.param([3, 3], 7, 4, id="a burst"),
        pytest.param([0, 3, 0, 3], 7, 6, id="interrupted by token visits"),
        pytest.param([3, 0, 0, 3], 4, 3, id="a pause"),
        pytest.param([BATCH - 1, 3], BATCH, 1, id="a full batch"),
    ],
)
def test_the_server_sleeps_while_requests_keep_arriving(host, later, batch, steps):
    assert streaming(host).send(later=later) == batch
    assert host.slept == pytest.approx(steps * linger.STEP)


def test_a_repeated_burst_is_read_as_soon_as_it_is_complete(host):
    sender = Sender(host)
    sender.send(4)
    sender.connection.notify([b"event"] * 4)
    assert (sender.send(later=[3]), host.slept) == (4, linger.STEP)


def test_a_client_that_returns_to_single_messages_is_delayed_once(host):
    sender = Sender(host)
    for count in (4, 1, 1, 1):
        sender.send(count)
        sender.connection.notify([b"event"] * count)
    assert host.slept == 2 * linger.STEP


def test_events_that_the_client_leaves_unread_do_not_end_its_burst(host):
    sender = streaming(host)
    sender.files.events.unread.return_value = 1
    sender.connection.notify([b"event"])
    assert sender.send(later=[3]) == 4


@pytest.mark.extensive
def test_a_hundred_senders_share_one_millisecond_per_turn(host):
    senders = [streaming(host) for _ in range(100)]
    for turn in (1, 2):
        assert all(sender.send(later=[1] * 5) for sender in senders)
        host.end_turn()
        assert host.slept == pytest.approx(turn * 0.001, abs=turn * linger.STEP)


def test_a_server_that_wakes_up_late_does_not_sleep_again(host):
    host.oversleep = 0.1
    assert streaming(host).send(later=[1] * 5) == 2
