"""Turns the explanations of absences into findings."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from shlex import quote
from typing import Final

from corosyncctl.cluster.snapshot import Snapshot
from corosyncctl.diagnose.analysis import chain, fence_wording, missing_logs
from corosyncctl.diagnose.analysis.absence import EXITS
from corosyncctl.diagnose.analysis.cause_words import (
    AWAY_SINCE,
    IN_THE_PAST,
    OFFERED,
    PORT_CLOSED,
    RESTARTED,
    SEEN_TO_LEAVE,
    START_ALL,
    UNRECORDED,
    WORDS,
    Words,
)
from corosyncctl.diagnose.analysis.chain import moment
from corosyncctl.diagnose.history.event import members_changed
from corosyncctl.diagnose.history.explanation import Cause, Confidence, Explanation
from corosyncctl.diagnose.model.findings import Finding, Severity
from corosyncctl.diagnose.model.observations import Daemon, Files, Observations
from corosyncctl.diagnose.model.remedy import CONFIG_CHECK, DAEMON_LOG, Command, Promise, Remedy, Step, start
from corosyncctl.logs.times import JITTER
from corosyncctl.tool import listed, printable

_FASTEST_REBOOT: Final = timedelta(seconds=10)
_LABELS: Final = {
    Cause.STOPPED: "clean stop",
    Cause.LEFT: "left the ring",
    Cause.KILLED: "expelled",
    Cause.DAEMON_FAILED: "daemon died",
    Cause.HOST_FAILED: "host reset",
    Cause.ENDED: "ended without a record",
    Cause.NOT_SCHEDULED: "paused",
    Cause.NETWORK: "lost contact",
    Cause.SILENCE: "fell silent",
    Cause.UNKNOWN: "cause unknown",
}
_SEQUELS: Final = {
    Cause.ENDED: "The run of {} then ended without a record.",
    Cause.HOST_FAILED: "The host of {} was then reset, as fencing or a watchdog would do.",
    Cause.STOPPED: "The daemon of {} was then shut down.",
    Cause.KILLED: "The daemon of {} was then killed by another node.",
}
_OTHER_SEQUEL: Final = "The daemon of {} then failed, or its host was reset."
_AFTER_STOP: Final = "Unless the reset was intended, check for an armed watchdog: stop sbd or Proxmox HA along with the daemon."
_SHARED: Final = "Check first what all nodes share: the switch, the VLAN, or a firewall rule that every host has received."
_NO_FAILURES: Final = (Cause.STOPPED, Cause.LEFT, Cause.ENDED, Cause.UNKNOWN, Cause.UNRESPONSIVE, Cause.JOINING)
_ORDERLY: Final = (Cause.STOPPED, Cause.LEFT, Cause.KILLED)
_NEED_SYNC: Final = (Cause.CONFIG_VERSION, Cause.NODE_LIST, Cause.SETTINGS)
_DEPARTURES: Final = (*EXITS, Cause.HOST_FAILED, Cause.NOT_SCHEDULED, Cause.NETWORK, Cause.SILENCE, Cause.BROKEN_PAIR)
"""The causes that are events, as opposed to lasting states."""
_OWN_SIDE: Final = (Cause.SILENCE, Cause.NETWORK, Cause.FIREWALL, Cause.VACANT_ADDRESS, Cause.UNRESPONSIVE, Cause.UNKNOWN)
"""The causes that point to a fault of the local node if they apply to all other nodes at the same time."""


def label(found: Explanation) -> str:
    """Describe a departure in a few words."""
    words = [_LABELS.get(explanation.cause, explanation.cause.value) for explanation in (found, found.then) if explanation]
    if fence := found.fence:
        outcome = "fenced" if fence.result else "fencing failed" if fence.failed else "fencing requested"
        words = [outcome] if fence.is_cause or not found.at else [words[0], outcome]
        if _stopped_after_fence(found):
            words.reverse()
    return ", then ".join(words)


def _stopped_after_fence(found: Explanation) -> bool:
    """Pacemaker stops the daemon on a node that survives its own fence."""
    done = found.fence.done if found.fence else None
    return found.cause is Cause.STOPPED and done is not None and done.time < found.time


def _words(observed: Observations, found: Explanation) -> Words:
    if _was_port_closed(observed, found):
        return PORT_CLOSED
    is_present = found.node in observed.absent and not found.log_ends
    if is_present and found.cause is Cause.UNKNOWN and found.detail:
        return AWAY_SINCE if found.outdated_cause else SEEN_TO_LEAVE
    return WORDS[found.cause] if is_present else IN_THE_PAST.get(found.cause, WORDS[found.cause])


def _was_port_closed(observed: Observations, found: Explanation) -> bool:
    """Return whether a silent node's host refused packets, which only a running host does."""
    if found.cause is not Cause.SILENCE or not found.at:
        return False
    since = (found.silent or found.at) - JITTER
    for witness, ring in observed.incidents.named("membership_formed", since, found.at):
        if witness != found.node and ring.time < found.at and found.node in members_changed(ring)[0]:
            since = ring.time  # A port that was closed before the node joined belongs to its previous run.
    lines = observed.incidents.named("link_down", since, found.at)
    return any(line.fields["node"] == found.node and "its port is closed" in line.text for _, line in lines)


