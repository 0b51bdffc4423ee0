"""The agent's operations on this node's Pacemaker."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final
from xml.etree import ElementTree

from corosyncctl.change.operations import Done
from corosyncctl.change.protocol import Message
from corosyncctl.cluster.programs import PACEMAKER_CIB, run
from corosyncctl.host.forecast import forecast
from corosyncctl.host.pacemaker import TOOL_SECONDS, is_responding, is_running, properties, read_cib
from corosyncctl.stack import node_cache, operations
from corosyncctl.tool import Failed, printable


def _forecast(_config: str, request: operations.Stopping) -> operations.Simulated:
    return operations.Simulated(forecast(read_cib(), request.nodes, restarted=request.restarted))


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
        node_cache.purge(request.node)
        _tool("crm_node", "--force", f"--remove={request.node}")
        return Done("asked Pacemaker to remove the node")
    if is_running():  # It would overwrite the file.
        raise Failed("Pacemaker is running but does not respond; see crm_mon -1")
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
    name = properties(cib).get("cluster-name", cluster)
    return name == cluster and cib.find(entry) is not None


HANDLERS: Final = (
    operations.FORECAST.served_by(_forecast),
    operations.SET_ATTRIBUTES.served_by(_set),
    operations.FORGET.served_by(_forget),
)
