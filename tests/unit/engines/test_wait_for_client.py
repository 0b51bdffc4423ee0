"""A loadable engine's activation that waits for clients to read their events."""

import pytest

from corosyncd.engines.engine import Client
from corosyncd.link.messages import ConfigurationChanged, SyncAbort, SyncActivate, SyncActivated
from tests.unit.engines.host_bench import Bench, ToyEngine

CLIENTS = (Client(1, 10, 0, 0), Client(2, 20, 0, 0))


class WaitingEngine(ToyEngine):
    def sync_activate(self):
        for client in CLIENTS:
            self.host.wait_for_client(client)
        return True


@pytest.fixture
def bench():
    bench = Bench(WaitingEngine).run()
    bench.unread, bench.buffering = set(CLIENTS), {}
    bench.host.calls._buffer_requests = bench.buffering.__setitem__
    bench.host.calls.has_unread = bench.unread.__contains__
    bench.send(ConfigurationChanged((1,), (1,)))
    with pytest.deprecated_call():
        assert bench.answers(SyncActivate()) == []
    assert bench.buffering == dict.fromkeys(CLIENTS, True)
    return bench


def poll(bench, now=None):
    bench.host.at(now or bench.host.next_timer())
    bench.host.handle_timer()
    return bench.answers()


def assert_ended(bench):
    assert bench.buffering == dict.fromkeys(CLIENTS, False)
    assert bench.host.next_timer() is None


def test_it_ends_when_the_last_client_has_read(bench):
    for client in CLIENTS:
        assert poll(bench) == []
        bench.unread.remove(client)
    assert poll(bench) == [SyncActivated]
    assert_ended(bench)


def test_clients_that_never_read_share_one_limit(bench):
    assert poll(bench, 0.45) == []
    assert poll(bench, 0.5) == [SyncActivated]
    assert_ended(bench)


def test_an_aborted_round_is_not_reported_as_activated(bench):
    assert bench.answers(SyncAbort()) == []
    assert_ended(bench)