def findings_of(observed: Observations, explanations: Iterable[Explanation]) -> list[Finding]:
    """Return one finding for each group of nodes that share a cause."""
    groups: dict[tuple[object, ...], list[Explanation]] = defaultdict(list)
    lost_together: dict[datetime | None, list[int]] = defaultdict(list)
    for explanation in explanations:
        at = explanation.at if explanation.cause in _DEPARTURES else None
        daemon = observed.daemon(explanation.node) if explanation.node in observed.absent else None
        alone = explanation.node if explanation.fence and (explanation.fence.is_cause or not explanation.at) else None
        cause = explanation.cause, explanation.outdated_cause, _exit_reason(explanation), _was_port_closed(observed, explanation)
        groups[
            cause, explanation.partitions or explanation.confidence, explanation.culprits, explanation.detail, at, daemon, alone
        ].append(explanation)
        if explanation.cause in _OWN_SIDE:  # Heavy loss at this node's port makes each peer look different.
            lost_together[explanation.at].append(explanation.node)
    return [_finding(observed, group, lost_together[group[0].at] if group[0].at else ()) for group in groups.values()]


def _finding(observed: Observations, group: Sequence[Explanation], lost_together: Sequence[int]) -> Finding:
    found, nodes = (
        min(group, key=lambda explanation: explanation.confidence is Confidence.CERTAIN),
        tuple(explanation.node for explanation in group),
    )
    severity = _severity(observed, found)
    candidates = _candidates(observed, found, absent=severity > Severity.PASS)
    remedy = _remedy(observed, found, nodes) if severity > Severity.PASS else None
    step = _next_step(observed, found, nodes, lost_together, remedy)
    if severity is Severity.PASS and "{remedy}" in _words(observed, found).next:
        has_reset_itself = found.fence.is_own_decision if found.fence else found.log_ends
        step = _AFTER_STOP if has_reset_itself else ""  # The daemon has already been restarted.
    elif candidates == RESTARTED and found.cause not in _NEED_SYNC:
        step = f"If the daemon is still down, {step[0].lower()}{step[1:]}"
    step = "\n".join(filter(None, (step, chain.vote_step(observed, group))))
    evidence = tuple(
        sorted(dict.fromkeys(line for explanation in group for line in explanation.evidence), key=lambda line: line[1].time)
    )
    answer, chain_of_events = _summary(observed, group)
    summary = f"{answer} {chain_of_events}".rstrip()
    finding = Finding(WORDS[found.cause].id, severity, summary, step, nodes, evidence=evidence, observer=observed.here)
    finding = finding._replace(remedy=remedy, answer=answer).offering(*OFFERED)
    return finding.uncertain(_command(observed, found), *filter(None, candidates.split("; ")))


def _filled(text: str, observed: Observations, found: Explanation, nodes: Sequence[int], remedy: str = "") -> str:
    token = observed.snapshot.token_timeout_seconds if observed.snapshot else 0
    culprits = listed(map(observed.name, found.culprits or nodes))
    return text.format(
        culprits=culprits,
        detail=found.detail,
        exit_reason=_exit_reason(found),
        here=observed.name(observed.here),
        join_time=f"{2 * token:.0f} s",
        outdated_cause=found.outdated_cause and _LABELS.get(found.outdated_cause, found.outdated_cause.value),
        remedy=remedy,
    )


def _exit_reason(found: Explanation) -> str:
    """Return the reason that a daemon logged with its exit status, after a colon. Return "" if it gave none."""
    exits = (event for _, event in reversed(found.evidence) if event.name == "daemon_exiting")
    reason = next((event.fields.get("reason") for event in exits), None)
    return f": {printable(str(reason)).rstrip('.')}" if reason and found.cause is Cause.START_FAILED else ""


