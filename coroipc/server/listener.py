"""The listening socket of a service, made before the engine's process exists so that connects queue instead of failing.

Source: docs/protocol/ipc.md §1.1 and §1.2.
"""

from __future__ import annotations

import errno
import os
import socket
from contextlib import suppress

from coroipc.handshake import listener_of, socket_address, socket_directory

BACKLOG = 512
"""Connects that may queue while an engine is restarted (upstream: 128)."""


def listen(service: str, *, instance: str | None = None, directory: str | None = None) -> socket.socket:
    """Bind and listen, non-blocking; abstract, or in ``directory`` where given or where libqb's marker file asks for it.

    Raises OSError: EADDRINUSE where a daemon, of either kind, has the abstract name; ENOENT without the directory. A stale
    path is replaced: the daemon's pid lock has shown that nobody uses it.
    """
    address = socket_address(service, instance, socket_directory(directory))
    listening = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_CLOEXEC | socket.SOCK_NONBLOCK)
    try:
        # Accepted sockets inherit it: credentials come with data that was sent before accept().
        listening.setsockopt(socket.SOL_SOCKET, socket.SO_PASSCRED, 1)
        if isinstance(address, str):
            with suppress(FileNotFoundError):
                os.unlink(address)
        try:
            listening.bind(address)
        except OSError as error:
            if error.errno == errno.EADDRINUSE:
                raise OSError(error.errno, f"{error.strerror} by {_holder(address)}") from error
            raise
        if isinstance(address, str):
            # Every user may connect; credentials decide after that.
            os.chmod(address, 0o777)
        listening.listen(BACKLOG)
    except BaseException:
        listening.close()
        raise
    return listening


def close_listener(listening: socket.socket) -> None:
    """Close a listening socket, and remove its path if it has one."""
    with suppress(OSError):
        address = listening.getsockname()
        if isinstance(address, str) and address:
            os.unlink(address)
    listening.close()


def _holder(address: bytes | str) -> str:
    """Describe the process that holds a taken socket name."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_CLOEXEC | socket.SOCK_NONBLOCK) as connection:
        try:
            connection.connect(address)
        except OSError:
            return "a process that is not responding"
        return "process {} of user {}".format(*listener_of(connection))
