"""Hosts with Pacemaker as Debian installs it, on which ``corosyncctl install`` runs for real."""

import shutil
from contextlib import ExitStack, contextmanager, suppress
from xml.etree import ElementTree

from corosyncctl.commands.install import items
from corosyncctl.pacemaker.publication import UNIT
from corosyncd.config.packaged_example import is_packaged_example
from corosynclab import Lab, LabError
from devtools.hosts.systemd import SystemdHost, write_files
from devtools.lab.operated import Operated
from devtools.stack.installation import AGENTS, missing_packages, write_cib

EXAMPLE = "/etc/corosync/corosync.conf"
UNITS = ("corosync", "corosync-qdevice", "pacemaker")
EXAMPLE_CIB = """<cib validate-with="pacemaker-3.0" admin_epoch="0" epoch="5" num_updates="0"><configuration><crm_config>
<cluster_property_set id="cib-bootstrap-options"><nvpair id="name" name="cluster-name" value="debian"/></cluster_property_set>
</crm_config><nodes><node id="1" uname="node1"/></nodes><resources/><constraints/></configuration><status/></cib>"""
"""What Pacemaker leaves when its package has started it on Corosync's example."""
_ERASE = """
find /etc/corosync /etc/pacemaker /var/lib/corosync -mindepth 1 -delete
cd /var/lib/pacemaker; find . -mindepth 1 -delete; install -d -o hacluster -g haclient -m 750 cib pengine cores blackbox
"""


class Host(SystemdHost):
    def __init__(self, cluster, number):
        super().__init__(cluster[number], AGENTS)
        self.cluster, self.folder = cluster, cluster[number].folder

    def reinstall(self, *, with_example=True):
        """Boot the host with corosyncd and no configuration or, as Debian's packages leave it, with the example enabled."""
        self.boot(services=False)
        self.run("sh", "-ec", _ERASE)
        self.systemctl("disable", *UNITS)
        self.select_daemon(upstream=False)
        if with_example:
            shutil.copy(EXAMPLE, self.folder / "etc")
            write_cib(self, EXAMPLE_CIB)
            self.systemctl("enable", "corosync", "pacemaker")

    def install_reader(self):
        """Add the background reader's unit, and the drop-in with which Pacemaker starts it."""
        wanted = (it for it in items(self.folder, openrc=False) if UNIT in it.content or it.path.name == UNIT)
        files = {str(it.path).partition("/system/")[2]: it.content for it in wanted if "/system/" in str(it.path)}
        write_files(self.folder / "units", files)
        self.run("groupadd", "--system", "--force", "corosync-monitor")
        self.systemctl("daemon-reload")

    def start_example(self):
        """Wait until it runs, because Pacemaker can hang if it is stopped while it is still starting its daemons."""
        self.start("pacemaker")
        self.poll("crmadmin --timeout=2000 --status node1", lambda output: "S_" in output, "the example's Pacemaker")

    def shut_down(self):
        self.run("systemctl", "stop", "corosync", timeout=240)
        self.power_off()

    def active(self):
        states = self.systemctl("is-active", *UNITS, check=False).split() if self.powered else ["off"] * len(UNITS)
        return {unit for unit, state in zip(UNITS, states, strict=True) if state == "active"}

    def stored_cib(self):
        """Return the CIB file, or None."""
        with suppress(FileNotFoundError):
            return ElementTree.fromstring((self.folder / "pacemaker/cib/cib.xml").read_bytes())
        return None

    def state(self):
        """Return what a refused command must leave as it is."""
        files = (path for path in self.folder.glob("etc/**/*") if path.is_file() and not path.name.startswith("."))
        names = [path.name for pattern in ("systemd/*.wants/*", "pacemaker/*") for path in self.folder.glob(pattern)]
        return {str(path): path.read_bytes() for path in files}, sorted(names), self.stored_cib() is None, self.active()


@contextmanager
def hosts(count, logs, **options):
    """Yield hosts that have ssh between them, and run only systemd. Afterwards, their logs are copied into ``logs``."""
    missing = missing_packages()
    if not is_packaged_example(EXAMPLE):
        missing.append(f"Debian's unedited {EXAMPLE}")
    if missing:
        raise LabError(f"these hosts need {'; '.join(missing)}")
    with Lab(count, namespaces=True, **options) as lab, ExitStack() as stack:
        cluster = Operated(lab)
        cluster.stand_in_for_ssh()
        for node in lab:
            node.file.unlink()
            node.key_file.unlink()
            stack.callback(shutil.copytree, node.output.parent, logs / node.folder.name)
        yield [stack.enter_context(Host(cluster, node.number)) for node in lab]
