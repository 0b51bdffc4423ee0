"""The conditions of sbd, from sbd-cluster.c and sbd-inquisitor.c of version 1.5, and the rules of docs/reference/guarantees.md.

Without a disk, sbd feeds the watchdog only while its node has quorum and it trusts that quorum. It does not trust a node that is
left alone with two_node, or a device whose sync_timeout exceeds the watchdog's timeout. It tracks these keys in the map, but
ignores their deletion.
"""

from __future__ import annotations

import math
import re
from collections.abc import Collection, Iterator
from dataclasses import replace
from shlex import quote
from typing import Final

from corosyncctl.cluster.prediction import Keys
from corosyncctl.cluster.timers import Timers
from corosyncctl.guard.facts import Dependents, Node, Nodes, Sbd
from corosyncctl.guard.steps import Continue, How, Lose, Reconfigure, Start, Step, Stop
from corosyncctl.guard.verdict import Obstacle, Verdict
from corosyncctl.guard.vote_change import TWO_NODE
from corosyncctl.tool import listed
from corosyncd.config.addresses import is_numeric
from corosyncd.icmap.values import integer_of

FENCE_TIMEOUT: Final = "stonith-watchdog-timeout"
REQUEST_TIMEOUT: Final = "stonith-timeout"
"""If a lone survivor's fence request expires before the reset is assumed, it starts again, and never succeeds."""
REACTION: Final = "fence-reaction"
DEFAULT_REQUEST_SECONDS: Final = 60
RECONNECT_SECONDS: Final = 4
"""How long Pacemaker can need to reconnect after an engine failure."""
REACTION_SECONDS: Final = 5
"""How long sbd keeps feeding the watchdog after its node has lost quorum."""
FORMING_SECONDS: Final = 0.25
_UNITS: Final = {"ms": 0.001, "us": 0.000001, "s": 1, "m": 60, "h": 3600}
_PAUSE: Final = "sbd-pause"
_OWN: Final = "sbd-timeouts"
"""The id of the rules among the settings of sbd and Pacemaker alone, which no change to the daemon's file can break."""


def check(nodes: Nodes, step: Step, verdict: Verdict) -> None:
    """Add this party's findings to the verdict."""
    if isinstance(step, Start):
        for number in step.nodes:
            _check_joining(nodes, number, number in step.pacemaker, verdict)
        return
    for number, node in nodes.items():
        if (sbd := node.dependents.sbd) is None:
            continue
        match step:
            case Continue():
                _check_name(number, node, sbd, verdict)
                _check_start(node, sbd, node.dependents, verdict)
                verdict.obstacles += _reaction_faults(number, node, sbd, node.dependents)
                verdict.warnings += _broken_rules(node, sbd, node.keys)
            case Lose() if sbd.running and step.outlook.id in nodes:
                _check_loss(nodes, number, sbd, step.outlook.id, verdict)
            case Reconfigure() if number in step.keys:
                _check_change(node, sbd, step.keys[number], verdict)
                _check_rules(nodes, number, sbd, step, verdict)
            case Stop() if number not in step.nodes:
                _check_survivor(nodes, number, sbd, step.nodes, step.how is How.REMOVE and verdict.stand_alone, verdict)
            case Stop(how=How.RESTART):
                _check_name(number, node, sbd, verdict)
                _check_start(node, sbd, node.dependents, verdict)
                verdict.warnings += _reaction_faults(number, node, sbd, node.dependents)


def _check_loss(nodes: Nodes, number: int, sbd: Sbd, lost: int, verdict: Verdict) -> None:
    """A survivor must not be reset, and the lost node must be, before the others assume it. A short pause is no failover."""
    node, cib = nodes[number], nodes[number].dependents
    broken = [each for each in _broken_rules(node, sbd, node.keys) if each.id != _PAUSE]
    if number != lost:
        verdict.obstacles += (each for each in broken if each.id == "sbd-two-node" and _is_left_alone(nodes, number, [lost]))
    elif cib.pacemaker and number in cib.pacemaker.nodes and cib.pacemaker.nodes[number].online:
        if not _is_fence(_name_in_pacemaker(number, node, cib), sbd, cib):
            return
        _check_name(number, node, sbd, verdict)
        verdict.obstacles += (*_reaction_faults(number, node, sbd, cib), *(each for each in broken if each.id != "sbd-two-node"))
        if sbd.timeout is None:
            verdict.unknown = "sbd's timeouts cannot be read"
        elif name_fault(number, node, sbd, cib) if sbd.unit_edited else sbd.name_may_be_new:
            verdict.unknown = "sbd's unit or file has been edited, so the name by which it looks for its node is not known"


