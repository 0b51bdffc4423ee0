"""How a connection begins: socket names, who may listen there, the connection request and its response.

Source: docs/protocol/ipc.md §1.
"""

import errno
import os
import pwd
import select
import socket
import time
from collections.abc import Generator
from contextlib import closing
from struct import Struct
from typing import NamedTuple, TypedDict

from coroipc.errors import InvalidParameter, LibraryError, SecurityError, Status, TimedOut, error_for, status_from_errno
from coroipc.forking import detach_in_child, detach_socket, no_fork
from coroipc.messages import AUTHENTICATE

REQUEST = Struct("<i4xi4xI4x")
"""id, size, wanted max_msg_size: 24 bytes."""

RESPONSE = Struct("<i4xi4xi4xiIQ4096s4096s4096s")
"""id, size, error (0 or a negative errno), transport, max_msg_size, cookie, path prefixes of the request, response and event
ring: 12,328 bytes, always whole."""

CREDENTIALS = Struct("=iII")
"""struct ucred: pid, uid and gid. SCM_CREDENTIALS has the sender's real ids, SO_PEERCRED the listener's effective ones."""

CREDENTIALS_SPACE = socket.CMSG_SPACE(CREDENTIALS.size)

SOCKET_TRANSPORT = 0
SHARED_MEMORY_TRANSPORT = 1

LARGE_MESSAGES = 1 << 20
"""Bytes of the largest message, as every library of Corosync asks for it."""
SMALL_MESSAGES = 64 << 10
"""What all services but cpg need. The daemon makes three rings of that size, which takes most of a connection's time."""

FORCE_MARKER = "/etc/libqb/force-filesystem-sockets"
"""Where this file exists, client and server use sockets in the file system."""

DEFAULT_SOCKET_DIRECTORY = "/run"

_ABSTRACT_PATH_SIZE = 108

BACKLOG_PAUSE = 0.01
"""Seconds between attempts to connect while the listener's backlog is full, which cannot be polled for."""
LONGEST_POLL = 86400.0
"""Seconds; poll(2) takes milliseconds as a 32-bit integer."""


class Daemon(TypedDict, total=False):
    """Which daemon a client connects to: keywords that all clients take."""

    instance: str | None
    """Its name; without one COROSYNC_INSTANCE's, or the default instance."""
    socket_directory: str | None
    """Where its sockets lie; without one see ``socket_directory``."""
    server_user: int | str | None
    """Its user, where that is neither root nor the caller; without one COROSYNC_SERVER_USER's."""


class Options(Daemon, total=False):
    """The keywords of every client library's constructor."""

    timeout: float | None
    """Seconds that connecting, and each later call, may take; see ``BlockingLibrary.timeout``."""


def instance_name(explicit: str | None = None) -> str | None:
    """The daemon instance to talk to: as given, else COROSYNC_INSTANCE; None is the default one, which C programs use."""
    return explicit or os.environ.get("COROSYNC_INSTANCE") or None


def socket_directory(explicit: str | None = None) -> str | None:
    """Where file-system sockets lie: as given, else COROSYNC_SOCKET_DIRECTORY, else /run if libqb's marker file asks for them.

    None means that sockets are abstract, which is the rule.
    """
    directory = explicit or os.environ.get("COROSYNC_SOCKET_DIRECTORY")
    if directory:
        return directory
    return DEFAULT_SOCKET_DIRECTORY if os.path.exists(FORCE_MARKER) else None


def server_user(explicit: int | str | None = None) -> int | None:
    """The user whose daemon is accepted beside root's and the caller's own: as given, else COROSYNC_SERVER_USER, a name or a
    number; None for no other user. Raises InvalidParameter for a name that the host does not know.
    """
    if explicit is None and os.getuid() == os.geteuid():  # Whoever starts a set-user-ID program chooses its environment.
        explicit = os.environ.get("COROSYNC_SERVER_USER") or None
    if explicit is None or isinstance(explicit, int):
        return explicit
    if explicit.isdecimal():
        return int(explicit)
    try:
        return pwd.getpwnam(explicit).pw_uid
    except KeyError as error:
        raise InvalidParameter(f"server user {explicit!r} does not exist on this host") from error


