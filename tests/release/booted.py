"""A Pacemaker cluster of booted Debian machines, with sshd, power fencing, and a history of everything that starts or stops.

The timers are the defaults, and the units are those of the packages. The cluster's folder is /lab in every machine.
"""

import contextlib
import re
import shutil
import socketserver
import threading
from xml.etree import ElementTree

from corosynclab import DEADLINE, wait_until
from corosynclab.namespaces import Namespaces
from devtools.hosts.container import Machine
from devtools.hosts.systemd import write_files
from devtools.stack.cluster import Cluster, monitor
from devtools.stack.failover import CLUSTERS, CONFIGURATION
from devtools.stack.history import now
from devtools.stack.installation import AGENTS, write_cib
from tests.release import packages
from tests.release.cache import CHECKOUT

ARBITER = 3
"""The host that runs corosync-qnetd in a cluster of two nodes."""
COMMAND_SECONDS = 5 * DEADLINE
UNITS = ("corosync", "corosync-qdevice", "pacemaker")
FILES = {
    "etc/nsswitch.conf": "passwd: files\ngroup: files\nshadow: files\nhosts: files\n",
    "etc/apt/sources.list": "deb [trusted=yes] file:/srv/debian ./\n",
    "etc/default/pacemaker": "LAB_FOLDER=/lab\n",
    "etc/systemd/system/observer.service": """
[Service]
WorkingDirectory=/src
ExecStart=/usr/bin/python3 -m tests.release.programs.observer /lab/history
""",
}
POWER_OFF = """#!/usr/bin/python3
import socket
switch = socket.socket(socket.AF_UNIX)
switch.connect("/lab/switch")
switch.sendall(b"{name}\\n")
assert switch.recv(3) == b"off"
"""
"""What fence_lab runs to fence a node."""
SSH = """
ssh-keygen -q -t ed25519 -N '' -f /root/.ssh/id_ed25519
cp /root/.ssh/id_ed25519.pub /root/.ssh/authorized_keys
echo "* $(cat /etc/ssh/ssh_host_ed25519_key.pub)" >/root/.ssh/known_hosts
"""
COROSYNC_CONF = """\
totem {{
    version: 2
    cluster_name: web
    transport: knet
    crypto_cipher: aes256
    crypto_hash: sha256
}}
nodelist {{
{nodes}}}
quorum {{
    provider: corosync_votequorum
{device}}}
logging {{
    to_syslog: yes
}}
"""
NODE = """\
    node {{
        ring0_addr: {address}
        name: node{number}
        nodeid: {number}
    }}
"""
DEVICE = """\
    device {{
        model: net
        votes: 1
        net {{
            host: {address}
            algorithm: ffsplit
            tls: off
        }}
    }}
"""


def shell(machine, script):
    """Run a shell script in a machine, and return its output. Raises LabError."""
    return machine.run("sh", "-euc", script, timeout=COMMAND_SECONDS).stdout.strip()


class Command:
    """A command line that root has typed on a machine. ``transcript`` is the file that receives the line and its output."""

    def __init__(self, machine, line, transcript, seconds=COMMAND_SECONDS):
        self._seconds = seconds
        self._machine = machine
        self._transcript = transcript
        self._pid_file = f"/run/{transcript.stem}.pid"
        transcript.write_text(f"{machine.name}# {line}\n")
        login = f"echo $$ >{self._pid_file}; unset DEBIAN_FRONTEND; export HOME=/root; exec {line}"
        with transcript.open("a") as output:
            self._process = machine.popen("sh", "-ec", login, output=output)

    def output(self):
        return self._transcript.read_text().partition("\n")[2]

    def wait_for(self, probe, what):
        """Wait until ``probe`` returns a true value. Fails if the command exits before that."""
        wait_until(lambda: self._process.poll() is not None or probe(), what, self.output, self._seconds)
        assert self._process.poll() is None, f"the command exited before {what}:\n{self.output()}"

    def wait(self):
        """Wait for the command to exit, and return its status."""
        wait_until(lambda: self._process.poll() is not None, "the command to exit", self.output, self._seconds)
        return self._process.returncode

    def kill(self):
        """Send SIGKILL to the command, but not to its children."""
        shell(self._machine, f"kill -KILL $(cat {self._pid_file})")
        self.wait()