def seconds_of(text: str) -> int | None:
    """Parse a duration as Pacemaker and sbd do, in whole seconds. Return None if it is invalid."""
    found = re.fullmatch(r"\s*([+-]?\d{1,12})(?:\.\d*)?\s*(?:(ms|us|s|m|h)[a-z]*)?\s*", text.lower())
    return int(int(found[1]) * _UNITS[found[2] or "s"]) if found else None


def advised_timeouts(timers: Timers, watchdog: int = 0) -> tuple[int, int]:
    """Return SBD_WATCHDOG_TIMEOUT, no less than ``watchdog``, and stonith-watchdog-timeout, rounded up to 5 s."""
    shortest = max(timers.ring_ms / 1000 + RECONNECT_SECONDS, _device_seconds(timers) + 1)
    watchdog = max(watchdog, math.ceil(shortest / 5) * 5)
    return watchdog, math.ceil(_latest_reset(timers, watchdog) / 5) * 5


def _device_seconds(timers: Timers) -> int:
    return timers.sync_timeout_ms // 1000 if timers.has_device else 0


def _latest_reset(timers: Timers, watchdog: int) -> float:
    """Return how long a cut-off node can outlive the others' new ring."""
    return watchdog + REACTION_SECONDS + 2 * timers.ring_ms / 1000 + FORMING_SECONDS + _device_seconds(timers)


def _properties_to(cib: Dependents, fence: int) -> str:
    names = [REQUEST_TIMEOUT, FENCE_TIMEOUT] if fence > DEFAULT_REQUEST_SECONDS else [FENCE_TIMEOUT]
    return f"{listed(map(cib.property_name, names))} to {fence}"


def _duration(cib: Dependents, name: str) -> int:
    """Return a cluster property in seconds; 0 if it is unset, invalid or unknown."""
    return seconds_of(cib.cluster_property(name) or "") or 0


def _remedy(cib: Dependents, sbd: Sbd, timers: Timers) -> str:
    watchdog, fence = advised_timeouts(timers, sbd.timeout or 0)
    restart = "restart sbd with corosyncctl restart --all, or stop --all and start --all"
    if sbd.msgwait is not None:
        return f"Create sbd's disks again with a watchdog timeout of {watchdog} s and twice that as msgwait, and {restart}."
    then = f", and {restart}" if sbd.running else ""
    return f"Set Pacemaker's {_properties_to(cib, fence)}, then SBD_WATCHDOG_TIMEOUT to {watchdog} on every node{then}."


def _has_two_node(keys: Keys) -> bool:
    return bool(integer_of(keys.get(TWO_NODE), 0))


def _check_trust(cib: Dependents, sbd: Sbd, timers: Timers, result: str, verdict: Verdict, *, forceable: bool) -> bool:
    """Return whether sbd trusts the quorum with these timers, and refuse otherwise."""
    if not sbd.diskless or sbd.timeout is None or (seconds := _device_seconds(timers)) <= sbd.timeout:
        return True
    reason = f"{result}: the quorum device's sync_timeout, {seconds} s, exceeds the watchdog timeout, {sbd.timeout} s"
    verdict.refuse("sbd-sync-timeout", reason, _remedy(cib, sbd, timers), forceable=forceable)
    return False


def name_fault(number: int, node: Node, sbd: Sbd, cib: Dependents, *, is_fence: bool = False) -> Obstacle | None:
    """Return why sbd's file keeps it from fencing its node; None if it does not, or nothing relies on that.

    sbd feeds the watchdog for ever if Pacemaker has no node of its name, and the name also selects its slot on a disk.
    """
    name = _name_in_pacemaker(number, node, cib)
    # Pacemaker calls a node by its host's name if the nodelist has only an address.
    if sbd.name is None or sbd.name.lower() == name.lower() or is_numeric(name) or not (is_fence or _is_fence(name, sbd, cib)):
        return None
    reason = f"sbd looks for the node {sbd.name} instead of {name}, and so cannot fence it"
    unless = "unless its edited systemd unit passes the name, " if sbd.unit_edited else ""
    return Obstacle("sbd-name", unless + reason, f"Set -n {name} in SBD_OPTS on that host.", forceable=True)


