"""Reports the enabled resources that run nowhere, once Pacemaker is idle and has recorded a fault.

The CIB does not say whether a stop is intended: a standby after the loss of a node leaves the same facts as a loss during a
standby. So nothing here decides why a resource is stopped. The faults are stated beside it, and need not be the cause.
"""

from __future__ import annotations

import time
from collections.abc import Collection, Iterator
from copy import deepcopy
from typing import Final
from weakref import WeakKeyDictionary
from xml.etree.ElementTree import Element

from coroipc.library import Deadline
from corosyncctl.guard.facts import Role
from corosyncctl.pacemaker import controller
from corosyncctl.pacemaker.cib import last_action, set_attribute
from corosyncctl.pacemaker.forecast import forecast, state_in
from corosyncctl.pacemaker.state import State
from corosyncctl.pacemaker.workload import Outage

SETTLE_SECONDS: Final = 30
"""How long after Pacemaker's last action an agent may take to set an attribute."""
_forecasts: Final = WeakKeyDictionary[State, tuple[list[Role], bool]]()
"""The background reader examines the same state until Pacemaker changes, and must not run the scheduler each time."""


def find(state: State, deadline: Deadline, earlier: Collection[Outage] = ()) -> list[Outage]:
    """Return the outages in a partition that may run resources. No tool is run unless there is a fault. Raises Failed.

    While the controller is busy, those of the ``earlier`` reading last for as long as their roles have no node.
    """
    down = [role for role in state.wanted_roles if not role.nodes]
    stopped = {role.resource for role in down if not role.promoted}
    down = [role for role in down if not (role.promoted and role.resource in stopped)]
    if not state.is_dc_online or not _outages(state, down):
        return []
    if not _stays_as_it_is(state, 0, deadline):
        return _outages(state, [role for role in down if any(outage.label == role.label for outage in earlier)])
    if state not in _forecasts:
        enabled = _with_all_enabled(state)
        outcome = forecast(state if enabled is None else state_in(enabled, deadline), deadline, down)
        _forecasts[state] = outcome.without_node(down), enabled is not None
    unplaced, has_disabled = _forecasts[state]
    # With nothing disabled, the others are about to start, unless the controller has given up, as after a failed unfencing.
    delay = controller.longest_delay(state)
    has_given_up = unplaced != down and not has_disabled and delay < deadline.left() and _stays_as_it_is(state, delay, deadline)
    return _outages(state, down if has_given_up else unplaced)


def _stays_as_it_is(state: State, seconds: float, deadline: Deadline) -> bool:
    """Return whether the controller is idle for this long, and has run no operation since the status was read."""
    if (later := controller.after_idle(state, seconds, deadline)) is None:
        return False
    before, after = ([each.attrib for each in read.monitor.iter("operation_history")] for read in (state, later))
    return before == after


def _with_all_enabled(state: State) -> Element | None:
    """Return a CIB without disabled resources; None if there are none. A role that then has a node is only parked."""
    cib = deepcopy(state.cib)
    targets = cib.iterfind("configuration//nvpair[@name='target-role']")
    disabled = [pair for pair in targets if pair.get("value", "").lower() in ("stopped", "unpromoted", "slave")]
    for pair in disabled:
        pair.set("value", "Started")
    # An agent deletes its promotion score when it stops, and a simulation runs no agents.
    for name in (name for name, nodes in state.placement.items() if not nodes):
        for node in cib.iterfind("status/node_state"):
            set_attribute(node, f"master-{name}", "1")
    return cib if disabled else None


def _outages(state: State, down: Collection[Role]) -> list[Outage]:
    """Describe roles that have no node, provided that there is a fault."""
    faults = list(_faults(state, down))
    failed = {role.label: [each.text for each in state.failures if each.resource == role.resource] for role in down}
    needs_device = state.is_fencing_enabled and not state.has_fence_device
    is_banned = any(name.startswith("cli-ban-") for role in down for name in _bans(state, role))
    if not (faults or any(failed.values()) or needs_device or is_banned):
        return []
    standby = [name for name, node in state.online.items() if node.get("standby") == "true"]
    return [Outage(it.resource, it.promoted, failed[it.label], _bans(state, it), needs_device, faults, standby) for it in down]


def _faults(state: State, down: Collection[Role]) -> Iterator[str]:
    """Name the nodes that are offline or unhealthy, and the bad results of agents."""
    yield from (f"{name} is offline" for name in state.offline_members)  # A remote node is offline while it is disabled.
    yield from (f"the health of {name} is red" for name, node in state.online.items() if node.get("health") == "red")
    if abs(time.time() - (last_action(state.cib) or time.time())) <= SETTLE_SECONDS:
        return
    tested = {test.get("attribute") for test in state.cib.iterfind("configuration/constraints/rsc_location//expression")}
    for node in state.nodes:
        zeros = (name for name, value in state.transient_attributes(node).items() if value == "0")  # As ping sets it.
        yield from (f"{name} is 0 on {node}" for name in zeros if name in tested)
    for name in (role.resource for role in down if role.promoted):
        if not any(state.has_promotion_score(name, node) for node in state.placement[name]):
            yield f"no running instance of {name} has a promotion score"


def _bans(state: State, role: Role) -> list[str]:
    return [
        each.get("id", "")
        for each in state.cib.iterfind("configuration/constraints/rsc_location")
        if role.is_among([each.get("rsc", "")]) and any(part.get("score") == "-INFINITY" for part in each.iter())
    ]
