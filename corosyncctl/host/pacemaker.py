"""Reads this node's Pacemaker through its command-line tools. It needs Pacemaker 2.0.3 or later."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from typing import Final
from xml.etree import ElementTree
from xml.etree.ElementTree import Element

from corosyncctl.cluster.programs import PACEMAKER_CIB, has_pacemaker_cluster, output_of
from corosyncctl.guard.facts import Failure, Pacemaker, PacemakerNode, Role
from corosyncctl.tool import Failed

TOOL_SECONDS: Final = 20.0
_PROMOTED: Final = ("Promoted", "Master")


def read_cib() -> Element | None:
    """Return the live CIB, or None if Pacemaker does not respond."""
    # Before version 3, only --local keeps a query from waiting for the DC. Since then, that option is deprecated.
    for options in (["--local"], []):
        if (cib := xml_of("cibadmin", "--query", *options)) is not None:
            return cib
    return None


def is_responding() -> bool:
    """Return whether Pacemaker is running on this node, however it was started."""
    return read_cib() is not None


def status() -> Pacemaker | None:
    """Return Pacemaker's view of the cluster, or None if it does not respond."""
    cib = read_cib()
    if cib is None:
        return None
    monitor = xml_of("crm_mon", "--output-as=xml", "--inactive")
    if monitor is None:
        return Pacemaker({}, properties=properties(cib))
    # Ask the controller last: once a node is online, an idle controller has dealt with it.
    dc = monitor.find("summary/current_dc[@present='true']")
    name = "" if dc is None else dc.get("name", "")
    controller = output_of(["crmadmin", "--status", name], TOOL_SECONDS) if name else ""
    return parse(cib, monitor, name, "S_IDLE" in (controller or ""), output_of(["crm_node", "--list"], TOOL_SECONDS) or "")


def stored_properties() -> dict[str, str] | None:
    """Return the cluster properties in the CIB file; None if it cannot be read."""
    try:
        return properties(ElementTree.parse(PACEMAKER_CIB).getroot()) if has_pacemaker_cluster() else None
    except (OSError, ElementTree.ParseError):
        return None


def properties(cib: Element) -> dict[str, str]:
    """Return the cluster properties."""
    return _pairs(cib, "configuration/crm_config/cluster_property_set")


def parse(cib: Element, monitor: Element, dc: str, idle: bool, cache: str) -> Pacemaker:
    """Combine the CIB, crm_mon's status, and the controller's node cache as ``crm_node --list`` prints it."""
    fenced = [each.get("target") for each in monitor.iter("fence_event") if each.get("status") != "failed"]
    directories = {each.get("id"): _pairs(each, "instance_attributes").get("directory") for each in cib.iter("primitive")}
    nodes = {}
    for node in monitor.iterfind("nodes/node[@type='member']"):
        if (number := node.get("id", "")).isdecimal():
            name = node.get("name", "")
            nodes[int(number)] = PacemakerNode(
                name=name,
                online=node.get("online") == "true" and node.get("pending") != "true",
                unclean=node.get("unclean") == "true",
                maintenance=node.get("maintenance") == "true",
                resources=int(node.get("resources_running", 0)),
                permanent=_pairs(cib, f"configuration/nodes/node[@id='{number}']/instance_attributes"),
                transient=_pairs(cib, f"status/node_state[@id='{number}']/transient_attributes/instance_attributes"),
                standby=node.get("standby") == "true",
                fences=fenced.count(name),
                directories=[os.path.normpath(path) for each in active_on(monitor, name) if (path := directories.get(each))],
            )
    remembered = [*re.findall(r"^\d+", cache, re.MULTILINE), *(each.get("id", "") for each in cib.iterfind("status/node_state"))]
    active = monitor.iterfind("resources//resource[@active='true']")
    return Pacemaker(
        nodes,
        dc,
        idle,
        maintenance=monitor.find("summary/cluster_options[@maintenance-mode='true']") is not None,
        properties=properties(cib),
        remote_nodes=[each.get("name", "") for each in monitor.iterfind("nodes/node[@type='remote'][@online='true']")],
        dlm_resources=sorted({_name(each) for each in active if each.get("resource_agent", "").endswith((":controld", ":dlm"))}),
        remembered=sorted({int(each) for each in remembered if each.isdecimal()}),
        roles=roles(monitor),
        failures=[_failure(each) for each in monitor.iterfind("failures/failure")],
    )


def roles(monitor: Element) -> list[Role]:
    """Return where each enabled resource is started and promoted, according to crm_mon."""
    found: dict[tuple[str, bool], Role] = {}
    for resource, parents in _resources(monitor.iterfind("resources/*"), ()):
        if resource.get("target_role", "").lower() == "stopped" or "true" in (resource.get("orphaned"), resource.get("removed")):
            continue
        name = _name(resource)
        if parents and parents[0].tag == "bundle" and name.startswith(f"{_name(parents[0])}-"):
            name = re.sub(r"-(\d+|ip-.*)$", lambda suffix: "" if suffix[1].isdecimal() else "-ip", name)  # One for all replicas.
        is_working = resource.get("failed") != "true" and resource.get("active") == "true"
        nodes = [node.get("name", "") for node in resource.iterfind("node") if is_working]
        may_promote = any(each.tag == "bundle" or each.get("multi_state") == "true" for each in parents)
        for promoted in (False, True) if may_promote else (False,):
            earlier = found[name, promoted].nodes if (name, promoted) in found else ()
            added = nodes if not promoted or resource.get("role") in _PROMOTED else ()
            found[name, promoted] = Role(name, promoted, sorted((*earlier, *added)), [_name(each) for each in parents])
    return list(found.values())


def active_on(monitor: Element, node: str) -> list[str]:
    """Return the resources that are active on a node, including failed ones."""
    resources = (resource for resource, _ in _resources(monitor.iterfind("resources/*"), ()))
    return [_name(each) for each in resources if any(place.get("name") == node for place in each.iterfind("node"))]


def _resources(elements: Iterator[Element], parents: tuple[Element, ...]) -> Iterator[tuple[Element, tuple[Element, ...]]]:
    """Yield each instance with what contains it. Fence devices are omitted: they work without running anywhere."""
    for each in elements:
        if each.tag != "resource":
            yield from _resources(iter(each), parents if each.tag == "replica" else (*parents, each))
        elif not each.get("resource_agent", "").startswith("stonith:"):
            yield each, parents


def _name(resource: Element) -> str:
    return resource.get("id", "").partition(":")[0]  # Without a clone's instance number.


def _failure(failure: Element) -> Failure:
    action, node = failure.get("op_key") or failure.get("id", ""), failure.get("node", "")
    resource = re.sub(r"(:\d+)?_(migrate_to|migrate_from|last_failure|[a-z-]+)_\d+$", "", action)
    result = failure.get("exitreason") or failure.get("exitstatus")
    return Failure(resource, node, f"{action} on {node} at {failure.get('last-rc-change', 'an unknown time')}: {result}")


def _pairs(parent: Element, sets: str) -> dict[str, str]:
    return {each.get("name", ""): each.get("value", "") for each in parent.iterfind(f"{sets}/nvpair")}


def xml_of(*command: str) -> Element | None:
    """Return a tool's output, or None if the tool fails. Raises Failed if the output is not XML."""
    output = output_of(command, TOOL_SECONDS)
    try:
        return ElementTree.fromstring(output) if output else None
    except ElementTree.ParseError as error:
        raise Failed(f"the output of {' '.join(command)} cannot be parsed: {error}") from None
