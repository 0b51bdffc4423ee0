"""Interprets one reading of the CIB and of crm_mon's status. It does no I/O."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from copy import deepcopy
from functools import cached_property
from typing import Final
from xml.etree.ElementTree import Element

from corosyncctl.cluster.credentials import cut
from corosyncctl.guard.facts import Failure, Role
from corosyncctl.pacemaker.cib import name_of, pairs, properties, remove, state_of

MARK: Final = "allow-outage"
"""The id of the tag that lists the resources that may be down while their node is. crmsh would warn of a meta-attribute."""
_PROMOTED: Final = ("Promoted", "Master")
_NEVER_PROMOTED: Final = ("unpromoted", "slave")
"""Target roles, in lower case because crm_mon repeats the administrator's spelling."""
_PROMOTED_MAX: Final = ("promoted-max", "master-max", "masters")

Parents = tuple[Element, ...]


class State:
    """A cluster at one moment. Neither document may be changed."""

    def __init__(self, cib: Element, monitor: Element) -> None:
        self.cib, self.monitor = cib, monitor
        self.properties = properties(cib)
        dc = monitor.find("summary/current_dc[@present='true']")
        self.dc = "" if dc is None else dc.get("name", "")
        """The name of the designated controller; empty during an election."""
        self.is_dc_online = self.has("nodes/node[@is_dc='true'][@online='true']")
        self.ignores_quorum = self._has_option("no-quorum-policy", "ignore")
        self.may_act = self.has("summary/current_dc[@with_quorum='true']") or self.ignores_quorum
        self.maintenance = self._has_option("maintenance-mode", "true")
        self.is_symmetric = not self._has_option("symmetric-cluster", "false")
        self.is_fencing_enabled = not any(self._has_option(name, "false") for name in ("stonith-enabled", "fencing-enabled"))
        self.has_watchdog = self.properties.get("have-watchdog") == "true"
        self.has_fence_device = self.has_watchdog or cib.find("configuration/resources//*[@class='stonith']") is not None
        self.nodes = {node.get("name", ""): node for node in monitor.iterfind("nodes/node")}
        self.online = {name: node for name, node in self.nodes.items() if has_joined(node)}
        self.online_members = [name for name, node in self.online.items() if node.get("type") == "member"]
        self.hosts = [name for name, node in self.online.items() if not node.get("id_as_resource")]
        """The online cluster nodes and remote nodes, without the guests."""
        self.resources = list(_resources(monitor.iterfind("resources/*"), ()))
        """Each instance, with what contains it. Fence devices are omitted: they work without running anywhere."""

    def has(self, path: str) -> bool:
        """Return whether the status has an element at this path."""
        return self.monitor.find(path) is not None

    def _has_option(self, name: str, value: str) -> bool:
        return self.has(f"summary/cluster_options[@{name}='{value}']")

    def id_of(self, name: str) -> int:
        """Return a node's id in the ring; 0 for a Pacemaker Remote node."""
        number = self.nodes[name].get("id", "")
        return int(number) if number.isdecimal() and self.nodes[name].get("type") != "remote" else 0

    def name_of(self, number: int) -> str:
        """Return the name of the online node with this id; "" if there is none."""
        return next((name for name in self.online_members if self.id_of(name) == number), "")

    @property
    def unclean(self) -> list[str]:
        """The nodes that await a fence. With fencing off there are none, and a guest node is restarted instead."""
        lost = (name for name, node in self.nodes.items() if node.get("unclean") == "true" and not node.get("id_as_resource"))
        return list(lost) if self.is_fencing_enabled else []

    @property
    def offline_members(self) -> list[str]:
        """The cluster nodes that have not joined."""
        return [name for name, node in self.nodes.items() if node.get("type") == "member" and name not in self.online]

    @cached_property
    def guests(self) -> dict[str, str]:
        """The node that hosts each guest node or bundle replica."""
        places = {each.get("id"): node for each in self.monitor.iter("resource") for node in nodes_of(each)}
        return {name: places[key] for name, node in self.nodes.items() if (key := node.get("id_as_resource", "")) in places}

    def transient_attributes(self, node: str) -> dict[str, str]:
        """Return the attributes that a node loses when its Pacemaker stops."""
        return pairs(state_of(self.cib, node), "transient_attributes/instance_attributes")

    def attributes(self, node: str) -> dict[str, str]:
        """Return all of a node's attributes."""
        entries = (entry for entry in self.cib.iterfind("configuration/nodes/node") if entry.get("uname") == node)
        return next((pairs(entry, "instance_attributes") for entry in entries), {}) | self.transient_attributes(node)

    def has_promotion_score(self, resource: str, node: str) -> bool:
        """Return whether a resource's agent allows its promotion on a node."""
        scores = (value for name, value in self.attributes(node).items() if name.partition(":")[0] == f"master-{resource}")
        return any(not score.startswith("-") for score in scores)

    def fences(self, node: str) -> list[Element]:
        """Return a node's fences, the newest first. The action "on" is unfencing, which a healthy node gets when it joins."""
        events = (event for event in self.monitor.iter("fence_event") if event.get("action") != "on")
        return [event for event in events if event.get("target", "").lower() == node.lower()]

    @cached_property
    def roles(self) -> list[Role]:
        """Where each enabled resource is started and promoted."""
        if self._has_option("stop-all-resources", "true"):
            return []
        found: dict[tuple[str, bool], Role] = {}
        marked = {each.get("id") for each in self.cib.iterfind(f"configuration/tags/tag[@id='{MARK}']/obj_ref")}
        for resource, parents in self.resources:
            if not is_enabled(resource):
                continue
            name, nodes, holders = _role_name(resource, parents), _working_on(resource), [name_of(each) for each in parents]
            for promoted in (False, True) if _may_promote(resource, parents) else (False,):
                earlier = found[name, promoted].nodes if (name, promoted) in found else ()
                added = nodes if not promoted or resource.get("role") in _PROMOTED else ()
                found[name, promoted] = Role(name, promoted, sorted((*earlier, *added)), holders, bool(marked & {name, *holders}))
        return list(found.values())

    @cached_property
    def wanted_roles(self) -> list[Role]:
        """The roles that have a node, and those that Pacemaker is meant to find one for."""
        # A failed stop also makes a resource unmanaged.
        exempt = set(map(name_of, self.monitor.iterfind("resources//resource[@managed='false'][@failed='false']")))
        return [role for role in self.roles if role.nodes or (role.resource not in exempt and self._is_configured(role))]

    def _is_configured(self, role: Role) -> bool:
        """crm_mon shows neither a limit of 0 on promotions, nor whether a bundle has any."""
        if not role.promoted:
            return True
        for parent in (each for each in self.cib.iterfind("configuration/resources/*") if each.get("id") == role.parents[0]):
            limits = [pair.get("value") for pair in parent.iterfind("meta_attributes/*") if pair.get("name") in _PROMOTED_MAX]
            limits += [each.get(name) for each in parent for name in _PROMOTED_MAX if each.get(name)]
            is_inside = any(each.get("id") == role.resource for each in parent.iter("primitive"))
            is_marked = parent.find("meta_attributes/nvpair[@name='promotable'][@value='true']") is not None
            return is_inside and "0" not in limits and (bool(limits) or is_marked or parent.tag != "bundle")
        return False

    @cached_property
    def placement(self) -> dict[str, list[str]]:
        """The nodes on which each resource works, even if it is disabled."""
        found: dict[str, list[str]] = {}
        for resource, parents in self.resources:
            found.setdefault(_role_name(resource, parents), []).extend(_working_on(resource))
        return found

    def active_on(self, node: str) -> list[str]:
        """Return the resources that are active on a node, including failed ones."""
        return [name_of(resource) for resource, _ in self.resources if node in nodes_of(resource)]

    @cached_property
    def role_names(self) -> dict[str, str]:
        """The name of each resource's role, which differs from its own only in a bundle."""
        return {name_of(resource): _role_name(resource, parents) for resource, parents in self.resources}

    @cached_property
    def primitives(self) -> dict[str, Element]:
        """The configuration of each primitive resource, by id."""
        return {primitive.get("id", ""): primitive for primitive in self.cib.iter("primitive")}

    def parameters(self, resource: str) -> dict[str, str]:
        """Return the instance attributes of a primitive resource and of its template."""
        own = self.primitives.get(resource, Element("primitive"))
        template = self._by_id.get(own.get("template", ""), Element("template"))
        return pairs(self._resolved(template), "instance_attributes") | pairs(self._resolved(own), "instance_attributes")

    @cached_property
    def _by_id(self) -> dict[str, Element]:
        return {each.get("id", ""): each for each in self.cib.iterfind("configuration//*[@id]") if not each.tag.endswith("_ref")}

    def _resolved(self, element: Element, depth: int = 2) -> Element:
        """Return a copy of a resource in which the references to sets and pairs are replaced with their targets."""
        target = self._by_id.get(element.get("id-ref", ""), element)
        copy = Element(target.tag, target.attrib | element.attrib)  # A reference may rename a pair.
        copy.extend(self._resolved(child, depth - 1) if depth else child for child in target)
        return copy

    @cached_property
    def cib_without_history(self) -> Element:
        """A copy of the CIB without the resources' actions, which are most of it, and which a tool must otherwise interpret."""
        copy = deepcopy(self.cib)
        remove(copy, lambda element: element.tag == "lrm")
        return copy

    def is_in_bundle(self, resource: str) -> bool:
        """Return whether a primitive resource runs inside containers."""
        return any(each.get("id") == resource for each in self.cib.iterfind("configuration/resources/bundle/primitive"))

    @cached_property
    def failures(self) -> list[Failure]:
        """The failed actions that have not been cleaned up."""
        return [self._failure(failure) for failure in self.monitor.iterfind("failures/failure")]

    @property
    def failed_starts(self) -> list[Failure]:
        """Those of them that were starts."""
        return [self._failure(failure) for failure in self.monitor.iterfind("failures/failure[@task='start']")]

    def _failure(self, failure: Element) -> Failure:
        action, node = failure.get("op_key") or failure.get("id", ""), failure.get("node", "")
        resource = re.sub(r"(:\d+)?_(migrate_to|migrate_from|last_failure|[a-z-]+)_\d+$", "", action)
        text = f"{action} on {node} at {failure.get('last-rc-change', 'an unknown time')}: {_result(failure)}"
        return Failure(self.role_names.get(resource, resource), node, text)


