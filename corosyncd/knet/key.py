"""The location and length limits of the cluster key. See corosync-keygen(8)."""

from contextlib import suppress
from typing import Final

KEY_FILE: Final = "/etc/corosync/authkey"
SMALLEST_KEY: Final = 128
"""Minimum key length in bytes."""
LARGEST_KEY: Final = 4096


def erase(key: bytes | bytearray) -> None:
    """Overwrite a key that is no longer needed. The daemon holds its keys as bytearrays; bytes cannot be overwritten."""
    if isinstance(key, bytearray):
        key[:] = bytes(len(key))
        with suppress(BufferError):
            key.clear()  # Any later use fails, instead of working with a key of zeros.
