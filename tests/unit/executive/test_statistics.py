"""The executive's snapshots of the counters, and its list of connections."""

import pytest

from corosyncd.executive import statistics
from corosyncd.icmap.values import text
from corosyncd.link.messages import ConnectionChanged, RequestStatistics, Statistics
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


@pytest.mark.pure
def test_an_engine_cannot_report_connections_beyond_the_limit(monkeypatch):
    monkeypatch.setattr(statistics, "CONNECTIONS_LIMIT", 2)
    _cluster, node = idle_node()
    cpg = node.engines["cpg"]
    for change in (connection(1), connection(2), connection(1, added=False), connection(3)):
        node.send(cpg, change)
    with pytest.raises(ValueError, match="more than 2 connections"):
        node.send(cpg, connection(4))
