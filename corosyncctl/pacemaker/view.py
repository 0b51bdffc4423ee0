"""Gathers the guard's facts about Pacemaker."""

from __future__ import annotations

import os
import re

from corosyncctl.cluster.programs import output_of
from corosyncctl.guard.facts import Pacemaker, PacemakerNode
from corosyncctl.pacemaker import tools
from corosyncctl.pacemaker.cib import name_of, pairs
from corosyncctl.pacemaker.state import State


def read() -> Pacemaker | None:
    """Return Pacemaker's view of the cluster, or None if it does not respond."""
    if (state := tools.read_state()) is None:
        return None
    # Ask the controller last: once a node is online, an idle controller has dealt with it.
    return of(state, bool(state.dc) and tools.is_idle(state.dc), output_of(["crm_node", "--list"], tools.TOOL_SECONDS) or "")


def of(state: State, idle: bool, cache: str) -> Pacemaker:
    """Combine a state with the controller's node cache, as ``crm_node --list`` prints it."""
    known = (each.get("id", "") for each in state.cib.iterfind("status/node_state"))
    active = state.monitor.iterfind("resources//resource[@active='true']")
    return Pacemaker(
        {number: _node(state, name, number) for name in state.nodes if (number := state.id_of(name))},
        state.dc,
        idle,
        maintenance=state.maintenance,
        properties=state.properties,
        remote_nodes=[each.get("name", "") for each in state.monitor.iterfind("nodes/node[@type='remote'][@online='true']")],
        dlm_resources=sorted({name_of(it) for it in active if it.get("resource_agent", "").endswith((":controld", ":dlm"))}),
        remembered=sorted({int(each) for each in (*re.findall(r"^\d+", cache, re.MULTILINE), *known) if each.isdecimal()}),
        roles=state.roles,
        failures=state.failures,
        guests=state.guests,
        watchdog_nodes=_watchdog_nodes(state),
        cache_unknown=not cache,
    )


def for_losses(state: State) -> Pacemaker:
    """Return only what the guard needs to judge the loss of a node. Other properties and attributes can hold secrets."""
    nodes = {number: PacemakerNode(name, name in state.online) for name in state.nodes if (number := state.id_of(name))}
    properties = {name: value for name, value in state.properties.items() if name.startswith(("stonith-", "fenc", "dc-version"))}
    return Pacemaker(nodes, properties=properties, watchdog_nodes=_watchdog_nodes(state))


def _node(state: State, name: str, number: int) -> PacemakerNode:
    node, is_online = state.nodes[name], name in state.online
    if node.get("type") == "ping":  # It only votes, so the scheduler calls it offline even while its Pacemaker runs.
        joined = state.cib.find(f"status/node_state[@id='{number}'][@join='member']")
        is_online = joined is not None and joined.get("crmd") not in ("offline", "0")
    directories = (state.parameters(each).get("directory") for each in state.active_on(name))
    return PacemakerNode(
        name=name,
        online=is_online,
        unclean=node.get("unclean") == "true",
        maintenance=node.get("maintenance") == "true",
        resources=int(node.get("resources_running", 0)),
        permanent=pairs(state.cib, f"configuration/nodes/node[@id='{number}']/instance_attributes"),
        transient=state.transient_attributes(name),
        standby=node.get("standby") == "true",
        fences=sum(event.get("status") != "failed" for event in state.fences(name)),
        directories=[os.path.normpath(path) for path in directories if path],
    )


def _watchdog_nodes(state: State) -> list[str]:
    """Return the nodes, in lower case, to which a fence_watchdog device limits self-fencing; none if all nodes do it.

    If the device is disabled, or its id is not "watchdog", the fencer uses its built-in one, which covers every node.
    """
    devices = state.monitor.iterfind("resources//resource[@id='watchdog'][@resource_agent='stonith:fence_watchdog']")
    if any(each.get("target_role", "").lower() == "stopped" for each in devices):
        return []
    device = pairs(state.cib, "configuration/resources//primitive[@id='watchdog'][@type='fence_watchdog']/instance_attributes")
    return re.findall(r"[^\s,;]+", device.get("pcmk_host_list", "").lower())
