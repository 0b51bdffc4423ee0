"""The guests' software. Their disk image is cached, and its virtual environment runs a copy of the checkout outside it."""

import os
import shutil
from pathlib import Path

from tests.release import packages
from tests.release.cache import cached_by, copy_source, debian, shell

FILES = Path(__file__).with_name("files")
UML_ROOT = Path(os.environ.get("UML_ROOT") or "/")
"""Where the package user-mode-linux is installed or unpacked."""
KERNEL = UML_ROOT / "usr/bin/linux.uml"
PACKAGES = (
    *("systemd-sysv", "udev", "dbus", "kmod", "iproute2", "iputils-ping", "procps", "psmisc", "openssh-server"),
    *("corosync", "corosync-qdevice", "corosync-qnetd", "pacemaker", "pacemaker-cli-utils", "resource-agents"),
    *("sbd", "dlm-controld", "gfs2-utils"),
    *(f"python3-{name}" for name in ("cryptography", "lz4", "rich", "setproctitle", "uvloop", "yaml", "zstandard")),
)
BUILD = """
cp -a "$ROOT" root
cp -a "$ENVIRONMENT" root/opt/corosyncd
cp -aT "$UML"/usr/lib/uml/modules root/usr/lib/modules
cp -a "$FILES" root/tmp/files
chroot root env --chdir /tmp/files ./prepare
mke2fs -q -t ext4 -d root disk 3G
rm -r root
"""
COMPILE = """
unshare --mount sh -ec 'mount --bind . "$ROOT/mnt"; chroot "$ROOT" python3 -m compileall -q -d /src /mnt'
"""


def root_file_system():
    return debian("guest", packages.RELEASE, PACKAGES)


def disk():
    """Return the image from which every guest boots. Debian's Corosync is installed, and no cluster service is enabled."""
    root, environment = root_file_system(), packages.virtual_environment()
    files = [path.read_text() for path in sorted(FILES.iterdir())]
    libraries = sorted(path.name for path in environment.glob("lib/*/site-packages/*.dist-info"))
    recipe = BUILD, PACKAGES, files, libraries, KERNEL.stat().st_mtime
    return (
        cached_by(
            "guest-disk", recipe, lambda to: shell(BUILD, cwd=to, ROOT=root, ENVIRONMENT=environment, FILES=FILES, UML=UML_ROOT)
        )
        / "disk"
    )


def export_source(to, build=None):
    """Replace a directory with the checkout's product or a compiled build, byte-compiled by the guests' Python."""
    shutil.rmtree(to, ignore_errors=True)
    if build:
        shutil.copytree(build, to)
    else:
        copy_source(to, "coroipc", "corosyncctl", "corosyncd", "lib*")
    shell(COMPILE, cwd=to, ROOT=root_file_system())
