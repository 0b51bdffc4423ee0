"""Reads this node's Pacemaker through its command-line tools. It needs Pacemaker 2.0.3 or later."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Final
from xml.etree import ElementTree
from xml.etree.ElementTree import Element

from corosyncctl.cluster.credentials import cut
from corosyncctl.cluster.programs import PACEMAKER_CIB, NoReply, has_pacemaker_cluster, output_of
from corosyncctl.guard.facts import Failure, Pacemaker, PacemakerNode, Role
from corosyncctl.host import init_system
from corosyncctl.tool import Failed
from corosyncd.pacemaker_sockets import UNIX_SOCKETS, is_listening

SERVICE: Final = "pacemaker"
TOOL_SECONDS: Final = 20.0
_PROMOTED: Final = ("Promoted", "Master")
_NEVER_PROMOTED: Final = ("unpromoted", "slave")
"""Target roles, in lower case because crm_mon repeats the administrator's spelling."""
_FIRST_SET: Final = "cib-bootstrap-options"


def read_cib(seconds: float = TOOL_SECONDS) -> Element | None:
    """Return the live CIB, or None if Pacemaker does not respond."""
    # Before version 3, only --local keeps a query from waiting for the DC. Since then, that option is deprecated.
    for options in (["--local"], []):
        if (cib := xml_of("cibadmin", "--query", *options, seconds=seconds)) is not None:
            return cib
    return None


def read_monitor(seconds: float = TOOL_SECONDS) -> Element | None:
    """Return crm_mon's status, or None if Pacemaker does not respond."""
    monitor = xml_of("crm_mon", "--output-as=xml", "--inactive", seconds=seconds)
    return None if monitor is None or monitor.find("nodes") is None else monitor


def is_idle(dc: str, seconds: float = TOOL_SECONDS) -> bool:
    """Return whether the designated controller replies that it has nothing to do."""
    return "S_IDLE" in (output_of(["crmadmin", "--status", dc], seconds) or "")


def is_responding() -> bool:
    """Return whether this node's Pacemaker responds to this user."""
    return read_cib() is not None


def is_running() -> bool:
    """Return whether Pacemaker runs on this node, without its tools. They also fail if it is hung, or denies access."""
    with suppress(OSError):
        if is_listening("", UNIX_SOCKETS):
            return True
    try:
        return init_system.is_active(SERVICE)  # It may be starting.
    except NoReply:
        return False


def status() -> Pacemaker | None:
    """Return Pacemaker's view of the cluster, or None if it does not respond."""
    cib = read_cib()
    if cib is None:
        return None
    monitor = read_monitor()
    if monitor is None:
        return None
    # Ask the controller last: once a node is online, an idle controller has dealt with it.
    dc = monitor.find("summary/current_dc[@present='true']")
    name = "" if dc is None else dc.get("name", "")
    return parse(cib, monitor, name, bool(name) and is_idle(name), output_of(["crm_node", "--list"], TOOL_SECONDS) or "")


def stored_properties() -> dict[str, str] | None:
    """Return the cluster properties in the CIB file; None if it cannot be read."""
    cib = _stored_cib()
    return None if cib is None else properties(cib)


def manages_single_node() -> bool:
    """Return whether the CIB file has resources and no second node, so that a cluster of one is intended."""
    cib = _stored_cib()
    if cib is None:
        return False
    return cib.find("configuration/resources/*") is not None and len(cib.findall("configuration/nodes/node")) <= 1


def _stored_cib() -> Element | None:
    try:
        return ElementTree.parse(PACEMAKER_CIB).getroot() if has_pacemaker_cluster() else None
    except (OSError, ElementTree.ParseError):
        return None


def properties(cib: Element) -> dict[str, str]:
    """Return the cluster properties."""
    return _pairs(cib, "configuration/crm_config/cluster_property_set")


def parameters(cib: Element, resource: str) -> dict[str, str]:
    """Return the instance attributes in a primitive resource itself."""
    primitive = next((element for element in cib.iter("primitive") if element.get("id") == resource), None)
    return {} if primitive is None else _pairs(primitive, "instance_attributes")


def online_nodes(monitor: Element) -> list[Element]:
    """Return the nodes of all kinds that have joined. With fencing, a member without Pacemaker is online, but pending."""
    return [node for node in monitor.iterfind("nodes/node[@online='true']") if node.get("pending") != "true"]


def online_members(monitor: Element) -> list[str]:
    """Return the names of the cluster nodes that have joined."""
    return [node.get("name", "") for node in online_nodes(monitor) if node.get("type") == "member"]


def id_of(node: Element) -> int:
    """Return a node's id in the ring; 0 for a Pacemaker Remote node."""
    number = node.get("id", "")
    return int(number) if number.isdecimal() and node.get("type") != "remote" else 0


def is_fencing_enabled(monitor: Element) -> bool:
    """Return whether Pacemaker fences the nodes that it loses."""
    names = ("stonith-enabled", "fencing-enabled")
    return all(monitor.find(f"summary/cluster_options[@{name}='false']") is None for name in names)


