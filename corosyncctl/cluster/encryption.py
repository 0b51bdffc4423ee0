"""Compares a file's encryption with that in force. Keys are compared by fingerprints that reveal nothing about them."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from coroipc.errors import CorosyncError, NotExist
from corosyncctl.cluster import versions
from corosyncctl.cluster.node_list import setting
from corosyncctl.cluster.snapshot import Hung, time_limit
from corosyncd.config.problems import Outcome
from corosyncd.icmap.values import Value, text_of
from corosyncd.knet.crypto import Encryption
from libcmap import Cmap, Map

UPSTREAM_DEFAULTS: Final = {"crypto_cipher": "aes256", "crypto_hash": "sha256"}
"""What Corosync uses after 3.1, unless it was built with --enable-unencrypted (exec/totemconfig.c)."""
UNSTATED: Final = "Corosync encrypts although its file has no crypto_cipher; corosyncd would not, and could not join"
STATE_IT: Final = (
    "Add 'crypto_cipher: aes256' and, if there is no hash, 'crypto_hash: sha256' to every node's totem section, and reload."
)
_QUERY_SECONDS: Final = 5.0


def encrypts_by_default(written: Mapping[str, Value]) -> bool:
    """Return whether Corosync runs the cluster of a file with these keys, and uses a cipher that the file does not name.

    Its map does not show defaults, so only its statistics tell. The result is False if the daemon cannot be asked.
    """
    if not written or written.keys() & {"totem.crypto_cipher", "totem.secauth"}:
        return False
    try:
        with time_limit(_QUERY_SECONDS), Cmap() as cmap, Cmap(Map.STATS) as statistics:
            is_same_cluster = (setting(cmap, "totem.cluster_name") or "") == (text_of(written.get("totem.cluster_name")) or "")
            if not is_same_cluster or setting(cmap, "totem.crypto_cipher") or setting(cmap, "totem.secauth"):
                return False
            if fingerprint_in_force() is not None or not setting(statistics, "stats.knet.handle.tx_crypt_packets"):
                return False
    except (CorosyncError, Hung):
        return False
    # The counter includes packets that are only signed, which is what a hash alone means up to 3.1.
    return "totem.crypto_hash" not in written or versions.upstream_is_after_3_1()


def fingerprint_in_force() -> int | None:
    """Return the fingerprint of the daemon's key, cipher and hash; None for Corosync or without knet. Raises CorosyncError."""
    with Cmap(Map.STATS) as statistics:
        try:
            value = statistics.get("stats.knet.handle.key_fingerprint")
        except NotExist:
            return None
    return value if isinstance(value, int) else None


def fingerprint_of(loaded: Outcome) -> int:
    """Return the fingerprint that a daemon would have with this configuration; 0 without encryption."""
    knet = loaded.settings["knet"]
    return Encryption(knet["cipher"], knet["hash"], loaded.knet_key).fingerprint() if knet else 0