def _lost_all_others(observed: Observations, found: Explanation, nodes: Sequence[int]) -> bool:
    if not observed.is_live or observed.in_retrospect:
        return False
    return 1 < len(nodes) == len(observed.names) - 1 and observed.here not in nodes and found.cause in _OWN_SIDE


def _summary(observed: Observations, group: Sequence[Explanation]) -> tuple[str, str]:
    """Return the answer, which is the departure and any fence, and then the chain of events around it."""
    found, name = group[0], observed.name(group[0].node)
    sentences = [*chain.first_sign(observed, group), *chain.quorum_lost_before(observed, group)]
    if found.fence and not found.at:
        answer = f"{name} {fence_wording.fenced(found.fence)}."
    elif found.fence and found.fence.is_cause:
        answer = f"{_subject(observed, found, name, False)}: it {fence_wording.fenced(found.fence, found.at)}."
    elif found.fence and len(group) == 1 and _stopped_after_fence(found):
        fenced = fence_wording.fenced(found.fence, found.at)
        answer = f"{_subject(observed, found, name, False)}: it {fenced}, and its daemon was then shut down."
        sentences += chain.broken_logs(observed, group)
    else:
        answer = " ".join((_departure(observed, group), *_sequels(observed, group)))
        sentences += chain.failed_links(observed, found)
        sentences += chain.lost_vote(observed, group)
        sentences += chain.quorum_lost_after(observed, group)
        sentences += chain.broken_logs(observed, group)
    return answer, " ".join(sentences)


def _departure(observed: Observations, group: Sequence[Explanation]) -> str:
    """Return the sentence on who left, when and why."""
    nodes = [explanation.node for explanation in group]
    returns = [explanation.back for explanation in group if explanation.back]
    found = replace(group[0], back=max(returns) if len(returns) == len(group) else None)
    names, several = listed(map(observed.name, nodes)), len(group) > 1
    if sentence := _separation(observed, found, nodes):
        return sentence
    because = _filled(_words(observed, found).because, observed, found, nodes)
    if several and re.search(r"\bits?\b", because):
        because = f"in each case, {because}"
    return f"{_subject(observed, found, names, several)}: {because}."


def _separation(observed: Observations, found: Explanation, nodes: Sequence[int]) -> str:
    """Describe a loss of contact in which no side can be said to have left. Return "" for any other departure."""
    names = listed(map(observed.name, nodes))
    if found.lost and found.cause is Cause.NETWORK:
        healed = "were back" if len(nodes) > 1 else "was back"
        return f"{names} lost contact with {listed(map(observed.name, found.lost))}{_duration(found, healed)}."
    if found.partitions and found.cause is Cause.NETWORK:
        parts = listed((f"[{', '.join(map(observed.name, sorted(partition)))}]" for partition in found.partitions), 8)
        because = "the network between them failed"
        if found.culprits:
            because = f"every link that failed has {observed.name(found.culprits[0])} at one end"
        return f"The cluster split into {parts}{_duration(found, 'was whole again')}: {because}."
    if _lost_all_others(observed, found, nodes) and found.cause in (Cause.SILENCE, Cause.NETWORK) and found.at:
        return f"{observed.name(observed.here)} lost contact with all other nodes ({names}){_duration(found, 'was back')}."
    return ""


def _duration(found: Explanation, healed: str) -> str:
    at = f" at {moment(found.at)}" if found.at else ""
    return f"{at}, and {healed} at {moment(found.back)}" if found.back else at


def _sequels(observed: Observations, group: Sequence[Explanation]) -> Iterator[str]:
    yield from (
        f"{observed.name(explanation.node)} {fence_wording.fenced(explanation.fence, explanation.at)}."
        for explanation in group
        if explanation.fence
    )
    group = [
        explanation
        for explanation in group
        if not (explanation.fence and explanation.fence.result) or explanation.last.cause in _ORDERLY
    ]
    for cause in dict.fromkeys(explanation.then.cause for explanation in group if explanation.then):
        names = listed(
            observed.name(explanation.node) for explanation in group if explanation.then and explanation.then.cause is cause
        )
        yield _SEQUELS.get(cause, _OTHER_SEQUEL).format(names)