def has_joined(node: Element) -> bool:
    """Return whether a node in the status is online. With fencing, a member without Pacemaker is online, but pending."""
    return node.get("online") == "true" and node.get("pending") != "true"


def is_enabled(resource: Element) -> bool:
    """Return whether an instance in the status is neither disabled nor deleted from the configuration."""
    is_removed = "true" in (resource.get("orphaned"), resource.get("removed"))
    return resource.get("target_role", "").lower() != "stopped" and not is_removed


def nodes_of(resource: Element) -> list[str]:
    """Return the nodes on which an instance in the status is active."""
    return [node.get("name", "") for node in resource.iterfind("node")]


def _working_on(resource: Element) -> list[str]:
    """A failure that on-fail=ignore covers sets only ``failure_ignored``, so such a resource counts as working."""
    return nodes_of(resource) if resource.get("active") == "true" and resource.get("failed") != "true" else []


def _resources(elements: Iterable[Element], parents: Parents) -> Iterator[tuple[Element, Parents]]:
    for each in elements:
        if each.tag != "resource":
            yield from _resources(each, parents if each.tag == "replica" else (*parents, each))
        elif not each.get("resource_agent", "").startswith("stonith:"):
            yield each, parents


def _role_name(resource: Element, parents: Parents) -> str:
    """Return the name that a resource shares with its other instances, or with its counterparts in a bundle's replicas."""
    name = name_of(resource)
    if parents and parents[0].tag == "bundle" and name.startswith(f"{name_of(parents[0])}-"):
        return re.sub(r"-(\d+|ip-.*)$", lambda suffix: "" if suffix[1].isdecimal() else "-ip", name)
    return name


def _may_promote(resource: Element, parents: Parents) -> bool:
    if resource.get("target_role", "").lower() in _NEVER_PROMOTED:
        return False
    return any(each.tag == "bundle" or each.get("multi_state") == "true" for each in parents)


def _result(failure: Element) -> str:
    if (reason := failure.get("exitreason", "")) not in ("", "none"):
        return cut(reason)
    if (execution := failure.get("status", "complete")).lower() not in ("complete", "done"):
        return execution  # After a timeout, for example, the exit status is not the agent's.
    return failure.get("exitstatus", "")
