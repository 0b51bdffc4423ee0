"""Debian hosts with Pacemaker, which can boot, lose power and be reinstalled.

Each has an overlay on /etc and /usr, so that ``corosyncctl install`` runs for real. The programs in ``programs`` stand in for
systemd and for a fence device.
"""

import os
import shutil
import signal
from contextlib import contextmanager, suppress
from pathlib import Path
from xml.etree import ElementTree

from corosyncd.config.packaged_example import is_packaged_example
from corosynclab import Lab, LabError, wait_until
from corosynclab.processes import remove_shared_files
from corosynclab.waiting import execute
from devtools.lab.operated import PROGRAMS, Operated, is_alive
from tests.interop.pacemaker import missing_packages

STAND_INS = Path(__file__).with_name("programs")
EXAMPLE = "/etc/corosync/corosync.conf"
UNITS = ("corosync", "corosync-qdevice", "pacemaker")
EXAMPLE_CIB = """<cib validate-with="pacemaker-3.0" admin_epoch="0" epoch="5" num_updates="0"><configuration><crm_config>
<cluster_property_set id="cib-bootstrap-options"><nvpair id="name" name="cluster-name" value="debian"/></cluster_property_set>
</crm_config><nodes><node id="1" uname="node1"/></nodes><resources/><constraints/></configuration><status/></cib>"""
"""What Pacemaker leaves when its package has started it on Corosync's example."""
_MOUNT = """
cd {folder}; mkdir layers pacemaker enabled; mount -t tmpfs tmpfs layers
for top in etc usr; do
    mkdir layers/$top layers/$top.work
    mount -t overlay overlay -o lowerdir=/$top,upperdir=layers/$top,workdir=layers/$top.work /$top
done
mount --bind etc /etc/corosync; mount --bind pacemaker /var/lib/pacemaker
test ! -d /sys/class/dmi || mount -t tmpfs tmpfs /sys/class/dmi
echo 'hosts: files' >/etc/nsswitch.conf
echo 'LAB={lab} HOST={name} PROGRAMS={programs}' >/etc/lab
install {stand_ins}/systemctl {lab}/bin/ssh /usr/bin; install {stand_ins}/fence_recorded /usr/sbin
install -D {stand_ins}/Exclusive /usr/lib/ocf/resource.d/lab/Exclusive
"""
_INSTALL = """
find /etc/corosync /var/lib/corosync /var/lib/pacemaker -mindepth 1 -delete
cd /var/lib/pacemaker; install -d -o hacluster -g haclient -m 750 cib pengine cores blackbox
echo "$0" | install -o hacluster -g haclient -m 600 /dev/stdin cib/cib.xml
echo '# Installed by corosyncctl.' >/etc/systemd/system/corosync.service
systemctl disable corosync-qdevice; systemctl enable corosync pacemaker
"""


class Host:
    def __init__(self, cluster, number):
        self.node, self.number, self.name = cluster[number], number, f"node{number}"
        self.cluster, self.folder = cluster, cluster[number].folder
        values = {"folder": self.folder, "lab": cluster.lab.folder, "name": self.name}
        self.node.run("sh", "-ec", _MOUNT.format(**values, programs=PROGRAMS, stand_ins=STAND_INS))
        self._permanent = self._pids()
        self.reinstall()

    def __repr__(self):
        return self.name

    def run(self, *command, check=True):
        return self.node.run("env", f"PATH={self.cluster.path}", *command, check=check, timeout=240).stdout

    def reinstall(self):
        """Leave the host as the installation of corosyncd and Pacemaker does, with Corosync's example and its CIB."""
        self.run("sh", "-ec", _INSTALL, EXAMPLE_CIB)
        shutil.copy(EXAMPLE, self.folder / "etc")

    @property
    def is_installed(self):
        return bool(self.run("find", "/etc/systemd/system", "-maxdepth", "1", "-name", "corosync.service"))

    def boot(self):
        (self.folder / "off").unlink()
        self.run("systemctl", "boot", check=False)

    def shut_down(self):
        self.run("systemctl", "stop", "corosync")
        self.power_off()

    def power_off(self):
        (self.folder / "off").touch()
        killed = set()

        def kill():
            pids = {pid for pid in self._pids() - self._permanent if is_alive(pid)}
            for pid in pids:
                with suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
            killed.update(pids)
            return not pids

        wait_until(kill, f"the processes of {self.name} to exit")
        for pid in killed:
            remove_shared_files(pid)
        for file in self.cluster.lab.folder.glob(f"running/*.{self.name}"):
            file.unlink()
        self.node.run("find", "/run", "-mindepth", "1", "-delete")

    def _pids(self):
        return set(map(int, execute("ip", "netns", "pids", self.cluster.lab.network.namespace(self.number)).stdout.split()))

    def active(self):
        states = self.run("systemctl", "is-active", *UNITS, check=False).split()
        return {unit for unit, state in zip(UNITS, states, strict=True) if state == "active"}

    def stored_cib(self):
        """Return the CIB file, or None."""
        with suppress(FileNotFoundError):
            return ElementTree.fromstring((self.folder / "pacemaker/cib/cib.xml").read_bytes())
        return None

    def state(self):
        """Return what a refused command must leave as it is."""
        files = (path for path in self.folder.glob("etc/**/*") if path.is_file() and not path.name.startswith("."))
        names = [path.name for pattern in ("enabled/*", "pacemaker/*") for path in self.folder.glob(pattern)]
        return {str(path): path.read_bytes() for path in files}, sorted(names), self.stored_cib() is None, self.active()


@contextmanager
def hosts(count, packages, logs):
    """Yield hosts that are powered on, but run nothing. Their logs are copied into ``logs`` after a failure."""
    if missing := missing_packages() + [f"Debian's unedited {EXAMPLE}"] * (not is_packaged_example(EXAMPLE)):
        raise LabError(f"these hosts need {'; '.join(missing)}")
    with Lab(count, namespaces=True, packages=packages) as lab:
        (lab.folder / "running").mkdir()
        for name in ("fences", "duplicates"):
            (lab.folder / name).touch()
        cluster, made = Operated(lab), []
        cluster.stand_in_for_ssh()
        try:
            made.extend(Host(cluster, node.number) for node in lab)
            yield made
        except Exception:
            for host in made:
                shutil.copytree(host.folder / "log", logs / host.name)
            raise
        finally:
            for host in made:
                host.power_off()
