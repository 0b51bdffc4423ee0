"""Works out from the CIB whether the other nodes can fence a node.

Sources: ``cib_device_update``, ``can_fence_host_with_device`` and ``request_peer_fencing`` in Pacemaker's daemons/fenced.
A device need not be started to be used, and a node in standby can use it. It must be enabled, and allowed on that node.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Sequence
from contextlib import suppress
from copy import deepcopy
from shlex import quote
from typing import Final, NamedTuple
from xml.etree.ElementTree import Element

from coroipc.library import Deadline
from corosyncctl.guard.facts import Dependents, Failure
from corosyncctl.guard.sbd import DEFAULT_REQUEST_SECONDS, REQUEST_TIMEOUT, is_assumed_to_reset, seconds_of
from corosyncctl.guard.verdict import Obstacle
from corosyncctl.pacemaker import fencer, view
from corosyncctl.pacemaker.cib import name_of
from corosyncctl.pacemaker.forecast import state_in
from corosyncctl.pacemaker.state import State, is_enabled
from corosyncctl.pacemaker.workload import NO_FENCE
from corosyncctl.tool import Failed, listed

WATCHDOG: Final = "watchdog"
"""The fencer's id for a node's own watchdog."""
_SBD_AGENTS: Final = ("stonith:fence_sbd", "stonith:external/sbd")
"""They can fence every node whose sbd watches the disk."""
_CONDITION_AGENT: Final = "fence_heuristics_ping"
"""It fences nothing. In a level, it only decides whether the next device is used."""
_NO_FENCES: Final = (_CONDITION_AGENT, "fence_kdump", "external/kdumpcheck", "meatware", "fence_manual", "suicide", "null")
"""The others wait for a crashed kernel, a human or the node itself, or do nothing. None can fence a host without power."""
_CONTROLLER_AGENTS: Final = re.compile(
    r"fence_(amt|drac|idrac|ilo|imm|ipmilan|irmc|openbmc|redfish|rs[ab]$)|external/(ipmi|riloe)"
)
"""The agents for a host's own management controller."""
_PARENTS: Final = ("group", "clone", "master", "bundle")


class Device(NamedTuple):
    """An enabled fence device."""

    name: str
    agent: str
    targets: Collection[str] | None
    """The nodes that it can fence, in lower case; None if only its agent knows them."""
    users: Collection[str]
    """The online cluster nodes on which it is allowed."""
    started_on: Collection[str]
    failed_starts: Sequence[Failure]
    """Its failures to start, on the nodes where it has not started since."""

    def works_for(self, target: str) -> bool:
        """Return whether a node other than the target may use the device, and has not failed to start it."""
        return bool({*self.users} - {target, *(failure.node for failure in self.failed_starts)})


def read(state: State, deadline: Deadline) -> list[Device]:
    """Return the enabled fence devices, without the watchdog and the agents that cannot fence. Raises Failed."""
    instances: dict[str, list[Element]] = {}
    for resource in state.monitor.iterfind("resources//resource"):
        agent = resource.get("resource_agent", "")
        if agent.startswith("stonith:") and agent.removeprefix("stonith:") not in _NO_FENCES and is_enabled(resource):
            instances.setdefault(name_of(resource), []).append(resource)
    located = None if state.is_symmetric else _with_bans_for_locations(state, deadline)
    return [_device(state, located, name, resources) for name, resources in instances.items() if name != WATCHDOG]


def _device(state: State, located: State | None, name: str, instances: Sequence[Element]) -> Device:
    agent = instances[0].get("resource_agent", "")
    working = (instance for instance in instances if instance.get("failed") != "true")
    started_on = {node.get("name", "") for instance in working for node in instance.iterfind("node")}
    failed_starts = [failure for failure in state.failed_starts if failure.resource == name and failure.node not in started_on]
    tried = {*started_on, *(failure.node for failure in failed_starts)}
    names = {name, *(parent.get("id", "") for kind in _PARENTS for parent in state.cib.iter(kind) if _contains(parent, name))}
    allowed = ({*state.online_members} if located is None else _banned_nodes(located, names)) - _banned_nodes(state, names)
    users = [node for node in state.online_members if node in tried or node in allowed]
    return Device(name, agent.removeprefix("stonith:"), _targets(state, name, agent), users, started_on, failed_starts)


def _contains(parent: Element, resource: str) -> bool:
    return any(primitive.get("id") == resource for primitive in parent.iter("primitive"))


