"""The software of a Proxmox VE host: Debian, and a ready-made package with pmxcfs."""

import os
from pathlib import Path

from corosynclab import LabError
from tests.release.cache import debian

RELEASE = "trixie"
"""The base of Proxmox VE 9."""
VARIABLE = "PVE_CLUSTER"
PACKAGES = (
    *("systemd-sysv", "dbus", "procps", "iproute2", "openssh-server", "fuse3", "libfuse2t64", "libglib2.0-0t64", "librrd8t64"),
    *("libsqlite3-0", "corosync", "corosync-qdevice", "corosync-qnetd", "libnss3-tools", "libatomic1"),
    *(f"python3-{name}" for name in ("cryptography", "lz4", "rich", "setproctitle", "uvloop", "yaml", "zstandard")),
)


def root_file_system():
    return debian("proxmox", RELEASE, PACKAGES)


def pve_cluster_package():
    """Return the path of the package with pmxcfs and its unit. Raises LabError unless VARIABLE names a file."""
    given = os.environ.get(VARIABLE, "")
    if not Path(given).is_file():
        raise LabError(f"{VARIABLE}: expected the path of a pve-cluster 9 package (.deb) for Debian 13, got {given!r}")
    return Path(given).resolve()
