"""Lists what may keep a resource off the surviving nodes, each with an edit that removes it from a copy of the CIB.

The scheduler says where a resource would run, but not why it cannot run elsewhere. So ``losses`` lifts these restrictions and
asks again. That can only explain an obstacle, and never removes one: what this list lacks is reported without a cause.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Iterator, Mapping
from enum import IntEnum, auto
from functools import partial
from shlex import quote
from typing import Final, NamedTuple
from xml.etree.ElementTree import Element

from corosyncctl.pacemaker.cib import is_true, last_action, name_of, remove, set_attribute, state_of
from corosyncctl.pacemaker.outages import SETTLE_SECONDS
from corosyncctl.pacemaker.state import State
from corosyncctl.tool import listed

_DRBD_FENCE: Final = "drbd-fence-by-handler-"
"""The prefix of the constraint with which DRBD's crm-fence-peer.sh keeps an outdated replica from being promoted."""
_MASKED_RESULTS: Final = {"2": "invalid parameter", "5": "not installed"}
"""The exit statuses of a probe that ban a resource from the node, but that crm_mon does not list as failures."""
_PROMOTION_SCORE: Final = "100"


class Kind(IntEnum):
    """What a restriction means for the verdict. An earlier kind is the likelier cause."""

    UNDECIDED = auto()
    """An agent decides only after the loss, so a healthy cluster has this too."""
    PASSING = auto()
    """It belongs to a start or a stop that is under way."""
    CHOICE = auto()
    FAULT = auto()
    NO_MEMBER = auto()
    """The node is missing from the ring, which another finding reports."""
    NO_PACEMAKER = auto()
    SETTING = auto()
    """It may be intended or forgotten."""


class Restriction(NamedTuple):
    """A fact that may keep resources off a node."""

    kind: Kind
    fact: str
    remedy: str
    lift: Callable[[Element], object]


def find(state: State, lost: str, settling: Collection[str]) -> list[Restriction]:
    """Return the restrictions after the loss of a node. ``settling`` is the result of the function of that name."""
    found = [*_of_nodes(state, lost, settling), *_of_constraints(state, settling), *_unmanaged(state), *_failures(state, lost)]
    return [*found, *_scores(state, lost, settling), *_differences(state, lost, settling)]


def settling(state: State, ring_formed: int) -> set[str]:
    """Return the nodes and the cloned resources whose start or stop is so recent that more can follow by itself.

    An agent sets its attributes when it monitors, so its longest interval is added. A resource that keeps failing is restarted
    all the time, and must not count.
    """

    def is_recent(moment: float, seconds: float = 0) -> bool:
        return abs(time.time() - moment) <= SETTLE_SECONDS + seconds

    found = {
        name for name in state.offline_members if is_recent(ring_formed) or is_recent(last_action(state_of(state.cib, name)))
    }
    failed = {failure.resource for failure in state.failures}
    actions: dict[str, list[Element]] = {
        name_of(each): [] for each, parents in state.resources if {it.tag for it in parents} - {"group"}
    }
    for history in state.cib.iterfind("status//lrm_resource"):
        actions.get(name_of(history), []).extend(history)
    for name, own in actions.items():
        interval = max((int(action.get("interval", 0)) for action in own), default=0) / 1000
        recent = [action for action in own if action.get("op-status") == "-1" or is_recent(last_action(action), interval)]
        if recent and not (name in failed and any(action.get("id", "").endswith("_last_failure_0") for action in recent)):
            found.add(name)
    return found


def tested_attributes(state: State) -> set[str]:
    """Return the node attributes on which a placement depends."""
    parts = state.cib.iterfind("configuration/constraints/rsc_location//*")
    health = filter(_is_health, (pair.get("name", "") for pair in state.cib.iter("nvpair")))
    return {*health, *(name for part in parts if (name := part.get("attribute") or part.get("score-attribute")))}


def _is_health(attribute: str) -> bool:
    return attribute.startswith("#health")