def _advice(observed: Observations, found: Explanation, nodes: Sequence[int], lost_together: Sequence[int]) -> str:
    """Return the advice that the circumstances suggest, or "" to use that of the cause."""
    if step := chain.next_step(observed, found):
        return step
    if found.fence and (found.fence.is_cause or not found.at):
        return fence_wording.next_step(observed, found.node, found.fence)
    if found.links and found.culprits:
        return ""
    if len(found.partitions) > 2:
        return _SHARED
    if found.partitions and found.cause is Cause.NETWORK:
        return "Check the cables, switches and firewalls between the two sides."
    if _lost_all_others(observed, found, nodes) or _lost_all_others(observed, found, lost_together):
        return f"Check the network and firewall of {observed.name(observed.here)} itself first, then what all nodes share."
    return _beyond_the_log(observed, found, listed(map(observed.name, nodes)))


def _beyond_the_log(observed: Observations, found: Explanation, names: str) -> str:
    """Replace the advice to read a log that has been read."""
    if found.cause is Cause.DAEMON_FAILED and found.sign:
        if "Killed process" in found.sign[1].text:
            return f"Find out what used up the memory of {names}."
        return f"Look for a core dump on {names} (coredumpctl list corosync), or for what sent the signal."
    if _was_port_closed(observed, found):
        return ""
    if found.cause is Cause.SILENCE and found.silent and found.back and found.back - found.silent < _FASTEST_REBOOT:
        return f"The absence was too short for a reboot. Read the daemon's log on {names}, and check the network."
    if found.cause in (Cause.SILENCE, Cause.HOST_FAILED) and found.log_ends and found.log_ends > found.time:
        return f"The host of {names} was still logging after it had left. Check its network, and whether its daemon hung."
    if found.cause in (Cause.SILENCE, Cause.HOST_FAILED) and found.log_ends:
        return f"Check the power and network of {names}, and the event log of its management controller or hypervisor."
    return ""


def _next_step(
    observed: Observations, found: Explanation, nodes: Sequence[int], lost_together: Sequence[int], remedy: Remedy | None
) -> str:
    if found.node in observed.strangers and found.cause is Cause.SETTINGS:
        return "Check that ssh reached the right host, and that it has this cluster's file, then restart its daemon."
    text = _advice(observed, found, nodes, lost_together).replace("{", "{{").replace("}", "}}") or _words(observed, found).next
    if remedy is None and "{remedy}" in text and found.cause not in _NEED_SYNC:
        text = f"Correct the configuration, which prevents a start. To list its problems: {CONFIG_CHECK}"
    if remedy and "{remedy}" not in text:
        text += "\nThen {remedy}"
    if remedy and "pacemaker" in observed.services and not any(seen.view.quorate for seen in observed.by_node.values()):
        text += f"\nAfter a full stop, start all nodes together instead, or Pacemaker fences the late ones: {START_ALL}"
    commands = remedy.in_words(observed.name) if remedy else "make it match the file of the other nodes, and restart the daemon."
    step = _filled(text, observed, found, nodes, commands)
    return step[:1].upper() + step[1:]


def _remedy(observed: Observations, found: Explanation, nodes: tuple[int, ...]) -> Remedy | None:
    """Return the commands that end an absence, unless something is known to stand in their way."""
    if found.cause in _NEED_SYNC:
        return None if found.node in observed.strangers else _sync(observed, found.culprits or nodes)
    if found.cause in (Cause.AWAITING_RESET, Cause.STARTING):
        return None
    is_down = found.last.cause in EXITS or observed.daemon(found.node) is Daemon.STOPPED
    if not is_down or any(observed.files[node].errors for node in nodes if node in observed.files):
        return None
    if found.last.cause is Cause.START_FAILED:
        return _start(observed, nodes, "the error has been fixed")
    return _start(observed, nodes, "" if observed.daemon(found.node) is Daemon.STOPPED else "the daemon is down")


def _start(observed: Observations, nodes: tuple[int, ...], condition: str = "") -> Remedy:
    """Return the remedy of starting nodes. It avoids ``corosyncctl start``, which needs ssh to every node."""
    return start(" ".join(("corosync", *observed.services)), nodes, Promise.RUNNING, condition)