class BootedCluster(Cluster):
    """The machines of a layout in CLUSTERS. Each has Debian's corosync and, in /root, two packages and the portable tool."""

    def __init__(self, layout, folder, network, release):
        self.release = release
        self.network = network
        self.numbers = CLUSTERS[layout]
        super().__init__([], folder, has_device=ARBITER not in self.numbers)
        self.units = [unit for unit in UNITS if self.has_device or unit != "corosync-qdevice"]
        self.oldest_package, self.current_package = packages.oldest_package(), packages.current_package()
        self.machines = {}
        """All machines by number, including the arbiter."""

    def __getitem__(self, number):
        return self.machines[number]

    def name(self, number):
        return f"node{number}" if number in self.numbers else "arbiter"

    def address(self, number):
        return self.network.addresses(number)[0]

    # Building the cluster

    def boot(self, number, machine):
        """Install the lab's files on a machine, and boot it without the cluster stack."""
        self.machines[number] = machine
        self.hosts = [self[member] for member in self.numbers if member in self.machines]
        root = machine.root
        hosts = "".join(f"{self.address(each)} {self.name(each)}\n" for each in CLUSTERS["three"])
        write_files(root, FILES | AGENTS | {"etc/hosts": f"127.0.0.1 localhost\n{hosts}"})
        for unit in (*UNITS, "corosync-qnetd"):
            (root / f"etc/systemd/system/multi-user.target.wants/{unit}.service").unlink(missing_ok=True)
        shutil.copytree(packages.corosync_archive(self.release), root / "srv/debian")
        for file in (self.oldest_package, self.current_package, packages.portable_tool()):
            shutil.copy(file, root / "root")
        write_files(self.folder, {f"node{number}/power-off": POWER_OFF.format(name=machine.name)})
        self._boot(number)
        if number == 1:
            shell(machine, SSH)
        else:
            shutil.copytree(self[1].root / "root/.ssh", root / "root/.ssh", dirs_exist_ok=True)
        if number in self.numbers:
            write_cib(machine)
            shell(machine, "apt-get update; systemctl start observer")
        else:
            shell(machine, "systemctl enable --now corosync-qnetd")

    def _boot(self, number):
        self.network.plug(number, into_switch=True)
        options = [f"--network-namespace-path=/run/netns/{self.network.namespace(number)}", f"--bind={self.folder}:/lab"]
        options.append(f"--bind-ro={packages.virtual_environment()}:/opt/corosyncd")
        self[number].boot(*options, f"--bind-ro={CHECKOUT}:/src")

    def power_on(self, number):
        """Boot a node again from its disk. Its enabled services start."""
        self._boot(number)
        self[number].run("systemctl", "start", "observer")

    def reboot(self, number):
        """Shut a node down cleanly, and boot it again."""
        self[number].shut_down(COMMAND_SECONDS)
        self.power_on(number)

    def start_with_corosync(self):
        """Form the cluster with Debian's corosync and a corosync.conf."""
        nodes = "".join(NODE.format(number=number, address=self.address(number)) for number in self.numbers)
        device = DEVICE.format(address=self.address(ARBITER)) if self.has_device else ""
        self[1].run("corosync-keygen")
        for node in self.nodes:
            (node.root / "etc/corosync/corosync.conf").write_text(COROSYNC_CONF.format(nodes=nodes, device=device))
            if node is not self[1]:
                shutil.copy(self[1].root / "etc/corosync/authkey", node.root / "etc/corosync")
            node.run("systemctl", "start", *self.units[:-1])
        self._start_pacemaker()

    def start_with_setup(self):
        """Form the cluster with the current package and ``corosyncctl setup``."""
        for node in self.nodes:
            shell(node, f"dpkg --install {self.current_package.name}")
        members = " ".join(f"{self.name(number)}={self.address(number)}" for number in self.numbers)
        shell(self[1], f"corosyncctl setup --name web {members}")
        if self.has_device:
            shell(self[1], f"corosyncctl device add arbiter={self.address(ARBITER)}")
        self._start_pacemaker()

    def _start_pacemaker(self):
        for node in self.nodes:
            node.run("systemctl", "enable", "--now", *self.units)
        self.settle()
        self[1].run("cibadmin", "--modify", "--allow-create", "--xml-text", CONFIGURATION)
        self.wait(self.running, "the resource")
        self.settle()

    # Faults

    def fence(self, name):
        (number,) = (number for number in self.numbers if self.name(number) == name)
        with (self.folder / "history").open("a") as file:
            file.write(f"{now():.3f} {name} off\n")
        self.network.plug(number, into_switch=False)
        self[number].power_off()

    @contextlib.contextmanager
    def without_ssh(self, node):
        """Close a node's ssh connections and refuse new ones. The programs that they have started get no signal."""
        node.run("systemctl", "stop", "ssh")
        try:
            if pids := set(re.findall(r"pid=(\d+)", shell(node, "ss --tcp --processes sport = :22"))):
                node.run("kill", "-KILL", *pids, check=False)  # A session may have ended meanwhile.
            yield
        finally:
            if node.powered:
                node.run("systemctl", "start", "ssh")

    # Observations

    def events(self, *kinds, since=0.0):
        """Return the host and kind of these events, in the order of their recording.

        The kinds are ``start`` and ``stop`` of the resource, ``off`` for a fence, ``quorate``, ``quorum-lost``, ``daemon-down``,
        ``pacemaker-up`` and ``pacemaker-down``.
        """
        return [(event.host, event.kind) for event in self.history() if event.kind in kinds and event.time >= since]

    def most_down(self, since):
        """Return the largest number of nodes that lacked a quorate daemon or Pacemaker at the same time."""
        quorate, managed, most = set(), set(), 0
        for time, host, kind, _ in sorted(self.history(), key=lambda event: event.time):
            if kind in ("quorate", "pacemaker-up"):
                (quorate if kind == "quorate" else managed).add(host)
            if kind in ("quorum-lost", "daemon-down", "off"):
                quorate.discard(host)
            if kind in ("pacemaker-down", "off"):
                managed.discard(host)
            if time >= since:
                most = max(most, len(self.numbers) - len(quorate & managed))
        return most

    def daemons(self):
        """Return the package, as NAME=VERSION, of the daemon that each node runs."""
        script = """
            program=$(systemctl show --property=ExecStart --value corosync | sed 's/.*path=\\([^ ]*\\) .*/\\1/')
            package=$(dpkg-query --search "$program" | tail -1 | cut -d: -f1)
            pid=$(systemctl show --property=MainPID --value corosync)
            started=$(date +%s --date="$(ps -o lstart= --pid $pid)")
            if [ $(stat --format=%Z "$program") -gt $((started + 1)) ]; then printf 'older than '; fi
            dpkg-query --show --showformat='${Package}=${Version}' "$package"
        """  # ps rounds the start time down.
        return {node.name: shell(node, script) for node in self.nodes}

    def settings(self):
        """Return what a restart must preserve: whether units start at boot, and every standby and maintenance attribute."""
        found = {
            (node.name, unit): node.run("systemctl", "is-enabled", unit, check=False).stdout.strip()
            for node in self.nodes
            for unit in UNITS
        }
        cib = ElementTree.fromstring(shell(self.nodes[0], "cibadmin --query"))
        for owner in (*cib.iter("crm_config"), *cib.iter("node"), *cib.iter("node_state"), *cib.iter("primitive")):
            for pair in owner.iter("nvpair"):
                if pair.get("name") in ("standby", "maintenance", "maintenance-mode", "is-managed"):
                    found[owner.tag, owner.get("uname") or owner.get("id"), pair.get("name")] = pair.get("value")
        return found

    def problem(self):
        """A resource's failure also counts."""
        failures = (failure.attrib for failure in monitor(self.nodes[0]).iter("failure"))
        return super().problem() or next((f"a resource has failed: {failure}" for failure in failures), None)

    def settle(self):
        """Also waits for the scheduler to confirm that nothing is left to do, and fails if an observer has died."""
        super().settle()
        self.nodes[0].run("crm_resource", "--wait")
        for node in self.nodes:
            node.run("systemctl", "status", "observer")

    def save_logs(self, folder):
        """Copy the history, and the journal of every machine that has power."""
        (folder / "history.txt").write_text(str(self.history()))
        for machine in self.machines.values():
            if machine.powered:
                (folder / f"{machine.name}.journal").write_text(shell(machine, "journalctl --output=short-monotonic"))


