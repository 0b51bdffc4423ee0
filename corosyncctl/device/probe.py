"""Tries this node's connection to the quorum device's server, and the heuristic's pings."""

from __future__ import annotations

import os
import re
import socket
from collections.abc import Sequence
from typing import Final

from corosyncctl.cluster import units
from corosyncctl.cluster.programs import brief, run
from corosyncctl.device.heuristic import BURST, CMAPCTL, PING

SERVICE: Final = "corosync-qdevice"
CONNECT_SECONDS: Final = 5.0
RUNS: Final = 3
"""All nodes ping at once after a failure. Consecutive runs exhaust a rate limit that would let only one of them pass."""
RUN_SECONDS: Final = 5.0


def connect(host: str, port: int) -> tuple[str, Exception | None]:
    """Try each of the server's addresses. Return the one that accepts or else refuses the connection, and any error."""
    try:
        found = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)
    except (OSError, UnicodeError) as error:
        return "", error
    failures: list[tuple[str, OSError]] = []
    for *_, endpoint in found:
        address = socket.getnameinfo(endpoint, socket.NI_NUMERICHOST | socket.NI_NUMERICSERV)[0]
        try:
            socket.create_connection((address, port), CONNECT_SECONDS).close()
        except OSError as error:
            failures.append((address, error))
        else:
            return address, None
    return next((each for each in failures if isinstance(each[1], ConnectionRefusedError)), failures[-1])


def obstacle(command: Sequence[str]) -> str:
    """Return why the heuristic would fail with this ping command, whose last word is the address, or "" if it would pass."""
    if not os.access(PING, os.X_OK):
        return f"{PING} is missing; install iputils' ping"
    if not os.access(CMAPCTL, os.X_OK):
        return f"{CMAPCTL} is missing"
    # BusyBox rejects the options. GNU inetutils accepts them, but passes with a single reply, and takes 10 s to fail.
    if "iputils" not in run(PING, "-V", seconds=RUN_SECONDS)[1]:
        return f"{PING} is not the one from iputils"
    for unit in units.show([f"{SERVICE}.service"], "User"):
        if unit.get("User") not in (None, "", "root", "0"):
            return f"{SERVICE} runs as {unit['User']}, and only root may send a burst of pings"
    for _ in range(RUNS):
        status, output = run(*command, seconds=RUN_SECONDS)
        if status:
            return _failure(command[-1], output)
    return ""


def _failure(address: str, output: str) -> str:
    counts = re.search(r"(\d+) packets transmitted, (\d+) received", output)
    if not counts:
        return f"{PING} failed: {brief(output)}"
    sent, answered = map(int, counts.groups())
    if sent < BURST and 2 * answered > sent:
        return f"ping could send only {sent} of {BURST} pings, because its send buffer was full"
    return f"{address} answered {answered} of {sent} pings; check for packet loss, a firewall or a rate limit"