def _name_in_pacemaker(number: int, node: Node, cib: Dependents) -> str:
    return cib.pacemaker.nodes[number].name if cib.pacemaker and number in cib.pacemaker.nodes else node.name


def _is_fence(name: str, sbd: Sbd, cib: Dependents) -> bool:
    """Return whether the other nodes rely on sbd to reset this one. Debian's package enables it beside a power fence too."""
    return sbd.msgwait is not None or not sbd.diskless or is_assumed_to_reset(name, cib)


def is_assumed_to_reset(name: str, cib: Dependents) -> bool:
    """Return whether Pacemaker counts a node as fenced once its watchdog must have expired."""
    return bool(_duration(cib, FENCE_TIMEOUT)) and not (cib.pacemaker and cib.pacemaker.exempts_from_watchdog(name))


def _check_name(number: int, node: Node, sbd: Sbd, verdict: Verdict) -> None:
    if not sbd.unit_edited and (fault := name_fault(number, node, sbd, node.dependents)):
        verdict.obstacles.append(replace(fault, remedy=f"{fault.remedy} Then run corosyncctl restart {quote(node.name)}"))


def _check_name_at_start(nodes: Nodes, number: int, sbd: Sbd, cib: Dependents, verdict: Verdict) -> None:
    """A new cluster starts before its fencing is configured, and may never rely on sbd, so it is only warned."""
    node, is_new_cluster = nodes[number], all(other.is_new for other in nodes.values())
    fault = name_fault(number, node, sbd, cib, is_fence=is_new_cluster)
    stop_first = f"Run corosyncctl stop {quote(node.name)} before you start it."
    if fault and sbd.unit_edited:
        verdict.warnings.append(fault)
    elif fault and not name_fault(number, node, sbd, cib):
        then = f"Then run corosyncctl restart {quote(node.name)}, before the cluster relies on sbd."
        verdict.warnings.append(replace(fault, remedy=f"{fault.remedy} {then}"))
    elif fault:
        verdict.obstacles.append(replace(fault, remedy=f"{fault.remedy} {stop_first}") if sbd.running else fault)
    elif sbd.name_may_be_new and _is_fence(node.name, sbd, cib):
        reason = f"sbd's file on {node.name} was edited after sbd started, so it may still look for the host's name"
        verdict.refuse("sbd-name", reason, stop_first, forceable=True)


def _reaction_faults(number: int, node: Node, sbd: Sbd, cib: Dependents) -> Iterator[Obstacle]:
    """Pacemaker never cancels its wait for a watchdog. A node that rejoins meanwhile is not reset, and only hears of its fence.

    By default, Pacemaker then exits there and leaves the resources running, until the watchdog expires after all.
    A start or restart only warns of that, since a refusal would prolong an outage.
    """
    relies_on_watchdog = sbd.diskless and is_assumed_to_reset(_name_in_pacemaker(number, node, cib), cib)
    if relies_on_watchdog and (cib.cluster_property(REACTION) or "").lower() != "panic":
        name = cib.property_name(REACTION)
        reason = f"{name} is not panic, so a service can run twice after a short network outage"
        yield Obstacle("sbd-reaction", reason, f"Run crm_attribute --name {name} --update panic")


def _check_joining(nodes: Nodes, number: int, starts_pacemaker: bool, verdict: Verdict) -> None:
    node = nodes[number]
    sbd, cib = node.dependents.sbd, _governing_cib(nodes, node)
    if sbd and starts_pacemaker:
        _check_name_at_start(nodes, number, sbd, cib, verdict)
        verdict.warnings += _reaction_faults(number, node, sbd, cib)
    if sbd and starts_pacemaker and _lacks_disk(node, sbd, cib):
        reason = f"sbd has no disk on {node.name}, which might run resources although it cannot be fenced"
        remedy = f"Configure sbd there as on the other nodes, and run corosyncctl stop {quote(node.name)} before you start it."
        verdict.refuse("sbd-missing", reason, remedy, forceable=True)
    elif sbd and not sbd.running:
        _check_start(node, sbd, cib, verdict)
    elif sbd and starts_pacemaker:
        _check_fence_timeout(node, sbd, cib, verdict)
    elif starts_pacemaker and (need := _need_for_sbd(node, cib)):
        remedy = "Configure and enable sbd there as on the other nodes, before Pacemaker starts."
        verdict.refuse("sbd-missing", f"{node.name} has no sbd, {need}", remedy, forceable=True)


