"""Detaches a forked child from its parent's connections.

A child that kept the socket would keep a dead parent in its groups, and one that touched the rings would corrupt them.
"""

from __future__ import annotations

import os
import socket
import threading
from collections.abc import Callable
from typing import Any, Final, TypeVar
from weakref import WeakKeyDictionary

T = TypeVar("T")

no_fork: Final = threading.RLock()
"""A lock that prevents other threads from forking between the acquisition of a resource and its registration."""

_resources: Final[WeakKeyDictionary[Any, Callable[[Any], None]]] = WeakKeyDictionary()


def detach_in_child(resource: T, detach: Callable[[T], None]) -> None:
    """Call ``detach(resource)`` in every forked child. This does not keep the resource alive."""
    with no_fork:
        _resources[resource] = detach


def detach_socket(connection: socket.socket) -> None:
    """Replace the socket with an unconnected one, which keeps the descriptor number reserved and polls as hung up."""
    if connection.fileno() >= 0:
        with socket.socket(socket.AF_UNIX) as unconnected:
            os.dup2(unconnected.fileno(), connection.fileno(), inheritable=False)


def _after_fork_in_child() -> None:
    no_fork.release()
    for resource, detach in list(_resources.items()):
        detach(resource)
    _resources.clear()


os.register_at_fork(before=no_fork.acquire, after_in_parent=no_fork.release, after_in_child=_after_fork_in_child)
