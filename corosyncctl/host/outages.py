"""Tells a resource that cannot run from one that is about to start, or that the administrator keeps stopped.

crm_mon shows all three as stopped. Whether a stop is intended depends on groups, constraints, tickets and rules, which only
Pacemaker's scheduler evaluates correctly. So the scheduler is asked up to three questions, each about a copy of the CIB:

1. Would the resource run if all failures were cleaned up? Then no setting keeps it stopped, and it is a suspect.
2. If not, would it run if everything were also enabled, managed and out of standby? Then the stop is intended.
   Otherwise no node is allowed or able to run it, and it is a suspect too.
3. Will a suspect run once Pacemaker has finished its work? Then it is only starting or moving. Otherwise it has an outage.

A simulation runs no agents, so it lacks the node attributes that they would set, such as promotion scores. The second question
assumes favourable values wherever an agent has not had the time to set its own.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Collection
from copy import deepcopy
from typing import Final
from xml.etree.ElementTree import Element

from corosyncctl.cluster.workload import Outage
from corosyncctl.guard.facts import Role
from corosyncctl.host import forecast, pacemaker

SETTLE_SECONDS: Final = 30
"""How long after Pacemaker's last action an agent may take to set an attribute, or a node to join."""
_HOLDS: Final = ("target-role", "is-managed", "maintenance", "standby", "shutdown", "shutdown-lock")
"""The meta-attributes, node attributes and properties with which resources are stopped on purpose."""
_PROMOTED_MAX: Final = ("promoted-max", "master-max", "masters")


def find(cib: Element, monitor: Element) -> list[Outage]:
    """Return the outages among the enabled resources that run nowhere. Raises Failed."""
    has_quorum = cib.get("have-quorum") in ("1", "true") or pacemaker.properties(cib).get("no-quorum-policy") == "ignore"
    if not has_quorum or monitor.find("nodes/node[@is_dc='true'][@online='true']") is None:
        return []
    # A failed stop also makes a resource unmanaged.
    exempt = {pacemaker.name_of(each) for each in monitor.iterfind("resources//resource[@managed='false'][@failed='false']")}
    roles = pacemaker.roles(monitor)
    down = [role for role in roles if not role.nodes and role.resource not in exempt and _is_wanted(cib, role)]
    failures = pacemaker.failures(monitor)
    cleaned = _cleaned_up(cib, {each.resource for each in failures})
    unexplained = _still_down(cleaned, down) if failures else down
    impossible = _still_down(_released(cleaned, cib, roles), unexplained)
    down = _still_down(cib, [role for role in down if role not in unexplained or role in impossible])
    return [
        Outage(
            role.resource,
            role.promoted,
            [each.text for each in failures if each.resource == role.resource],
            _bans(cib, role),
            needs_fence_device=pacemaker.is_fencing_enabled(monitor) and not pacemaker.has_fence_device(cib),
        )
        for role in down
        if not (role.promoted and any(each.resource == role.resource and not each.promoted for each in down))
    ]


def _still_down(cib: Element, roles: list[Role]) -> list[Role]:
    """Return those of the roles that are enabled in this CIB, and for which the scheduler finds no node."""
    nowhere = {role.label for role in forecast.nowhere(cib)} if roles else set()
    return [role for role in roles if role.label in nowhere]


def _is_wanted(cib: Element, role: Role) -> bool:
    """Return whether a role is configured. crm_mon shows neither a limit of 0 on promotions, nor whether a bundle has any."""
    if not role.promoted:
        return True
    for parent in (each for each in cib.iterfind("configuration/resources/*") if each.get("id") == role.parents[0]):
        limits = [pair.get("value") for pair in parent.iterfind("meta_attributes/nvpair") if pair.get("name") in _PROMOTED_MAX]
        limits += [each.get(name) for each in parent for name in _PROMOTED_MAX if each.get(name)]
        is_inside = any(each.get("id") == role.resource for each in parent.iter("primitive"))
        return is_inside and "0" not in limits and (bool(limits) or parent.tag != "bundle")
    return False


def _bans(cib: Element, role: Role) -> list[str]:
    return [
        each.get("id", "")
        for each in cib.iterfind("configuration/constraints/rsc_location")
        if role.is_among([each.get("rsc", "")]) and any(part.get("score") == "-INFINITY" for part in each.iter())
    ]


def _cleaned_up(cib: Element, failed: Collection[str]) -> Element:
    """Return a copy of the CIB without fail counts, and without the history of the failed resources."""
    cib = deepcopy(cib)
    _remove(cib, lambda each: each.tag == "nvpair" and each.get("name", "").startswith("fail-count-"))
    _remove(cib, lambda each: each.tag == "lrm_resource" and pacemaker.name_of(each) in failed)
    return cib


def _released(cleaned: Element, live: Element, roles: Collection[Role]) -> Element:
    """Return a copy of the cleaned CIB in which nothing is stopped on purpose, or waits for an agent or a joining node."""
    cib = deepcopy(cleaned)
    is_settled = abs(time.time() - (pacemaker.last_action(live) or time.time())) > SETTLE_SECONDS
    members = [state for state in cib.iterfind("status/node_state") if state.get("in_ccm", "0") not in ("false", "0")]
    online = [state for state in members if state.get("join") == "member"]
    reported = [{pair.get("name") for pair in state.iter("nvpair")} for state in online]
    permanent = {pair.get("name") for pair in cib.iterfind("configuration/nodes//nvpair")}
    started = {role.resource: role.nodes for role in roles if not role.promoted}
    clones = (each for each in cib.iterfind("configuration/resources/*") if each.tag in ("clone", "master", "bundle"))
    names = [primitive.get("id", "") for each in clones for primitive in each.iter("primitive")]
    # The agent that sets an attribute is usually a clone, and deletes it where it stops.
    is_complete = all(state.get("uname") in started.get(name, ()) for state in online for name in names)

    def is_awaited(attribute: str) -> bool:
        is_from_agent = not attribute.startswith("#") and attribute not in permanent
        return is_from_agent and not (is_settled and (is_complete or all(attribute in each for each in reported)))

    def is_hold(each: Element) -> bool:
        if each.tag == "rsc_location":
            attributes = (expression.get("attribute", "") for expression in each.iter("expression"))
            return each.find(".//date_expression") is not None or any(map(is_awaited, attributes))
        return each.tag == "rsc_ticket" or (each.tag == "nvpair" and each.get("name") in _HOLDS)

    _remove(cib, is_hold)
    scored = {role.resource: started[role.resource] for role in roles if role.promoted and is_settled}
    for state in online if is_settled else members:
        state.attrib.update(crmd="online", join="member", expected="member")
        for name in names:
            if state.get("uname") not in scored.get(name, ()):
                forecast.set_attribute(state, f"master-{name}", "1")
    return cib


def _remove(root: Element, is_unwanted: Callable[[Element], bool]) -> None:
    for parent in list(root.iter()):
        parent[:] = [each for each in parent if not is_unwanted(each)]
