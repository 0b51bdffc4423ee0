"""A Pacemaker cluster with power fencing and one resource, on hosts that run the real systemd units."""

import contextlib
import re
import shutil
from collections.abc import Callable, Collection, Iterator
from pathlib import Path

from bench.pacemaker.hosts import Host, history, now
from bench.usage import spinning
from corosynclab import Lab, faults, wait_until
from corosynclab.lab import ENCRYPTED_KNET
from corosynclab.namespaces import Namespaces
from corosynclab.node import PACKAGES

CLUSTERS = {"three": (1, 2, 3), "qdevice": (1, 2)}
"""The members of each cluster. In the second, host 3 runs corosync-qnetd."""
ENGINES = ("cmap", "cfg", "cpg", "quorum", "votequorum", "pload")
CONTROLLER = 1
"""Pacemaker's designated controller (DC). It is fixed, because an election would skew some of the measurements."""
VICTIM = 2
"""The node that suffers the fault. In a tie, the quorum device votes against it."""
STABLE_SECONDS = 4.0
"""Longer than the intervals at which Pacemaker and systemd restart a process."""
REQUIRED = {
    "/lib/systemd/systemd": "systemd",
    "/usr/sbin/pacemakerd": "pacemaker",
    "/usr/sbin/crm_mon": "pacemaker-cli-utils",
    "/lib/systemd/system/corosync-qdevice.service": "corosync-qdevice",
    "/usr/lib/ocf/resource.d/heartbeat": "resource-agents",
}
"""A file of each Debian package that the hosts need."""
CONFIGURATION = f"""
<configuration>
  <crm_config>
    <cluster_property_set id="lab">
      <nvpair id="lab-fencing" name="stonith-enabled" value="true"/>
      <nvpair id="lab-election" name="dc-deadtime" value="20s"/>
      <nvpair id="lab-action" name="stonith-action" value="off"/>
    </cluster_property_set>
  </crm_config>
  <resources>
    <primitive id="switch" class="stonith" type="fence_lab">
      <instance_attributes id="switch-options">
        <nvpair id="switch-hosts" name="pcmk_host_list" value="node1 node2 node3"/>
      </instance_attributes>
    </primitive>
    <primitive id="service" class="ocf" provider="heartbeat" type="Recorded">
      <operations><op id="service-monitor" name="monitor" interval="10s"/></operations>
    </primitive>
  </resources>
  <constraints>
    <rsc_location id="switch-home" rsc="switch" node="node{CONTROLLER}" score="100"/>
    <rsc_location id="service-home" rsc="service" node="node{VICTIM}" score="100"/>
  </constraints>
</configuration>
"""
"""Applied once all nodes are online. It restores the defaults of the options that the seed changes for a quick start."""


