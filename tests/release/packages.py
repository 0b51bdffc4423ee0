"""The software of a booted cluster on Debian 12: its root file system, and the packages that it migrates between."""

from tests.interop.test_package import DEBIAN
from tests.release.cache import CHECKOUT, build, commit, debian, source_files

RELEASE = "bookworm"
EARLIER = "a56503e3"
"""A build of 1.0.0rc1, which has no ``corosyncctl restart``."""
PURE = """
ln -sf /bin/true /usr/bin/dh_strip_nondeterminism  # It only normalises timestamps, and takes a third of the time.
rm -rf dist
COROSYNCD_COMPILE=0 DPKG_DEB_COMPRESSOR_TYPE=none packaging/debian/build
mkdir /root/dist
mv dist/corosyncd_*.deb /root/dist
"""
ARCHIVE = """
apt-get update
mkdir /root/dist
cd /root/dist
apt-get download corosync
dpkg-scanpackages . >Packages
"""
EDITABLE = """
python3 -m venv /opt/corosyncd
/opt/corosyncd/bin/pip install --quiet --editable '.[daemon,knet,compression,fast]'
mv /opt/corosyncd /root/dist
"""


def root_file_system():
    """Return a Debian with the cluster stack, sshd, and the dependencies of our package."""
    libraries = (f"python3-{name}" for name in ("lz4", "rich", "setproctitle", "yaml", "zstandard"))
    return debian(
        "cluster", RELEASE, (*DEBIAN, "corosync-qdevice", "corosync-qnetd", "openssh-server", "iproute2", "nftables", *libraries)
    )


def earlier_package():
    """Return the pure package of EARLIER."""
    (package,) = build("earlier-pure-package", RELEASE, PURE, commit(EARLIER), EARLIER).iterdir()
    return package


def current_package(release=RELEASE):
    """Return the pure package of the working tree."""
    content = {name: (CHECKOUT / name).read_bytes() for name in source_files(":!tests", ":!docs", ":!bench")}
    (package,) = build("pure-package", release, PURE, CHECKOUT, content).iterdir()
    return package


def corosync_archive(release=RELEASE):
    """Return an apt archive with Debian's corosync package."""
    return build("corosync-archive", release, ARCHIVE, CHECKOUT, None)


def virtual_environment():
    """Return the content of /opt/corosyncd, which runs the source in /src."""
    return build("editable", RELEASE, EDITABLE, CHECKOUT, (CHECKOUT / "pyproject.toml").read_text())
