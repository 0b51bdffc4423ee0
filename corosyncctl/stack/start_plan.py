"""Decides which services ``start`` starts on each node, and where Pacemaker is left out."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from corosyncctl.guard.steps import Start
from corosyncctl.ssh import TargetHost
from corosyncctl.stack.operations import PACEMAKER, Stack
from corosyncctl.stack.preconditions import Stacks


class StartPlan:
    """The start of some hosts. A new node, which has neither a CIB nor an enabled unit, runs Pacemaker if another node does."""

    def __init__(self, stacks: Stacks, hosts: Collection[TargetHost]) -> None:
        """Plan from the stacks of all nodes, which must have been inspected with details."""
        self.services = {host: _own_services(stacks[host]) for host in hosts}
        """What to start after the daemon."""
        self.omissions: list[str] = []
        """For each host that should run Pacemaker and will not, the reason and the remedy."""
        self.notices: list[str] = []
        """A sentence for each host that the administrator keeps out of Pacemaker."""
        without = [host for host in hosts if PACEMAKER not in stacks[host].services]
        is_running = any(PACEMAKER in stack.services for stack in stacks.values())
        is_starting = any(PACEMAKER in names for names in self.services.values())
        has_cib = any(stack.state.has_pacemaker for stack in stacks.values())
        for host in without:
            if PACEMAKER in self.services[host]:
                continue
            if is_running or is_starting or (has_cib and stacks[host].pacemaker_installed):
                self._add_pacemaker(host, stacks[host], has_peer=is_running or is_starting)
        self.step = Start([host.id for host in hosts], [host.id for host in without if PACEMAKER in self.services[host]])

    def _add_pacemaker(self, host: TargetHost, stack: Stack, *, has_peer: bool) -> None:
        if stack.pacemaker_masked:
            self.notices.append(f"Pacemaker is masked on {host.name}, and stays stopped there.")
        elif not stack.pacemaker_installed:
            self.notices.append(f"Pacemaker is not installed on {host.name}, so that node only votes.")
        elif stack.unfinished:
            self.omissions.append(
                f"Pacemaker stays stopped on {host.name}, as the interrupted restart found it. To start it, run corosyncctl "
                f"start {host.name} once more"
            )
        elif not has_peer:  # Alone, it would create an empty CIB, which would later compete with the real one.
            self.omissions.append(f"Pacemaker on {host.name} needs the CIB of a running node. Run corosyncctl start --all")
        else:
            self.services[host] = [*self.services[host], PACEMAKER]


def _own_services(stack: Stack) -> Sequence[str]:
    if stack.unfinished:
        return stack.unfinished.services
    return [name for name in stack.configured if not (name == PACEMAKER and stack.pacemaker_masked)]
