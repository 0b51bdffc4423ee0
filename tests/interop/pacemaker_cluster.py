"""A lab with the distribution's Pacemaker on every node and one resource, and parsers for the output of Pacemaker's tools."""

import contextlib
import re

import pytest

from corosynclab import faults, wait_until
from corosynclab.overrides import FEW_IDLE_ROTATIONS
from devtools.hosts.systemd import SystemdHost
from devtools.stack.cluster import Cluster
from devtools.stack.installation import AGENTS, create, missing_packages, service, write_cib

TOTEM = FEW_IDLE_ROTATIONS | {"token": 1000}
RESOURCE = "service"
MONITOR = "crm_mon -1"
LOCATE = f"crm_resource --resource {RESOURCE} --locate"
DAEMONS = "/usr/lib/pacemaker/pacemaker-"
"""How the command lines of Pacemaker's daemons begin."""
ORDINARY_START = {"corosync.service.d/policy.conf": "[Service]\nCPUSchedulingPolicy=other\nCPUSchedulingResetOnFork=yes\n"}
"""Several daemons that load in real time would starve the tests that run beside them."""


def online(output):
    """The nodes that ``crm_mon -1`` lists as online, in a partition with quorum; empty without one."""
    listed = re.search(r"\* Online: \[ (.*) \]", output)
    return set(listed[1].split()) if listed and "partition with quorum" in output else set()


def located(output):
    """Where ``crm_resource --locate`` says that the resource runs; empty unless on exactly one node."""
    names = re.findall(r"is running on: (\S+)", output)
    return names[0] if len(names) == 1 else ""


def pacemaker_host(node):
    """Return a context manager for a host that has the lab's agents."""
    if missing := missing_packages():
        pytest.fail(f"these tests need {'; '.join(missing)}", pytrace=False)
    return SystemdHost(node, AGENTS, ORDINARY_START)


def stop(host, *units):
    """Stop units in this order. Each must exit with status 0."""
    for unit in units:
        host.systemctl("stop", unit)
        assert (host.show("Result", unit), host.show("ExecMainStatus", unit)) == ("success", "0"), host.node.log()


def crash(host):
    """Kill the daemon, and cut the power once it has had the time for its exit notice."""
    pids = host.node.processes().keys()
    faults.kill(host.main_pid())
    wait_until(lambda: pids.isdisjoint(host.node.processes()), "the daemon's processes to exit", host.node.log)
    host.power_off()


def wait_members(host, numbers):
    """Wait until the host's daemon has quorum with exactly these members."""

    def is_complete(output):
        return re.search("Quorate: +Yes", output) and set(map(int, re.findall(r"(?m)^ +(\d+) +\d+ ", output))) == set(numbers)

    host.poll("corosync-quorumtool -s", is_complete, f"the members {numbers}")


class PacemakerCluster(Cluster):
    def __getitem__(self, name):
        return next(host for host in self.hosts if host.name == name)

    def others(self, host):
        return [other for other in self.hosts if other is not host]

    def holder(self):
        """Wait until the cluster is settled, and return the host that runs the resource."""
        self.settle()
        return self[self.hosts[0].poll(LOCATE, located, "the resource on one node")]

    def send(self, host):
        """Move the resource to a host, where it may stay."""
        if self.holder() is not host:
            host.run("crm_resource", "--resource", RESOURCE, "--move", "--node", host.name)
            host.poll(LOCATE, lambda output: located(output) == host.name, "the resource moved here")
            host.run("crm_resource", "--resource", RESOURCE, "--clear")
            self.settle()

    def wait_lost(self, lost):
        """Wait until that host alone is not a member of the others' ring."""
        names = {host.name for host in self.others(lost)}
        for host in self.others(lost):
            host.poll("crm_node -p", lambda output: set(output.split()) == names, f"members without {lost}")
            assert f"{lost.node.number} {lost} lost" in host.output("crm_node -l").splitlines()

    def wait_recovered(self, lost):
        """Wait until each of the other hosts counts that one alone as offline, and has the resource on one of them."""
        names = {host.name for host in self.others(lost)}
        for host in self.others(lost):
            host.poll(MONITOR, lambda output: online(output) == names and f"* OFFLINE: [ {lost} ]" in output, f"{lost} offline")
            host.poll(LOCATE, lambda output: located(output) in names, "the resource on one of the others")


@contextlib.contextmanager
def pacemaker_on(lab):
    """Start a lab's daemons and Pacemaker, without fencing, and a resource. Afterwards, corosyncd must shut down cleanly."""
    with contextlib.ExitStack() as stack:
        cluster = PacemakerCluster([stack.enter_context(pacemaker_host(node)) for node in lab], lab.folder)
        for host in cluster.hosts:
            write_cib(host)
            host.start("pacemaker")
        cluster.settle()
        first = cluster.hosts[0]
        first.run("crm_attribute", "--type=rsc_defaults", "--name=resource-stickiness", "--update=100")
        create(first, "resources", service(RESOURCE, monitor_seconds=2))
        first.poll(LOCATE, located, "the resource started")
        yield cluster
        for host in cluster.nodes:  # Pacemaker's own shutdown would take seconds.
            host.run("sh", "-c", "systemctl kill --signal=KILL pacemaker; systemctl stop --no-block corosync")
        for host in cluster.nodes:
            if host.daemon_unit.exists():
                stop(host, "corosync")
