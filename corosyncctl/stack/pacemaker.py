"""The agent's access to this node's Pacemaker, through its command-line tools. It needs Pacemaker 2.0.3 or later."""

from __future__ import annotations

import os
import re
from pathlib import Path
from typing import Final
from xml.etree import ElementTree
from xml.etree.ElementTree import Element

from corosyncctl.change.operations import Done
from corosyncctl.change.protocol import Message
from corosyncctl.change.service import run
from corosyncctl.cluster.programs import PACEMAKER_CIB, output_of
from corosyncctl.stack import operations
from corosyncctl.stack.operations import Pacemaker, PacemakerNode
from corosyncctl.tool import Failed, printable

TOOL_SECONDS: Final = 20.0


def is_responding() -> bool:
    """Return whether Pacemaker is running on this node, however it was started."""
    return _xml("cibadmin", "--query", "--local") is not None


def status() -> Pacemaker | None:
    """Return Pacemaker's view of the cluster, or None if it does not respond."""
    cib = _xml("cibadmin", "--query", "--local")
    if cib is None:
        return None
    monitor = _xml("crm_mon", "--output-as=xml")
    if monitor is None:
        return Pacemaker({})
    # Ask the controller last: once a node is online, an idle controller has dealt with it.
    dc = monitor.find("summary/current_dc[@present='true']")
    name = "" if dc is None else dc.get("name", "")
    controller = output_of(["crmadmin", "--status", name], TOOL_SECONDS) if name else ""
    return parse(cib, monitor, name, "S_IDLE" in (controller or ""), output_of(["crm_node", "--list"], TOOL_SECONDS) or "")


def parse(cib: Element, monitor: Element, dc: str, idle: bool, cache: str) -> Pacemaker:
    """Combine the CIB, crm_mon's status, and the controller's node cache as ``crm_node --list`` prints it."""
    nodes = {}
    for node in monitor.iterfind("nodes/node[@type='member']"):
        if (number := node.get("id", "")).isdecimal():
            nodes[int(number)] = PacemakerNode(
                name=node.get("name", ""),
                online=node.get("online") == "true" and node.get("pending") != "true",
                unclean=node.get("unclean") == "true",
                maintenance=node.get("maintenance") == "true",
                resources=int(node.get("resources_running", 0)),
                permanent=_pairs(cib, f"configuration/nodes/node[@id='{number}']/instance_attributes"),
                transient=_pairs(cib, f"status/node_state[@id='{number}']/transient_attributes/instance_attributes"),
            )
    remembered = [*re.findall(r"^\d+", cache, re.MULTILINE), *(each.get("id", "") for each in cib.iterfind("status/node_state"))]
    agents = (each.get("resource_agent", "") for each in monitor.iterfind("resources//resource[@active='true']"))
    return Pacemaker(
        nodes,
        dc,
        idle,
        maintenance=monitor.find("summary/cluster_options[@maintenance-mode='true']") is not None,
        properties=_pairs(cib, "configuration/crm_config/cluster_property_set"),
        remote_nodes=[each.get("name", "") for each in monitor.iterfind("nodes/node[@type='remote'][@online='true']")],
        manages_dlm=any(agent.endswith((":controld", ":dlm")) for agent in agents),
        remembered=sorted({int(each) for each in remembered if each.isdecimal()}),
    )


def _pairs(cib: Element, sets: str) -> dict[str, str]:
    return {each.get("name", ""): each.get("value", "") for each in cib.iterfind(f"{sets}/nvpair")}


def _xml(*command: str) -> Element | None:
    output = output_of(command, TOOL_SECONDS)
    return ElementTree.fromstring(output) if output else None


def _tool(*command: str) -> None:
    status, output = run(*command, seconds=2 * TOOL_SECONDS)
    if status:
        raise Failed(printable(f"{' '.join(command[:2])} failed with status {status}: {' '.join(output.split())[-300:]}"))


def _set(_config: str, request: operations.Attributes) -> Message:
    for each in request.attributes:
        scope = [f"--node={each.node}", f"--lifetime={'reboot' if each.transient else 'forever'}"] if each.node else []
        _tool("crm_attribute", f"--name={each.name}", *scope, "--delete" if each.value is None else f"--update={each.value}")
    return Message()


def _forget(_config: str, request: operations.Forget) -> Done:
    if is_responding():
        _tool("crm_node", "--force", f"--remove={request.node}")
        return Done("asked Pacemaker to remove the node")
    entry = f"configuration/nodes/node[@id='{request.node}']"
    if _is_stored(entry, request.cluster):
        # Pacemaker's tools update the file's signature too.
        _tool("env", f"CIB_file={PACEMAKER_CIB}", "cibadmin", "--delete-all", "--force", f"--xpath=/cib/{entry}")
        if _is_stored(entry, request.cluster):
            raise Failed(f"node {request.node} is still in {PACEMAKER_CIB}")
    return Done("Pacemaker is stopped, and its CIB no longer has the node")


def _is_stored(entry: str, cluster: str) -> bool:
    """Return whether the CIB file has this entry, and belongs to this cluster."""
    if not os.path.exists(PACEMAKER_CIB):
        return False
    try:
        cib = ElementTree.fromstring(Path(PACEMAKER_CIB).read_bytes())
    except ElementTree.ParseError as error:
        raise Failed(f"{PACEMAKER_CIB} cannot be parsed: {error}") from None
    name = _pairs(cib, "configuration/crm_config/cluster_property_set").get("cluster-name", cluster)
    return name == cluster and cib.find(entry) is not None


HANDLERS: Final = (operations.SET_ATTRIBUTES.served_by(_set), operations.FORGET.served_by(_forget))
