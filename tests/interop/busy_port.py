"""A port that holds packets in a transmit queue, as a network card does. A plain veth hands each one over within sendmsg."""

import re
import sys

from corosynclab import wait_until

_SINK = """import socket
server = socket.create_server(("", 9))
print("listening", flush=True)
connection = server.accept()[0]
while connection.recv(1 << 20):
    pass
"""
_SOURCE = """import socket, sys, time
connection, end = socket.create_connection((sys.argv[1], 9)), time.monotonic() + 600
while time.monotonic() < end:
    connection.sendall(bytes(1 << 20))
"""


def upload(node, receiver):
    """Give a node a port of 100 Mbit/s that loses nothing, and keep it busy with one TCP stream until the lab closes."""
    node.run("tc", "qdisc", "add", "dev", "eth0", "root", "tbf", "rate", "100mbit", "burst", "16k", "limit", "10m")
    assert receiver.popen(sys.executable, "-c", _SINK).stdout.readline() == "listening\n"
    node.popen(sys.executable, "-c", _SOURCE, receiver.address)
    wait_until(lambda: _counter(node, r"backlog \S+ (\d+)p"), "packets in the queue")


def dropped(node):
    """Return how many packets the port has dropped."""
    return _counter(node, r"dropped (\d+)")


def use_ping_sockets(node, kind):
    """Make ping use "raw" sockets, which is the kernel's default, or "datagram" sockets, which is systemd's."""
    groups = {"raw": "1 0", "datagram": "0 2147483647"}[kind]
    node.run("sysctl", "--write", f"net.ipv4.ping_group_range={groups}")


def _counter(node, pattern):
    return int(re.search(pattern, node.run("tc", "-s", "qdisc", "show", "dev", "eth0").stdout)[1])
