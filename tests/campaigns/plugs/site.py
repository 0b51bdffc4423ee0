"""Hosts with a real systemd, on which an administrator runs corosyncctl and Pacemaker's tools."""

import shutil
from contextlib import ExitStack, contextmanager
from xml.etree import ElementTree

from bench.pacemaker.hosts import Host, history
from corosynclab import wait_until
from devtools.json_outputs.shapes import checked
from devtools.lab.operated import SERVER_PID, end, operated
from tests.campaigns.changes.hosts import EXAMPLE, EXAMPLE_CIB
from tests.campaigns.changes.world import COMMAND_SECONDS, SETTLE_SECONDS

MEMBERS, REMOTE, ARBITER = (1, 2, 3), 4, 5
"""The numbers of the hosts. The arbiter has no init system."""
PASSWORD_FILE = "/etc/pacemaker/switch-password"
REMOTED = "pacemaker-remoted"
_REMOTE_UNIT = "[Service]\nExecStart={}\n[Install]\nWantedBy=multi-user.target\n"
_ERASE = """
find /etc/corosync /var/lib/corosync /etc/pacemaker /var/lib/pacemaker/cib -mindepth 1 -delete
systemctl disable corosync corosync-qdevice pacemaker
"""


class Site:
    def __init__(self, cluster, stack, say):
        self.cluster, self.lab, self.say, self._stack = cluster, cluster.lab, say, stack
        self.hosts = {}
        self.names = {}
        """The name of each node, by host. Only the remote node is not a member."""
        self.off = set()
        self.has_changed = False
        """Whether a host has been installed or has joined since ``doctor`` last ran."""
        self.services = {"service": 1}
        """How many instances of each resource may run at once."""

    @property
    def members(self):
        return [host for host in self.names if host.node.number in MEMBERS]

    # Hosts

    def install(self, number, *, debian):
        """Give a host new software and no configuration or, as Debian's packages do, a running example cluster."""
        if number not in self.hosts:
            self.hosts[number] = self._stack.enter_context(Host(self.lab[number]))
        elif self.hosts[number] in self.off:
            self.power_on(self.hosts[number], boot=False)
        host = self.hosts[number]
        host.wait_booted()
        self.has_changed = True
        self.say(f"{host.name} is installed{' with the example' if debian else ''}")
        self.shell(host, _ERASE, quiet=True)
        if debian:
            shutil.copy(EXAMPLE, host.node.folder / "etc")
            cib = f"echo '{EXAMPLE_CIB}' | install -o hacluster -g haclient -m 600 /dev/stdin /var/lib/pacemaker/cib/cib.xml"
            self.shell(host, f"{cib}; systemctl enable --now corosync pacemaker", quiet=True)
            # Pacemaker can hang if it is stopped while it is still starting its daemons. The example calls every host node1.
            self.wait(lambda: "S_" in host.output("crmadmin --timeout=2000 --status node1"), "the example's Pacemaker", host)
        return host

    def install_remote_node(self):
        host = self.install(REMOTE, debian=False)
        (host.node.folder / "units/pacemaker_remote.service").write_text(_REMOTE_UNIT.format(shutil.which(REMOTED)))
        return host

    def power_off(self, host):
        self.say(f"{host.name} loses power")
        (host.node.folder / "off").touch()
        self.off.add(host)
        host.power_off()

    def power_on(self, host, *, boot=True):
        self.say(f"{host.name} is turned on")
        host.power_on()
        (host.node.folder / "off").unlink()
        self.off.remove(host)
        if boot:
            host.start("multi-user.target")

    # Commands

    def shell(self, host, script, *, quiet=False, check=True):
        done = host.node.run("env", f"PATH={self.cluster.path}", "sh", "-ec", script, check=check, timeout=COMMAND_SECONDS)
        if not quiet:
            self.say(f"{host.name}# {script}\n{done.stdout}{done.stderr}".strip())
        return done.stdout

    def json(self, host, line):
        return checked(line, self.shell(host, f"corosyncctl {line} --json", quiet=True, check=False))

    def create(self, host, scope, xml):
        self.say(f"{host.name} adds {ElementTree.fromstring(xml).get('id')}")
        host.node.run("cibadmin", "--create", f"--scope={scope}", "--xml-text", xml)

    # State

    def monitor(self, host):
        return ElementTree.fromstring(host.output("crm_mon --output-as=xml --inactive") or "<none/>")

    def is_idle(self, host):
        dc = self.monitor(host).find("nodes/node[@is_dc='true'][@online='true']")
        return dc is not None and "S_IDLE" in host.output(f"crmadmin --status {dc.get('name')}")

    def settle(self, online):
        """Wait until these hosts are online in Pacemaker, and it has nothing to do."""
        viewer, names = next(host for host in online if host in self.members), {self.names[host] for host in online}

        def is_settled():
            nodes = self.monitor(viewer).iterfind("nodes/node[@online='true'][@pending='false']")
            return names == {node.get("name") for node in nodes} and self.is_idle(viewer)

        self.wait(is_settled, f"{sorted(names)} to settle", viewer)
        viewer.node.run("crm_resource", "--wait", f"--timeout={SETTLE_SECONDS}s", timeout=2 * SETTLE_SECONDS)

    def wait(self, probe, what, viewer):
        return wait_until(probe, what, lambda: viewer.output("crm_mon -1 --inactive"), SETTLE_SECONDS, interval=1)

    def replay(self):
        """Return the hosts that run each resource according to its agent, and the resources that have ever run too often."""
        places, duplicated = {name: set() for name in self.services}, set()
        for event in history(self.lab):
            for name, hosts in places.items():
                if event.kind == "start" and event.resource == name:
                    hosts.add(event.host)
                elif event.kind == "off" or event.resource == name:
                    hosts.discard(event.host)
                if len(hosts) > self.services[name]:
                    duplicated.add(name)
        return places, duplicated

    def down(self):
        return {name for name, hosts in self.replay()[0].items() if not hosts}

    def holder(self):
        """Return the host that runs the main service, or None."""
        return next((host for host in self.names if host.name in self.replay()[0]["service"]), None)


@contextmanager
def site(say, logs):
    """Yield a site on which no host is installed yet. The hosts' logs are copied into ``logs``."""
    assert shutil.which(REMOTED), f"{REMOTED} is not on the PATH; extract it from the package pacemaker-remote"
    with operated(ARBITER, links=1) as cluster, ExitStack() as stack:
        for node in cluster.lab:
            node.file.unlink()
            node.key_file.unlink()
            stack.callback(shutil.copytree, node.output.parent, logs / node.folder.name)
        stack.callback(end, cluster[ARBITER], SERVER_PID)
        cluster.stand_in_for_ssh()
        cluster.install("systemctl", f'HOME=/run XDG_RUNTIME_DIR=/run exec {shutil.which("systemctl")} --user "$@"')
        yield Site(cluster, stack, say)
