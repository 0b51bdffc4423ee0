"""Decides which services ``start`` starts on each node, which it enables at boot, and where Pacemaker is left out."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from corosyncctl.agent.state import known_hosts
from corosyncctl.guard.steps import Start
from corosyncctl.ssh import TargetHost
from corosyncctl.stack.operations import DAEMON, DLM, PACEMAKER, Stack, in_start_order
from corosyncctl.stack.preconditions import Stacks


class StartPlan:
    """The start of some hosts.

    A new node runs Pacemaker if another node does, and DLM if another has it enabled. The first start of either also enables it,
    since a node that boots without them still votes, and hides that the services have no second place.
    """

    def __init__(self, stacks: Stacks, hosts: Collection[TargetHost]) -> None:
        """Plan from the stacks of all nodes, which must have been inspected with details."""
        self.services = {host: _own_services(stacks[host]) for host in hosts}
        """What to start after the daemon."""
        self.omissions: list[str] = []
        """For each host that should run Pacemaker and will not, the reason and the remedy."""
        self.notices: list[str] = []
        """A sentence for each host that the administrator keeps out of Pacemaker, now or at boot."""
        self.enabling: dict[TargetHost, list[str]] = {host: [] for host in hosts if stacks[host].just_added}
        """The services to enable at boot, on each host that has any or has just been added."""
        for host, names in self.enabling.items():  # In a stopped cluster, node add leaves the daemon as it is.
            if stacks[host].enabled is False and any(stack.enabled for stack in stacks.values()):
                names.append(DAEMON)
        without = [host for host in hosts if PACEMAKER not in stacks[host].services]
        is_running = any(PACEMAKER in stack.services for stack in stacks.values())
        is_starting = any(PACEMAKER in names for names in self.services.values())
        has_cib = any(stack.state.has_pacemaker for stack in stacks.values())
        for host in without:
            if PACEMAKER in self.services[host]:
                continue
            if is_running or is_starting or (has_cib and stacks[host].pacemaker_installed):
                self._add_pacemaker(host, stacks[host], has_peer=is_running or is_starting)
        starting = [host for host in without if PACEMAKER in self.services[host]]
        unused = [host for host, stack in stacks.items() if not _has_run_pacemaker(stack)]
        self.new_to_pacemaker = [host for host in starting if host in unused and len(unused) < len(stacks)]
        """The hosts on which Pacemaker starts for the first time, in a cluster in which it has run on another."""
        uses_dlm = any(stack.at_boot.get(DLM) for stack in stacks.values())
        new_to_dlm = [host for host in hosts if uses_dlm and stacks[host].just_added and stacks[host].at_boot.get(DLM) is False]
        for host in new_to_dlm:
            self.services[host] = in_start_order([*self.services[host], DLM])
            self._enable(host, stacks[host], DLM, others_do=True)
        joining = [host for host in starting if host in unused or stacks[host].just_added]  # It may have kept the last CIB.
        choices = {stack.at_boot.get(PACEMAKER) for host, stack in stacks.items() if host not in (*unused, *joining)} - {None}
        for host in joining:
            self._enable(host, stacks[host], PACEMAKER, others_do=choices != {False})
        self.step = Start([host.id for host in hosts], [host.id for host in starting], [host.id for host in new_to_dlm])

    def _enable(self, host: TargetHost, stack: Stack, service: str, *, others_do: bool) -> None:
        if stack.at_boot.get(service) is not False:
            return
        if not others_do:
            self.notices.append(f"{service} does not start at boot on {host.name}, as on the other nodes.")
        elif stack.enabled is False and DAEMON not in self.enabling.get(host, ()):  # The service would start the daemon.
            self.notices.append(f"{service} does not start at boot on {host.name}, because the daemon does not.")
        else:
            self.enabling.setdefault(host, []).append(service)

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


def _has_run_pacemaker(stack: Stack) -> bool:
    """Return whether Pacemaker has run on a host in this cluster. It enters every configured node into the CIB."""
    cib = stack.state.cib
    if PACEMAKER in stack.services or cib is None:
        return True
    is_example = cib.is_blank and len(known_hosts(stack.state)) > 1
    return bool(cib.nodes) and not is_example


def _own_services(stack: Stack) -> Sequence[str]:
    if stack.unfinished:
        return stack.unfinished.services
    return [name for name in stack.configured if not (name == PACEMAKER and stack.pacemaker_masked)]
