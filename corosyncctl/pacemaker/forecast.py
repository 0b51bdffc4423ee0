"""Asks Pacemaker's scheduler what happens when nodes stop or fail, by running crm_simulate on a copy of the CIB.

Pacemaker works in transitions. It can take several to recover, as when a resource follows one that must be promoted first.
Simulating a transition takes ten times as long as planning it, so a forecast reads the plan, and simulates it only if the
next one matters.
"""

from __future__ import annotations

import math
import subprocess
import tempfile
import time
from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager
from copy import deepcopy
from dataclasses import replace
from pathlib import Path
from typing import Final, NamedTuple
from xml.etree import ElementTree
from xml.etree.ElementTree import Element

from coroipc.library import Deadline
from corosyncctl.cluster.credentials import cut
from corosyncctl.cluster.programs import brief, run
from corosyncctl.guard.facts import Forecast, Role
from corosyncctl.pacemaker import tools
from corosyncctl.pacemaker.cib import name_of, remove, set_attribute, state_of
from corosyncctl.pacemaker.state import State
from corosyncctl.tool import Failed

TRANSITIONS: Final = 6
"""The most transitions to plan."""
STOP_SECONDS: Final = 500.0
"""How long the forecast of a stop may take."""
_TAKING_SEVERAL_TRANSITIONS: Final = (
    "resources/bundle",
    "nodes/node[@type='remote']",
    "nodes/node[@shutdown='true']",
    ".//*[@managed='false']",
    "resources//resource[@locked_to]",
)
"""The parts of a status that can delay a start until a connection has succeeded, or a fence has freed it."""
_TOO_SLOW: Final = "the scheduler's simulation did not reply within the time limit"
_CLEANER: Final = 'trap "" HUP INT TERM; read -r _; rm -rf "$0" || rm -rf "$0"'
"""A script that deletes a folder once its input is closed. A tool that has outlived this process can spoil the first attempt."""


class Outcome(NamedTuple):
    """The last transition of a forecast."""

    state: State
    """The state in which it begins."""
    graph: Element
    roles: list[Role]
    """Where the resources run after it."""

    def without_node(self, roles: Collection[Role]) -> list[Role]:
        """Return those of these roles that run nowhere."""
        placed = {role.label for role in self.roles if role.nodes}
        return [role for role in roles if role.label not in placed]


def forecast(state: State, deadline: Deadline, wanted: Collection[Role] | None = None, lost: str = "") -> Outcome:
    """Predict what Pacemaker does next, after the failure of the ``lost`` node if one is given. Raises Failed.

    The forecast ends when nothing is left to do, or as soon as it is clear whether the ``wanted`` roles get a node.
    """
    cib, events = state.cib, [f"--node-fail={lost}"] if lost in state.online_members else []
    if lost and not events:  # A simulation would reconnect to a failed remote node.
        cib = deepcopy(cib)
        set_attribute(state_of(cib, lost), "standby", "on")
    with copy_of(cib) as file:
        for remaining in reversed(range(TRANSITIONS)):
            graph = _schedule(file, deadline, "--run", *events)
            outcome = Outcome(state, graph, _roles_after(state, graph, lost))
            is_last = not remaining or (graph.find("synapse/action_set/rsc_op") is None and not events)
            if is_last or (wanted is not None and not (outcome.without_node(wanted) and _can_lead_further(state, graph))):
                break
            _schedule(file, deadline, "--simulate", *events)
            file.with_name("result.xml").replace(file)
            state, events = State(state.cib, _status(file, deadline)), []
    return outcome


def seconds_until_rules_change(state: State, deadline: Deadline) -> float:
    """Return for how long at least the rules about the time keep their results. Raises Failed.

    The scheduler names the next limit of a range of dates, but not that of a recurring period, which can begin at any minute.
    """
    operations = {each.get("operation") for each in state.cib.iterfind("configuration//date_expression")}
    limits = [math.inf]
    if "date_spec" in operations:
        limits.append(60 - time.time() % 60)
    if operations - {"date_spec"} and (moment := forecast(state, deadline, ()).graph.get("recheck-by")):
        limits.append(int(moment) - time.time())
    return min(limits)


def _can_lead_further(state: State, graph: Element) -> bool:
    """Return whether a resource could get its node in the transition after this one."""
    promotable = {role.resource for role in state.roles if role.promoted}
    changing = (name_of(resource) for resource in graph.iterfind("synapse/action_set/rsc_op/primitive"))
    return not promotable.isdisjoint(changing) or any(map(state.has, _TAKING_SEVERAL_TRANSITIONS))


