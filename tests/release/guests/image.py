"""The guests' software, as two cached disk images.

The usual one has the cluster stack, and a virtual environment that runs a copy of the checkout outside it. The bare one leaves
the installation to the test.
"""

import shutil
from pathlib import Path

from devtools.hosts.rack import KERNEL, UML_ROOT
from devtools.stack.installation import FENCE_AGENT
from tests.release import packages
from tests.release.cache import cached, cached_by, copy_source, debian, shell

FILES = Path(__file__).with_name("files")
BASE = ("systemd-sysv", "udev", "dbus", "kmod", "iproute2", "procps", "openssh-server", "python3")
PACKAGES = (
    *BASE,
    *("iputils-ping", "psmisc"),
    *("corosync", "corosync-qdevice", "corosync-qnetd", "pacemaker", "pacemaker-cli-utils", "resource-agents"),
    *("sbd", "dlm-controld", "gfs2-utils"),
    *(f"python3-{name}" for name in ("cryptography", "lz4", "rich", "setproctitle", "uvloop", "yaml", "zstandard")),
)
BUILD = """
cp -a "$ROOT" root
[ -z "$ENVIRONMENT" ] || cp -a "$ENVIRONMENT" root/opt/corosyncd
cp -aT "$UML"/usr/lib/uml/modules root/usr/lib/modules
cp -a "$FILES" root/tmp/files
cp "$AGENT" root/tmp/files
chroot root env --chdir /tmp/files "./prepare-$KIND"
mke2fs -q -t ext4 -d root disk 3G
rm -r root
"""
STOCK = """
cp -a "$BASE" root
DEBIAN_FRONTEND=noninteractive unshare --pid --kill-child --mount-proc --root root sh -ec '
mkdir -p /srv/debian/partial
cd /srv/debian
apt-get update
apt-get install --yes --download-only -o Dir::Cache::Archives=/srv/debian $NAMES
apt-get install --yes $(ls lib*.deb python3*.deb | cut -d_ -f1)
apt-ftparchive packages . >Packages
apt-get clean
rm -r /var/lib/apt/lists/*
'
"""
COMPILE = """
unshare --mount sh -ec 'mount --bind . "$ROOT/mnt"; chroot "$ROOT" python3 -m compileall -q -d /src /mnt'
"""


def root_file_system():
    return debian("guest", packages.RELEASE, PACKAGES)


def disk():
    """Return the usual image. Debian's Corosync is installed, and no cluster service is enabled."""
    environment = packages.virtual_environment()
    libraries = sorted(path.name for path in environment.glob("lib/*/site-packages/*.dist-info"))
    return _disk("cluster", root_file_system(), (PACKAGES, libraries), environment)


def bare_disk(names):
    """Return an image whose apt source has only these packages and their dependencies, including those of our package.

    The libraries among the dependencies are already installed, because a guest would need many minutes to unpack them.
    """
    depends = shell('dpkg-deb --field "$PACKAGE" Depends', PACKAGE=packages.current_package())
    names = " ".join(sorted({*names, *(each.split()[0] for each in depends.split(","))}))
    base = debian("bare", packages.RELEASE, (*BASE, "apt-utils"))
    return _disk("bare", cached("guest-stock", STOCK, BASE=base, NAMES=names) / "root", (BASE, STOCK, names))


def _disk(kind, root, contents, environment=""):
    def fill(folder):
        shell(BUILD, cwd=folder, KIND=kind, ROOT=root, ENVIRONMENT=environment, FILES=FILES, AGENT=FENCE_AGENT, UML=UML_ROOT)

    files = [path.read_text() for path in (*sorted(FILES.iterdir()), FENCE_AGENT)]
    return cached_by(f"guest-disk-{kind}", (BUILD, contents, files, KERNEL.stat().st_mtime), fill) / "disk"


def export_source(to, build=None):
    """Replace a directory with the checkout's product or a compiled build, byte-compiled by the guests' Python."""
    shutil.rmtree(to, ignore_errors=True)
    if build:
        shutil.copytree(build, to)
    else:
        copy_source(to, "coroipc", "corosyncctl", "corosyncd", "lib*")
    shell(COMPILE, cwd=to, ROOT=root_file_system())
