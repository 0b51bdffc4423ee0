"""The executive's copies of client sockets: a process loses all its connections together, and other processes lose none."""

import asyncio
import resource
import select
import socket
from contextlib import ExitStack, closing

import pytest

from corosyncd.daemon.children.client_sockets import ClientSockets
from corosyncd.daemon.children.socket_copies import SocketCopies, register
from corosyncd.log.api import make_logger


class Executive:
    def __init__(self, stack, kill=lambda engine: None):
        self._stack = stack
        self.events = []
        self.loop = asyncio.new_event_loop()
        stack.callback(self.loop.close)
        stack.callback(resource.setrlimit, resource.RLIMIT_NOFILE, resource.getrlimit(resource.RLIMIT_NOFILE))
        fork_server, _inbox = map(stack.enter_context, socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET))
        self.sockets = ClientSockets(self.loop, make_logger(self.events.append), fork_server)
        stack.callback(self.sockets.close, kill)

    def connect(self, engine):
        """The client's end and the engine's."""
        client, served = map(self._stack.enter_context, socket.socketpair())
        register(self.sockets.channel, engine, served)
        return client, served

    def run(self):
        self.loop.run_until_complete(asyncio.sleep(0))


@pytest.fixture
def executive():
    with ExitStack() as stack:
        yield Executive(stack)


def ended(client):
    poller = select.poll()
    poller.register(client, select.POLLRDHUP)
    return bool(poller.poll(0))


@pytest.mark.parametrize("dead", ["cmap", "cpg"])
def test_a_client_notices_a_death_only_when_all_its_connections_have_ended(executive, dead):
    connections = {engine: executive.connect(engine) for engine in ("cmap", "cpg")}
    connections[dead][1].close()
    executive.run()
    assert [ended(client) for client, _ in connections.values()] == [False, False]
    executive.sockets.engine_died(dead)
    assert [ended(client) for client, _ in connections.values()] == [True, True]


@pytest.mark.parametrize("by", ["client", "engine"])
def test_a_connection_that_has_ended_before_the_death_costs_no_other(executive, by):
    """Pacemaker connects to cmap only briefly, and would be fenced if it lost cpg."""
    cpg, _ = executive.connect("cpg")
    client, served = executive.connect("cmap")
    client.close() if by == "client" else served.shutdown(socket.SHUT_RDWR)
    executive.sockets.engine_died("cmap")
    assert not ended(cpg)


def test_socket_copies_are_released_and_avoid_reserved_fds(executive):
    client, _ = executive.connect("cpg")
    executive.run()
    (copy,) = executive.sockets._copies.current()
    assert copy.socket.fileno() >= min(1024, resource.getrlimit(resource.RLIMIT_NOFILE)[1] // 2)
    client.close()
    executive.run()
    assert copy.socket.fileno() == -1


def test_a_failing_executive_kills_the_engines_and_then_ends_every_connection():
    client, served = socket.socketpair()
    killed = []
    with client, served:
        with ExitStack() as stack:
            executive = Executive(stack, kill=lambda engine: killed.append((engine, ended(served))))
            register(executive.sockets.channel, "cpg", served)
        assert killed == [("cpg", False)]
        assert ended(client)


def test_without_a_free_descriptor_a_connection_still_ends_with_its_engine(executive):
    client, served = executive.connect("cpg")
    resource.setrlimit(resource.RLIMIT_NOFILE, (executive.sockets._copies._lowest, resource.getrlimit(resource.RLIMIT_NOFILE)[1]))
    executive.run()
    assert [event.level for event in executive.events] == ["warning"]
    served.close()
    assert ended(client)


def test_a_failing_daemon_ends_cpg_connections_first():
    """On one CPU, sbd would otherwise spin on cmap and keep the daemon from ever closing cpg."""
    with ExitStack() as stack:
        inbox, channel = map(stack.enter_context, socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET))
        copies = stack.enter_context(closing(SocketCopies(inbox)))
        poller = stack.enter_context(select.epoll())  # It reports descriptors in the order in which they became ready.
        engines = {}
        for engine in ("cmap", "cpg", "votequorum"):
            client, served = map(stack.enter_context, socket.socketpair())
            register(channel, engine, served)
            engines[client.fileno()] = engine
            poller.register(client, select.EPOLLIN)
        copies.hang_up()
        assert [engines[descriptor] for descriptor, _ in poller.poll(0)] == ["cpg", "cmap", "votequorum"]
