"""Copies of the CIB that show why a resource has no other node: a tie, a choice or a failure.

The scheduler says where a resource would run, but not why it cannot run elsewhere. So it is asked again, with a copy from which
every passing or indirect obstacle is gone. No node is stopping, in standby or in maintenance, nothing is unmanaged, no move has
left a ban, no resource keeps another off a node, and no node is full. Each node has the attributes that agents have set on the
lost one, such as its connectivity, and may promote anything.

If a resource still has no node, only the location constraints remain, its own or those of what it depends on, and it is *tied*.
If it has one, but only once the recorded failures are gone too, a failure stands in its way.
"""

from __future__ import annotations

from collections.abc import Collection
from copy import deepcopy
from typing import Final
from xml.etree.ElementTree import Element

from corosyncctl.guard.facts import Failure
from corosyncctl.pacemaker import outages
from corosyncctl.pacemaker.cib import name_of, remove, set_attribute
from corosyncctl.pacemaker.state import State

DRBD_FENCE: Final = "drbd-fence-by-handler-"
"""The prefix of the constraint with which DRBD's crm-fence-peer.sh keeps an outdated replica from being promoted."""
_RESTRICTIONS: Final = ("standby", "shutdown", "maintenance", "is-managed", "clone-min", "placement-strategy")
"""Node attributes, meta-attributes and cluster properties whose defaults restrict nothing."""
_FAILURE_PREFIXES: Final = ("fail-count-", "last-failure-", "#health")
_PROMOTION_SCORE: Final = "100"
_MASKED_RESULTS: Final = {"2": "invalid parameter", "5": "not installed"}
"""The exit statuses of a probe that ban a resource from the node, but that crm_mon does not list as failures."""


def without_choices(cluster: State, lost_node: str) -> Element:
    """Return a copy in which only the location constraints and the recorded failures restrict the resources."""
    relaxed = deepcopy(cluster.cib)
    remove(relaxed, lambda element: element.tag == "nvpair" and element.get("name") in _RESTRICTIONS)
    remove(relaxed, lambda element: element.tag == "rsc_location" and element.get("id", "").startswith(("cli-", DRBD_FENCE)))
    remove(relaxed, _is_anti_colocation)
    tested = outages.tested_attributes(cluster.cib)
    scores = {f"master-{role.resource}": _PROMOTION_SCORE for role in cluster.roles if role.promoted}
    wanted = _attributes_of(relaxed, lost_node) | scores
    for state in relaxed.iterfind("status/node_state"):
        own = _attributes_of(relaxed, state.get("uname", ""))
        for name, value in wanted.items():
            if not name.startswith(_FAILURE_PREFIXES) and not (name in tested and own.get(name) == "0"):
                set_attribute(state, name, value)
    return relaxed


def without_failures(cib: Element, cluster: State, lost_node: str) -> Element:
    """Return a copy in which every failure has been cleaned up, and every node is as healthy and connected as the lost one."""
    relaxed = deepcopy(cib)
    remove(relaxed, lambda element: element.tag == "nvpair" and element.get("name", "").startswith(_FAILURE_PREFIXES))
    failures, attributes = recorded_failures(cluster), _attributes_of(relaxed, lost_node)
    for state in relaxed.iterfind("status/node_state"):
        _forget_history(state, {failure.resource for failure in failures if failure.node == state.get("uname")})
        for name in outages.tested_attributes(cib).intersection(attributes):
            set_attribute(state, name, attributes[name])
    return relaxed


def recorded_failures(cluster: State) -> list[Failure]:
    """Return the failed actions, including the probes that Pacemaker masks (``pcmk_xe_mask_probe_failure``)."""
    found = list(cluster.failures)
    for state in cluster.cib.iterfind("status/node_state"):
        node = state.get("uname", "")
        for history in state.iter("lrm_resource"):
            name = name_of(history)
            for probe in history.iterfind("lrm_rsc_op[@operation='monitor'][@interval='0']"):
                result = _MASKED_RESULTS.get(probe.get("rc-code", ""))
                if result and not any((failure.resource, failure.node) == (name, node) for failure in found):
                    found.append(Failure(name, node, f"the probe of {name} on {node} failed: {result}"))
    return found


def _attributes_of(cib: Element, node: str) -> dict[str, str]:
    """Return a node's transient attributes, apart from a request to stop or to fence it."""
    states = (state for state in cib.iterfind("status/node_state") if state.get("uname") == node)
    pairs = (pair for state in states for pair in state.iterfind("transient_attributes/instance_attributes/nvpair"))
    return {pair.get("name", ""): pair.get("value", "") for pair in pairs if pair.get("name") not in ("shutdown", "terminate")}


def _is_anti_colocation(element: Element) -> bool:
    return element.tag == "rsc_colocation" and any(part.get("score", "").startswith("-") for part in element.iter())


def _forget_history(state: Element, resources: Collection[str]) -> None:
    remove(state, lambda element: element.tag == "lrm_resource" and name_of(element) in resources)
