"""Measures the daemon's CPU time per metrics scrape, and the duration of ``status`` in a large cluster.

One node runs; the others are only configured. Run as root: ``python -m bench.monitoring``.
"""

from __future__ import annotations

import sys
import time
from http.client import HTTPConnection
from statistics import median
from urllib.parse import urlsplit

from bench.usage import exact_processor_time
from corosynclab import Lab, Node

SCRAPES = 10


def list_absent_nodes(lab: Lab, nodes: int) -> None:
    """Extend the nodelist of a one-node lab to this many nodes."""
    for number in range(2, nodes + 1):
        addresses = {f"ring{link}_addr": address for link, address in enumerate(lab.network.addresses(number))}
        lab.nodelist.append({"name": f"node{number}", "nodeid": number, **addresses})
    lab.configure(lab[1])


def scrape_cost(node: Node) -> float:
    """Return the median CPU time of all the daemon's processes during one scrape that finds no cached reading."""
    server = node.popen(sys.executable, "-m", "corosyncctl", "serve", "--listen", "127.0.0.1:0")
    assert server.stdout is not None
    address = urlsplit(server.stdout.readline().split()[1]).netloc
    costs = []
    for _ in range(SCRAPES):
        time.sleep(1.5)
        before = exact_processor_time(node.processes())
        with node.network():
            connection = HTTPConnection(address)
            connection.request("GET", "/metrics")
            connection.getresponse().read()
        costs.append(exact_processor_time(node.processes()) - before)
    return median(costs)


def status_seconds(node: Node) -> float:
    """Return the median wall time of ``corosyncctl status``."""
    times = []
    for _ in range(5):
        started = time.monotonic()
        node.run(sys.executable, "-m", "corosyncctl", "status", check=False)
        times.append(time.monotonic() - started)
    return median(times)


def main() -> None:
    """Print both figures."""
    for nodes, measure, what in ((32, scrape_cost, "daemon CPU time per scrape"), (128, status_seconds, "corosyncctl status")):
        with Lab(1, namespaces=True, links=2) as lab:
            list_absent_nodes(lab, nodes)
            lab.start()
            print(f"{what}, 1 of {nodes} nodes with two links: {measure(lab[1]):.3f} s")


if __name__ == "__main__":
    main()