def socket_address(service: str, instance: str | None = None, filesystem_directory: str | None = None) -> bytes | str:
    """The address of a service for ``socket.bind`` and ``connect``.

    An abstract name includes its NUL padding to the full length of the structure. Raises ValueError for a name that does not fit.
    """
    name = f"{service}@{instance}" if instance else service
    if not service or "/" in name or "\0" in name:
        raise ValueError(f"not a socket name: {name!r}")
    if filesystem_directory is not None:
        path = os.path.join(filesystem_directory, name)
        if len(os.fsencode(path)) >= _ABSTRACT_PATH_SIZE:
            raise ValueError(f"the socket path {path} is too long")
        return path
    encoded = os.fsencode(name)
    if len(encoded) >= _ABSTRACT_PATH_SIZE - 1:
        raise ValueError(f"the socket name {name} is too long")
    return b"\0" + encoded.ljust(_ABSTRACT_PATH_SIZE - 1, b"\0")


def locate(service: str, daemon: Daemon) -> tuple[bytes | str, int | None]:
    """Return a service's address and the additional user that may listen there. Raises TypeError for an unknown keyword."""
    if unknown := daemon.keys() - Daemon.__annotations__.keys():
        raise TypeError(f"unexpected keyword argument {min(unknown)!r}")
    address = socket_address(service, instance_name(daemon.get("instance")), socket_directory(daemon.get("socket_directory")))
    return address, server_user(daemon.get("server_user"))


class Accepted(NamedTuple):
    """What the server's response grants."""

    max_message_size: int
    prefixes: tuple[str, ...]
    """Paths of the request, the response and the event ring, without what each file has at its end."""
    server_pid: int
    """0 when the server lives in another PID namespace."""
    cookie: int = 0
    """The server's own name for the connection."""
    server_uid: int = 0
    """Whose the server is."""

    @property
    def files_uid(self) -> int:
        """The expected owner of the rings' files: a server of root gives them to its client, any other keeps them."""
        return os.getuid() if self.server_uid == 0 else self.server_uid


Handshake = Generator[socket.socket | None, None, tuple[socket.socket, Accepted]]
"""Yields the socket to wait until it is readable, or None to pause for ``BACKLOG_PAUSE``. Closing it abandons the attempt."""


def connect(
    address: bytes | str, max_message_size: int, timeout: float | None, named_user: int | None = None
) -> tuple[socket.socket, Accepted]:
    """Run ``shake_hands`` to its end. Also raises TimedOut after ``timeout`` seconds (None: as C libraries, without limit)."""
    deadline = time.monotonic() + (float("inf") if timeout is None else timeout)
    with closing(shake_hands(address, max_message_size, named_user)) as steps:
        while True:
            try:
                connection = next(steps)
            except StopIteration as end:
                result: tuple[socket.socket, Accepted] = end.value
                return result
            left = deadline - time.monotonic()
            if left <= 0:
                raise TimedOut("connecting to the daemon")
            poll = select.poll()
            if connection is not None:
                poll.register(connection, select.POLLIN)
            poll.poll(1000 * min(left, BACKLOG_PAUSE if connection is None else LONGEST_POLL))


