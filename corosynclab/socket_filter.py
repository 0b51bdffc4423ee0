"""Cut a process off from addresses, without a firewall and without rights: the kernel filters what its UDP sockets receive.

The lab takes a duplicate of the process's sockets (pidfd_getfd(2)) and attaches a classic BPF program to them (socket(7),
SO_ATTACH_FILTER). Both are permitted for one's own child processes.
"""

from __future__ import annotations

import ctypes
import os
import socket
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
"""SKF_NET_OFF and the source's place in an IPv4 header."""
_INSTRUCTION: Final = struct.Struct("=HBBI")
_PROGRAM: Final = struct.Struct("@HP")
_LIBC: Final = ctypes.CDLL(None, use_errno=True)


def drop_from(pid: int, addresses: Collection[str]) -> int:
    """Let a process receive no datagram from these IPv4 addresses, and all from others; returns how many sockets it has.

    It holds for the sockets that are open now, until the next call. Raises LabError where the kernel refuses.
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
                    pass  # It had none.
    return count


def _program(addresses: Collection[str]) -> bytes:
    """Load the source; for each address, drop if it is that; accept."""
    instructions = [(_LOAD_WORD, 0, 0, _SOURCE_ADDRESS)]
    for address in addresses:
        number = int.from_bytes(socket.inet_aton(address), "big")
        instructions += [(_JUMP_IF_EQUAL, 0, 1, number), (_RETURN, 0, 0, 0)]
    instructions.append((_RETURN, 0, 0, 0xFFFFFFFF))
    return b"".join(_INSTRUCTION.pack(*instruction) for instruction in instructions)


def _udp_sockets(pid: int) -> Iterator[socket.socket]:
    """Duplicates of a process's UDP sockets; the caller closes them."""
    process = pidfd_open(pid)
    try:
        for name in os.listdir(f"/proc/{pid}/fd"):
            try:
                if not os.readlink(f"/proc/{pid}/fd/{name}").startswith("socket:"):
                    continue
            except FileNotFoundError:
                continue  # Closed since it was listed.
            descriptor = _LIBC.syscall(_PIDFD_GETFD, process, int(name), 0)
            if descriptor < 0:
                reason = os.strerror(ctypes.get_errno())
                raise LabError(
                    f"a node on loopback can be cut off only where its sockets can be reached (pidfd_getfd: {reason}), "
                    "which some containers forbid; use network namespaces instead"
                )
            sock = socket.socket(fileno=descriptor)
            if sock.family == socket.AF_INET and sock.type == socket.SOCK_DGRAM:
                yield sock
            else:
                sock.close()
    finally:
        os.close(process)
