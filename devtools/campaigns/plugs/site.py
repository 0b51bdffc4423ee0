"""The hosts on which an administrator runs corosyncctl and Pacemaker's tools."""

import shutil
from contextlib import contextmanager
from xml.etree import ElementTree

from corosynclab import wait_until
from devtools.campaigns.changes.hosts import hosts
from devtools.campaigns.changes.world import COMMAND_SECONDS, SETTLE_SECONDS
from devtools.json_outputs.shapes import checked
from devtools.stack.cluster import unsettled
from devtools.stack.history import History
from devtools.stack.installation import create

MEMBERS, REMOTE, ARBITER = (1, 2, 3), 4, 5
"""The numbers of the hosts."""
PASSWORD_FILE = "/etc/pacemaker/switch-password"
CLONE = "everywhere"
REMOTED = "pacemaker-remoted"
_REMOTE_UNIT = "[Service]\nExecStart={}\n[Install]\nWantedBy=multi-user.target\n"


class Site:
    def __init__(self, hosts, say):
        self.cluster, self.lab, self.say = hosts[0].cluster, hosts[0].node.lab, say
        self.hosts = dict(enumerate(hosts, 1))
        self.names = {}
        """The name of each node, by host. Only the remote node is not a member."""
        self.has_changed = False
        """Whether a host has been installed or has joined since ``doctor`` last ran."""
        self.services = {"service"}

    @property
    def members(self):
        return [host for host in self.names if host.node.number in MEMBERS]

    # Hosts

    def install(self, number, *, debian):
        """Give a host new software and no configuration or, as Debian's packages do, a running example cluster."""
        host = self.hosts[number]
        self.has_changed = True
        self.say(f"{host} is installed{' with the example' if debian else ''}")
        host.reinstall(with_example=debian)
        if debian:
            host.start_example()
        return host

    def install_remote_node(self):
        (self.lab[REMOTE].folder / "units/pacemaker_remote.service").write_text(_REMOTE_UNIT.format(shutil.which(REMOTED)))
        return self.install(REMOTE, debian=False)

    def power_off(self, host):
        self.say(f"{host} loses power")
        host.power_off()

    # Commands

    def shell(self, host, script, *, quiet=False, check=True):
        done = host.run("env", f"PATH={self.cluster.path}", "sh", "-ec", script, check=check, timeout=COMMAND_SECONDS)
        if not quiet:
            self.say(f"{host}# {script}\n{done.stdout}{done.stderr}".strip())
        return done.stdout

    def json(self, host, line):
        return checked(line, self.shell(host, f"corosyncctl {line} --json", quiet=True, check=False))

    def create(self, host, scope, xml):
        self.say(f"{host} adds {ElementTree.fromstring(xml).get('id')}")
        create(host, scope, xml)

    # State

    def settle(self, online):
        """Wait until these hosts are online in Pacemaker, and it has nothing to do."""
        members = {self.names[host]: host for host in online if host in self.members}
        remote_nodes = [self.names[host] for host in online if host not in self.members]
        viewer = next(iter(members.values()))
        self.wait(lambda: not unsettled(members, remote_nodes), f"{online} to settle", viewer)
        viewer.run("crm_resource", "--wait", f"--timeout={SETTLE_SECONDS}s", timeout=2 * SETTLE_SECONDS)

    def wait(self, probe, what, viewer):
        return wait_until(probe, what, lambda: viewer.output("crm_mon -1 --inactive"), SETTLE_SECONDS, interval=1)

    def history(self):
        return History.read(self.lab.folder)

    def duplicates(self):
        return self.history().duplicates(clones=[CLONE])

    def down(self):
        return {name for name in self.services if not self.history().running(name)}

    def holder(self):
        """Return the host that runs the main service, or None."""
        return next((host for host in self.names if host.name in self.history().running("service")), None)


@contextmanager
def site(say, logs):
    """Yield a site on which no host is installed yet. The hosts' logs are copied into ``logs``."""
    assert shutil.which(REMOTED), f"{REMOTED} is not on the PATH; extract it from the package pacemaker-remote"
    with hosts(ARBITER, logs) as booted:
        yield Site(booted, say)