def _of_nodes(state: State, lost: str, settling: Collection[str]) -> Iterator[Restriction]:
    for name, node in state.nodes.items():
        word, resume = quote(name), partial(_resume, state, name, lost)
        if node.get("maintenance") == "true":
            lifetime = " --lifetime reboot" if "maintenance" in state.transient_attributes(name) else ""
            remedy = f"To end the maintenance, run: crm_attribute --node {word}{lifetime} --name maintenance --delete"
            yield Restriction(
                Kind.CHOICE, f"{name} is in maintenance", remedy, partial(_set_attributes, {name: {"maintenance": "false"}})
            )
        if name != lost and node.get("standby") == "true" and node.get("standby_onfail") != "true":
            lifetime = " --lifetime reboot" if "standby" in state.transient_attributes(name) else ""
            remedy = f"To end the standby, run: crm_standby --node {word}{lifetime} --delete"
            yield Restriction(Kind.CHOICE, f"{name} is in standby", remedy, partial(resume, {"standby": "off"}))
        if name != lost and name in state.online and node.get("shutdown") == "true":
            remedy = f"Once it has stopped, run: corosyncctl start {word}"
            yield Restriction(Kind.PASSING, f"Pacemaker is stopping on {name}", remedy, partial(resume, {"shutdown": "0"}))
        if name in state.offline_members:
            is_member = state_of(state.cib, name).get("in_ccm", "0") not in ("false", "0")
            kind = Kind.PASSING if name in settling else Kind.NO_PACEMAKER if is_member else Kind.NO_MEMBER
            remedy = f"Unless {name} only votes, run: corosyncctl start {word}"
            yield Restriction(kind, f"Pacemaker is not running on {name}", remedy, partial(_join, state, name, lost))


def _resume(state: State, node: str, lost: str, change: Mapping[str, str], cib: Element) -> None:
    """Put a node back into service. A simulation runs no agents, so it gets the attributes that they have set on the lost one."""
    tested, own = tested_attributes(state), state.attributes(node)
    values = {name: value for name, value in state.transient_attributes(lost).items() if name in tested}
    values = {name: value for name, value in values.items() if not (_is_health(name) and name in own)}
    values |= {f"master-{role.resource}": _PROMOTION_SCORE for role in state.roles if role.promoted}
    _set_attributes({node: {**values, **change}}, cib)


def _join(state: State, node: str, lost: str, cib: Element) -> None:
    remove(cib, lambda each: each.tag == "node_state" and each.get("uname") == node)
    joined = {"id": state.nodes[node].get("id", ""), "uname": node, "in_ccm": "true", "crmd": "online"}
    cib.findall("status")[0].append(Element("node_state", joined, join="member", expected="member"))
    _resume(state, node, lost, {}, cib)


def _set_attributes(values: Mapping[str, Mapping[str, str]], cib: Element) -> None:
    """Set transient attributes, by node. They take precedence over permanent ones."""
    for node, own in values.items():
        for name, value in own.items():
            set_attribute(state_of(cib, node), name, value)


def _delete(element_id: str, cib: Element) -> None:
    remove(cib, lambda each: each.get("id") == element_id)


def _of_constraints(state: State, settling: Collection[str]) -> Iterator[Restriction]:
    for location in state.cib.iterfind("configuration/constraints/rsc_location"):
        name, resource = location.get("id", ""), location.get("rsc", "")
        if name.startswith("cli-") and not name.startswith("cli-prefer-"):
            nodes = (part.get("node") or part.get("value") for part in location.iter())
            remedy = f"If the ban is no longer wanted, run: crm_resource --clear --resource {quote(resource)}"
            fact = f"{resource} is banned from {listed(filter(None, nodes))}"
            yield Restriction(Kind.CHOICE, fact, remedy, partial(_delete, name))
        elif name.startswith(_DRBD_FENCE):
            is_passing = any(role.resource in settling and role.is_among([resource]) for role in state.roles)
            remedy = f"If drbdadm status shows every replica UpToDate, delete the constraint {name}."
            fact = f"DRBD has fenced a replica of {resource}"
            yield Restriction(Kind.PASSING if is_passing else Kind.FAULT, fact, remedy, partial(_delete, name))


def _unmanaged(state: State) -> Iterator[Restriction]:
    for holder in state.cib.iterfind("configuration//meta_attributes/.."):
        for pair in holder.iterfind("meta_attributes/nvpair"):
            name, resource = pair.get("name", ""), holder.get("id")
            if (name, is_true(pair.get("value", ""))) in (("is-managed", False), ("maintenance", True)):
                command = f"crm_attribute --type rsc_defaults --name {name} --delete"
                if resource:
                    command = f"crm_resource --resource {quote(resource)} --meta --delete-parameter {name}"
                fact, lift = f"Pacemaker does not manage {resource or 'the resources'}", partial(_delete, pair.get("id", ""))
                yield Restriction(Kind.CHOICE, fact, f"When the work is done, run: {command}", lift)