def of_stop(stopping: Collection[int], restarted: Collection[int] = ()) -> Forecast:
    """Predict the shutdown of some nodes. The ``restarted`` nodes will have forgotten their failures by then."""
    if (cib := tools.read_cib()) is None:
        return Forecast(error="it does not respond")
    deadline = Deadline(tools.SERVICE, STOP_SECONDS)
    try:
        before = state_in(cib, deadline)
        cib = deepcopy(cib)
        for node in cib.iterfind("status/node_state"):
            if node.get("id", "") in map(str, restarted):
                remove(node, lambda it: it.get("name", "").startswith("fail-count-") or "_last_failure_0" in it.get("id", ""))
            if node.get("id", "") in map(str, stopping):
                set_attribute(node, "shutdown", str(int(time.time())))  # This is how a stopping Pacemaker asks the DC.
        after, graph, roles = forecast(State(cib, before.monitor), deadline)
    except Failed as failure:
        return Forecast(error=str(failure))
    released = [each.get("on_node") for each in graph.iterfind("synapse/action_set/crm_event[@operation='do_shutdown']")]
    names = (name for name, node in before.nodes.items() if node.get("online") == "true" and before.id_of(name) in stopping)
    left = {name: after.active_on(name) for name in names}
    return Forecast(
        before.roles,
        roles,
        blocked=[name for name in left if left[name] and name not in released],
        left_running=sorted({resource for resources in left.values() for resource in resources}),
    )


def state_in(cib: Element, deadline: Deadline) -> State:
    """Return the state that a CIB describes. A status that is read from the cluster may be of another moment. Raises Failed."""
    with copy_of(cib) as file:
        return State(cib, _status(file, deadline))


def _roles_after(state: State, graph: Element, lost: str) -> list[Role]:
    """Apply the actions in a transition graph to the roles. A simulation cannot add a guest node, so it repeats those starts."""
    actions = dict[tuple[str, str], list[str]]()
    for action in graph.iterfind("synapse/action_set/rsc_op"):
        for resource in action.iterfind("primitive"):
            key = state.role_names.get(name_of(resource), ""), action.get("operation", "")
            actions.setdefault(key, []).append(action.get("on_node", ""))
    fences = graph.iterfind("synapse/action_set/crm_event[@operation='stonith']")
    gone = {fence.get("on_node") for fence in fences if fence.find("attributes[@CRM_meta_stonith_action='on']") is None}
    gone |= {lost, *(guest for guest, host in state.guests.items() if host == lost)}

    def nodes(role: Role) -> Sequence[str]:
        end, beginnings = ("demote", ["promote"]) if role.promoted else ("stop", ["start", "migrate_from"])
        staying = Counter(role.nodes) - Counter(actions.get((role.resource, end), ()))  # A node can have several instances.
        new = (node for operation in beginnings for node in actions.get((role.resource, operation), ()))
        return sorted((*(node for node in staying.elements() if node not in gone), *new))

    return [replace(role, nodes=nodes(role)) for role in state.roles]


@contextmanager
def copy_of(cib: Element) -> Iterator[Path]:
    """Yield a file with this CIB, in a folder that only this user can open. Raises Failed.

    A CIB can contain passwords. So another process deletes the folder, and does that even if this one is killed.
    """
    try:
        folder = tempfile.mkdtemp(prefix="corosyncctl-")
        cleaner, quiet = ("/bin/sh", "-c", _CLEANER, folder), subprocess.DEVNULL
        with subprocess.Popen(cleaner, stdin=subprocess.PIPE, stdout=quiet, stderr=quiet, env={}, start_new_session=True):
            file = Path(folder, "cib.xml")
            file.write_bytes(ElementTree.tostring(cib))
            yield file
    except OSError as error:
        raise Failed(f"a copy of the CIB cannot be written: {error.strerror}") from None


def _schedule(file: Path, deadline: Deadline, *options: str) -> Element:
    """Run crm_simulate on the CIB in this file, and return the transition graph.

    Without --save-output, it would put its working copy into Pacemaker's directory or /tmp, and leave it there when killed.
    """
    graph, result = file.with_name("graph.xml"), file.with_name("result.xml")
    command = ("crm_simulate", "--quiet", f"--xml-file={file}", f"--save-output={result}", f"--save-graph={graph}", *options)
    status, output = run(*command, seconds=deadline.left())
    if status:
        raise Failed(f"crm_simulate failed with status {status}: {cut(brief(output))}" if deadline.left() else _TOO_SLOW)
    return ElementTree.parse(graph).getroot()


def _status(file: Path, deadline: Deadline) -> Element:
    monitor = tools.xml_of("env", f"CIB_file={file}", "crm_mon", "--output-as=xml", "--inactive", seconds=deadline.left())
    if monitor is None:
        raise Failed("crm_mon cannot read a copy of the CIB" if deadline.left() else _TOO_SLOW)
    return monitor
