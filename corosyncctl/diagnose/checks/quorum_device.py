"""``doctor``'s check of the quorum device. Its docstring is the reasoning that ``doctor device`` prints."""

from __future__ import annotations

from corosyncctl.device.drawbacks import drawback
from corosyncctl.diagnose.checks.measurements import HostMeasurements
from corosyncctl.diagnose.checks.result import NO_DAEMON, Result
from corosyncctl.diagnose.collect.quorum_device import Device
from corosyncctl.diagnose.model.findings import Severity


def device(measured: HostMeasurements) -> Result:
    """When two nodes lose contact, the quorum device's heuristic keeps the one with a bad network from winning the vote.

    It runs only when the membership changes, so nothing else shows that it has stopped working, as after a change to a firewall.
    The node on which it fails then loses the next tie, and is fenced. This check runs the configured pings on this node, or those
    that corosyncctl device add would configure. It leaves your own heuristics alone, and accepts 'mode: off'.

    With three nodes or more, the algorithm lms can vote for a second partition without telling the first.
    """
    if measured.snapshot is None:
        return NO_DAEMON
    if (found := measured.device) is None:
        return Result(Severity.PASS, "there is no quorum device")
    is_proxmox = "pmxcfs" in measured.needing_corosync_conf
    flaw = drawback(found.algorithm, found.nodes, found.server, proxmox=is_proxmox)
    if flaw and flaw.is_unsafe:
        return Result(Severity.WARN, flaw.problem, flaw.remedy)
    if found.is_for_other_nodes:
        step = f"To adapt or remove it, run corosyncctl device add {found.server}"
        return Result(Severity.WARN, "the heuristic was written for other nodes, and can favour the wrong partition", step)
    if flaw:
        return Result(Severity.PASS, flaw.problem, suggestion=flaw.remedy)
    if found.heuristic == "own":
        return Result(Severity.PASS, f"{found.algorithm}, with your own settings for heuristics, which were not tried")
    if found.nodes != 2 or found.algorithm != "ffsplit":
        return Result(Severity.PASS, f"{found.algorithm}, which uses no heuristic at this size")
    if is_proxmox and found.heuristic == "none":
        return Result(Severity.PASS, "ffsplit without a heuristic, which Proxmox VE's configuration cannot hold")
    return _heuristic(found)


def _heuristic(found: Device) -> Result:
    rerun = f"corosyncctl device add {found.server}"
    if found.obstacle is None:
        return Result(Severity.SKIP, "the heuristic is tried only by root, and while the device votes on this node")
    if found.heuristic == "none":
        text = "there is no heuristic, so a node with a bad network can win a tie"
        if found.obstacle:
            return Result(
                Severity.PASS, f"{text}; it would fail here: {found.obstacle}", suggestion=f"Repair that, and run {rerun}"
            )
        step = (
            f"To add it, run {rerun}\nIts pings must pass on both nodes, so run doctor on the other one too.\n"
            "To go without it, run corosyncctl config set quorum.device.heuristics.mode=off"
        )
        return Result(Severity.WARN, text, step)
    if found.obstacle:
        step = f"Repair that, or run {rerun}, which updates the heuristic and removes it if it still fails."
        return Result(Severity.WARN, f"the heuristic fails here, so this node can lose a tie: {found.obstacle}", step)
    suggestion = f"Its pings can fail on a busy port. To update them, run {rerun}" if found.is_outdated else ""
    return Result(Severity.PASS, "the heuristic passes on this node", suggestion=suggestion)