def _failures(state: State, lost: str) -> Iterator[Restriction]:
    """Include the failed probes that Pacemaker masks (``pcmk_xe_mask_probe_failure``)."""
    texts = {}
    for node in state.online:
        for history in state_of(state.cib, node).iter("lrm_resource"):
            name = state.role_names.get(name_of(history), "")
            for probe in history.iterfind("lrm_rsc_op[@operation='monitor'][@interval='0']"):
                if result := _MASKED_RESULTS.get(probe.get("rc-code", "")):
                    texts[name, node] = f"the probe of {name} on {node} failed: {result}"
    texts |= {(failure.resource, failure.node): failure.text for failure in state.failures}
    for (name, node), text in texts.items():
        if node != lost and name in state.placement:
            remedy = f"Repair the cause of the failure, then run: crm_resource --cleanup --resource {quote(name)}"
            yield Restriction(Kind.FAULT, text, remedy, partial(_clean_up, state, name, node))


def _clean_up(state: State, resource: str, node: str, cib: Element) -> None:
    names = {name for name, role in state.role_names.items() if role == resource}
    counts = tuple(f"fail-count-{name}{end}" for name in names for end in "#:")
    remove(
        state_of(cib, node),
        lambda it: (it.tag == "lrm_resource" and name_of(it) in names) or it.get("name", "").startswith(counts),
    )


def _scores(state: State, lost: str, settling: Collection[str]) -> Iterator[Restriction]:
    """Yield the replicas that cannot be promoted. One that does not run gets its score when it starts."""
    for name in (role.resource for role in state.wanted_roles if role.promoted):
        kinds: dict[Kind, list[str]] = {}
        for node in (node for node in state.online if node != lost and not state.has_promotion_score(name, node)):
            hosts = {state.guests.get(place, place) for place in state.placement[name]}
            is_passing = name in settling or node not in (*state.placement[name], *hosts)
            kind = Kind.UNDECIDED if _is_elected_later(state, name, node) else Kind.PASSING if is_passing else Kind.FAULT
            kinds.setdefault(kind, []).append(node)
        for kind, nodes in kinds.items():
            fact, remedy = f"{name} has no promotion score on {listed(nodes)}", f"Check the replication of {name}."
            if kind is Kind.UNDECIDED:
                fact = f"the agent of {name} chooses a replica only once the primary is gone"
            elif kind is Kind.PASSING:
                remedy = "If a replica is still catching up, wait for it."
            lift = partial(_set_attributes, {node: {f"master-{name}": _PROMOTION_SCORE} for node in nodes})
            yield Restriction(kind, fact, remedy, lift)


def _is_elected_later(state: State, resource: str, node: str) -> bool:
    """Return whether an agent gives even a healthy replica no score while there is a primary.

    Sources: ``control_slave_status`` in pgsql and ``attempt_to_set_master`` in mariadb, of resource-agents.
    """
    if (primitive := state.primitives.get(resource)) is None or node not in state.placement[resource]:
        return False
    parameters = state.parameters(resource)
    if primitive.get("type") == "pgsql" and parameters.get("rep_mode") == "async" and parameters.get("node_list", "").split()[2:]:
        return state.attributes(node).get(f"{resource}-data-status") == "STREAMING|ASYNC"
    return primitive.get("type") == "mariadb"


def _differences(state: State, lost: str, settling: Collection[str]) -> Iterator[Restriction]:
    """Yield the tested attributes in which a node differs from the lost one. An agent changes its own at a promotion."""
    tested, transient = tested_attributes(state), state.transient_attributes(lost)
    agents = tuple(f"{role.resource}-" for role in state.roles if role.promoted)
    for node in (node for node in state.hosts if node != lost):
        own = state.attributes(node)
        for name, value in (dict.fromkeys(filter(_is_health, own), "0") | state.attributes(lost)).items():
            if name in tested and own.get(name) != value and not name.startswith("master-"):
                fact = f"{name} is {own[name]} on {node}" if name in own else f"{node} lacks the attribute {name}"
                if _is_health(name):
                    kind = Kind.PASSING if settling and name not in own else Kind.FAULT
                elif name.startswith(agents) and (name in transient or name.endswith("-data-status")):  # pgsql's is permanent.
                    kind, fact = Kind.UNDECIDED, f"a rule tests {name}, which its agent may change at a promotion"
                else:
                    kind = Kind.SETTING if name not in transient else Kind.PASSING if settling else Kind.FAULT
                remedy = "Compare the nodes' attributes: crm_mon -1 --show-node-attributes"
                if _is_health(name):
                    remedy = f"Repair {node}, or reset {name} there if it is left over."
                yield Restriction(kind, fact, remedy, partial(_set_attributes, {node: {name: value}}))
