"""A Pacemaker cluster with power fencing and one resource, on hosts that run the real systemd units."""

import contextlib
import re
import shutil
from collections.abc import Callable, Collection, Iterator
from pathlib import Path
from typing import NamedTuple

from bench.lab import BenchLab
from bench.pacemaker import pair
from bench.pacemaker.hosts import Host, history, now
from bench.usage import spinning
from corosynclab import Lab, faults, wait_until
from corosynclab.lab import ENCRYPTED_KNET
from corosynclab.namespaces import Namespaces
from corosynclab.node import PACKAGES

CLUSTERS = {"three": (1, 2, 3), "qdevice": (1, 2)}
"""The members of each cluster. In the second, host 3 runs corosync-qnetd."""
ENGINES = ("cmap", "cfg", "cpg", "quorum", "votequorum", "pload")
VICTIM = 2
"""The node that usually runs the resource and suffers the fault. In a tie, the quorum device votes against it."""
STABLE_SECONDS = 4.0
"""Longer than the intervals at which Pacemaker and systemd restart a process."""
REQUIRED = {
    "/lib/systemd/systemd": "systemd",
    "/usr/sbin/pacemakerd": "pacemaker",
    "/usr/sbin/crm_mon": "pacemaker-cli-utils",
    "/lib/systemd/system/corosync-qdevice.service": "corosync-qdevice",
    "/usr/bin/corosync-qnetd": "corosync-qnetd",
    "/bin/ping": "iputils-ping",
    "/usr/lib/ocf/resource.d/heartbeat": "resource-agents",
}
"""A file of each Debian package that the hosts need."""
_CONFIGURATION = """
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
    <rsc_location id="switch-home" rsc="switch" node="node{controller}" score="100"/>
    <rsc_location id="service-home" rsc="service" node="node{victim}" score="100"/>
  </constraints>
</configuration>
"""
"""Applied once all nodes are online. It restores the defaults of the options that the seed changes for a quick start."""
CONFIGURATION = _CONFIGURATION.format(controller=1, victim=VICTIM)


class Options(NamedTuple):
    """How a cluster differs from the usual one."""

    victim: int = VICTIM
    """The node that runs the resource: 1 or 2. The other is Pacemaker's designated controller (DC), because an election would
    skew some of the measurements."""
    two_node: bool = False
    """Whether two nodes use two_node instead of a quorum device."""
    recommended: bool = False
    """Whether two nodes have the settings of ``setup`` and ``device add`` instead of the defaults."""
    cib: tuple[str, ...] = ()
    """Further changes to Pacemaker's configuration, as XML."""
    recipe: str = ""
    """The tool with which to apply the manual's recipe for the ping agent, if any."""


USUAL = Options()


class Cluster:
    def __init__(self, lab: Lab, hosts: list[Host], options: Options = USUAL) -> None:
        assert isinstance(lab.network, Namespaces)
        self.lab = lab
        self.network = lab.network
        self.hosts = hosts
        self.options = options
        self.victim = hosts[options.victim - 1]
        self.controller = next(host for host in hosts if host is not self.victim)
        self.has_device = len(hosts) == 2 and not options.two_node
        self.device_connected = 0.0
        """When the victim's corosync-qdevice began its heartbeat."""

    def start(self) -> None:
        if len(self.hosts) == 2:
            pair.configure(self.lab, device=self.has_device, recommended=self.options.recommended)
        if self.has_device:
            pair.start_server(self.lab)
        for host in self.hosts:
            host.start("corosync-qdevice" if self.has_device else "corosync")
        self.controller.start("pacemaker")
        self.wait(lambda: "S_IDLE" in self.controller.output(f"crmadmin --status {self.controller.name}"), "an election")
        for host in self.hosts:
            host.start("pacemaker")
        self.wait(lambda: not self.problem(), "all nodes")
        for change in (
            _CONFIGURATION.format(controller=self.controller.node.number, victim=self.options.victim),
            *self.options.cib,
        ):
            self.controller.node.run("cibadmin", "--modify", "--allow-create", "--xml-text", change)
        self.wait(lambda: self.running() == {self.victim.name} and not self.problem(), "the resource")
        if self.has_device:  # qnetd's timeout runs from the last heartbeat, so every fault must come at the same phase.
            self.victim.systemctl("restart", "corosync-qdevice")
            self.device_connected = now()
            self.wait(lambda: not self.problem(), "the quorum device")
        assert f"Current DC: {self.controller.name} " in self.controller.output("crm_mon -1")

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
            self.lab.separate([self.options.victim], [host.node.number for host in self.hosts if host is not self.victim])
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
def booted(
    members: Collection[int], upstream: bool, logs: Path, packages: Path = PACKAGES, options: Options = USUAL
) -> Iterator[Cluster]:
    """Yield a cluster whose hosts run only systemd."""
    lab = BenchLab(3, namespaces=True, upstream=members if upstream else (), packages=packages, totem=ENCRYPTED_KNET)
    with lab, contextlib.ExitStack() as stack:
        for node in lab:
            stack.callback(shutil.copytree, node.output.parent, logs / node.folder.name)
        cluster = Cluster(lab, [stack.enter_context(Host(lab[number])) for number in members], options)
        stack.callback(lambda: (logs / "history").write_text("".join(f"{event}\n" for event in history(lab))))
        yield cluster


@contextlib.contextmanager
def started(
    members: Collection[int], upstream: bool, logs: Path, packages: Path = PACKAGES, options: Options = USUAL
) -> Iterator[Cluster]:
    """Yield a cluster that runs the resource."""
    with booted(members, upstream, logs, packages, options) as cluster:
        cluster.start()
        yield cluster


def missing_packages() -> list[str]:
    """Name the packages that the hosts need and this machine lacks."""
    return [f"the package {package}" for path, package in REQUIRED.items() if not Path(path).exists()]
