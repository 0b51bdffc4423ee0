"""The software of booted machines: a cluster's root file system, and the packages that they migrate between."""

import shlex

from tests.release.cache import CHECKOUT, OLDEST_COMMIT, build, debian, oldest_release, shell, source_files
from tests.support.packaged import DEBIAN

RELEASE = "bookworm"
PRODUCT = (":!tests", ":!docs", ":!bench", ":!devtools")
"""The pathspecs of the files whose change rebuilds a package."""
PURE = """
ln -sf /bin/true /usr/bin/dh_strip_nondeterminism  # It only normalises timestamps, and takes a third of the time.
rm -rf dist
COROSYNCD_COMPILE=0 DPKG_DEB_COMPRESSOR_TYPE=none packaging/debian/build
mkdir /root/dist
mv dist/corosyncd_*.deb /root/dist
"""
COMPILED = """
apt-get update
apt-get build-dep --yes ./packaging
rm -rf dist
packaging/debian/build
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
/opt/corosyncd/bin/pip install --quiet --editable '.[daemon,compression]'
mv /opt/corosyncd /root/dist
"""


def root_file_system(name="cluster", services=(), release=RELEASE):
    """Return a Debian with the cluster stack, sshd, the dependencies of our package, and the packages in ``services``."""
    libraries = (f"python3-{name}" for name in ("cryptography", "lz4", "rich", "setproctitle", "uvloop", "yaml", "zstandard"))
    tools = ("corosync-qdevice", "corosync-qnetd", "openssh-server", "iproute2", "nftables")
    return debian(name, release, (*DEBIAN, *tools, *libraries, *services))


def oldest_package():
    """Return the pure package of the oldest release from which one can upgrade."""
    (package,) = build("oldest-pure-package", RELEASE, PURE, oldest_release(), OLDEST_COMMIT).iterdir()
    return package


def oldest_dist(release):
    """Return the output of ``make deb`` for that release."""
    return build("oldest-package", release, COMPILED, oldest_release(), OLDEST_COMMIT)


def current_package(release=RELEASE):
    """Return the pure package of the working tree."""
    (package,) = build("pure-package", release, PURE, CHECKOUT, _product()).iterdir()
    return package


def portable_tool():
    """Return the working tree's corosyncctl as the single file that ``make deb`` provides."""
    script = "mkdir /root/dist; packaging/portable /root/dist/corosyncctl"
    return build("portable", RELEASE, script, CHECKOUT, _product()) / "corosyncctl"


def current_dist(release):
    """Return the output of ``make deb`` for the working tree, with lintian's report.

    As in a release, the version has the commit's time. Debian 13's packages are thus an upgrade of Debian 12's, whichever were
    built first.
    """
    time = shell(f"git log -1 --format=%ct -- {shlex.join(PRODUCT)}").strip()
    return build("package", release, f"export SOURCE_DATE_EPOCH={time}{COMPILED}", CHECKOUT, _product())


def _product():
    return {name: (CHECKOUT / name).read_bytes() for name in source_files(*PRODUCT)}


def corosync_archive(release=RELEASE):
    """Return an apt archive with Debian's corosync package."""
    return build("corosync-archive", release, ARCHIVE, CHECKOUT, None)


def virtual_environment():
    """Return the content of /opt/corosyncd, which runs the source in /src."""
    return build("editable", RELEASE, EDITABLE, CHECKOUT, (CHECKOUT / "pyproject.toml").read_text())