def has_fence_device(cib: Element) -> bool:
    """Return whether a fence device is configured. sbd's watchdog counts as one."""
    is_configured = cib.find("configuration/resources//*[@class='stonith']") is not None
    return is_configured or properties(cib).get("have-watchdog") == "true"


def parse(cib: Element, monitor: Element, dc: str, idle: bool, cache: str) -> Pacemaker:
    """Combine the CIB, crm_mon's status, and the controller's node cache as ``crm_node --list`` prints it."""
    directories = {each.get("id"): _pairs(each, "instance_attributes").get("directory") for each in cib.iter("primitive")}
    nodes = {}
    for node in monitor.iterfind("nodes/node"):
        number, name = node.get("id", ""), node.get("name", "")
        if node.get("type") != "remote" and number.isdecimal():
            nodes[int(number)] = PacemakerNode(
                name=name,
                online=_is_online(cib, node),
                unclean=node.get("unclean") == "true",
                maintenance=node.get("maintenance") == "true",
                resources=int(node.get("resources_running", 0)),
                permanent=_pairs(cib, f"configuration/nodes/node[@id='{number}']/instance_attributes"),
                transient=_pairs(cib, f"status/node_state[@id='{number}']/transient_attributes/instance_attributes"),
                standby=node.get("standby") == "true",
                fences=_fences(monitor, name),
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
        dlm_resources=sorted(
            {name_of(each) for each in active if each.get("resource_agent", "").endswith((":controld", ":dlm"))}
        ),
        remembered=sorted({int(each) for each in remembered if each.isdecimal()}),
        roles=roles(monitor),
        failures=failures(monitor),
        guests=guests(monitor),
        watchdog_nodes=_watchdog_nodes(cib, monitor),
        cache_unknown=not cache,
    )


def _watchdog_nodes(cib: Element, monitor: Element) -> list[str]:
    """If the device is disabled, or its id is not "watchdog", the fencer uses its built-in one, which covers every node."""
    devices = monitor.iterfind("resources//resource[@id='watchdog'][@resource_agent='stonith:fence_watchdog']")
    if any(each.get("target_role", "").lower() == "stopped" for each in devices):
        return []
    device = _pairs(cib, "configuration/resources//primitive[@id='watchdog'][@type='fence_watchdog']/instance_attributes")
    return re.findall(r"[^\s,;]+", device.get("pcmk_host_list", "").lower())


def guests(monitor: Element) -> dict[str, str]:
    """Return the node that hosts each guest node or bundle replica."""
    places = {each.get("id"): node.get("name", "") for each in monitor.iter("resource") for node in each.iterfind("node")}
    launchers = {each.get("name", ""): each.get("id_as_resource") for each in monitor.iterfind("nodes/node[@id_as_resource]")}
    return {guest: places[launcher] for guest, launcher in launchers.items() if launcher in places}


def _is_online(cib: Element, node: Element) -> bool:
    if node.get("type") == "ping":  # It only votes, so the scheduler calls it offline even while its Pacemaker runs.
        state = cib.find(f"status/node_state[@id='{node.get('id')}'][@join='member']")
        return state is not None and state.get("crmd") not in ("offline", "0")
    return node.get("online") == "true" and node.get("pending") != "true"


def _fences(monitor: Element, node: str) -> int:
    """Count a node's completed and pending fences. The action "on" is unfencing, which a healthy node gets when it joins."""
    events = (each for each in monitor.iter("fence_event") if each.get("target", "").lower() == node.lower())
    return sum(each.get("action") != "on" and each.get("status") != "failed" for each in events)


def roles(monitor: Element) -> list[Role]:
    """Return where each enabled resource is started and promoted, according to crm_mon."""
    if monitor.find("summary/cluster_options[@stop-all-resources='true']") is not None:
        return []
    found: dict[tuple[str, bool], Role] = {}
    for resource, parents in _resources(monitor.iterfind("resources/*"), ()):
        if resource.get("target_role", "").lower() == "stopped" or is_removed(resource):
            continue
        name = _role_name(resource, parents)
        nodes = [node.get("name", "") for node in resource.iterfind("node") if _is_working(resource)]
        for promoted in (False, True) if _may_promote(resource, parents) else (False,):
            earlier = found[name, promoted].nodes if (name, promoted) in found else ()
            added = nodes if not promoted or resource.get("role") in _PROMOTED else ()
            found[name, promoted] = Role(name, promoted, sorted((*earlier, *added)), [name_of(each) for each in parents])
    return list(found.values())


def is_removed(resource: Element) -> bool:
    """Return whether a resource has been deleted from the configuration."""
    return "true" in (resource.get("orphaned"), resource.get("removed"))