def _governing_cib(nodes: Nodes, node: Node) -> Dependents:
    """Return the facts of the node whose CIB a starting node will use: a live one, or else its own, unless it is new."""
    for other in (each.dependents for each in nodes.values()):
        if other.pacemaker:
            return other
    established = (other.dependents for other in nodes.values() if other.dependents.sbd and not other.is_new)
    return next(established, node.dependents) if node.is_new else node.dependents


def _lacks_disk(node: Node, sbd: Sbd, cib: Dependents) -> bool:
    """Return whether a new node would miss a fence by disk. Debian's package enables sbd without one."""
    if cib.sbd is None or cib.sbd.msgwait is None or _duration(cib, FENCE_TIMEOUT):
        return False
    return sbd.diskless and sbd.msgwait is None and cib.is_on("stonith-enabled") and node.is_new


def _need_for_sbd(node: Node, cib: Dependents) -> str:
    """Return why Pacemaker must not run on this node without sbd; "" if it may."""
    if cib is node.dependents:  # Only a live CIB is searched for exemptions, and the node has run with this one before.
        return ""
    if cib.pacemaker and cib.pacemaker.exempts_from_watchdog(node.name):
        return ""
    if _duration(cib, FENCE_TIMEOUT):  # See pcmk__valid_fencing_watchdog_timeout.
        return f"so Pacemaker would exit there, because {cib.property_name(FENCE_TIMEOUT)} is set"
    # An established node without sbd is taken to have another fence device.
    if cib.sbd and cib.is_on("stonith-enabled") and node.is_new:
        return "so it might run resources although it cannot be fenced"
    return ""


def _check_start(node: Node, sbd: Sbd, cib: Dependents, verdict: Verdict) -> None:
    if _check_trust(cib, sbd, Timers.of(node.keys), f"sbd cannot start on {node.name}", verdict, forceable=True):
        _check_fence_timeout(node, sbd, cib, verdict)


def _check_fence_timeout(node: Node, sbd: Sbd, cib: Dependents, verdict: Verdict) -> None:
    if sbd.msgwait is not None or not sbd.timeout:
        return
    fence = _duration(cib, FENCE_TIMEOUT)
    if 0 < fence < sbd.timeout:
        _, advised = advised_timeouts(Timers.of(node.keys), sbd.timeout)
        offline = "" if cib.pacemaker else "restore SBD_WATCHDOG_TIMEOUT, start the node, and "
        reason = f"{cib.property_name(FENCE_TIMEOUT)}, {fence} s, is below sbd's watchdog timeout, {sbd.timeout} s"
        remedy = f"First {offline}raise {_properties_to(cib, advised)}."
        verdict.refuse(_OWN, f"Pacemaker cannot start on {node.name}: {reason}", remedy, forceable=True)


def _check_longer_sync(node: Node, sbd: Sbd, timers: Timers, verdict: Verdict) -> None:
    """Refuse ``timers`` that lengthen the quorum device's sync timeout, unless diskless sbd is known to outlast the new one."""
    result = f"sbd would {'reset' if sbd.running else 'not start on'} {node.name}"
    if _check_trust(node.dependents, sbd, timers, result, verdict, forceable=False) and sbd.outdated:
        _refuse_outdated(node, _device_seconds(timers), verdict)
    elif sbd.timeout is None:
        reason = f"sbd's watchdog timeout on {node.name} cannot be read"
        verdict.refuse("sbd-unknown", reason, "Check its configuration and its disks.")


def _refuse_outdated(node: Node, needed: int, verdict: Verdict) -> None:
    reason = f"sbd's configuration on {node.name} was edited after sbd started, and a watchdog timeout below {needed} s"
    remedy = "Restart sbd first: corosyncctl restart --all, or stop --all and start --all"
    verdict.refuse("sbd-unknown", f"{reason} would reset the host", remedy)


def _check_change(node: Node, sbd: Sbd, keys: Keys, verdict: Verdict) -> None:
    before, after = Timers.of(node.keys), Timers.of(keys)
    if sbd.diskless and _device_seconds(after) > _device_seconds(before):
        _check_longer_sync(node, sbd, after, verdict)
    if sbd.diskless and sbd.running and _has_two_node(node.keys) and TWO_NODE not in keys:
        reason = f"sbd on {node.name} would not notice that two_node is deleted, and would reset the host when it is next alone"
        verdict.refuse("sbd-two-node", reason, f"Run corosyncctl config set {TWO_NODE}=0 first.")


