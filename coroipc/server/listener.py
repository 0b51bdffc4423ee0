"""A service's listening socket. It is created before the engine's process, so that connections queue instead of failing.

Source: docs/protocol/ipc.md §1.1 and §1.2.
"""

from __future__ import annotations

import errno
import os
import socket
from contextlib import suppress
from pathlib import Path

from coroipc.handshake import debian_address, listener_of, socket_address, socket_directory

BACKLOG = 512
"""Connections that may queue while an engine restarts (upstream: 128)."""


def listen(service: str, *, instance: str | None = None, directory: str | None = None) -> socket.socket:
    """Return a non-blocking listening socket. It is abstract unless ``directory`` or libqb's marker file selects a path.

    Raises OSError: EADDRINUSE if Corosync or corosyncd holds the abstract name, ENOENT if the directory is missing. An existing
    path is replaced, because the daemon's pid lock proves that it is stale.

    A path in /run also gets a link where Debian's C clients look.
    """
    address = socket_address(service, instance, socket_directory(directory))
    listening = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_CLOEXEC | socket.SOCK_NONBLOCK)
    try:
        # Accepted sockets inherit this option, so data sent before accept() also carries credentials.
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
            # Any user may connect. Access is then checked against the client's credentials.
            os.chmod(address, 0o777)
        listening.listen(BACKLOG)
        if other := debian_address(address):
            with suppress(OSError):  # A container may have no /tmp that can be written.
                Path(other).unlink(missing_ok=True)
                os.symlink(address, other)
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
            if other := debian_address(address):
                os.unlink(other)
    listening.close()


def _holder(address: bytes | str) -> str:
    """Describe the process that holds a taken socket name."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_CLOEXEC | socket.SOCK_NONBLOCK) as connection:
        try:
            connection.connect(address)
        except OSError:
            return "a process that is not responding"
        return "process {} of user {}".format(*listener_of(connection))
