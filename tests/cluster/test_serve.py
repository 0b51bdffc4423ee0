"""``corosyncctl serve``, ``metrics`` and ``status --watch`` against a real daemon."""

import json
import socket
import sys
import time
from contextlib import ExitStack, closing
from functools import partial
from http.client import HTTPConnection
from urllib.parse import urlsplit

import pytest
from prometheus_client.parser import text_string_to_metric_families

from corosyncctl.monitor.sampler import ENGINE_LOST
from corosyncctl.monitor.server import MAXIMUM_CONNECTIONS
from corosynclab import DEADLINE, Lab, wait_until
from corosynclab.faults import kill

pytestmark = pytest.mark.extensive
ODD_NAME = 'n"\\<b>\x1b[7m'


@pytest.fixture(scope="module")
def node():
    """One of two nodes."""
    with Lab(2) as lab:
        lab.nodelist[1]["name"] = ODD_NAME
        lab.configure(lab[1])
        lab.start(1)
        yield lab[1]


def corosyncctl(node, *words):
    return node.popen(sys.executable, "-m", "corosyncctl", *words, "--config", node.file)


@pytest.fixture(scope="module")
def addresses(node):
    server = corosyncctl(node, "serve", "--listen", "127.0.0.1:0", "--metrics-listen", "127.0.0.1:0", "--allow-host", "Alias")
    return [urlsplit(server.stdout.readline().split()[1]).netloc for _ in range(2)]


def request(address, path, method="GET", **headers):
    with closing(HTTPConnection(address, timeout=DEADLINE)) as connection:
        connection.request(method, path, headers=headers)
        response = connection.getresponse()
        return response.status, response.read().decode(), response.headers


def samples(text):
    return {
        (sample.name.removeprefix("corosync_"), sample.labels.get("peer", "")): sample.value
        for family in text_string_to_metric_families(text)
        for sample in family.samples
    }


def scrape_until(address, name, value):
    return wait_until(
        lambda: (found := samples(request(address, "/metrics")[1])).get((name, "")) == value and found, name, interval=0.1
    )


def test_metrics_and_the_page_describe_the_partition(addresses):
    found = scrape_until(addresses[1], "config_in_force", 1)
    assert [found[name, ""] for name in ("up", "quorate", "votes", "votes_needed", "key_in_force")] == [1, 0, 1, 2, 1]
    assert {key[1]: value for key, value in found.items() if key[0] == "link_up"} == {'n"\\<b>\\x1b[7m': 0}
    view = json.loads(request(addresses[0], "/state.json")[1])["view"]
    assert (view["margin"], [each["nodes"] for each in view["problems"]]) == ("1 vote short", [[2], []])
    assert (found["health", ""], [each["id"] for each in view["problems"]]) == (2, ["node-missing", "no-quorum"])


def test_server_is_read_only_and_checks_the_host(addresses):
    page, metrics = addresses
    status, _, headers = request(page, "/")
    assert (status, headers["Content-Security-Policy"].startswith("default-src 'none'")) == (200, True)
    hosts = {"localhost:1": 200, "[::1]": 200, "alias": 200, "other.example": 400, "x@localhost": 400, "": 400}
    assert {host: request(page, "/state.json", Host=host)[0] for host in hosts} == hosts
    assert request(page, "/state.json", "POST")[0] == 405
    assert [request(metrics, path)[0] for path in ("/", "/state.json")] == [404, 404]


def test_connections_are_limited(addresses):
    host, port = addresses[0].split(":")
    with ExitStack() as stack:
        for _ in range(2 * MAXIMUM_CONNECTIONS):
            stack.enter_context(socket.create_connection((host, port), DEADLINE))
        with pytest.raises(ConnectionError):
            request(addresses[0], "/")
        assert request(addresses[1], "/metrics")[0] == 200


@pytest.mark.parametrize("engine", ["cmap", pytest.param("quorum", marks=pytest.mark.exhaustive)])
def test_an_engines_restart_is_no_outage_of_the_daemon(node, addresses, engine):
    states = []

    def reading_after(moment):
        state = json.loads(request(addresses[0], "/state.json")[1])
        states.append(state)
        return not state["error"] and float(state["version"]) > moment and state["view"]

    before = wait_until(partial(reading_after, time.time()), "a reading")
    states.clear()
    kill(node.pid_of(engine))
    node.wait_logged(f"Engine {engine} is back")
    after = wait_until(partial(reading_after, time.time()), "the next reading")
    assert ({state["error"] for state in states} - {"", ENGINE_LOST}, after["starts"]) == (set(), before["starts"])
    assert [state["outage"] for state in states] == [[]] * len(states)


def test_a_lost_connection_to_a_running_daemon_is_blamed_on_an_engine(node):
    """The page shows this reason too briefly for the test above to be sure of seeing it."""
    program = "from coroipc.errors import LibraryError; from corosyncctl.monitor.sampler import Sampler"
    reason = node.run(sys.executable, "-c", f"{program}; print(Sampler()._reason(LibraryError('closed')))").stdout
    assert reason == f"{ENGINE_LOST}\n"


@pytest.mark.exhaustive
def test_up_metric_follows_the_daemon(node, addresses):
    watch = corosyncctl(node, "status", "--watch", "--json")
    assert any(json.loads(line).get("quorate") is False for line in watch.stdout)
    with node.faults.pause():
        assert scrape_until(addresses[1], "up", 0) == {("up", ""): 0}
        wait_until(lambda: "does not respond" in request(addresses[0], "/state.json")[1], "the page to call its data stale")
    scrape_until(addresses[1], "up", 1)
    node.stop()
    scrape_until(addresses[1], "up", 0)
    assert any("not running" in line for line in watch.stdout)
    assert samples(corosyncctl(node, "metrics").stdout.read()) == {("up", ""): 0}
    node.start()
    scrape_until(addresses[1], "up", 1)
