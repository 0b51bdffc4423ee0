"""Reads and edits the XML of a CIB."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final
from xml.etree.ElementTree import Element, SubElement

_FIRST_SET: Final = "cib-bootstrap-options"


def name_of(resource: Element) -> str:
    """Return a resource's id, without a clone's instance number."""
    return resource.get("id", "").partition(":")[0]


def is_true(value: str) -> bool:
    """Return whether Pacemaker takes a value for true."""
    return value.lower() in ("true", "on", "yes", "y", "1")


def properties(cib: Element) -> dict[str, str]:
    """Return the cluster properties."""
    return pairs(cib, "configuration/crm_config/cluster_property_set")


def pairs(parent: Element, sets: str) -> dict[str, str]:
    """Merge the sets of name-value pairs at a path. As in Pacemaker, the first value of a name wins."""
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


def last_action(status: Element) -> int:
    """Return when the last action in a CIB, or in a part of its status, was run, in seconds since the epoch; 0 without any."""
    times = (each.get("last-rc-change", "") for each in status.iter("lrm_rsc_op"))
    return max((int(each) for each in times if each.isdecimal()), default=0)


def state_of(cib: Element, node: str) -> Element:
    """Return a node's part of the status. If it has none, the result is empty, and not attached to the CIB."""
    return next((state for state in cib.iterfind("status/node_state") if state.get("uname") == node), Element("node_state"))


def set_attribute(state: Element, name: str, value: str) -> None:
    """Set a transient attribute in a node's state."""
    parent = state
    for tag in ("transient_attributes", "instance_attributes"):
        child = parent.find(tag)
        parent = SubElement(parent, tag, id=f"{tag}-{state.get('id')}") if child is None else child
    parent[:] = [pair for pair in parent if pair.get("name") != name]
    SubElement(parent, "nvpair", id=f"{name}-{state.get('id')}", name=name, value=value)


def remove(root: Element, is_unwanted: Callable[[Element], bool]) -> None:
    """Remove the matching elements at any depth."""
    for parent in list(root.iter()):
        parent[:] = [child for child in parent if not is_unwanted(child)]