def _sync(observed: Observations, odd: tuple[int, ...]) -> Remedy | None:
    """Return the commands that give these nodes the file of a quorate node, if that is known to work."""
    unreached = [
        node for node in observed.names if observed.asked and observed.daemon(node) is Daemon.UNKNOWN and node not in odd
    ]
    command = "corosyncctl config sync" + "".join(f" --skip {quote(observed.name(node))}" for node in unreached)
    # config sync refuses some settings for a running daemon, such as its port.
    running = tuple(node for node in odd if observed.daemon(node) is not Daemon.STOPPED)
    stop = [Step(running, "systemctl stop corosync")] if running else []

    def lists_them(view: Snapshot) -> bool:
        return all(view.find(str(node)) for node in odd)

    for node, seen in sorted(observed.by_node.items()):
        if (
            node not in odd
            and seen.view.quorate
            and lists_them(seen.view)
            and _can_replace(observed.files.get(node), [observed.files.get(target) for target in odd])
        ):
            steps = (*stop, Step((node,), command), *_start(observed, odd).steps)
            return Remedy(steps, Promise.MEMBER, odd, f"the file of {observed.name(node)} is the correct one")
    return None


def _can_replace(source: Files | None, targets: Sequence[Files | None]) -> bool:
    """Return whether a file is known to be in force, and to have every setting of the others, as config sync requires."""
    if source is None or source.settings is None or source.differ:
        return False
    return all(target and target.settings is not None and target.settings.keys() <= source.settings.keys() for target in targets)


def _severity(observed: Observations, found: Explanation) -> Severity:
    """Return the severity of an absence, which is PASS if the node has rejoined."""
    if found.node not in observed.absent:
        return Severity.PASS
    if found.node == observed.here:
        return Severity.CRITICAL
    return Severity.WARN if found.cause in _NO_FAILURES else Severity.FAIL


def _subject(observed: Observations, found: Explanation, names: str, several: bool) -> str:
    if found.cause in (Cause.HUNG, Cause.REFUSING, Cause.WAITING):
        return f"{names} {'are' if several else 'is'} not {'ready' if found.cause is Cause.WAITING else 'responding'}"
    if found.cause in (Cause.JOINING, Cause.STARTING):
        return f"{names} {'are not members' if several else 'is not a member'} yet"
    if found.at is None or (found.cause not in _DEPARTURES and _severity(observed, found) > Severity.PASS):
        return f"{names} {'are not members' if several else 'is not a member'}"
    left = f"between {moment(found.since)} and {moment(found.at)}" if found.since else f"at {moment(found.at)}"
    return f"{names} left {left}" + (f" and {'were' if several else 'was'} back at {moment(found.back)}" if found.back else "")


def _candidates(observed: Observations, found: Explanation, *, absent: bool) -> str:
    """Return the remaining candidate causes. A record shows how a daemon exited, but not that it is still down."""
    if absent and found.cause in EXITS and observed.daemon(found.node) is Daemon.UNKNOWN:
        return RESTARTED
    if found.confidence is Confidence.CERTAIN or (found.fence and not found.at):
        return ""
    if found.fence and found.fence.is_cause:
        return "the fence; another failure just before it struck"
    if found.links and found.culprits:
        return "packet loss or overload at that node; a wider fault of the network, which the rings suggest"
    if found.cause is Cause.NETWORK and absent and found.node in observed.views:
        return "the network has failed; a firewall drops the packets; heavy packet loss"
    if found.cause is Cause.ENDED and absent and found.since:
        return IN_THE_PAST[found.cause].candidates
    if found.cause is Cause.SILENCE and found.may_have_exited and absent:
        return f"{WORDS[found.cause].candidates}; {RESTARTED}"
    return _words(observed, found).candidates or UNRECORDED


def _command(observed: Observations, found: Explanation) -> str:
    name = observed.name(found.node)
    if found.links and found.culprits:
        return f"the errors and drops of the interfaces (ip -s link) and the load, on {observed.name(found.culprits[0])}"
    if not observed.is_live or (found.was_reset and observed.has_system_log(found.node)):
        return missing_logs.to_settle(observed, found.node)
    if found.last.cause is Cause.HOST_FAILED and (observed.asked or found.node == observed.here) and not found.then:
        return f"the fencing history (stonith_admin --history '*'), and on {name}: journalctl -b -1 -e"
    if found.node == observed.here and observed.snapshot is None and found.cause in (*EXITS, Cause.HUNG, Cause.REFUSING):
        return DAEMON_LOG
    if not observed.asked:
        return Command("corosyncctl explain --ssh")
    if found.cause is Cause.FIREWALL:
        return f"nft list ruleset, here and on {name}"
    return f"uptime and journalctl -u corosync, on {name}" if found.cause in EXITS else f"corosyncctl doctor, on {name}"