def shake_hands(address: bytes | str, max_message_size: int, named_user: int | None) -> Handshake:
    """Connect without blocking, and return the non-blocking socket with the server's response.

    ``named_user``: see ``server_user``. Raises SecurityError where somebody else listens, before anything is sent. Otherwise the
    error that a C library would return: LibraryError without a daemon, TryAgain before its first synchronisation, AccessDenied,
    NotSupported, NoSpace, TooBig.
    """
    with no_fork:
        connection = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_CLOEXEC)
        detach_in_child(connection, detach_socket)
    try:
        connection.setblocking(False)
        while True:
            try:
                connection.connect(address)
                break
            except BlockingIOError:
                yield None
        server_uid = _check_listener(connection, named_user)
        # Before the request goes out, so that the kernel adds our credentials to it and the server's to the response.
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_PASSCRED, 1)
        connection.sendall(REQUEST.pack(AUTHENTICATE, REQUEST.size, max(max_message_size, RESPONSE.size)), socket.MSG_NOSIGNAL)
        accepted = (yield from _receive_response(connection))._replace(server_uid=server_uid)
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_PASSCRED, 0)
    except OSError as error:
        connection.close()
        nobody = isinstance(error, (FileNotFoundError, ConnectionError))
        status = Status.LIBRARY if nobody else status_from_errno(error.errno or 0)
        raise error_for(status, f"connecting to the daemon: {error.strerror}") from error
    except BaseException:
        connection.close()
        raise
    return connection, accepted


def listener_of(connection: socket.socket) -> tuple[int, int]:
    """The pid and user id of the process that listens at the other end of a connected socket."""
    pid, uid, _ = CREDENTIALS.unpack(connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, CREDENTIALS.size))
    return pid, uid


def _check_listener(connection: socket.socket, named_user: int | None) -> int:
    """Return the server's owner. Raises SecurityError for one not accepted: anyone can listen on a dead daemon's names."""
    pid, uid = listener_of(connection)
    if uid in (0, os.geteuid(), named_user):
        return uid
    raise SecurityError(
        f"process {pid} of user {uid} is listening on the daemon's socket and is not trusted; trusted users are root, user "
        f"{os.geteuid()} and the one set by server_user or COROSYNC_SERVER_USER"
    )


def _receive_response(connection: socket.socket) -> Generator[socket.socket, None, Accepted]:
    """Read exactly the response: wake-up bytes may follow it at once."""
    received = bytearray()
    server_pid = 0
    while len(received) < RESPONSE.size:
        try:
            data, ancillary, _, _ = connection.recvmsg(RESPONSE.size - len(received), CREDENTIALS_SPACE)
        except BlockingIOError:
            yield connection
            continue
        if not data:
            raise LibraryError("the daemon closed the connection without a reply")
        received += data
        for level, kind, content in ancillary:
            if level == socket.SOL_SOCKET and kind == socket.SCM_CREDENTIALS and len(content) >= CREDENTIALS.size:
                server_pid = CREDENTIALS.unpack_from(content)[0]
    return parse_response(bytes(received), server_pid)


def parse_response(response: bytes, server_pid: int) -> Accepted:
    """Check a connection response and take it apart. Raises the error it carries, LibraryError when it is none."""
    identifier, size, error, transport, max_message_size, cookie, *prefixes = RESPONSE.unpack(response)
    if identifier != AUTHENTICATE or size != RESPONSE.size:
        raise LibraryError(f"the daemon's reply is not a connection response (id {identifier}, size {size})")
    if error:
        number = abs(error)
        raise error_for(status_from_errno(number), f"the daemon refused the connection ({errno.errorcode.get(number, number)})")
    if transport != SHARED_MEMORY_TRANSPORT:
        raise error_for(status_from_errno(errno.ENOTSUP), "the daemon offers no shared memory (system.qb_ipc_type)")
    paths = tuple(os.fsdecode(prefix.split(b"\0", 1)[0]) for prefix in prefixes)
    if not all(path.startswith("/") for path in paths):
        raise LibraryError("the daemon's reply lists no rings")
    return Accepted(max_message_size, paths, server_pid, cookie)


def connection_response(
    error: int, max_message_size: int = 0, cookie: int = 0, prefixes: tuple[bytes, bytes, bytes] = (b"", b"", b"")
) -> bytes:
    """A server's answer: ``error`` 0 with the rings' prefixes, or a negative errno alone."""
    transport = SOCKET_TRANSPORT if error else SHARED_MEMORY_TRANSPORT
    return RESPONSE.pack(AUTHENTICATE, RESPONSE.size, error, transport, max_message_size, cookie, *prefixes)
