"""The diagnosis rules that run first: those for a node's own daemon, addresses and files."""

from __future__ import annotations

import shlex
from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import pairwise
from typing import Final

from corosyncctl.diagnose.history.departure import ending
from corosyncctl.diagnose.history.event import Event
from corosyncctl.diagnose.history.explanation import Cause
from corosyncctl.diagnose.history.resets import is_exit_for_sbd
from corosyncctl.diagnose.model.findings import Finding, Severity
from corosyncctl.diagnose.model.observations import RECENT, Files, NodeObservations, Observations
from corosyncctl.diagnose.model.remedy import CONFIG_CHECK, DAEMON_LOG, EVENTS, Command
from corosyncctl.tool import listed

CRASHES: Final = 2
"""The number of crashes of a daemon or an engine within RECENT that counts as a crash loop."""
_ADDRESSES: Final = Command("ip address")
_PREVIEW: Final = Command("corosyncctl reload --dry-run")
_RESTART: Final = Command("systemctl restart corosync")


def crash_loops(observed: Observations) -> Iterator[Finding]:
    """Report daemons that have repeatedly formed a ring, crashed and been restarted. A reset of the host is no crash."""
    for node, events in observed.history.items():
        oldest = len(events) - len(observed.within(events, RECENT))
        restarts = (place for place in _restarts(events) if place >= oldest)
        starts = [events[place] for place in restarts if _follows_crash(observed, node, place)]
        if len(starts) >= CRASHES:
            name = observed.name(node)
            summary = f"The daemon of {name} has crashed and restarted {len(starts)} times since {starts[0].time:%H:%M:%S}."
            step = f"See the log on {name} for the reason, also for the OOM killer: {DAEMON_LOG}"
            evidence = tuple((node, event) for event in starts[-3:])
            yield Finding("crash-loop", Severity.FAIL, summary, step, (node,), evidence=evidence, observer=node).offering(
                DAEMON_LOG
            )


def _follows_crash(observed: Observations, node: int, start: int) -> bool:
    """Corosync's log file shows no boots, but a run that logged since the host's last boot was not ended by a reset."""
    events = observed.history[node]
    ended = ending(events, start, node)
    if any(is_exit_for_sbd(event) for _, event in ended.evidence):
        return False
    cause = ended.cause
    is_since_boot = 0 <= (observed.now - events[start - 1].time).total_seconds() < observed.uptimes.get(node, 0)
    return cause is Cause.DAEMON_FAILED or (cause is Cause.ENDED and is_since_boot)


def _restarts(events: Sequence[Event]) -> Iterator[int]:
    """Yield the place of each start that follows a run with a ring."""
    milestones = ((place, event.kind) for place, event in enumerate(events) if event.kind in ("start", "ring"))
    return (place for (_, before), (place, kind) in pairwise(milestones) if (before, kind) == ("ring", "start"))


def engines(seen: NodeObservations) -> Iterator[Finding]:
    """Report engines that are disabled, keep dying, or refuse clients."""
    disabled = seen.view.disabled_engines
    for name in disabled:
        summary = f"The engine {name} is disabled after a failure."
        yield seen.finding("engine-disabled", Severity.WARN, summary, "Check the log, then restart the daemon.")
    deaths = [event for event in seen.lately if event.name == "engine_died"]
    for name, count in Counter(str(event.fields.get("engine")) for event in deaths).items():
        if count >= CRASHES and name not in disabled:
            summary = f"The engine {name} has died {count} times recently, which disconnects its clients."
            yield seen.finding("engine-restarting", Severity.WARN, summary, f"See the reason: {EVENTS}", deaths).offering(EVENTS)
    if seen.view.cpg_refused and "cpg" not in disabled:
        step = "Check the log, which has the reason and names the process with the most connections, and the space in /dev/shm."
        evidence = seen.last("client_refused", "clients_not_accepted")
        yield seen.finding("clients-refused", Severity.WARN, "The engine cpg refuses new clients.", step, evidence)


