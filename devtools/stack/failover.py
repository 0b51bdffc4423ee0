"""A Pacemaker cluster with power fencing and one resource, on hosts that run the real systemd units."""

import contextlib
import shutil
import time
from collections.abc import Collection, Iterator, Mapping
from pathlib import Path
from typing import NamedTuple

from corosyncd.daemon.system.process import runnable_cpu_time
from corosynclab import Lab, faults
from corosynclab.lab import ENCRYPTED_KNET
from corosynclab.namespaces import Namespaces
from corosynclab.node import PACKAGES
from devtools.hosts.systemd import SystemdHost
from devtools.stack import pair
from devtools.stack.cluster import Cluster
from devtools.stack.history import now
from devtools.stack.installation import AGENTS, fence_device, service, write_cib

CLUSTERS = {"three": (1, 2, 3), "qdevice": (1, 2)}
"""The members of each cluster. In the second, host 3 runs corosync-qnetd."""
ENGINES = ("cmap", "cfg", "cpg", "quorum", "votequorum", "pload")
VICTIM = 2
"""The node that usually runs the resource and suffers the fault. In a tie, the quorum device votes against it."""
STABLE_SECONDS = 4.0
"""Longer than the intervals at which Pacemaker and systemd restart a process."""
_STATE_SAMPLES = 40
_CONFIGURATION = f"""
<configuration>
  <crm_config>
    <cluster_property_set id="lab">
      <nvpair id="lab-fencing" name="stonith-enabled" value="true"/>
      <nvpair id="lab-election" name="dc-deadtime" value="20s"/>
      <nvpair id="lab-action" name="stonith-action" value="off"/>
    </cluster_property_set>
  </crm_config>
  <resources>{fence_device("switch")}{service()}</resources>
  <constraints>
    <rsc_location id="switch-home" rsc="switch" node="node{{controller}}" score="100"/>
    <rsc_location id="service-home" rsc="service" node="node{{victim}}" score="100"/>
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


class FailoverCluster(Cluster[SystemdHost]):
    """A cluster whose ``victim`` runs the resource, and whose ``controller`` is the DC."""

    def __init__(self, lab: Lab, hosts: list[SystemdHost], options: Options = USUAL) -> None:
        super().__init__(hosts, lab.folder, has_device=len(hosts) == 2 and not options.two_node)
        assert isinstance(lab.network, Namespaces)
        self.lab = lab
        self.network = lab.network
        self.options = options
        self.victim = hosts[options.victim - 1]
        self.controller = next(host for host in hosts if host is not self.victim)
        self.device_connected = 0.0
        """When the victim's corosync-qdevice began its heartbeat."""

    def start(self) -> None:
        if len(self.hosts) == 2:
            pair.configure(self.lab, device=self.has_device, recommended=self.options.recommended)
        if self.has_device:
            pair.start_server(self.lab)
        for host in self.hosts:
            write_cib(host)
            host.start("corosync-qdevice" if self.has_device else "corosync")
        self.controller.start("pacemaker")
        self.wait(lambda: "S_IDLE" in self.controller.output(f"crmadmin --status {self.controller.name}"), "an election")
        for host in self.hosts:
            host.start("pacemaker")
        self.settle()
        for change in (
            _CONFIGURATION.format(controller=self.controller.node.number, victim=self.options.victim),
            *self.options.cib,
        ):
            self.controller.run("cibadmin", "--modify", "--allow-create", "--xml-text", change)
        self.wait(lambda: self.running() == {self.victim.name} and not self.problem(), "the resource")
        if self.has_device:  # qnetd's timeout runs from the last heartbeat, so every fault must come at the same phase.
            self.victim.systemctl("restart", "corosync-qdevice")
            self.device_connected = now()
            self.wait(lambda: not self.problem(), "the quorum device")
        assert f"Current DC: {self.controller.name} " in self.controller.output("crm_mon -1")

    def check_build(self) -> None:
        """Check that corosyncd runs compiled if the lab has other packages than this checkout's, and otherwise pure."""
        self.victim.node.wait_logged("corosyncd runs " + ("as pure Python" if self.lab.packages == PACKAGES else "compiled"))

    @property
    def nodes(self) -> list[SystemdHost]:
        """The hosts that have never been fenced. One that boots again need not be able to rejoin."""
        return [host for host in self.hosts if not self.is_fenced(host)]

    def is_fenced(self, host: SystemdHost) -> bool:
        return host.name in self.history().hosts("off")

    def strike(self, fault: str) -> float:
        """Inject the fault, and return the time of injection."""
        if fault == "partition":  # Both sides still reach the quorum device.
            struck = now()
            self.lab.separate([self.options.victim], [host.node.number for host in self.hosts if host is not self.victim])
            return struck
        pid = self.victim.engine_pid(fault) if fault in ENGINES else self.victim.main_pid()
        (faults.pause if fault == "hang" else faults.kill)(pid)
        return now()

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
        self.victim.run("crm_resource", "--resource=service", "--ban", f"--node={self.victim.name}")
        self.wait(lambda: self.running() - {self.victim.name}, "the resource to move")
        assert not self.is_fenced(self.victim)


def spinning(pids: Collection[int], seconds: float) -> list[int]:
    """Return the processes that are running or waiting for a CPU for over 90 per cent of the next ``seconds``.

    This samples their state. CPU time would miss a spin on a busy host, where schedstat can also count a sleep as waiting
    (seen on Linux 6.18).
    """
    runnable = dict.fromkeys(pids, 0)
    for _ in range(_STATE_SAMPLES):
        time.sleep(seconds / _STATE_SAMPLES)
        for pid in pids:
            runnable[pid] += runnable_cpu_time(pid) is not None
    return [pid for pid, samples in runnable.items() if samples > 0.9 * _STATE_SAMPLES]


@contextlib.contextmanager
def booted(
    members: Collection[int],
    upstream: bool,
    logs: Path,
    packages: Path = PACKAGES,
    options: Options = USUAL,
    *,
    lab_class: type[Lab] = Lab,
    agents: Mapping[str, str] = AGENTS,
) -> Iterator[FailoverCluster]:
    """Yield a cluster whose hosts run only systemd. Afterwards, its logs are copied into ``logs``."""
    lab = lab_class(3, namespaces=True, upstream=members if upstream else (), packages=packages, totem=ENCRYPTED_KNET)
    with lab, contextlib.ExitStack() as stack:
        for node in lab:
            stack.callback(shutil.copytree, node.output.parent, logs / node.folder.name)
        cluster = FailoverCluster(lab, [stack.enter_context(SystemdHost(lab[number], agents)) for number in members], options)
        stack.callback(lambda: (logs / "history").write_text(str(cluster.history())))
        yield cluster
