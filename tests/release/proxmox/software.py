"""The software of a Proxmox VE host: Debian, and a package with pmxcfs that is built from a checkout of proxmox/pve-cluster."""

import os
from pathlib import Path

from corosynclab import LabError
from tests.release.cache import build, debian
from tests.release.steps import VARIABLES

RELEASE = "trixie"
"""The base of Proxmox VE 9."""
VARIABLE = "PVE_CLUSTER"
PACKAGES = (
    *("systemd-sysv", "dbus", "procps", "iproute2", "openssh-server", "fuse3", "libfuse2t64", "libglib2.0-0t64", "librrd8t64"),
    *("libsqlite3-0", "corosync", "corosync-qdevice", "corosync-qnetd", "libnss3-tools", "libatomic1"),
    *(f"python3-{name}" for name in ("cryptography", "lz4", "rich", "setproctitle", "uvloop", "yaml", "zstandard")),
)
BUILD = """
apt-get update
apt-get install --yes pkgconf libglib2.0-dev libfuse-dev librrd-dev libsqlite3-dev libqb-dev \\
    libcpg-dev libcmap-dev libquorum-dev libcorosync-common-dev
make -C src/pmxcfs clean
make -C src/pmxcfs -j2 pmxcfs
install -D src/pmxcfs/pmxcfs /root/package/usr/bin/pmxcfs
install -D -m 644 debian/pve-cluster.service /root/package/usr/lib/systemd/system/pve-cluster.service
mkdir /root/package/DEBIAN /root/dist
cat >/root/package/DEBIAN/control <<END
Package: pve-cluster
Version: $(dpkg-parsechangelog --show-field Version)
Architecture: $(dpkg --print-architecture)
Maintainer: nobody <nobody@maintainers.invalid>
Depends: $(grep --only-matching --max-count=1 'corosync (>= [^)]*)' debian/control)
Description: pmxcfs and its unit
END
dpkg-deb --build /root/package /root/dist/pve-cluster.deb
"""
"""The package keeps the original's dependency on corosync, so apt would remove it if a migration broke that."""


def root_file_system():
    return debian("proxmox", RELEASE, PACKAGES)


def pve_cluster_package():
    """Return a package with pmxcfs and its unit. Raises LabError unless VARIABLE names a checkout."""
    given = os.environ.get(VARIABLE, "")
    checkout = Path(given).resolve()
    if not given or not (checkout / "src/pmxcfs/pmxcfs.c").is_file():
        raise LabError(f"{VARIABLE}: expected {VARIABLES[VARIABLE]}, got {given!r}")
    patterns = ("src/pmxcfs/*.[ch]", "src/pmxcfs/Makefile", "debian/changelog", "debian/control", "debian/pve-cluster.service")
    sources = [file.read_bytes() for pattern in patterns for file in sorted(checkout.glob(pattern))]
    return build("pve-cluster", RELEASE, BUILD, checkout, sources) / "pve-cluster.deb"
