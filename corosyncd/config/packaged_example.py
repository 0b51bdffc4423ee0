"""Recognises the example corosync.conf that the corosync package of Debian and its derivatives installs.

Installing Pacemaker brings that package, so the example can appear beside a node's corosync.yaml at any time.
"""

from __future__ import annotations

import os
import re
from functools import lru_cache
from pathlib import Path
from typing import Final

from corosyncd.environment import for_tools

KNOWN_DIGESTS: Final = frozenset({"887ff038dcd6ad88b4c6b9dd772bf4d2"})
"""The MD5 of the example of Debian 12 and 13, for hosts whose dpkg has no record of it, such as a container."""
MARKER: Final = "configured"
"""An empty file in the state directory. Its presence means that the daemon has run on a real configuration."""
_LARGEST_BYTES: Final = 1 << 16
_QUERY: Final = ("dpkg-query", "--show", "--showformat=${Conffiles}", "corosync")
_QUERY_SECONDS: Final = 5.0
_ADDRESS: Final = re.compile(rb"^[ \t]*ring\d_addr[ \t]*:[ \t]*(\S+)", re.MULTILINE)


def is_packaged_example(path: str) -> bool:
    """Return whether a file is byte for byte the one that the package installed.

    It must also list a single node on the loopback address, since a site's own package may ship a real configuration.
    """
    if not os.path.isfile(path):
        return False
    try:
        with open(path, "rb") as file:
            data = file.read(_LARGEST_BYTES)
    except OSError:
        return False
    if _ADDRESS.findall(data) != [b"127.0.0.1"]:
        return False
    import hashlib  # Imported late, like subprocess: most commands that import this module never get here.

    digest = hashlib.md5(data, usedforsecurity=False).hexdigest()
    return digest in KNOWN_DIGESTS or _is_recorded(path, digest)


def traces_of_cluster(state_directory: str, node_id: int = 1) -> list[str]:
    """Return the files which show that this host has run on another configuration than the example, whose node has this id.

    Corosync leaves no marker, but its ring id file gives away a node id that is not the example's.
    """
    files = (file for name in (MARKER, "ringid_*") for file in Path(state_directory).glob(name))
    return sorted(str(file) for file in files if file.name != f"ringid_{node_id}")


@lru_cache
def _is_recorded(path: str, digest: str) -> bool:
    """Return whether dpkg has this MD5 for the package's version of a file. The cache spares reloads the query."""
    import subprocess

    try:
        done = subprocess.run(_QUERY, capture_output=True, timeout=_QUERY_SECONDS, check=False, env=for_tools())
    except (OSError, subprocess.SubprocessError):
        return False
    return digest in re.findall(rf"^ {re.escape(path)} (\w+)", os.fsdecode(done.stdout), re.MULTILINE)