def placement(monitor: Element) -> dict[str, list[str]]:
    """Return the nodes on which each resource works, even if it is disabled."""
    found: dict[str, list[str]] = {}
    for resource, parents in _resources(monitor.iterfind("resources/*"), ()):
        nodes = [node.get("name", "") for node in resource.iterfind("node") if _is_working(resource)]
        found.setdefault(_role_name(resource, parents), []).extend(nodes)
    return found


def failures(monitor: Element) -> list[Failure]:
    """Return the failed actions that have not been cleaned up."""
    names = role_names(monitor)
    return [_failure(failure, names) for failure in monitor.iterfind("failures/failure")]


def role_names(monitor: Element) -> dict[str, str]:
    """Return the name of each resource's role, which differs from its own only in a bundle."""
    resources = _resources(monitor.iterfind("resources/*"), ())
    return {name_of(resource): _role_name(resource, parents) for resource, parents in resources}


def last_action(status: Element) -> int:
    """Return when the last action in a CIB, or in one node's state, was run, in seconds since the epoch; 0 without any."""
    times = (each.get("last-rc-change", "") for each in status.iter("lrm_rsc_op"))
    return max((int(each) for each in times if each.isdecimal()), default=0)


def _role_name(resource: Element, parents: tuple[Element, ...]) -> str:
    """Return the name that a resource shares with its other instances, or with its counterparts in a bundle's replicas."""
    name = name_of(resource)
    if parents and parents[0].tag == "bundle" and name.startswith(f"{name_of(parents[0])}-"):
        return re.sub(r"-(\d+|ip-.*)$", lambda suffix: "" if suffix[1].isdecimal() else "-ip", name)
    return name


def _is_working(resource: Element) -> bool:
    """A failure that on-fail=ignore covers sets only ``failure_ignored``, so such a resource counts as working."""
    return resource.get("active") == "true" and resource.get("failed") != "true"


def _may_promote(resource: Element, parents: tuple[Element, ...]) -> bool:
    if resource.get("target_role", "").lower() in _NEVER_PROMOTED:
        return False
    return any(each.tag == "bundle" or each.get("multi_state") == "true" for each in parents)


def active_on(monitor: Element, node: str) -> list[str]:
    """Return the resources that are active on a node, including failed ones."""
    resources = (resource for resource, _ in _resources(monitor.iterfind("resources/*"), ()))
    return [name_of(each) for each in resources if any(place.get("name") == node for place in each.iterfind("node"))]


def _resources(elements: Iterator[Element], parents: tuple[Element, ...]) -> Iterator[tuple[Element, tuple[Element, ...]]]:
    """Yield each instance with what contains it. Fence devices are omitted: they work without running anywhere."""
    for each in elements:
        if each.tag != "resource":
            yield from _resources(iter(each), parents if each.tag == "replica" else (*parents, each))
        elif not each.get("resource_agent", "").startswith("stonith:"):
            yield each, parents


def name_of(resource: Element) -> str:
    """Return a resource's id, without a clone's instance number."""
    return resource.get("id", "").partition(":")[0]


def _failure(failure: Element, names: Mapping[str, str]) -> Failure:
    action, node = failure.get("op_key") or failure.get("id", ""), failure.get("node", "")
    resource = re.sub(r"(:\d+)?_(migrate_to|migrate_from|last_failure|[a-z-]+)_\d+$", "", action)
    text = f"{action} on {node} at {failure.get('last-rc-change', 'an unknown time')}: {_result(failure)}"
    return Failure(names.get(resource, resource), node, text)


def _result(failure: Element) -> str:
    if (reason := failure.get("exitreason", "")) not in ("", "none"):
        return cut(reason)
    if (execution := failure.get("status", "complete")).lower() not in ("complete", "done"):
        return execution  # After a timeout, for example, the exit status is not the agent's.
    return failure.get("exitstatus", "")


def _pairs(parent: Element, sets: str) -> dict[str, str]:
    """Merge sets of name-value pairs. As in Pacemaker, the first value of a name wins."""
    values: dict[str, str] = {}
    for block in sorted(parent.iterfind(sets), key=_precedence):
        for pair in block.iterfind("nvpair[@name]"):
            values.setdefault(pair.get("name", ""), pair.get("value", ""))
    return values


def _precedence(block: Element) -> tuple[bool, bool, float]:
    """Order sets like pcmk__cmp_nvpair_blocks. Rules are not evaluated, so a set that has one comes last."""
    try:
        score = float(block.get("score", 0))  # It also accepts INFINITY.
    except ValueError:
        score = 0
    return block.find("rule") is not None, block.get("id") != _FIRST_SET, -score


def xml_of(*command: str, seconds: float = TOOL_SECONDS) -> Element | None:
    """Return a tool's output, or None if the tool fails. Raises Failed if the output is not XML."""
    output = output_of(command, seconds)
    try:
        return ElementTree.fromstring(output) if output else None
    except ElementTree.ParseError as error:
        raise Failed(f"the output of {' '.join(command)} cannot be parsed: {error}") from None
