"""A cluster in a rack. Pacemaker runs one service, and on every node DLM, GFS2 and a writer.

All state is in the rack and its folder, so any process can use a cluster that another has started.
"""

import contextlib
import re
import time
from concurrent.futures import ThreadPoolExecutor

from corosynclab import LabError, wait_until
from devtools.hosts import rack
from devtools.hosts.guest import WAIT_SECONDS, Guest
from devtools.stack.history import History
from tests.release.guests import image
from tests.release.guests.layouts import LAYOUTS, SBD_DISK

COMMAND_SECONDS = 1800
INSTALL = "/opt/corosyncd/bin/corosyncctl install --yes"
START = """
cp -p /lab/{corosync.conf,authkey} /etc/corosync
install -o hacluster -g haclient -m 600 /lab/cib.xml /var/lib/pacemaker/cib
systemctl enable --now $units
sync
"""


class Hosts:
    """The hosts of a rack, whatever they run."""

    def __init__(self, nodes, folder):
        self.nodes, self.folder = nodes, folder

    def rack(self, method, *arguments):
        return rack.request(self.folder, method, *arguments)

    def boot(self, *hosts):
        with ThreadPoolExecutor() as pool:
            list(pool.map(Guest.boot, (Guest(self.folder, host) for host in hosts)))

    def succeeds(self, host, script):
        return Guest(self.folder, host).run("bash", "-ec", script, check=False).returncode == 0

    def run(self, host, script):
        """Run a bash script, and return its output. Raises LabError."""
        return Guest(self.folder, host).run("bash", "-ec", script).stdout.strip()

    def each(self, script, hosts=None):
        """Run a script on several hosts at once, by default on the nodes."""
        with ThreadPoolExecutor() as pool:
            return list(pool.map(lambda host: self.run(host, script), hosts or self.nodes))

    def enter(self, line, host="node1"):
        """Run an operator's command, and return its exit status and output. The transcript has them even if the host is reset."""
        began, transcript = time.time(), self.folder / "transcript"
        with transcript.open("a", buffering=1) as file:
            print(f"{began:.2f} {host}# {line}", file=file)
            start = file.tell()
            status, _ = self.rack("run", host, f"exec &>>/lab/transcript; {line}", COMMAND_SECONDS)
            output = transcript.read_bytes()[start:].decode()
            print(f"[exit status {status} after {time.time() - began:.0f} s]\n", file=file)
        return status, output

    def history(self, start=0):
        return History.read(self.folder, start)

    def fence_requests(self):
        """Return the targets of the fencing that Pacemaker or DLM has requested."""
        return re.findall(r"Requesting peer fencing \(\w+\) targeting (\w+)", (self.folder / "consoles").read_text())

    def wait(self, probe, what):
        return wait_until(probe, what, lambda: f"The logs are in {self.folder}.", WAIT_SECONDS, interval=0.5)


class Cluster(Hosts):
    def __init__(self, layout, folder):
        self.layout = LAYOUTS[layout]
        super().__init__(self.layout.nodes, folder)

    # Setting up

    def start(self, daemon, build=None):
        image.export_source(self.folder / "src", build)
        self.layout.write(self.folder)
        self.boot(*self.nodes, *["arbiter"] * self.layout.has_device)
        units = "corosync pacemaker"
        if self.layout.has_device:
            units += " corosync-qdevice"
            self.run("arbiter", "systemctl enable --now corosync-qnetd")
        if self.layout.has_sbd_disk:
            self.create_sbd_disk(self.layout.sbd.watchdog)
        if self.layout.sbd:
            self.enable_sbd(self.layout.sbd.watchdog)
        if build:  # The editable installation finds only packages, not mypyc's shared library.
            self.each("cp /src/*.so /opt/corosyncd/lib/python*/site-packages")
        if daemon == "corosyncd":
            self.each(INSTALL)
        self.run("node1", "mkfs.gfs2 -qOK -p lock_dlm -t cluster:shared -j 3 -J 8 -r 32 /dev/ubdb")
        self.run("node1", "mkfs.gfs2 -qOK -p lock_dlm -t cluster:second -j 2 -J 8 -r 32 /dev/ubdc")
        self.each(f"units='{units}'{START}")
        self.wait_serving()

    def create_sbd_disk(self, watchdog):
        self.run("node1", f"sbd -d {SBD_DISK} -1 {watchdog} -4 {2 * watchdog} create")
        self.each(f"echo SBD_DEVICE={SBD_DISK} >>/etc/default/sbd")

    def enable_sbd(self, watchdog, hosts=None):
        """Set sbd up for the daemon's next start."""
        self.each(
            f"sed -i '/^SBD_WATCHDOG_TIMEOUT=/s/=.*/={watchdog}/' /etc/default/sbd; systemctl enable --no-reload sbd", hosts
        )

    # Observing

    def wait_serving(self, nodes=None):
        """Wait until each of the nodes has written again, and return the one that runs the service."""
        nodes, start = set(nodes or self.nodes), len(self.history())

        def is_serving():
            if off := [node for node in nodes if not Guest(self.folder, node).powered]:
                raise LabError(f"{' and '.join(off)} went off. The logs are in {self.folder}.")
            return nodes <= set(self.history(start).hosts("writes")) and nodes & self.history().running("service")

        (owner,) = self.wait(is_serving, "the service and the writers")
        return owner

    def set_storage(self, role):
        """Have Pacemaker start or stop the writers, GFS2 and DLM."""
        self.run("node1", f"crm_resource -r storage --meta -p target-role -v {role}; crm_resource --wait")

    def check_data(self, node="node1"):
        history = self.history()
        assert history.duplicates() == [], self.folder
        lines = dict(enumerate(self.run(node, "cat /mnt/lines").splitlines(), 1))
        lost = [write for write in history.find("writes") if lines.get(int(write.subject)) != f"{write.subject} {write.host}"]
        assert lost == [], self.folder

    def check_file_system(self):
        self.set_storage("Stopped")
        self.each("! grep gfs2 /proc/mounts")
        status, output = self.enter("fsck.gfs2 -n /dev/ubdb")
        assert status == 0, output
        self.set_storage("Started")
        self.wait_serving()
        self.check_data()


@contextlib.contextmanager
def started(layout, folder, daemon="corosyncd", build=None):
    """Boot a cluster in an empty folder, with the checkout's daemon or Debian's "corosync"."""
    with rack.running(folder, image.disk()):
        cluster = Cluster(layout, folder)
        cluster.start(daemon, build)
        yield cluster
