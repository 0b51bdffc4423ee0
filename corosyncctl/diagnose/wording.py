"""Turns the explanations of absences into findings."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable, Sequence
from datetime import datetime
from typing import Final, NamedTuple

from corosyncctl.diagnose.case import EXITS
from corosyncctl.diagnose.causes import Cause, Confidence, Explanation
from corosyncctl.diagnose.findings import Finding, Severity
from corosyncctl.diagnose.observations import Case, Daemon
from corosyncctl.tool import listed


class Words(NamedTuple):
    """The wording of the finding for a cause. The texts are format strings."""

    id: str
    because: str
    next: str
    candidates: str = ""
    """The possible causes if the finding is uncertain, separated by semicolons."""


_START: Final = "run on {culprits}: systemctl start corosync"
_LOG: Final = "See the log on {culprits} for the reason: journalctl -u corosync"
_PORTS: Final = "the ring's UDP ports (5405 plus the link number)"
_CABLES: Final = "Check the cables, switch ports and firewall of {culprits}."
_DARK: Final = "the host is off or hung; its network, or the path between these nodes, has failed; a firewall drops its packets"
_INCOMPATIBLE: Final = "the two nodes use different ports, keys, transports or node lists"
_SYNC: Final = "On a node with the correct file, run corosyncctl config sync, then restart the daemon of {culprits}."
_RESTARTED: Final = "the daemon is still down; a firewall, or a different port, key or node list, keeps the restarted daemon out"
_UNRECORDED: Final = "the cause above; a cause that only the node's own log shows"
WORDS: Final = {
    Cause.STOPPED: Words("daemon-stopped", "it was shut down cleanly", "Run on {culprits}: systemctl start corosync"),
    Cause.KILLED: Words(
        "daemon-killed",
        "{culprits} killed its daemon ({detail})",
        "Fix the reason, then run on {nodes}: systemctl start corosync",
    ),
    Cause.DAEMON_FAILED: Words(
        "daemon-crashed", "its daemon crashed or was killed", _LOG, "the daemon crashed or was killed; its host was reset"
    ),
    Cause.ENDED: Words("daemon-down", "its daemon is not running", f"See the log for the reason, then {_START}"),
    Cause.START_FAILED: Words(
        "daemon-failed", "its daemon exited with an error (status {detail})", f"Fix the error, then {_START}"
    ),
    Cause.CONFIG_VERSION: Words(
        "config-version", "its daemon exited because its config_version is older than the cluster's", _SYNC
    ),
    Cause.WAITING: Words(
        "daemon-waiting",
        "its daemon is waiting for {detail}",
        "Repair name resolution, the address or the nodelist on {culprits}; the daemon retries by itself. Details: corosyncd -t",
    ),
    Cause.HUNG: Words(
        "daemon-hung",
        "its daemon exists but is stopped, hung, or starved of CPU time",
        "Check the load of {culprits}, and restart the daemon if this persists. Its state: ps axo stat,args",
        "it is stopped, hung or starved; it is Corosync, and waits for a ring that keeps re-forming",
    ),
    Cause.REFUSING: Words(
        "clients-refused",
        "its daemon is running, but accepts no connection",
        "If this persists, check the log and the space in /dev/shm.",
        "it is starting or stopping; /dev/shm is full; it has run out of file descriptors; an engine is disabled",
    ),
    Cause.HOST_FAILED: Words(
        "host-failed", "its host failed or was restarted", "Check the power, fencing history and kernel log of {culprits}."
    ),
    Cause.NOT_SCHEDULED: Words(
        "node-paused", "{culprits} was not scheduled for {detail}", "Look for a snapshot, a migration or overload on {culprits}."
    ),
    Cause.CUT_OFF: Words("network-failed", "{detail}", _CABLES),
    Cause.NETWORK: Words("network-failed", "the network between {culprits} and the others failed", _CABLES, _DARK),
    Cause.BROKEN_PAIR: Words(
        "broken-pair",
        "{culprits} cannot reach each other, although other nodes reach both",
        "Check firewall rules, VLANs and switch ports between these two.",
        "the path between the two is blocked; one of them was paused or restarted meanwhile; heavy packet loss",
    ),
    Cause.KEY: Words(
        "key-mismatch",
        "packets cannot be read, since the key, the cipher or the hash differs",
        "Compare crypto_cipher, crypto_hash and the key file of {culprits} with those of another node, and restart {culprits}.",
        "the key or cipher in force differs; a file was changed after the start, and the network has failed",
    ),
    Cause.NODE_LIST: Words(
        "nodelist-mismatch",
        "the node list of {culprits} differs from that of the other nodes",
        f"{_SYNC} If it was removed from the cluster, stop its daemon instead.",
        "its node list is outdated; this node's list is outdated",
    ),
    Cause.SETTINGS: Words("settings-mismatch", "the daemons are running, but {culprits} has a different {detail}", _SYNC),
    Cause.FIREWALL: Words(
        "firewall",
        "its daemon is running, but a firewall or heavy loss blocks the ring ({detail})",
        f"Allow {_PORTS} in both directions, on both nodes.",
        "a firewall on either host; a filter in the network between them; heavy packet loss",
    ),
    Cause.UNRESPONSIVE: Words(
        "node-unresponsive",
        "its host answers ping, but its daemon does not",
        f"Check that the daemon is running there, and that the firewalls allow {_PORTS}.",
        f"the daemon is down or hung; a firewall blocks the ring; {_INCOMPATIBLE}",
    ),
    Cause.NOT_JOINING: Words(
        "not-joining",
        "its daemon answers on the links but does not join the ring",
        "Check its log, and compare the configurations: corosyncctl status --ssh",
        "the node lists differ; it cannot reach another member; the members have quarantined one of the two",
    ),
    Cause.QUARANTINED: Words(
        "quarantined",
        "{culprits} was quarantined, because {detail}",
        "Check the log of {culprits}, and run corosyncctl doctor there.",
    ),
    Cause.SILENCE: Words(
        "node-silent",
        "it stopped responding (host, power, cable or firewall)",
        "Check that the host is up, then its network.",
        f"{_DARK}; the daemon has crashed or hung",
    ),
    Cause.UNKNOWN: Words(
        "node-missing",
        "nothing has been received from it, and no departure is recorded",
        "Check that the host is up, and that its daemon is running with the same file: corosyncctl config diff",
        f"its daemon is not running; {_DARK}; {_INCOMPATIBLE}",
    ),
}
_DEPARTURES: Final = (*EXITS, Cause.HOST_FAILED, Cause.NOT_SCHEDULED, Cause.NETWORK, Cause.SILENCE, Cause.BROKEN_PAIR)
"""The causes that are events, as opposed to lasting states."""
_OWN_SIDE: Final = (Cause.SILENCE, Cause.NETWORK, Cause.FIREWALL, Cause.UNRESPONSIVE, Cause.UNKNOWN)
"""The causes that point to a fault of the local node if they apply to all other nodes at the same time."""


def moment(time: datetime) -> str:
    """Format a time, with its date if that is not today."""
    time = time.astimezone()
    return f"{time:%H:%M:%S}" if time.date() == datetime.now().astimezone().date() else f"{time:%Y-%m-%d %H:%M:%S}"


def findings_of(case: Case, explanations: Iterable[Explanation]) -> list[Finding]:
    """Return one finding for each group of nodes that share a cause."""
    groups: dict[tuple[object, ...], list[Explanation]] = defaultdict(list)
    for each in explanations:
        at = each.at if each.cause in _DEPARTURES else None
        groups[each.cause, each.confidence, each.culprits, each.detail, at, case.daemon(each.node)].append(each)
    return [_finding(case, group) for group in groups.values()]


def _finding(case: Case, group: Sequence[Explanation]) -> Finding:
    found, nodes = group[0], tuple(each.node for each in group)
    words, names = WORDS[found.cause], listed(map(case.name, nodes))
    culprits = listed(map(case.name, found.culprits or nodes))
    because, step = (text.format(nodes=names, culprits=culprits, detail=found.detail) for text in (words.because, words.next))
    if len(group) > 1 and re.search(r"\bits?\b", because):
        because = f"in each case, {because}"
    summary = f"{_subject(case, found, names, len(group) > 1)}: {because}."
    if 1 < len(group) == len(case.names) - 1 and found.cause in _OWN_SIDE:
        here = case.name(case.here)
        step = f"Check the network and firewall of {here} itself first, since all other nodes are affected."
        if found.cause in (Cause.SILENCE, Cause.NETWORK) and found.at:
            back = f", and was back at {moment(found.back)}" if found.back else ""
            summary = f"{here} lost its network connection to all other nodes ({names}) at {moment(found.at)}{back}."
    severity = _severity(case, found)
    candidates = _candidates(case, found, absent=severity > Severity.PASS)
    if severity is Severity.PASS and found.cause in (Cause.STOPPED, Cause.KILLED):
        step = ""  # The daemon has already been restarted.
    elif candidates == _RESTARTED:
        step = f"If the daemon is still down, {step[0].lower()}{step[1:]}"
    evidence = tuple(dict.fromkeys(line for each in group for line in each.evidence))
    finding = Finding(words.id, severity, summary, step, nodes, evidence=evidence, observer=case.here)
    return finding.uncertain(_command(case, found), *filter(None, candidates.split("; ")))


def _severity(case: Case, found: Explanation) -> Severity:
    """Return the severity of an absence, which is PASS if the node has rejoined."""
    if found.node not in case.absent:
        return Severity.PASS
    if found.node == case.here:
        return Severity.CRITICAL
    return Severity.WARN if found.cause in (Cause.STOPPED, Cause.ENDED, Cause.UNKNOWN, Cause.UNRESPONSIVE) else Severity.FAIL


def _subject(case: Case, found: Explanation, names: str, several: bool) -> str:
    if found.cause in (Cause.HUNG, Cause.REFUSING, Cause.WAITING):
        return f"{names} {'are' if several else 'is'} not {'ready' if found.cause is Cause.WAITING else 'responding'}"
    if found.at is None or (found.cause not in _DEPARTURES and _severity(case, found) > Severity.PASS):
        return f"{names} {'are not members' if several else 'is not a member'}"
    left = f"between {moment(found.since)} and {moment(found.at)}" if found.since else f"at {moment(found.at)}"
    return f"{names} left {left}" + (f" and {'were' if several else 'was'} back at {moment(found.back)}" if found.back else "")


def _candidates(case: Case, found: Explanation, *, absent: bool) -> str:
    """Return the remaining candidate causes. A record shows how a daemon exited, but not that it is still down."""
    if absent and found.cause in EXITS and case.daemon(found.node) is Daemon.UNKNOWN:
        return _RESTARTED
    if found.confidence is Confidence.CERTAIN:
        return ""
    if found.cause is Cause.SILENCE and found.may_have_exited:
        return f"{WORDS[found.cause].candidates}; {_RESTARTED}"
    return WORDS[found.cause].candidates or _UNRECORDED


def _command(case: Case, found: Explanation) -> str:
    name = case.name(found.node)
    if found.node == case.here:
        return "journalctl -u corosync"
    if not case.asked:
        return "corosyncctl explain --ssh"
    if found.cause is Cause.FIREWALL:
        return f"nft list ruleset, here and on {name}"
    return f"uptime and journalctl -u corosync, on {name}" if found.cause in EXITS else f"corosyncctl doctor, on {name}"
