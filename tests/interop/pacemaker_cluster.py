"""A lab with Pacemaker on every node and one resource, and parsers for the output of Pacemaker's tools."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterator
from dataclasses import dataclass

import pytest

from corosynclab import Lab
from corosynclab.overrides import FEW_IDLE_ROTATIONS
from tests.interop.pacemaker import Pacemaker, missing_packages

TOTEM = FEW_IDLE_ROTATIONS | {"token": 1000}
RESOURCE = "dummy"
PRIMITIVE = f"""
<primitive id="{RESOURCE}" class="ocf" provider="pacemaker" type="Dummy">
  <meta_attributes id="{RESOURCE}-meta">
    <nvpair id="{RESOURCE}-stickiness" name="resource-stickiness" value="100"/>
  </meta_attributes>
  <operations>
    <op id="{RESOURCE}-monitor" name="monitor" interval="2s"/>
  </operations>
</primitive>
"""
SETTLE = "--timeout=60s"
MONITOR = "crm_mon -1"
LOCATE = f"crm_resource --resource {RESOURCE} --locate"


def online(output: str) -> set[str]:
    """The nodes that ``crm_mon -1`` lists as online, in a partition with quorum; empty without one."""
    listed = re.search(r"\* Online: \[ (.*) \]", output)
    return set(listed[1].split()) if listed and "partition with quorum" in output else set()


def located(output: str) -> str:
    """Where ``crm_resource --locate`` says that the resource runs; empty unless on exactly one node."""
    names = re.findall(r"is running on: (\S+)", output)
    return names[0] if len(names) == 1 else ""


@dataclass(frozen=True)
class Cluster:
    """The nodes of a ring with Pacemaker on each."""

    nodes: dict[str, Pacemaker]

    def others(self, name: str) -> list[Pacemaker]:
        """All nodes but one."""
        return [node for node in self.nodes.values() if node.name != name]

    def wait_online(self) -> None:
        """Until every node counts every node as online."""
        for node in self.nodes.values():
            node.wait(MONITOR, lambda output: online(output) == set(self.nodes), "every node online")

    def wait_settled(self) -> str:
        """Until Pacemaker has nothing left to do, and return where the resource runs."""
        node = next(iter(self.nodes.values()))
        node.run("crm_resource", "--wait", SETTLE)
        return node.wait(LOCATE, located, "the resource on one node")

    def send(self, name: str) -> None:
        """Move the resource to a node, where it may stay."""
        if self.wait_settled() != name:
            node = self.nodes[name]
            node.run("crm_resource", "--resource", RESOURCE, "--move", "--node", name)
            node.wait(LOCATE, lambda output: located(output) == name, "the resource moved here")
            node.run("crm_resource", "--resource", RESOURCE, "--clear")
            node.run("crm_resource", "--wait", SETTLE)

    def wait_lost(self, lost: Pacemaker) -> None:
        """Until that node alone is not a member of the others' ring."""
        names = {node.name for node in self.others(lost.name)}
        for node in self.others(lost.name):
            node.wait("crm_node -p", lambda output: set(output.split()) == names, f"members without {lost.name}")
            assert f"{lost.node.number} {lost.name} lost" in node.run("crm_node", "-l").splitlines()

    def wait_recovered(self, lost: Pacemaker) -> None:
        """Until each of the other nodes counts that one alone as offline, and has the resource on one of them."""
        names = {node.name for node in self.others(lost.name)}

        def without(output: str) -> bool:
            return online(output) == names and f"* OFFLINE: [ {lost.name} ]" in output

        for node in self.others(lost.name):
            node.wait(MONITOR, without, f"{lost.name} offline, the others online")
            node.wait(LOCATE, lambda output: located(output) in names, "the resource on one of the others")


@contextlib.contextmanager
def pacemaker_on(lab: Lab) -> Iterator[Cluster]:
    """Bring the nodes of a running lab online, without fencing devices, and start a resource on one of them."""
    if missing := missing_packages():
        pytest.fail(f"these tests need {'; '.join(missing)}", pytrace=False)
    with contextlib.ExitStack() as stack:
        cluster = Cluster({node.name: node for node in map(Pacemaker, lab)})
        for node in cluster.nodes.values():
            stack.callback(node.close)
            node.start()
        cluster.wait_online()
        first, *_ = cluster.nodes.values()
        first.run("cibadmin", "--create", "--scope", "resources", "--xml-text", PRIMITIVE)
        first.wait(LOCATE, located, "the resource started")
        yield cluster