@contextlib.contextmanager
def power_switch(cluster):
    """Serve the fence agents' requests, one at a time."""

    class Request(socketserver.StreamRequestHandler):
        timeout = DEADLINE

        def handle(self):
            cluster.fence(self.rfile.readline().decode().strip())
            self.wfile.write(b"off")

    with socketserver.UnixStreamServer(str(cluster.folder / "switch"), Request) as server:
        thread = threading.Thread(target=server.serve_forever)
        thread.start()
        try:
            yield
        finally:
            server.shutdown()
            thread.join()


@contextlib.contextmanager
def booted_cluster(layout, origin, folder, *, tree=None, release=packages.RELEASE):
    """Yield a cluster that runs the resource. ``origin`` is ``corosync`` or ``setup``, and ``folder`` is an empty directory.

    ``tree`` replaces the usual root file system, and is of this Debian ``release``. With the origin None, nothing is started.
    """
    tree = tree or packages.root_file_system()
    with contextlib.ExitStack() as stack:
        network = stack.enter_context(contextlib.closing(Namespaces(CLUSTERS["three"], folder)))
        cluster = BootedCluster(layout, folder, network, release)
        (folder / "history").touch()
        for number in CLUSTERS["three"]:
            cluster.boot(number, stack.enter_context(Machine(tree, cluster.name(number))))
        stack.enter_context(power_switch(cluster))
        stack.callback(cluster.save_logs, folder)
        if origin:
            {"corosync": cluster.start_with_corosync, "setup": cluster.start_with_setup}[origin]()
        yield cluster
