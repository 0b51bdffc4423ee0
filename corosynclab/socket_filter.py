"""Blocks a process's incoming UDP traffic by source address, without a firewall or privileges.

The lab duplicates the process's sockets (pidfd_getfd(2)) and attaches a classic BPF program to them (socket(7),
SO_ATTACH_FILTER). A process may do both to its own children.
"""

from __future__ import annotations

import ctypes
import errno
import os
import socket
import stat
import struct
from collections.abc import Collection, Iterator
from contextlib import closing
from typing import Final

from coroipc.syscalls import pidfd_open
from corosynclab.waiting import LabError

_PIDFD_GETFD: Final = 438
_SO_ATTACH_FILTER, _SO_DETACH_FILTER = 26, 27
_LOAD_WORD, _JUMP_IF_EQUAL, _RETURN = 0x20, 0x15, 0x06
_SOURCE_ADDRESS: Final = 0xFFF00000 + 12
"""SKF_NET_OFF plus the offset of the source address in an IPv4 header."""
_INSTRUCTION: Final = struct.Struct("=HBBI")
_PROGRAM: Final = struct.Struct("@HP")
_LIBC: Final = ctypes.CDLL(None, use_errno=True)


def drop_from(pid: int, addresses: Collection[str]) -> int:
    """Make a process's UDP sockets drop datagrams from exactly these IPv4 addresses. Return the number of sockets.

    The filter applies to the sockets that are open now, until the next call. Raises LabError if the kernel denies access.
    """
    count = 0
    for sock in _udp_sockets(pid):
        with closing(sock):
            count += 1
            if addresses:
                code = _program(addresses)
                buffer = ctypes.create_string_buffer(code, len(code))
                program = _PROGRAM.pack(len(code) // _INSTRUCTION.size, ctypes.addressof(buffer))
                sock.setsockopt(socket.SOL_SOCKET, _SO_ATTACH_FILTER, program)
            else:
                try:
                    sock.setsockopt(socket.SOL_SOCKET, _SO_DETACH_FILTER, 0)
                except FileNotFoundError:
                    pass  # No filter was attached.
    return count


def _program(addresses: Collection[str]) -> bytes:
    """Return a BPF program that drops packets from these addresses and accepts all others."""
    instructions = [(_LOAD_WORD, 0, 0, _SOURCE_ADDRESS)]
    for address in addresses:
        number = int.from_bytes(socket.inet_aton(address), "big")
        instructions += [(_JUMP_IF_EQUAL, 0, 1, number), (_RETURN, 0, 0, 0)]
    instructions.append((_RETURN, 0, 0, 0xFFFFFFFF))
    return b"".join(_INSTRUCTION.pack(*instruction) for instruction in instructions)


def _udp_sockets(pid: int) -> Iterator[socket.socket]:
    """Yield duplicates of a process's UDP sockets. The caller must close them."""
    process = pidfd_open(pid)
    try:
        for name in os.listdir(f"/proc/{pid}/fd"):
            try:
                if not os.readlink(f"/proc/{pid}/fd/{name}").startswith("socket:"):
                    continue
            except FileNotFoundError:
                continue  # The descriptor was closed after it was listed.
            descriptor = _LIBC.syscall(_PIDFD_GETFD, process, int(name), 0)
            if descriptor < 0 and ctypes.get_errno() == errno.EBADF:
                continue  # It was closed just now.
            if descriptor < 0:
                reason = os.strerror(ctypes.get_errno())
                raise LabError(
                    f"partitioning a node on loopback needs access to its sockets (pidfd_getfd: {reason}), "
                    "which some containers forbid; use network namespaces instead"
                )
            if not stat.S_ISSOCK(os.fstat(descriptor).st_mode):  # Its number has been reused.
                os.close(descriptor)
                continue
            sock = socket.socket(fileno=descriptor)
            if sock.family == socket.AF_INET and sock.type == socket.SOCK_DGRAM:
                yield sock
            else:
                sock.close()
    finally:
        os.close(process)
