"""Finds out whether FIPS mode and SELinux apply to this host."""

from __future__ import annotations

import _hashlib
from pathlib import Path
from typing import Final

FIPS_FLAG: Final = Path("/proc/sys/crypto/fips_enabled")
SELINUX_FLAG: Final = Path("/sys/fs/selinux/enforce")


def in_fips_mode() -> bool:
    """Return whether the kernel or the system's OpenSSL is in FIPS mode."""
    return bool(_flag(FIPS_FLAG) or _hashlib.get_fips_mode())


def library_obeys_fips() -> bool | None:
    """Return whether the daemon's crypto library refuses HMAC-MD5, as FIPS mode requires. None if it is not installed here."""
    try:
        from cryptography.exceptions import InternalError, UnsupportedAlgorithm
        from cryptography.hazmat.primitives import hashes, hmac
    except ImportError:
        return None
    try:
        hmac.HMAC(bytes(32), hashes.MD5()).finalize()
    except (UnsupportedAlgorithm, InternalError, ValueError):
        return True
    return False


def selinux_enforces() -> bool | None:
    """Return whether SELinux is enforcing rather than permissive. None if it is disabled."""
    return _flag(SELINUX_FLAG)


def _flag(file: Path) -> bool | None:
    try:
        return file.read_text().strip() == "1"
    except OSError:
        return None
