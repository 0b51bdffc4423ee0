"""Idempotent configuration edits that add, adjust and remove the quorum device."""

from __future__ import annotations

from typing import Final

from corosyncctl.config_files.editor import Editor
from corosyncctl.config_files.edits import DEVICE, NET, NODES, QUORUM, is_on, node_votes

ALGORITHMS: Final = ("ffsplit", "lms")
DEFAULT_ALGORITHM: Final = "ffsplit"
"""corosync-qdevice's default, and the only one that a command chooses by itself."""
DEFAULT_PORT: Final = 5403
INCOMPATIBLE: Final = ("last_man_standing", "auto_tie_breaker", "allow_downscale")
"""Options that make votequorum disable the quorum device. It reads them only at startup."""


def algorithm_of(file: Editor) -> str:
    """Return the configured algorithm, or corosync-qdevice's default."""
    return file.get(NET, "algorithm") or DEFAULT_ALGORITHM


def port_of(file: Editor) -> int:
    """Return the configured port of the server, or the default."""
    port = file.get(NET, "port") or ""
    return int(port) if port.isdecimal() else DEFAULT_PORT


def add(file: Editor, host: str, port: int, algorithm: str) -> None:
    """Configure a device that uses TLS, in place of two_node."""
    if is_on(file, "two_node"):
        file.put(QUORUM, "two_node", None)
    before = votes_of(file)
    device = {"model": "net", "votes": "1"} if algorithm == "ffsplit" else {"model": "net"}
    for path, values in ((DEVICE, device), (NET, {"host": host})):
        if not file.sections(path):
            file.append(path, values)
        for key, value in values.items():
            file.put(path, key, value)
    if port != port_of(file):
        file.put(NET, "port", str(port))
    if file.get(NET, "tls") != "on":
        file.put(NET, "tls", "required")
    if not before or algorithm != algorithm_of(file):
        _set_algorithm(file, algorithm, before)


def retune(file: Editor, algorithm: str) -> None:
    """Change the device's algorithm, and adjust its votes to match."""
    if algorithm != algorithm_of(file):
        _set_algorithm(file, algorithm, votes_of(file))


def remove(file: Editor, *, two_node: bool) -> None:
    """Remove the quorum device. ``two_node`` permits turning on quorum.two_node in its place."""
    _expect_more(file, -votes_of(file))
    for index in reversed(range(len(file.sections(DEVICE)))):
        file.remove(DEVICE, index)
    if two_node and node_votes(file) == [1, 1] and file.get(QUORUM, "two_node") is None:
        file.put(QUORUM, "two_node", "1")


def _set_algorithm(file: Editor, algorithm: str, votes_before: int) -> None:
    file.put(NET, "algorithm", algorithm)
    if algorithm == "ffsplit":
        file.put(DEVICE, "votes", "1")
    elif _expected_votes(file) or set(node_votes(file)) != {1}:
        file.put(DEVICE, "votes", str(sum(node_votes(file)) - 1))
    else:
        file.put(DEVICE, "votes", None)  # votequorum derives the same number, and keeps it up to date.
    _expect_more(file, votes_of(file) - votes_before)


def votes_of(file: Editor) -> int:
    """Return the votes of the configured device; 0 without one."""
    if not file.get(DEVICE, "model"):
        return 0
    votes = file.get(DEVICE, "votes") or ""
    return int(votes) if votes.isdecimal() else len(file.sections(NODES)) - 1


def _expected_votes(file: Editor) -> int:
    return int(file.get(QUORUM, "expected_votes") or 0) if is_on(file, "expected_votes") else 0


def _expect_more(file: Editor, votes: int) -> None:
    if expected := _expected_votes(file):
        # If expected_votes covers only the nodes, votequorum adds the device's votes itself.
        file.put(QUORUM, "expected_votes", str(max(expected + votes, min(expected, sum(node_votes(file))))))
