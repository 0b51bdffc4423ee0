"""The clusters under test, configured as the manual recommends."""

import re
import sys
from pathlib import Path
from typing import NamedTuple

from corosyncctl.config_files.editor import editor
from corosyncctl.config_files.edits import NET
from corosyncctl.device import heuristic, settings
from corosynclab.waiting import execute
from devtools.hosts.rack import HOSTS
from devtools.stack.installation import fence_device
from tests.release.cache import CHECKOUT

ARBITER = "10.0.0.9"
LOG_FILE = "to_stderr: no\n  to_logfile: yes\n  logfile: /var/log/corosync/corosync.log"
STONITH_TIMEOUT = 60
"""Pacemaker's default, in seconds."""
POWER_SWITCH = fence_device("power", switch="/usr/local/bin/rack off")
SBD_DISK = "/dev/ubdd"
SBD_AGENT = '<primitive id="disk" class="stonith" type="external/sbd"/>'


def with_device(text):
    """Return a corosync.conf with the settings of ``device add``, except for TLS."""
    file = editor("corosync.conf", text)
    settings.add(file, ARBITER, settings.DEFAULT_PORT, "ffsplit")
    heuristic.put(file, ARBITER)
    file.put(NET, "tls", "off")
    return file.text


class SbdTimeouts(NamedTuple):
    watchdog: int
    stonith: int

    @classmethod
    def documented(cls, row):
        """Return the values in a row of the manual's table."""
        page = (CHECKOUT / "docs/reference/guarantees.md").read_text()
        (values,) = re.findall(rf"^\| {row} \|.* use \*\*(\d+)\*\* \|.* use \*\*(\d+)\*\* \|$", page, re.MULTILINE)
        return cls(*map(int, values))


class Layout(NamedTuple):
    nodes: tuple[str, ...]
    has_device: bool
    sbd: SbdTimeouts | None
    """None stands for power fencing."""
    has_sbd_disk: bool = False
    """With a disk, only the watchdog's timeout applies: Pacemaker waits for ``msgwait``, which is twice that."""

    def write(self, folder):
        """Write corosync.conf, authkey and cib.xml."""
        file, nodes = folder / "corosync.conf", [f"{node}=10.0.0.{HOSTS[node]}" for node in self.nodes]
        options = ["--output", file, "--key-file", folder / "authkey"]
        if len(nodes) == 2 and not self.has_device:
            options.append("--two-node")
        execute(sys.executable, "-m", "corosyncctl", "config", "new", *options, *nodes)
        text = re.sub(r".*keyfile:.*\n", "", file.read_text()).replace("to_stderr: no", LOG_FILE)
        file.write_text(with_device(text) if self.has_device else text)
        if self.has_sbd_disk:
            timeout, device = 0, SBD_AGENT
        else:
            timeout, device = (self.sbd.stonith, "") if self.sbd else (0, POWER_SWITCH)
        cib = Path(__file__).with_name("cib.xml").read_text()
        cib = cib.format(stonith_watchdog_timeout=timeout, stonith_timeout=max(timeout, STONITH_TIMEOUT), fence_device=device)
        (folder / "cib.xml").write_text(cib)


LAYOUTS = {
    "three-sbd": Layout(("node1", "node2", "node3"), False, SbdTimeouts.documented("`standard`")),
    "two-sbd": Layout(("node1", "node2"), True, SbdTimeouts.documented("`standard` with a quorum device")),
    "three-power": Layout(("node1", "node2", "node3"), False, None),
    "two-power": Layout(("node1", "node2"), True, None),
    "two-node": Layout(("node1", "node2"), False, None),
    "two-disk": Layout(("node1", "node2"), False, SbdTimeouts.documented("`standard`"), has_sbd_disk=True),
}
