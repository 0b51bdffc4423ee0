"""Connection setup: socket names, authentication of the server, and the connection request and response.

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
"""The connection request (24 bytes): id, size and the requested max_msg_size."""

RESPONSE = Struct("<i4xi4xi4xiIQ4096s4096s4096s")
"""The connection response (always 12,328 bytes): id, size, error (0 or a negative errno), transport, max_msg_size, cookie, and
the path prefixes of the request, response and event ring buffers.
"""

CREDENTIALS = Struct("=iII")
"""struct ucred: pid, uid and gid. SCM_CREDENTIALS has the sender's real ids, SO_PEERCRED the listener's effective ones."""

CREDENTIALS_SPACE = socket.CMSG_SPACE(CREDENTIALS.size)

SOCKET_TRANSPORT = 0
SHARED_MEMORY_TRANSPORT = 1

LARGE_MESSAGES = 1 << 20
"""The maximum message size, in bytes, that all of Corosync's libraries request."""
SMALL_MESSAGES = 64 << 10
"""A maximum message size that suffices for all services but cpg. Smaller ring buffers make connecting much faster."""

FORCE_MARKER = "/etc/libqb/force-filesystem-sockets"
"""If this file exists, clients and servers use file-system sockets instead of abstract ones."""

DEFAULT_SOCKET_DIRECTORY = "/run"
DEBIAN_SOCKET_DIRECTORY = "/tmp"
"""The directory that Debian and its derivatives compile into libqb instead."""

_TOO_MANY = (
    "this user has reached system.user_connection_limit, or the daemon has run out of file descriptors; its log says which. "
    "Close some connections, or raise the limit"
)

_ABSTRACT_PATH_SIZE = 108

BACKLOG_PAUSE = 0.01
"""Seconds between connection attempts while the listener's backlog is full; poll(2) cannot wait for that to change."""
LONGEST_POLL = 86400.0
"""The longest single wait, in seconds. poll(2) takes milliseconds as a 32-bit integer."""


class Daemon(TypedDict, total=False):
    """The keyword arguments that select a daemon. All clients accept them."""

    instance: str | None
    """The instance name. Default: COROSYNC_INSTANCE, or the unnamed instance."""
    socket_directory: str | None
    """The directory of file-system sockets. See the function ``socket_directory`` for the default."""
    server_user: int | str | None
    """The daemon's user, if neither root nor the caller. Default: COROSYNC_SERVER_USER."""


class Options(Daemon, total=False):
    """The keyword arguments common to all client libraries, for annotating functions that forward them."""

    timeout: float | None
    """Seconds that connecting, and each later call, may take; see ``BlockingLibrary.timeout``."""


def instance_name(explicit: str | None = None) -> str | None:
    """Return ``explicit`` or COROSYNC_INSTANCE. None is the unnamed instance, which C clients use."""
    return explicit or os.environ.get("COROSYNC_INSTANCE") or None


def socket_directory(explicit: str | None = None) -> str | None:
    """Return the directory of file-system sockets, or None for abstract sockets, which are the default.

    The order of precedence is ``explicit``, COROSYNC_SOCKET_DIRECTORY, and /run if libqb's marker file exists.
    """
    directory = explicit or os.environ.get("COROSYNC_SOCKET_DIRECTORY")
    if directory:
        return directory
    return DEFAULT_SOCKET_DIRECTORY if os.path.exists(FORCE_MARKER) else None


def server_user(explicit: int | str | None = None) -> int | None:
    """Return the uid that may run the daemon besides root and the caller, or None.

    It comes from ``explicit`` or COROSYNC_SERVER_USER, as a name or a number. Raises InvalidParameter for an unknown name.
    """
    if explicit is None and os.getuid() == os.geteuid():  # A set-user-ID program cannot trust its environment.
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
    """Return a service's socket address, for ``bind`` and ``connect``.

    Abstract names are padded with NULs to the full length of ``sun_path``. Raises ValueError for an invalid or overlong name.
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


def debian_address(address: bytes | str) -> str | None:
    """Return the path at which Debian's libqb expects a socket of the default directory; None for any other address."""
    if isinstance(address, str) and os.path.dirname(address) == DEFAULT_SOCKET_DIRECTORY and "@" not in address:
        return os.path.join(DEBIAN_SOCKET_DIRECTORY, os.path.basename(address))
    return None


def locate(service: str, daemon: Daemon) -> tuple[bytes | str, int | None]:
    """Return a service's address and the additional user that may listen there. Raises TypeError for an unknown keyword."""
    if unknown := daemon.keys() - Daemon.__annotations__.keys():
        raise TypeError(f"unexpected keyword argument {min(unknown)!r}")
    address = socket_address(service, instance_name(daemon.get("instance")), socket_directory(daemon.get("socket_directory")))
    if (other := debian_address(address)) and not os.path.exists(address) and os.path.exists(other):
        address = other  # Debian's Corosync listens only there.
    return address, server_user(daemon.get("server_user"))