def _check_rules(nodes: Nodes, number: int, sbd: Sbd, step: Reconfigure, verdict: Verdict) -> None:
    """Report the rules that a change breaks, or breaks differently.

    A rule also counts as broken if another node's settings break it, so that a node that has missed a change can catch up.
    """
    node = nodes[number]
    known = list(_broken_rules(node, sbd, node.keys))
    for broken in _broken_rules(node, sbd, step.keys[number]):
        already = (each.id for other in nodes.values() for each in _broken_rules(node, sbd, other.keys))
        if step.keeps_sbd_rules and broken.id != _OWN and broken.id not in already:
            verdict.refuse(broken.id, f"this change would break a rule of sbd on {node.name}: {broken.reason}", broken.remedy)
        elif broken not in known:
            verdict.warnings.append(broken)
    if step.keeps_sbd_rules and sbd.outdated:
        needed, _ = advised_timeouts(Timers.of(step.keys[number]))
        if all(advised_timeouts(Timers.of(other.keys))[0] < needed for other in nodes.values()):
            _refuse_outdated(node, needed, verdict)


def _check_survivor(
    nodes: Nodes, number: int, sbd: Sbd, stopping: Collection[int], gets_two_node: bool, verdict: Verdict
) -> None:
    node = nodes[number]
    if sbd.running and sbd.diskless and _is_left_alone(nodes, number, stopping) and (gets_two_node or _has_two_node(node.keys)):
        reason = f"sbd would reset {node.name}: with two_node and without a disk, it needs both nodes"
        verdict.refuse("sbd-two-node", reason, "Stop both with corosyncctl stop --all, or add a quorum device.")


def _is_left_alone(nodes: Nodes, number: int, gone: Collection[int]) -> bool:
    peers = {other for other, each in nodes.items() if other != number and each.dependents.sbd and each.dependents.sbd.running}
    return bool(peers) and peers.issubset(gone)


def _broken_rules(node: Node, sbd: Sbd, keys: Keys) -> Iterator[Obstacle]:
    """Yield the conditions under which the next failure would reset a healthy host, or run a service twice."""
    timers, cib = Timers.of(keys), node.dependents
    if sbd.diskless and _has_two_node(keys):
        reason = "with two_node and without a disk, sbd resets the node that outlives the other"
        yield Obstacle("sbd-two-node", reason, "Add a quorum device or a disk.")
    if sbd.timeout is None:
        return
    if sbd.timeout < int(timers.ring_ms / 1000) + RECONNECT_SECONDS:
        reason = f"sbd's watchdog timeout, {sbd.timeout} s, can reset a host during a pause that the ring survives"
        yield Obstacle(_PAUSE, f"{reason} ({timers.ring_ms / 1000:.0f} s)", _remedy(cib, sbd, timers))
    if sbd.msgwait is not None and sbd.msgwait < 2 * sbd.timeout:
        yield Obstacle(_OWN, f"sbd's msgwait, {sbd.msgwait} s, is below twice its watchdog timeout", _remedy(cib, sbd, timers))
    if sbd.diskless:
        yield from _broken_fence_rules(cib, timers, sbd.timeout)


def _broken_fence_rules(cib: Dependents, timers: Timers, watchdog: int) -> Iterator[Obstacle]:
    fence = _duration(cib, FENCE_TIMEOUT)
    if not fence:  # Pacemaker does not rely on the watchdog.
        return
    if fence < 0:  # Pacemaker derives the value.
        fence = 2 * watchdog
    latest = _latest_reset(timers, watchdog)
    request = _duration(cib, REQUEST_TIMEOUT) or DEFAULT_REQUEST_SECONDS
    if fence < latest:
        reason = f"Pacemaker assumes a reset after {fence} s, but a cut-off node can run for {math.ceil(latest)} s"
        yield Obstacle("sbd-early-fence", reason, f"Raise {_properties_to(cib, advised_timeouts(timers, watchdog)[1])}.")
    elif fence > request:
        reason = f"a fence can time out after {request} s, before Pacemaker assumes the reset"
        yield Obstacle(
            _OWN, f"{reason}, so a lone survivor may never take over", f"Raise {cib.property_name(REQUEST_TIMEOUT)} to {fence}."
        )
