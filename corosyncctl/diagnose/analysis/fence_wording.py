"""Describes fencing. The reason is quoted from the program that decided it, not interpreted."""

from __future__ import annotations

from datetime import datetime

from corosyncctl.diagnose.analysis.missing_logs import request, without_log
from corosyncctl.diagnose.history.explanation import Fence
from corosyncctl.diagnose.model.observations import Observations

_SCHEDULERS = ("pacemaker-controld", "crmd")


def fenced(fence: Fence, left: datetime | None = None) -> str:
    """Return what was done to a node, as a predicate. The date is omitted if it is that on which the node ``left``."""

    def when(time: datetime) -> str:
        return f"{time:%H:%M:%S}" if left and left.date() == time.date() else f"{time:%Y-%m-%d %H:%M:%S}"

    done = fence.done
    if done and not (fence.is_cause and fence.is_own_decision):
        if done.subsystem.startswith("pve-ha"):
            watchdog = ", after its watchdog expired" if fence.own else ""
            return f"was declared fenced by Proxmox HA at {when(done.time)}{watchdog}"
        if " by a human " in done.text:
            return f"was declared fenced by hand at {when(done.time)}{_motive(fence)}"
        return f"was fenced by Pacemaker at {when(done.time)}{_motive(fence)}"
    if own := fence.own:
        means = "a message on its sbd device" if fence.is_by_message else f"its own {own.subsystem}"
        return f"was fenced by {means} at {when(own.time)}{_motive(fence)}"
    outcome = "an attempt failed, and the logs show no success" if fence.failed else "the logs do not show the final result"
    return f"was to be fenced at {when(fence.begun)}{_motive(fence)}; {outcome}"


def _motive(fence: Fence) -> str:
    fields = fence.motive.fields if fence.motive else {}
    if "reason" in fields:
        return f' ("{fields["reason"]}")'
    return f" at the request of {fields['client']}" if fields and fields["client"] not in _SCHEDULERS else ""


def next_step(observed: Observations, node: int, fence: Fence) -> str:
    """Return the advice for a fence that no departure accounts for."""
    name = observed.name(node)
    if fence.own and fence.is_own_decision:
        return f"See what {fence.own.subsystem} logged on {name} before that."
    if not fence.is_cause and not observed.has_system_log(node):
        return f"For what led to it, {request(observed, [node])}, from some minutes before that time."
    if fence.motive and "client" in fence.motive.fields and _motive(fence):
        return f"Find out who or what ran {fence.motive.fields['client']}; Pacemaker's scheduler did not ask for this fence."
    if _motive(fence):
        return "Follow up the reason for the fence."
    if lacking := without_log(observed):
        return f"The reason is in the log of Pacemaker's designated controller (DC); {request(observed, lacking)}."
    return "These logs do not give the reason. See who asked for the fence: stonith_admin --history '*' --verbose"
