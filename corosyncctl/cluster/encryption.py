"""Compares a file's encryption with that in force. Keys are compared by fingerprints that reveal nothing about them."""

from __future__ import annotations

from coroipc.errors import NotExist
from corosyncd.config.problems import LoadedConfiguration
from corosyncd.knet.crypto import Encryption
from libcmap import Cmap, Map


def fingerprint_in_force() -> int | None:
    """Return the fingerprint of the daemon's key, cipher and hash; None for Corosync or without knet. Raises CorosyncError."""
    with Cmap(Map.STATS) as statistics:
        try:
            value = statistics.get("stats.knet.handle.key_fingerprint")
        except NotExist:
            return None
    return value if isinstance(value, int) else None


def fingerprint_of(loaded: LoadedConfiguration) -> int:
    """Return the fingerprint that a daemon would have with this configuration; 0 without encryption."""
    knet = loaded.settings["knet"]
    return Encryption(knet["cipher"], knet["hash"], loaded.knet_key).fingerprint() if knet else 0
