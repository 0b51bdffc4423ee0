"""Describes fencing. The reason is quoted from the program that decided it, not interpreted."""

from __future__ import annotations

from datetime import datetime

from corosyncctl.diagnose.history.explanation import Fence

_SCHEDULERS = ("pacemaker-controld", "crmd")
_POISON_PILL = "Received command"


def fenced(fence: Fence, left: datetime | None = None) -> str:
    """Return what was done to a node, as a predicate. The date is omitted if it is that on which the node ``left``."""

    def when(time: datetime) -> str:
        return f"{time:%H:%M:%S}" if left and left.date() == time.date() else f"{time:%Y-%m-%d %H:%M:%S}"

    if (done := fence.done) and not (fence.is_cause and _is_own_decision(fence)):
        if done.subsystem.startswith("pve-ha"):
            return f"was declared fenced by Proxmox HA at {when(done.time)}{', after its watchdog expired' * bool(fence.own)}"
        if " by a human " in done.text:
            return f"was declared fenced by hand at {when(done.time)}{_motive(fence)}"
        return f"was fenced by Pacemaker at {when(done.time)}{_motive(fence)}"
    if own := fence.own:
        means = "a message on its sbd device" if _POISON_PILL in own.text else f"its own {own.subsystem}"
        return f"was fenced by {means} at {when(own.time)}{_motive(fence)}"
    outcome = "an attempt failed, and the logs show no success" if fence.failed else "the logs do not show the final result"
    return f"was to be fenced at {when(fence.begun)}{_motive(fence)}; {outcome}"


def _is_own_decision(fence: Fence) -> bool:
    first = fence.lines[0][1]
    return first is fence.own and _POISON_PILL not in first.text


def _motive(fence: Fence) -> str:
    fields = fence.motive.fields if fence.motive else {}
    if "reason" in fields:
        return f' ("{fields["reason"]}")'
    return f" at the request of {fields['client']}" if fields and fields["client"] not in _SCHEDULERS else ""


def next_step(fence: Fence, name: str) -> str:
    """Return the advice for a fence that no departure accounts for."""
    if not fence.is_cause:
        return f"Add the system logs of {name} and of another node, from some minutes before that time."
    if fence.own and _is_own_decision(fence):
        return f"See what {fence.own.subsystem} logged on {name} before that."
    if not _motive(fence):
        return "The reason is in the log of Pacemaker's designated controller (DC); add the logs of all nodes."
    return "Follow up the reason for the fence."
