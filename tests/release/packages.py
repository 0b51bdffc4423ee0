"""The software of booted machines: a cluster's root file system, and the packages that they migrate between."""

from tests.interop.packaged import DEBIAN
from tests.release.cache import CHECKOUT, build, commit, debian, source_files

RELEASE = "bookworm"
EARLIER = "5be302e9"
"""The previous release, 1.0.0, whose package conflicts with Corosync's."""
INTRUSIVE = "953650fe"
"""1.1.0, whose package deletes Debian's record of the unit, and makes a running Corosync's executable look deleted."""
SINGLE = ("a56503e3", "15c73cd8")
"""Builds of 1.0.0rc1 and 1.0.0rc4, whose one package is tied to a minor version of Python."""
_EARLIER_TIME, _CURRENT_TIME = 1_780_000_000, 1_790_000_000
"""Fixed build times, so that the order of the versions does not depend on the order in which the cache was filled."""
PURE = """
ln -sf /bin/true /usr/bin/dh_strip_nondeterminism  # It only normalises timestamps, and takes a third of the time.
rm -rf dist
COROSYNCD_COMPILE=0 DPKG_DEB_COMPRESSOR_TYPE=none packaging/debian/build
mkdir /root/dist
mv dist/corosyncd_*.deb /root/dist
"""
COMPILED = f"""
apt-get update
apt-get build-dep --yes ./packaging
rm -rf dist
SOURCE_DATE_EPOCH={_CURRENT_TIME} packaging/debian/build
cp -r dist /root
cd /root/dist
lintian --allow-root --fail-on none *.dsc *.deb >lintian.txt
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


def root_file_system(name="cluster", services=(), release=RELEASE):
    """Return a Debian with the cluster stack, sshd, the dependencies of our package, and the packages in ``services``."""
    libraries = (f"python3-{name}" for name in ("cryptography", "lz4", "rich", "setproctitle", "uvloop", "yaml", "zstandard"))
    tools = ("corosync-qdevice", "corosync-qnetd", "openssh-server", "iproute2", "nftables")
    return debian(name, release, (*DEBIAN, *tools, *libraries, *services))


def earlier_package(name=EARLIER):
    """Return the pure package of a commit."""
    (package,) = build(
        f"pure-package-{name}", RELEASE, f"export SOURCE_DATE_EPOCH={_EARLIER_TIME}{PURE}", commit(name), name
    ).iterdir()
    return package


def current_package(release=RELEASE):
    """Return the pure package of the working tree."""
    (package,) = build("pure-package", release, PURE, CHECKOUT, _product()).iterdir()
    return package


def portable_tool():
    """Return the working tree's corosyncctl as the single file that ``make deb`` provides."""
    script = "mkdir /root/dist; packaging/portable /root/dist/corosyncctl"
    return build("portable", RELEASE, script, CHECKOUT, _product()) / "corosyncctl"


def current_dist(release):
    """Return the output of ``make deb`` for the working tree, with lintian's report."""
    return build("package", release, COMPILED, CHECKOUT, _product())


def _product():
    return {name: (CHECKOUT / name).read_bytes() for name in source_files(":!tests", ":!docs", ":!bench")}


def corosync_archive(release=RELEASE):
    """Return an apt archive with Debian's corosync package."""
    return build("corosync-archive", release, ARCHIVE, CHECKOUT, None)


def virtual_environment():
    """Return the content of /opt/corosyncd, which runs the source in /src."""
    return build("editable", RELEASE, EDITABLE, CHECKOUT, (CHECKOUT / "pyproject.toml").read_text())
