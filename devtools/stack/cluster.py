"""A Pacemaker cluster on hosts of any kind, and what it means that one is settled."""

import re
from collections.abc import Callable, Collection, Mapping, Sequence
from pathlib import Path
from typing import Generic, TypeVar
from xml.etree import ElementTree

from corosynclab import wait_until
from corosynclab.node import COMMAND_POLL_SECONDS
from devtools.hosts import Host
from devtools.stack.history import History

H = TypeVar("H", bound=Host)


def monitor(host: Host) -> ElementTree.Element:
    """Return Pacemaker's status as a host sees it. It has no nodes while Pacemaker does not respond."""
    done = host.run("crm_mon", "--output-as=xml", "--inactive", check=False)
    return ElementTree.fromstring(done.stdout if done.returncode == 0 else "<none/>")


def unsettled(members: Mapping[str, Host], remote_nodes: Collection[str] = (), *, needs_quorum: bool = True) -> str | None:
    """Describe why Pacemaker is not settled, or return None. ``members`` are the hosts that run it, by node name.

    It is settled when every member sees a DC, quorum, and exactly these nodes online, none of which is joining or awaits a
    fence; and when no member's controller has work to do.
    """
    expected = {*members, *remote_nodes}
    for name, host in members.items():
        status = monitor(host)
        dc = status.find("summary/current_dc[@present='true']")
        if dc is None or (needs_quorum and dc.get("with_quorum") != "true"):
            return f"{name} has no {'DC' if dc is None else 'quorum'}"
        online = status.findall("nodes/node[@online='true'][@pending='false']")
        if {node.get("name") for node in online} != expected or any(node.get("unclean") == "true" for node in online):
            return f"{name}: expected {sorted(expected)} online, got {[node.attrib for node in online]}"
        state = host.run("crmadmin", "--timeout=2000", "--status", name, check=False).stdout
        if ("S_IDLE" if dc.get("name") == name else "S_NOT_DC") not in state:
            return f"{name}: expected an idle controller, got {state}"
    return None


class Cluster(Generic[H]):
    """Hosts that run Corosync and Pacemaker whenever they have power. ``folder`` has their history."""

    def __init__(self, hosts: Sequence[H], folder: Path, *, has_device: bool = False) -> None:
        self.hosts = hosts
        self.folder = folder
        self.has_device = has_device
        """Whether a quorum device adds a vote."""

    @property
    def nodes(self) -> list[H]:
        """The hosts that are expected to be members."""
        return [host for host in self.hosts if host.powered]

    def history(self) -> History:
        return History.read(self.folder)

    def running(self, resource: str = "service") -> set[str]:
        """Return the hosts that run a resource. Fails if any resource has ever run twice."""
        history = self.history()
        assert not history.duplicates(), f"{' and '.join(history.duplicates())} ran twice:\n{history}"
        return history.running(resource)

    def problem(self) -> str | None:
        """Describe why Pacemaker is not settled or a vote is missing, or return None."""
        nodes = self.nodes
        if problem := unsettled({node.name: node for node in nodes}):
            return problem
        expected = {"corosync-quorumtool": rf"Total votes: +{len(nodes) + self.has_device}\n"}
        if self.has_device:
            expected["corosync-qdevice-tool"] = r"State:\s+Connected"
        for tool, pattern in expected.items():
            for node in nodes:
                if not re.search(pattern, output := node.run(tool, "-s", check=False).stdout):
                    return f"{node.name}: {tool}: expected {pattern}, got\n{output}"
        return None

    def wait(self, probe: Callable[[], object], what: str) -> None:
        """Wait until ``probe`` returns a true value. Raises LabError."""
        wait_until(probe, what, lambda: f"{self.problem()}\n{self.history()}", interval=COMMAND_POLL_SECONDS)

    def settle(self) -> None:
        """Wait until there is no ``problem``. Raises LabError."""
        self.wait(lambda: not self.problem(), "a settled cluster")
