"""The key of an encrypted ring: where it lies, and how long it may be. corosync-keygen(8)."""

from typing import Final

KEY_FILE: Final = "/etc/corosync/authkey"
SMALLEST_KEY: Final = 128
"""Bytes."""
LARGEST_KEY: Final = 4096
