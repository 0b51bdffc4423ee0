"""Asks what Pacemaker would do about the loss of each node: could it fence the node, and would each resource find a place?

The two questions are independent, because the scheduler assumes that a fence succeeds. Both assume that quorum is kept.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from shlex import quote
from typing import Final
from xml.etree.ElementTree import Element

from coroipc.errors import CorosyncError
from coroipc.library import Deadline
from corosyncctl.cluster.prediction import keys_from, voting_values
from corosyncctl.guard import sbd as sbd_rules
from corosyncctl.guard.facts import Dependents, Node, Role
from corosyncctl.host import sbd
from corosyncctl.pacemaker import fence_devices, outages, relaxed_cib, view
from corosyncctl.pacemaker.cib import name_of, state_of
from corosyncctl.pacemaker.forecast import forecast
from corosyncctl.pacemaker.state import State
from corosyncctl.pacemaker.workload import NodeLoss, Obstacle
from corosyncctl.tool import Failed, listed
from corosyncd import sbd_processes
from libcmap import Cmap

PARALLEL_NODES: Final = 4
"""For how many nodes the scheduler runs at once."""
_MAINTENANCE: Final = Obstacle(
    "Pacemaker is in maintenance mode, in which it recovers nothing",
    "When the work is done, run: crm_attribute --name maintenance-mode --delete",
)


def predict(state: State, deadline: Deadline) -> list[NodeLoss]:
    """Predict the loss of each online cluster or remote node. The partition must have no unclean node. Raises Failed."""
    cluster = _Cluster(state, deadline)
    with ThreadPoolExecutor(PARALLEL_NODES) as pool:
        return list(pool.map(cluster.loss_of, state.hosts))


class _Cluster:
    """One reading of Pacemaker's state."""

    def __init__(self, state: State, deadline: Deadline) -> None:
        self.state, self.cib, self.monitor, self.deadline = state, state.cib, state.monitor, deadline
        self.view = view.of(state, idle=False, cache="")
        self.dependents = Dependents(self.view)
        self.roles = state.wanted_roles
        self.devices = fence_devices.read(state)
        self.has_watchdog = self.view.properties.get("have-watchdog") == "true"
        self.own_sbd = self._own_sbd()

    def _own_sbd(self) -> tuple[int, Node] | None:
        """Return the guard's facts about this node, if its sbd is running. The other nodes are assumed to be set up alike."""
        if not self.has_watchdog or sbd_processes.inquisitor() is None:
            return None
        try:
            with Cmap(timeout=self.deadline.left()) as cmap:
                keys, number = keys_from(voting_values(cmap)), cmap.get("runtime.votequorum.this_node_id")
        except CorosyncError as error:
            raise Failed(f"the daemon's timers could not be read: {error}") from None
        if not isinstance(number, int) or number not in self.view.nodes:
            return None
        dependents = replace(self.dependents, sbd=sbd.read(self.deadline))
        return number, Node(self.view.nodes[number].name, True, None, keys, dependents)

    def loss_of(self, name: str) -> NodeLoss:
        loss = NodeLoss(name, self.state.id_of(name))
        if not self.roles:  # Pacemaker fences no node while it has nothing to manage.
            return loss
        if self.view.maintenance:
            return replace(loss, obstacles=[_MAINTENANCE])
        try:
            loss = replace(loss, obstacles=list(self._fence_obstacles(name)))
        except Failed as failure:
            loss = replace(loss, unknown=str(failure))
        if self.state.is_fencing_enabled and not self.state.has_fence_device:
            return loss  # The scheduler would start nothing.
        try:
            return self._with_placement(loss)
        except Failed as failure:
            return replace(loss, unknown=str(failure))

    def _fence_obstacles(self, name: str) -> Iterator[Obstacle]:
        if not {*self.state.online_members} - {name}:  # No resource has a place either, which says more.
            return
        needs_watchdog = False
        if self.state.is_fencing_enabled:
            has_watchdog = self.has_watchdog and sbd_rules.is_assumed_to_reset(name, self.dependents)
            if found := fence_devices.obstacle(self.state, self.devices, name, self.deadline, has_watchdog=has_watchdog):
                yield found
            elif has_watchdog:
                needs_watchdog = bool(fence_devices.obstacle(self.state, self.devices, name, self.deadline, has_watchdog=False))
        else:
            setting = self.dependents.property_name("stonith-enabled")
            yield Obstacle(
                "fencing is disabled, so the resources of a node that hangs or is cut off can run twice",
                f"Configure a fence device, then run: crm_attribute --name {setting} --update true",
            )
        for text in sbd_rules.failover_faults(*self.own_sbd, name, needs_watchdog=needs_watchdog) if self.own_sbd else ():
            reason, _, remedy = text.partition(". ")
            yield Obstacle(reason, f"{remedy}.")

    def _with_placement(self, loss: NodeLoss) -> NodeLoss:
        """Add the roles that would run nowhere, and tell the tied ones from the others as ``relaxed_cib`` describes."""
        homeless = forecast(self.state, self.deadline, self.roles, loss.name).without_node(self.roles)
        if not homeless:
            return loss
        with_failures = relaxed_cib.without_choices(self.state, loss.name)
        tied = self._nowhere_in(relaxed_cib.without_failures(with_failures, self.state, loss.name), loss.name, homeless)
        # A role that is stopped, and stays so in any case, waits for a disabled resource or a ticket.
        loss = replace(loss, tied=[role.label for role in tied if role.nodes])
        if not (stranded := [role for role in homeless if role not in tied]):
            return loss
        failed = self._nowhere_in(with_failures, loss.name, stranded)
        found = [self._failure(loss.name, failed)] if failed else []
        if others := [role for role in stranded if role not in failed]:
            found.append(self._choice(loss.name, others))
        return replace(loss, obstacles=[*loss.obstacles, *found], stranded=[role.label for role in stranded])

    def _nowhere_in(self, cib: Element, name: str, roles: Sequence[Role]) -> list[Role]:
        for node in self._offline():
            state_of(cib, node).attrib.update(in_ccm="true", crmd="online", join="member", expected="member")
        return forecast(State(cib, self.monitor), self.deadline, roles, name).without_node(roles)

    def _offline(self) -> list[str]:
        members = self.monitor.iterfind("nodes/node[@type='member']")
        return [name for node in members if (name := node.get("name", "")) not in self.state.online_members]

    def _failure(self, name: str, roles: Sequence[Role]) -> Obstacle:
        devices = {device.name for device in self.devices}
        recorded = relaxed_cib.recorded_failures(self.state)
        failures = [failure for failure in recorded if failure.node != name and failure.resource not in devices]
        failures = [failure for failure in failures if any(role.resource == failure.resource for role in roles)] or failures
        facts = [*(failure.text for failure in failures), *outages.bad_attributes(self.cib), *outages.bad_health(self.state)]
        remedy = "Repair the cause: crm_mon -1 --failcounts --show-node-attributes"
        if failures:
            remedy = f"Repair the cause of the failure, then run: crm_resource --cleanup --resource {quote(failures[0].resource)}"
        return Obstacle(_stranded(name, roles, facts), remedy, is_failure=True)

    def _choice(self, name: str, roles: Sequence[Role]) -> Obstacle:
        """Describe roles that no failure keeps from a node. The facts need not all be causes."""
        remedies = dict(self._restrictions(name, roles))
        advice = "To see the scores of the nodes, run: crm_simulate --live-check --show-scores"
        return Obstacle(_stranded(name, roles, list(remedies)), "\n".join(remedies.values()) or advice)

    def _restrictions(self, lost_node: str, roles: Sequence[Role]) -> Iterator[tuple[str, str]]:
        """Yield each fact that keeps resources off the other nodes, with its remedy."""
        for name in self._offline():
            yield f"Pacemaker is not running on {name}", f"Unless {name} only votes, run: corosyncctl start {quote(name)}"
        for node in self.state.online.values():
            name = node.get("name", "")
            if name != lost_node and node.get("standby") == "true":
                yield f"{name} is in standby", f"To end the standby, run: crm_standby --node {quote(name)} --delete"
            if name != lost_node and node.get("shutdown") == "true":
                yield f"Pacemaker is stopping on {name}", f"Once it has stopped, run: corosyncctl start {quote(name)}"
            if name != lost_node and node.get("maintenance") == "true":
                command = f"crm_attribute --node {quote(name)} --name maintenance --delete"
                yield f"{name} is in maintenance", f"To end the maintenance, run: {command}"
        bans = [ban for ban in self.monitor.iterfind("bans/ban") if ban.get("id", "").startswith("cli-")]
        bans = [ban for ban in bans if ban.get("node") != lost_node]
        for ban in [ban for ban in bans if any(role.is_among([ban.get("resource", "")]) for role in roles)] or bans:
            resource = ban.get("resource", "")
            remedy = f"If the ban is no longer wanted, run: crm_resource --clear --resource {quote(resource)}"
            yield f"{resource} is banned from {ban.get('node')}", remedy
        for location in self.cib.iterfind("configuration/constraints/rsc_location"):
            if (constraint := location.get("id", "")).startswith(relaxed_cib.DRBD_FENCE):
                remedy = f"If drbdadm status shows every replica UpToDate, delete the constraint {constraint}."
                yield f"DRBD has fenced a replica of {location.get('rsc')}", remedy
        unmanaged = set(map(name_of, self.monitor.iterfind("resources//resource[@managed='false']")))
        if names := [role.resource for role in roles if role.resource in unmanaged]:
            yield f"Pacemaker does not manage {listed(names)}", "When the work is done, remove is-managed=false or maintenance."
        if any(role.promoted for role in roles):
            yield "a promotion needs a replica with a promotion score", "If a replica is still catching up, wait for it."


def _stranded(name: str, roles: Sequence[Role], facts: Sequence[str]) -> str:
    text = f"without {name}, {listed(role.label for role in roles)} would run nowhere"
    return f"{text} ({listed(facts, 3)})" if facts else text