class Accepted(NamedTuple):
    """The parameters of an accepted connection."""

    max_message_size: int
    prefixes: tuple[str, ...]
    """Path prefixes of the request, response and event ring buffers, without ``-data`` or ``-header``."""
    server_pid: int
    """0 if the server is in another PID namespace."""
    cookie: int = 0
    """The server's identifier for the connection."""
    server_uid: int = 0
    """The user that runs the server."""

    @property
    def files_uid(self) -> int:
        """The expected owner of the ring buffer files: the client if the server runs as root, and otherwise the server's user."""
        return os.getuid() if self.server_uid == 0 else self.server_uid


Handshake = Generator[socket.socket | None, None, tuple[socket.socket, Accepted]]
"""A handshake in progress, as a generator. Closing it abandons the attempt.

It yields the socket when it must wait for input, or None when it must pause for ``BACKLOG_PAUSE``.
"""


def connect(
    address: bytes | str, max_message_size: int, timeout: float | None, named_user: int | None = None
) -> tuple[socket.socket, Accepted]:
    """Run ``shake_hands`` to completion. Raises TimedOut after ``timeout`` seconds; None waits indefinitely, as C clients do."""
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

    ``named_user`` is the result of ``server_user``. Raises SecurityError, before sending anything, if an untrusted user is
    listening. Other errors match the C libraries': LibraryError (no daemon), TryAgain (before the first synchronisation),
    AccessDenied, NotSupported, NoSpace, TooBig.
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
        # Set this before sending, so that the kernel attaches credentials to both the request and the response.
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_PASSCRED, 1)
        connection.sendall(REQUEST.pack(AUTHENTICATE, REQUEST.size, max(max_message_size, RESPONSE.size)), socket.MSG_NOSIGNAL)
        accepted = (yield from _receive_response(connection))._replace(server_uid=server_uid)
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_PASSCRED, 0)
    except OSError as error:
        connection.close()
        if isinstance(error, (FileNotFoundError, ConnectionRefusedError)):
            raise _nobody_listens(address) from error
        status = Status.LIBRARY if isinstance(error, ConnectionError) else status_from_errno(error.errno or 0)
        raise error_for(status, f"connecting to the daemon: {error.strerror}") from error
    except BaseException:
        connection.close()
        raise
    return connection, accepted


def _nobody_listens(address: bytes | str) -> LibraryError:
    name = os.fsdecode(address).strip("\0")
    instance = os.path.basename(name).partition("@")[2]
    which = f"the instance {instance!r}" if instance else "the unnamed instance"
    return LibraryError(
        f"connecting to the daemon: nothing listens on the socket {name!r}",
        f"check that corosyncd is running as {which}, or choose another with COROSYNC_INSTANCE or instance=",
    )


def listener_of(connection: socket.socket) -> tuple[int, int]:
    """Return the pid and uid of the process that listens at the other end of a connected socket."""
    pid, uid, _ = CREDENTIALS.unpack(connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, CREDENTIALS.size))
    return pid, uid


def _check_listener(connection: socket.socket, named_user: int | None) -> int:
    """Return the server's uid, or raise SecurityError if it is untrusted. Any user can bind a stopped daemon's socket name."""
    pid, uid = listener_of(connection)
    if uid in (0, os.geteuid(), named_user):
        return uid
    raise SecurityError(
        f"process {pid} of user {uid} is listening on the daemon's socket and is not trusted; trusted users are root, user "
        f"{os.geteuid()} and the one set by server_user or COROSYNC_SERVER_USER"
    )


def _receive_response(connection: socket.socket) -> Generator[socket.socket, None, Accepted]:
    """Read the response and nothing more, since wake-up bytes may follow immediately."""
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
    """Parse a connection response. Raises the error that it reports, or LibraryError if it is malformed."""
    identifier, size, error, transport, max_message_size, cookie, *prefixes = RESPONSE.unpack(response)
    if identifier != AUTHENTICATE or size != RESPONSE.size:
        raise LibraryError(f"the daemon's reply is not a connection response (id {identifier}, size {size})")
    if error:
        number = abs(error)
        refusal = f"the daemon refused the connection ({errno.errorcode.get(number, number)})"
        raise LibraryError(refusal, _TOO_MANY) if number == errno.EMFILE else error_for(status_from_errno(number), refusal)
    if transport != SHARED_MEMORY_TRANSPORT:
        raise error_for(status_from_errno(errno.ENOTSUP), "the daemon offers no shared memory (system.qb_ipc_type)")
    paths = tuple(os.fsdecode(prefix.split(b"\0", 1)[0]) for prefix in prefixes)
    if not all(path.startswith("/") for path in paths):
        raise LibraryError("the daemon's reply lists no rings")
    return Accepted(max_message_size, paths, server_pid, cookie)


def connection_response(
    error: int, max_message_size: int = 0, cookie: int = 0, prefixes: tuple[bytes, bytes, bytes] = (b"", b"", b"")
) -> bytes:
    """Encode a connection response: ``error`` is 0 with the ring buffers' prefixes, or a negative errno without them."""
    transport = SOCKET_TRANSPORT if error else SHARED_MEMORY_TRANSPORT
    return RESPONSE.pack(AUTHENTICATE, RESPONSE.size, error, transport, max_message_size, cookie, *prefixes)