def _targets(state: State, name: str, agent: str) -> Collection[str] | None:
    parameters = state.parameters(name)
    hosts, ports, check = (parameters.get(f"pcmk_host_{key}", "").lower() for key in ("list", "map", "check"))
    if check == "static-list" or (not check and (hosts or ports)):
        return set(re.findall(r"[^\s,;:=]+", f"{hosts} {ports}"))  # build_port_aliases counts the ports as hosts too.
    if check == "none" or agent in _SBD_AGENTS:
        return {node.get("name", "").lower() for node in state.monitor.iterfind("nodes/node")}
    return None


def _banned_nodes(state: State, names: Collection[str]) -> set[str]:
    """Return the nodes from which a resource is banned. ``names`` are its own and those of its parents."""
    return {
        ban.get("node", "") for ban in state.monitor.iterfind("bans/ban") if ban.get("resource", "").partition(":")[0] in names
    }


def _with_bans_for_locations(state: State, deadline: Deadline) -> State:
    """Turn each location constraint into a ban, since crm_mon lists only those.

    In an opt-in cluster, that shows where a resource is allowed, with Pacemaker's own reading of rules, tags and patterns.
    """
    cib = deepcopy(state.cib)
    for part in (part for location in cib.iterfind("configuration/constraints/rsc_location") for part in location.iter()):
        if part.attrib.pop("score-attribute", None) or "score" in part.attrib:
            part.set("score", "-INFINITY")
    return state_in(cib, deadline)


def _matches(pattern: str | None, name: str) -> bool:
    with suppress(re.error):
        return pattern is not None and re.search(pattern, name) is not None
    return False


def levels(state: State, target: str) -> list[list[str]]:
    """Return the devices of each fencing level for a node. A level succeeds only if all of its devices do."""
    configured = state.cib.findall("configuration/fencing-topology/fencing-level")
    chosen = [level for level in configured if level.get("target", "").lower() == target.lower()]
    if not chosen:
        nodes = (node for node in state.cib.iterfind("configuration/nodes/node") if node.get("uname") == target)
        attributes = {(pair.get("name"), pair.get("value")) for node in nodes for pair in node.iter("nvpair")}
        chosen = [
            level
            for level in configured
            if _matches(level.get("target-pattern"), target)
            or (level.get("target-attribute"), level.get("target-value")) in attributes
        ]
    conditions = {name for name, primitive in state.primitives.items() if primitive.get("type") == _CONDITION_AGENT}
    return [[name for name in re.findall(r"[^\s,]+", level.get("devices", "")) if name not in conditions] for level in chosen]


def for_target(devices: Sequence[Device], target: str, deadline: Deadline) -> list[Device]:
    """Return the devices that can fence a node. The local fencer is asked about those without a list of hosts. Raises Failed."""
    confirmed = fencer.devices_for(target, deadline.left()) if any(device.targets is None for device in devices) else ()
    return [device for device in devices if device.name in confirmed or target.lower() in (device.targets or ())]


def _suffice(state: State, devices: Sequence[Device], target: str, has_watchdog: bool) -> bool:
    """Return whether these devices for a node, and its watchdog, suffice for the other nodes to fence it.

    The fencer waits for the watchdog only after it has tried the devices, and within the same request. That can expire first,
    in Pacemaker 2.1.5 even if a level lists the watchdog. So it does not stand in for a device that fails.
    """
    usable = {device.name for device in devices if device.works_for(target)}
    failed = (it for device in devices if device.name not in usable for it in device.failed_starts if it.node != target)
    if has_watchdog and not any(failed):
        usable.add(WATCHDOG)
    return any(level and usable.issuperset(level) for level in levels(state, target) or [[name] for name in usable])


