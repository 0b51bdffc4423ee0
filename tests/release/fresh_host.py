"""A Debian 12 host that never had Corosync, on which corosyncd and Pacemaker can be installed without a network."""

import contextlib
import shutil

from devtools.hosts.container import Machine
from tests.release import packages
from tests.release.cache import CHECKOUT, TIME_LIMIT, debian

BASE = ("systemd-sysv", "dbus", "procps", "iproute2", "python3-venv", "logrotate", "needrestart", "openssh-server", "sudo")
PACEMAKER = "apt-get install --yes pacemaker pacemaker-cli-utils"
INSTALL = {"pip": "/opt/corosyncd/bin/corosyncctl install --yes", "package": "apt-get install --yes /root/corosyncd.deb"}
"""The last step of each installation method, which is left to the test."""
_FETCH = {
    "pip": "rm -rf build; python3 -m venv /opt/corosyncd; /opt/corosyncd/bin/pip install --quiet '.[daemon]'",
    "package": f"{INSTALL['package']} --download-only",
}


@contextlib.contextmanager
def fresh_host(method):
    """Yield the root file system of a host that is prepared for a method of INSTALL."""
    with Machine(debian("fresh", packages.RELEASE, BASE)) as machine:
        if method == "package":
            shutil.copy(packages.current_package(), machine.root / "root/corosyncd.deb")
        machine.prepare(f"apt-get update; {PACEMAKER} --download-only; {_FETCH[method]}", CHECKOUT, TIME_LIMIT)
        yield machine.root