def interfaces(seen: NodeObservations) -> Iterator[Finding]:
    """Report a missing address or carrier on a link, unless that link is connected anyway."""
    for own in seen.view.interfaces:
        links = [(node, link) for node, link in seen.links if link.number == own.link]
        if own.carrier or any(link.connected for _, link in links):
            continue
        if own.name:
            name, summary = "no-carrier", f"has no carrier on {own.name}, its interface for link {own.link}."
            step = f"Check the cable of {own.name} on {seen.name}, and the switch port or host at its other end."
        else:
            name = "address-missing"
            summary = f"does not have its address {own.address} for link {own.link} on any interface that is up."
            step = f"On {seen.name}, bring the interface up and restore the address (has DHCP changed it?)."
            if ":" in own.address:
                summary = f"cannot use its address {own.address} for link {own.link}: it is missing, or is a duplicate."
                step += ' If it is marked "dadfailed", remove it from the other host that had it, then delete and add it here.'
            step += f" Check with: {_ADDRESSES}"
        found = seen.finding(name, Severity.FAIL, f"{seen.name} {summary}", step, nodes=(seen.view.node,), links=links)
        yield found.offering(_ADDRESSES)


def names(seen: NodeObservations) -> Iterator[Finding]:
    """Report links that the daemon started without, and whose names still do not resolve."""
    waits = [event for event in seen.run if event.name == "names_unresolved"][-1:]
    resolved = {event.fields.get("name") for event in seen.run if event.name == "name_resolved"}
    awaited = "".join(event.text for event in waits)
    links = [
        (node, link)
        for node, link in seen.links
        if not link.connected and link.address not in resolved and f"{link.address} (node {node.id}," in awaited
    ]
    if links:
        summary = f"{seen.name} cannot resolve {listed(link.address for _, link in links)}."
        step = f"On {seen.name}, repair DNS or add the names to /etc/hosts. The daemon retries by itself."
        yield seen.finding("name-unresolved", Severity.FAIL, summary, step, waits, nodes=(seen.view.node,), links=links)


def files(observed: Observations) -> Iterator[Finding]:
    """Report files that are invalid, or that differ from the settings in force."""
    for node, own in observed.files.items():
        found = []
        if own.errors:
            more = f" (and {len(own.errors) - 1} more)" if len(own.errors) > 1 else ""
            text = f"A start would be refused: {own.errors[0].rstrip('.')}{more}"
            found.append(("config-invalid", Severity.FAIL, text, f"Correct it. To list all problems: {CONFIG_CHECK}"))
        elif own.refused:
            text = f"The file is valid, but not in force, and a reload would be refused: {own.refused[0].rstrip('.')}"
            found.append(("config-not-in-force", Severity.WARN, text, _to_restart(observed, node)))
        elif own.needs_restart or own.pending:
            text = f"The file is not in force: {listed([*own.needs_restart, *own.pending])}"
            found.append(("config-not-in-force", Severity.WARN, text, _to_apply(own)))
        if own.key_in_force is False:
            text = "The key file, cipher or hash is not the one in force: the node could not rejoin after a restart"
            found.append(
                ("key-not-in-force", Severity.FAIL, text, "Reload, or rerun an interrupted corosyncctl key rotate --ssh")
            )
        where = "" if node == observed.here else f"On {observed.name(node)}: "
        for name, severity, text, step in found:
            yield Finding(name, severity, f"{where}{text}.", step, observer=node).offering(CONFIG_CHECK, _PREVIEW, _RESTART)


def _to_apply(own: Files) -> str:
    if own.all_stopped:
        return (
            f"A node that restarts alone with the new {listed(own.all_stopped)} is isolated. Restore the old value, or run "
            "corosyncctl stop --all, config sync and start --all."
        )
    if own.needs_restart:
        return "A reload does not apply this setting. Restore the old value, or run corosyncctl config sync and restart --all."
    return f"Preview a reload, then run it: {_PREVIEW}"


def _to_restart(observed: Observations, node: int) -> str:
    if node in observed.by_node and len(observed.by_node[node].view.nodes) == 1:
        return f"Restart the daemon to apply it: {_RESTART}"
    return (
        "A node that restarts alone with this file may be isolated. Restore the old file, or run corosyncctl stop --all, "
        "config sync and start --all. To change one node's address while the others run, use corosyncctl node set."
    )


def unfinished_restart(observed: Observations) -> Iterator[Finding]:
    """Report the records that ``restart`` and ``node set`` delete when they finish."""
    if nodes := tuple(sorted(observed.restarting)):
        names = [observed.name(node) for node in nodes]
        yield Finding(
            "restart-unfinished",
            Severity.WARN,
            f"A restart that has reached {listed(names)} is unfinished. A node's services may be down, or in maintenance mode.",
            f"Unless the command is still running, rerun it. To give it up, run corosyncctl start {shlex.join(names)}",
            nodes,
            observer=observed.here,
        )
