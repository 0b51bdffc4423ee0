"""Restricts file access to listed paths. Source: landlock(7).

A restricted process also cannot trace any other process, or open its memory or descriptors in /proc.
"""

from __future__ import annotations

import errno
import os
import stat
import struct
from collections.abc import Iterable
from typing import Final

from corosyncd.confinement.kernel import call

_CREATE_RULESET, _ADD_RULE, _RESTRICT_SELF = 444, 445, 446
_QUERY_VERSION: Final = 1
_PATH_BENEATH: Final = 1

_WRITE_FILE, _READ_FILE, _READ_DIR, _REMOVE_DIR, _REMOVE_FILE = (1 << bit for bit in range(1, 6))
_MAKE_DIR, _MAKE_REG, _TRUNCATE = 1 << 7, 1 << 8, 1 << 14
_OF_FILES: Final = _WRITE_FILE | _READ_FILE | _TRUNCATE
_RIGHTS_BY_VERSION: Final = {1: 13, 2: 14, 3: 15}
"""The number of file system rights in each ABI version. Later rights concern ioctl(2), which seccomp handles."""
_SCOPES_SINCE: Final = 6
_SCOPES: Final = 0b11
"""Denies signals to other processes, and connections to their abstract sockets."""

READ: Final = _READ_FILE | _READ_DIR
WRITE: Final = _WRITE_FILE | _TRUNCATE
MANAGE: Final = READ | WRITE | _MAKE_DIR | _MAKE_REG | _REMOVE_DIR | _REMOVE_FILE
"""All file operations except executing files and creating devices, links, pipes or sockets."""


def restrict(rules: Iterable[tuple[str, int]]) -> None:
    """Deny everything except these rights on and beneath these paths. Needs no_new_privs. Raises OSError.

    A rule applies to the file that its path names at the time of the call. Rules for missing paths are skipped.
    """
    version = call("syscall", _CREATE_RULESET, None, 0, _QUERY_VERSION)
    handled = (1 << _RIGHTS_BY_VERSION[min(version, max(_RIGHTS_BY_VERSION))]) - 1
    attributes = struct.pack("=QQQ", handled, 0, _SCOPES if version >= _SCOPES_SINCE else 0)
    ruleset = call("syscall", _CREATE_RULESET, attributes, len(attributes), 0)
    try:
        for path, rights in rules:
            _allow(ruleset, path, rights & handled)
        call("syscall", _RESTRICT_SELF, ruleset, 0)
    finally:
        os.close(ruleset)


def _allow(ruleset: int, path: str, rights: int) -> None:
    try:
        descriptor = os.open(path, os.O_PATH | os.O_CLOEXEC)
    except (OSError, ValueError):
        return
    try:
        if not stat.S_ISDIR(os.fstat(descriptor).st_mode):
            rights &= _OF_FILES
        elif not rights & _READ_DIR:
            return  # The rule was meant for a file but the path is a directory. Do not grant write access to the whole tree.
        call("syscall", _ADD_RULE, ruleset, _PATH_BENEATH, struct.pack("=Qi", rights, descriptor), 0)
    except OSError as error:
        if error.errno != errno.EBADFD:  # EBADFD means that the path is a pipe, such as /dev/stdout, which needs no rule.
            raise
    finally:
        os.close(descriptor)
