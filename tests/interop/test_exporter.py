"""Debian's prometheus-hacluster-exporter reads corosyncd's commands."""

from __future__ import annotations

import socket
import sys
from collections.abc import Iterator
from http.client import HTTPConnection
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from corosynclab import Lab, wait_until
from tests.support.documented_commands import documented

pytestmark = pytest.mark.interop

PROGRAMS = Path(sys.executable).parent


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as server:
        port: int = server.getsockname()[1]
    return port


@pytest.fixture
def cluster() -> Iterator[Lab]:
    """Two nodes; without either of them there is no quorum."""
    with Lab(2) as formed:
        formed.start()
        yield formed


def test_quorum_and_votes_are_exported(cluster: Lab) -> None:
    port = free_port()
    url = urlsplit(documented("curl").removeprefix("curl ").replace(":9664", f":{port}"))
    exporter = cluster[1].popen(
        *documented("ha_cluster_exporter").replace(":9664", f":{port}").split(),
        f"--corosync-quorumtool-path={PROGRAMS / 'corosync-quorumtool'}",
        f"--corosync-cfgtoolpath-path={PROGRAMS / 'corosync-cfgtool'}",
    )

    def metrics() -> dict[str, str]:
        """What ``curl http://127.0.0.1:PORT/metrics`` prints; empty until the exporter listens."""
        assert exporter.poll() is None
        try:
            connection = HTTPConnection(url.netloc)
            connection.request("GET", url.path)
            lines = connection.getresponse().read().decode().splitlines()
        except ConnectionRefusedError:
            return {}
        return dict(line.rsplit(" ", 1) for line in lines if line.startswith("ha_cluster_corosync_"))

    found = wait_until(metrics, "the exporter's metrics")
    assert found["ha_cluster_corosync_quorate"] == "1"
    assert found['ha_cluster_corosync_quorum_votes{type="total_votes"}'] == "2"
    assert found['ha_cluster_corosync_member_votes{local="true",node="node1",node_id="1"}'] == "1"
    cluster[2].stop()
    cluster[1].wait_members({1}, quorate=False)
    found = metrics()
    assert found["ha_cluster_corosync_quorate"] == "0"
    assert found['ha_cluster_corosync_quorum_votes{type="total_votes"}'] == "1"
