"""Drops capabilities. Source: capabilities(7), capset(2)."""

from __future__ import annotations

import ctypes
import struct
from enum import IntFlag
from typing import Final

from corosyncd.confinement.kernel import call

_HEADER: Final = struct.pack("=Ii", 0x20080522, 0)
"""The header for capget(2) and capset(2): version 3, the calling thread."""
_SETS: Final = struct.Struct("=6I")
"""Effective, permitted and inheritable: the low halves, then the high halves."""


class Capability(IntFlag):
    """The capabilities that at least one daemon process needs."""

    CHOWN = 1 << 0
    DAC_OVERRIDE = 1 << 1
    FOWNER = 1 << 3
    KILL = 1 << 5
    NET_BIND_SERVICE = 1 << 10
    NET_ADMIN = 1 << 12
    IPC_LOCK = 1 << 14
    SYS_BOOT = 1 << 22
    SYS_NICE = 1 << 23


def _sets() -> tuple[int, ...]:
    sets = ctypes.create_string_buffer(_SETS.size)
    call("capget", ctypes.create_string_buffer(_HEADER), sets)
    return _SETS.unpack(sets.raw)


def keep_only(wanted: int) -> None:
    """Drop all capabilities except ``wanted``. Under no_new_privs, not even root regains them on exec. Raises OSError."""
    low = [each & wanted for each in _sets()[:3]]
    call("capset", ctypes.create_string_buffer(_HEADER), _SETS.pack(*low, 0, 0, 0))