def obstacle(state: State, devices: Sequence[Device], target: str, deadline: Deadline) -> Obstacle | None:
    """Return why the other nodes cannot fence a node, or None if they can. Raises Failed if that is not known."""
    latest = next((event.attrib for event in state.fences(target) if event.get("status") != "pending"), {})
    if latest.get("status") == "failed":
        remedy = f"Repair and test the fence. To dismiss the failure, run: stonith_admin --cleanup --history {quote(target)}"
        return Obstacle(NO_FENCE, f"the last attempt to fence {target} has failed, at {latest.get('completed')}", remedy)
    has_watchdog = state.has_watchdog and is_assumed_to_reset(target, Dependents(view.for_losses(state)))
    own = [device for device in devices if target.lower() in (device.targets or ())]
    if not _suffice(state, own, target, has_watchdog=False):  # An agent that fails cannot list its hosts either.
        failing = (it for it in devices if it.targets is None and it.failed_starts and not it.works_for(target))
        own = [*for_target(devices, target, deadline), *failing]
    if _suffice(state, own, target, has_watchdog):
        return _doubt(state, devices, own, target)
    broken, blocked = (device for device in own if not device.works_for(target)), "so its resources would not move"
    if failures := [failure for device in broken for failure in device.failed_starts if failure.node != target]:
        reason = f"no other node can fence {target}, {blocked} ({listed((failure.text for failure in failures), 2)})"
        remedy = f"Repair the fence device, then run: crm_resource --cleanup --resource {quote(failures[0].resource)}"
        return Obstacle(NO_FENCE, reason, remedy)
    if elsewhere := [it.name for it in devices if it.targets is None and it.name not in fencer.devices_for("", deadline.left())]:
        raise Failed(f"{listed(elsewhere)} has no pcmk_host_list, and is not allowed on this node")
    if not own and not has_watchdog:
        remedy = "Configure or enable a fence device for each node, and check the names in its pcmk_host_list."
        return Obstacle(NO_FENCE, f"{target} has no fence device, {blocked}", remedy)
    if doubtful := [device.name for device in own if _is_banned_for_health(state, device)]:
        raise Failed(f"a rule about the nodes' health bans {listed(doubtful)}, which the fencer may still use")
    if levels(state, target):
        reason = f"no fencing level of {target} has only devices that another node can use, {blocked}"
        return Obstacle(NO_FENCE, reason, "Correct the levels: cibadmin --query --scope fencing-topology")
    reason = f"no other node may use {listed(device.name for device in own)} to fence {target}, {blocked}"
    return Obstacle(NO_FENCE, reason, "Allow the device on another node that runs Pacemaker: crm_mon -1 --neg-locations")


def _doubt(state: State, devices: Sequence[Device], own: Sequence[Device], target: str) -> Obstacle | None:
    """Return an obstacle if a fence depends on a device that the other nodes have not tried, and its agent has failed on each."""
    doubts = {}
    for device in own:
        failures = [it for other in devices if other.agent == device.agent for it in other.failed_starts if it.node != target]
        if device.works_for(target) and not ({*device.users} - {it.node for it in failures} | {*device.started_on}) - {target}:
            doubts[device.name] = failures[0]
    if not doubts or _suffice(state, [device for device in own if device.name not in doubts], target, has_watchdog=False):
        return None
    name, failure = doubts.popitem()
    reason = f"{failure.node} has not tried {name}, which fences {target}, and the same agent has failed there ({failure.text})"
    remedy = f"Test it with corosyncctl doctor --ssh, then run: crm_resource --cleanup --resource {quote(failure.resource)}"
    return Obstacle(NO_FENCE, reason, remedy)


def shares_power(state: State, devices: Sequence[Device], target: str) -> bool:
    """Return whether all of these devices for a node are its own management controller, and no level falls back on sbd."""
    has_fallback = any(WATCHDOG in level for level in levels(state, target))
    return bool(devices) and not has_fallback and all(_CONTROLLER_AGENTS.match(device.agent) for device in devices)


def seconds_for(state: State, device: str) -> int:
    """Return how long Pacemaker would wait for a device during a fence."""
    timeouts = (
        value for name, value in state.parameters(device).items() if re.fullmatch("pcmk_(reboot|off|status)_timeout", name)
    )
    usual = Dependents(view.for_losses(state)).cluster_property(REQUEST_TIMEOUT) or str(DEFAULT_REQUEST_SECONDS)
    return max(seconds_of(value) or DEFAULT_REQUEST_SECONDS for value in (usual, *timeouts))


def _is_banned_for_health(state: State, device: Device) -> bool:
    """The fencer evaluates the rules only when the configuration changes, so it keeps a device when an attribute does."""
    bans = {it.get("id") for it in state.monitor.iterfind("bans/ban") if it.get("resource", "").partition(":")[0] == device.name}
    locations = (list(location.iter()) for location in state.cib.iterfind("configuration/constraints/rsc_location"))
    parts = (part for location in locations if any(part.get("id") in bans for part in location) for part in location)
    return any(value.startswith("#health") for part in parts for value in part.attrib.values())
