"""An activation that waits for clients to read their events."""

import pytest

from corosyncd.engines.engine import Client
from corosyncd.link.messages import ConfigurationChanged, SyncAbort, SyncActivate, SyncActivated
from tests.unit.engines.test_host_core import Bench, ToyEngine

CLIENTS = (Client(1, 10, 0, 0), Client(2, 20, 0, 0))


class WaitingEngine(ToyEngine):
    def sync_activate(self):
        for client in CLIENTS:
            self.host.wait_for_client(client)
        return True


@pytest.fixture
def has_majority():
    return False


@pytest.fixture
def bench(has_majority):
    bench = Bench(WaitingEngine).run()
    bench.unread, bench.buffering = set(CLIENTS), {}
    bench.programs.has_read = lambda client, _count: client not in bench.unread
    bench.programs.buffer_requests = bench.buffering.__setitem__
    bench.send(ConfigurationChanged((1,), (1,)))
    assert bench.answers(SyncActivate(has_majority)) == []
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


@pytest.mark.parametrize(("has_majority", "limit"), [(True, 0.5), (False, 0.05)])
def test_clients_that_never_read_share_one_limit(bench, limit):
    assert poll(bench, 0.9 * limit) == []
    assert poll(bench, limit) == [SyncActivated]
    assert_ended(bench)


def test_an_aborted_round_is_not_reported_as_activated(bench):
    assert bench.answers(SyncAbort()) == []
    assert_ended(bench)