class Cluster:
    def __init__(self, lab: Lab, hosts: list[Host]) -> None:
        assert isinstance(lab.network, Namespaces)
        self.lab = lab
        self.network = lab.network
        self.hosts = hosts
        self.controller, self.victim = hosts[CONTROLLER - 1], hosts[VICTIM - 1]
        self.has_device = len(hosts) == 2

    def start(self) -> None:
        if self.has_device:
            self._start_qnetd()
        for host in self.hosts:
            host.start("corosync-qdevice" if self.has_device else "corosync")
        self.controller.start("pacemaker")
        self.wait(lambda: "S_IDLE" in self.controller.output(f"crmadmin --status {self.controller.name}"), "an election")
        for host in self.hosts:
            host.start("pacemaker")
        self.wait(lambda: not self.problem(), "all nodes")
        self.controller.node.run("cibadmin", "--modify", "--allow-create", "--xml-text", CONFIGURATION)
        self.wait(lambda: self.running() == {self.victim.name} and not self.problem(), "the resource")
        if self.has_device:  # qnetd's timeout runs from the last heartbeat, so every fault must come at the same phase.
            self.victim.systemctl("restart", "corosync-qdevice")
            self.wait(lambda: not self.problem(), "the quorum device")
        assert f"Current DC: {self.controller.name} " in self.controller.output("crm_mon -1")

    def _start_qnetd(self) -> None:
        arbiter = self.lab[3]
        with arbiter.output.open("a") as log:
            files = "local_socket_file=/run/qnetd.sock,lock_file=/run/qnetd.pid"
            arbiter.popen("corosync-qnetd", "-f", "-s", "off", "-S", files, stdout=log)
        del self.lab.nodelist[2]
        device = {"model": "net", "votes": 1, "net": {"host": arbiter.address, "algorithm": "ffsplit", "tls": "off"}}
        for host in self.hosts:
            self.lab.configure(host.node, quorum={"device": device})

    def check_build(self) -> None:
        """Check that corosyncd runs compiled if the lab has other packages than this checkout's, and otherwise pure."""
        self.victim.node.wait_logged("corosyncd runs " + ("as pure Python" if self.lab.packages == PACKAGES else "compiled"))

    def wait(self, probe: Callable[[], object], what: str) -> None:
        wait_until(probe, what, lambda: f"{self.problem()}\n{history(self.lab)}")

    def running(self) -> set[str]:
        """Return the hosts that currently run the resource. Fails if it ever ran on two at the same time."""
        hosts: set[str] = set()
        for event in history(self.lab):
            hosts = hosts | {event.host} if event.kind == "start" else hosts - {event.host}
            assert len(hosts) <= 1, f"the resource ran twice: {history(self.lab)}"
        return hosts

    def powered(self) -> list[Host]:
        return [host for host in self.hosts if not host.is_fenced()]

    def problem(self) -> str | None:
        """Describe the first problem found on an unfenced host, or return None."""
        hosts = self.powered()
        expected = [
            ("corosync-quorumtool -s", rf"Total votes: +{len(hosts) + self.has_device}\n"),
            ("crm_mon -1", rf"(?s)partition with quorum.*Online: \[ {' '.join(host.name for host in hosts)} \]"),
            ("crmadmin --status {}", "S_IDLE|S_NOT_DC"),
        ]
        if self.has_device:
            expected.append(("corosync-qdevice-tool -s", r"State:\s+Connected"))
        for command, pattern in expected:
            for host in hosts:
                if not re.search(pattern, output := host.output(command.format(host.name))):
                    return f"{host.name}: {command.format(host.name)}: expected {pattern}, got\n{output}"
        return None

    def strike(self, fault: str) -> float:
        """Inject the fault, and return the time of injection."""
        if fault == "partition":  # Both sides still reach the quorum device.
            struck = now()
            self.lab.separate([VICTIM], [host.node.number for host in self.hosts if host is not self.victim])
            return struck
        pid = self.engine_pid(fault) if fault in ENGINES else self.victim.main_pid()
        (faults.pause if fault == "hang" else faults.kill)(pid)
        return now()

    def engine_pid(self, engine: str) -> int:
        (pid,) = (pid for pid, title in self.victim.processes().items() if re.match(rf"corosyncd: {engine}\b", title))
        return pid

    def is_stable(self) -> bool:
        """Return whether the cluster is healthy after STABLE_SECONDS without a process restart. Fails if a process spins."""
        before = self._processes()
        busy = spinning(before, STABLE_SECONDS)
        assert not busy, {pid: before[pid] for pid in busy}
        unchanged = self._processes() == before
        return bool(self.running()) and unchanged and not self.problem()

    def _processes(self) -> dict[int, str]:
        return {pid: title for host in self.hosts for pid, title in host.processes().items()}

    def check_control(self) -> None:
        """Check that Pacemaker on the victim can still stop the resource and hand it over."""
        self.victim.node.run("crm_resource", "--resource=service", "--ban", f"--node={self.victim.name}")
        self.wait(lambda: self.running() - {self.victim.name}, "the resource to move")
        assert not self.victim.is_fenced()


@contextlib.contextmanager
def booted(members: Collection[int], upstream: bool, logs: Path, packages: Path = PACKAGES) -> Iterator[Cluster]:
    """Yield a cluster whose hosts run only systemd."""
    lab = Lab(3, namespaces=True, upstream=members if upstream else (), packages=packages, totem=ENCRYPTED_KNET)
    with lab, contextlib.ExitStack() as stack:
        for node in lab:
            stack.callback(shutil.copytree, node.output.parent, logs / node.folder.name)
        cluster = Cluster(lab, [stack.enter_context(Host(lab[number])) for number in members])
        stack.callback(lambda: (logs / "history").write_text("".join(f"{event}\n" for event in history(lab))))
        yield cluster


@contextlib.contextmanager
def started(members: Collection[int], upstream: bool, logs: Path, packages: Path = PACKAGES) -> Iterator[Cluster]:
    """Yield a cluster that runs the resource."""
    with booted(members, upstream, logs, packages) as cluster:
        cluster.start()
        yield cluster


def missing_packages() -> list[str]:
    """Name the packages that the hosts need and this machine lacks."""
    return [f"the package {package}" for path, package in REQUIRED.items() if not Path(path).exists()]
