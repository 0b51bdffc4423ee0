"""The executive's snapshots of the counters, and its list of connections."""

from itertools import product
from unittest.mock import Mock

import pytest

from corosyncd.executive import statistics
from corosyncd.icmap.values import text, uint64
from corosyncd.link.messages import WITH_SIBLINGS, ConnectionChanged, RequestStatistics, Statistics
from tests.support.executive_cluster import idle_node


def connection(number, added=True):
    return ConnectionChanged(added, {f"stats.ipcs.service2.{number}.0x1.procname": text("client")})


def test_concurrent_requests_share_one_snapshot():
    cluster, node = idle_node()
    cmap = node.engines["cmap"]
    for token in (7, 8):
        node.send(cmap, RequestStatistics(token))
    cluster.settle()
    assert [token for token, _ in cmap.received(Statistics)] == [7, 8]
    assert len(node.engines["cpg"].received(RequestStatistics)) == 1


CLIENT = "stats.ipcs.service2.9.0x1."
OF_ENGINE = {CLIENT + "flow_control": uint64(1), CLIENT + "flow_control_count": uint64(2)}
OF_RING = {"stats.srp.mcast_tx": uint64(3), "stats.srp.mcast_rx": uint64(4)}


@pytest.mark.pure
@pytest.mark.parametrize(
    ("key", "expected"),
    [
        (CLIENT + "flow_control", OF_ENGINE),
        (CLIENT + "absent", OF_ENGINE),
        ("stats.srp.mcast_tx", OF_RING),
        ("stats.", {}),
        ("", {}),
    ],
)
def test_a_request_for_one_key_gets_only_its_siblings(key, expected):
    engine = Mock(requests=1, service_id=2)
    snapshots = statistics.Snapshots(lambda: [engine], lambda: {"stats.srp.": lambda: OF_RING | {"stats.srp.a.b": uint64(5)}})
    snapshots.request(engine, 7, key + WITH_SIBLINGS, 0.0)
    snapshots.answer(engine, 1, OF_ENGINE | {"stats.ipcs.service2.9.0x2.sent": uint64(6)}, 0.0)
    engine.send.assert_called_with(Statistics(7, expected))


class Engines:
    """Snapshots of two engines with a connection each. The counters rise with every request, and a reply comes immediately."""

    def __init__(self):
        self.engines = [Mock(requests=1, service_id=number) for number in (2, 3)]
        self.snapshots = statistics.Snapshots(lambda: self.engines, dict)
        self.asked, self.now = [], 0.0

    def read(self, prefix):
        reader = Mock()
        self.snapshots.request(reader, 7, prefix, self.now)
        for engine in self.engines:
            if engine.send.called:
                token, wanted = engine.send.call_args.args[0]
                engine.send.reset_mock()
                self.asked.append((engine.service_id, wanted))
                own = f"stats.ipcs.service{engine.service_id}.9.0x1."
                values = dict.fromkeys((own + "requests", own + "sent"), uint64(len(self.asked)))
                self.snapshots.answer(engine, token, values | {f"stats.ipcs.{engine.service_id}\0active": uint64(1)}, self.now)
        return {name: value.python() for name, value in reader.send.call_args.args[0].values.items()}


REQUESTS, SENT, ACTIVE = CLIENT + "requests", CLIENT + "sent", "stats.ipcs.global.active"


@pytest.mark.pure
def test_a_read_of_one_connection_asks_only_its_engine():
    engines = Engines()
    assert engines.read(REQUESTS + WITH_SIBLINGS) == {REQUESTS: 1, SENT: 1}
    assert engines.asked == [(2, REQUESTS + WITH_SIBLINGS)]
    assert engines.read(ACTIVE + WITH_SIBLINGS)[ACTIVE] == 2
    assert engines.asked[1:] == [(2, ACTIVE + WITH_SIBLINGS), (3, ACTIVE + WITH_SIBLINGS)]


@pytest.mark.pure
@pytest.mark.parametrize("pause", [0.0, 0.04, 0.06, 0.2])
def test_no_counter_of_a_connection_runs_backwards_in_any_order_of_reads_and_listings(pause):
    for order in product(("", REQUESTS + WITH_SIBLINGS, SENT + WITH_SIBLINGS, ACTIVE + WITH_SIBLINGS), repeat=3):
        engines, seen = Engines(), []
        for prefix in order * 2:
            engines.now += pause
            values = engines.read(prefix)
            assert values.get(ACTIVE, 2) == 2
            seen += [values[key] for key in (REQUESTS, SENT) if key in values]
        assert seen == sorted(seen), order


def test_a_listing_does_not_take_the_reply_for_one_key():
    cluster, node = idle_node()
    cmap, cpg = node.engines["cmap"], node.engines["cpg"]
    node.send(cmap, RequestStatistics(7, SENT + WITH_SIBLINGS))
    node.send(cmap, RequestStatistics(8))
    cluster.settle()
    assert cpg.received(RequestStatistics) == [RequestStatistics(1, SENT + WITH_SIBLINGS), RequestStatistics(2)]
    assert [token for token, _ in cmap.received(Statistics)] == [7, 8]


@pytest.mark.pure
def test_an_engine_cannot_report_connections_beyond_the_limit(monkeypatch):
    monkeypatch.setattr(statistics, "CONNECTIONS_LIMIT", 2)
    _cluster, node = idle_node()
    cpg = node.engines["cpg"]
    for change in (connection(1), connection(2), connection(1, added=False), connection(3)):
        node.send(cpg, change)
    with pytest.raises(ValueError, match="more than 2 connections"):
        node.send(cpg, connection(4))
