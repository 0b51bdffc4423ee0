"""The agent's operations on this node's Pacemaker."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final
from xml.etree import ElementTree

from corosyncctl.agent.operations import RESOURCE_FILES, Done, ResourceFiles, Salt
from corosyncctl.agent.protocol import Message
from corosyncctl.cluster.pacemaker_presence import runs_pacemaker
from corosyncctl.cluster.programs import PACEMAKER_CIB, brief, run
from corosyncctl.pacemaker import named_files, reader, stored_cib
from corosyncctl.pacemaker.forecast import of_stop
from corosyncctl.pacemaker.software import Host
from corosyncctl.pacemaker.tools import TOOL_SECONDS, is_responding, is_running, read_state
from corosyncctl.stack import node_cache, operations
from corosyncctl.tool import Failed, printable


def _forecast(_config: str, request: operations.Stopping) -> operations.Simulated:
    return operations.Simulated(of_stop(request.nodes, request.restarted))


def _resource_files(_config: str, request: Salt) -> ResourceFiles:
    if not runs_pacemaker():
        return ResourceFiles(named_files.HostFiles())
    if (state := read_state()) is None:
        raise Failed("Pacemaker does not respond")
    return ResourceFiles(named_files.read(Host(state, state.name_of(reader.own_id())), request.salt.encode()))


def _tool(*command: str) -> None:
    status, output = run(*command, seconds=2 * TOOL_SECONDS)
    if status:
        raise Failed(printable(f"{' '.join(command[:2])} failed with status {status}: {' '.join(output.split())[-300:]}"))


def _set(_config: str, request: operations.Attributes) -> Message:
    for attribute in request.attributes:
        scope = (
            [f"--node={attribute.node}", f"--lifetime={'reboot' if attribute.transient else 'forever'}"] if attribute.node else []
        )
        _tool(
            "crm_attribute",
            f"--name={attribute.name}",
            *scope,
            "--delete" if attribute.value is None else f"--update={attribute.value}",
        )
    return Message()


def _forget(_config: str, request: operations.Forget) -> Done:
    if is_responding():
        node_cache.purge(request.node)
        _tool("crm_node", "--force", f"--remove={request.node}")
        return Done("asked Pacemaker to remove the node")
    if is_running():  # It would overwrite the file.
        raise Failed("Pacemaker is running but does not respond; see crm_mon -1")
    was_stored = _is_stored(request)
    output = ""
    for entry in _entries(request):
        # Pacemaker's tools update the file's signature too.
        command = ("env", f"CIB_file={PACEMAKER_CIB}", "cibadmin", "--delete-all", "--force", f"--xpath={entry}")
        _, output = run(*command, seconds=2 * TOOL_SECONDS)
    if _is_stored(request):
        reason = printable(brief(output)) or "the node is still in it, or in the backup that replaces it"
        raise Failed(
            f"could not edit {PACEMAKER_CIB}, so Pacemaker would fence the node: {reason}. If this cluster no longer uses "
            "Pacemaker, empty that directory"
        )
    result = "its CIB no longer has" if was_stored else "has no CIB with"
    return Done(f"Pacemaker is stopped, and {result} the node", changed=was_stored)


def _is_stored(request: operations.Forget) -> bool:
    """Return whether Pacemaker would start with the node. Without a CIB file, it starts from a backup."""
    return bool(_entries(request)) or stored_cib.read().names_any([request.name])


def _entries(request: operations.Forget) -> list[str]:
    """Return the XPath of each entry that the CIB file has for the node."""
    if not os.path.exists(PACEMAKER_CIB):
        return []
    try:
        cib = ElementTree.fromstring(Path(PACEMAKER_CIB).read_bytes())
    except ElementTree.ParseError as error:
        raise Failed(f"{PACEMAKER_CIB} cannot be parsed: {error}") from None
    return [
        f"/cib/configuration/nodes/node[@id='{node.get('id')}']"
        for node in cib.iterfind("configuration/nodes/node")
        if node.get("id") == str(request.node) or (request.name and node.get("uname", "").lower() == request.name.lower())
    ]


HANDLERS: Final = (
    operations.FORECAST.served_by(_forecast),
    RESOURCE_FILES.served_by(_resource_files),
    operations.SET_ATTRIBUTES.served_by(_set),
    operations.FORGET.served_by(_forget),
)
