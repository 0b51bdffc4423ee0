"""Asks this node's Pacemaker through its command-line tools."""

from __future__ import annotations

from contextlib import suppress
from typing import Final
from xml.etree import ElementTree
from xml.etree.ElementTree import Element

from corosyncctl.cluster import init_system
from corosyncctl.cluster.programs import NoReply, output_of
from corosyncctl.pacemaker.state import State
from corosyncctl.tool import Failed
from corosyncd.pacemaker_sockets import UNIX_SOCKETS, is_listening

SERVICE: Final = "pacemaker"
TOOL_SECONDS: Final = 20.0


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


def read_state() -> State | None:
    """Return the CIB and the status, or None if Pacemaker does not respond."""
    if (cib := read_cib()) is None or (monitor := read_monitor()) is None:
        return None
    return State(cib, monitor)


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


def xml_of(*command: str, seconds: float = TOOL_SECONDS) -> Element | None:
    """Return a tool's output, or None if the tool fails. Raises Failed if the output is not XML."""
    output = output_of(command, seconds)
    try:
        return ElementTree.fromstring(output) if output else None
    except ElementTree.ParseError as error:
        raise Failed(f"the output of {' '.join(command)} cannot be parsed: {error}") from None
