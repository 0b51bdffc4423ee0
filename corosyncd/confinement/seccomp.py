"""Compiles a list of permitted system calls to a filter, and installs it. Source: seccomp(2)."""

from __future__ import annotations

import ctypes
import errno
import os
import struct
from collections.abc import Iterable
from typing import Final, NamedTuple

from corosyncd.confinement.kernel import call
from corosyncd.confinement.syscall_numbers import ARCHITECTURES, NUMBERS

_LOAD, _AND, _JUMP_IF_EQUAL, _JUMP_IF_AT_LEAST, _RETURN = 0x20, 0x54, 0x15, 0x35, 0x06
_NUMBER, _ARCHITECTURE, _ARGUMENTS = 0, 4, 16
"""Offsets in struct seccomp_data. Both architectures are little-endian, so an argument's low half comes first."""
_ALLOW: Final = 0x7FFF0000
_FAIL: Final = 0x00050000
_FIRST_RECENT_CALL: Final = 424
"""Denied calls from this number up fail with ENOSYS, so that libraries fall back to older ones (clone3 to clone)."""
_SET_MODE_FILTER: Final = 1
_FLAG_SPEC_ALLOW: Final = 4
"""Keeps speculative store bypass enabled. Kernels before 5.16 would otherwise disable it, which slows the process down."""
_INSTRUCTION: Final = struct.Struct("=HBBI")


class Condition(NamedTuple):
    """Holds if the low 32 bits of an argument, after masking, equal one of the values."""

    argument: int
    values: tuple[int, ...]
    mask: int = 0xFFFFFFFF


Rule = tuple[str, tuple[Condition, ...]]
"""A call is permitted if all conditions of one of its rules hold."""


def _architecture() -> tuple[int, int]:
    machine = os.uname().machine if ctypes.sizeof(ctypes.c_void_p) == 8 else "32-bit systems"
    if machine not in ARCHITECTURES:
        raise OSError(errno.ENOTSUP, f"no filter for {machine}")
    return ARCHITECTURES[machine]


def assemble(rules: Iterable[Rule]) -> bytes:
    """Return the BPF code that allows the calls matched by ``rules``. Raises OSError."""
    column, _ = _architecture()
    program = []
    for name, conditions in rules:
        if (number := NUMBERS[name][column]) is not None:
            block = _block(conditions)
            program += [_statement(_JUMP_IF_EQUAL, number, 0, len(block)), *block]
    return b"".join(program)


def install(rules: Iterable[Rule], assembled: bytes = b"") -> None:
    """Install a filter under which all calls fail that neither ``assembled`` nor ``rules`` allow.

    Needs no_new_privs. Raises OSError.
    """
    column, audit_architecture = _architecture()
    program = [_statement(_LOAD, _ARCHITECTURE), _statement(_JUMP_IF_EQUAL, audit_architecture, 1)]
    program += [_statement(_RETURN, _FAIL | errno.ENOSYS), _statement(_LOAD, _NUMBER), assembled, assemble(rules)]
    program += [_statement(_JUMP_IF_AT_LEAST, _FIRST_RECENT_CALL, 1)]
    program += [_statement(_RETURN, _FAIL | errno.EPERM), _statement(_RETURN, _FAIL | errno.ENOSYS)]
    code = b"".join(program)
    buffer = ctypes.create_string_buffer(code)
    header = struct.pack("HP", len(code) // _INSTRUCTION.size, ctypes.addressof(buffer))
    call("syscall", NUMBERS["seccomp"][column], _SET_MODE_FILTER, _FLAG_SPEC_ALLOW, header)


def _block(conditions: tuple[Condition, ...]) -> list[bytes]:
    """Return BPF code that allows the call if the conditions hold, and otherwise reloads the call number for the next rule."""
    rest = [_statement(_RETURN, _ALLOW)]
    for argument, values, mask in reversed(conditions):
        tests = [
            _statement(_JUMP_IF_EQUAL, value, following, 0 if following else len(rest))
            for following, value in reversed(list(enumerate(values)))
        ]
        rest = [_statement(_LOAD, _ARGUMENTS + 8 * argument), _statement(_AND, mask), *tests, *rest]
    return [*rest, _statement(_LOAD, _NUMBER)] if conditions else rest


def _statement(code: int, value: int, skip_if_true: int = 0, skip_if_false: int = 0) -> bytes:
    return _INSTRUCTION.pack(code, skip_if_true, skip_if_false, value)
