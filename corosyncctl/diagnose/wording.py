"""The sentences for each cause of a node's absence."""

from __future__ import annotations

import re
from itertools import groupby
from typing import Final, NamedTuple

from corosyncctl.diagnose.case import Case, why
from corosyncctl.diagnose.causes import Cause, Explanation
from corosyncctl.tool import listed, printable


class Words(NamedTuple):
    """A cause as a sentence, and what to do; both are formats."""

    because: str
    next: str


WORDS: Final = {
    Cause.STOPPED: Words("it was shut down cleanly", "to bring it back, run on that node: systemctl start corosync"),
    Cause.KILLED: Words("{culprits} killed its daemon ({detail})", "once fixed, run on that node: systemctl start corosync"),
    Cause.DAEMON_FAILED: Words(
        "its daemon crashed or was killed; the host stayed up", "see its log for the reason: journalctl -u corosync"
    ),
    Cause.ENDED: Words("its daemon exited; the host stayed up", "see its log for the reason: journalctl -u corosync"),
    Cause.HOST_FAILED: Words("its host failed or was restarted", "check its power, fencing history and kernel log for that time"),
    Cause.NOT_SCHEDULED: Words(
        "{culprits} was not scheduled for {detail}", "look for a snapshot, a migration or host overload on {culprits}"
    ),
    Cause.NETWORK: Words(
        "the network between {culprits} and the others failed", "check cables, switch ports and firewalls there"
    ),
    Cause.BROKEN_PAIR: Words(
        "{culprits} cannot reach each other, although others reach both",
        "check firewall rules, VLANs and switch ports between these two",
    ),
    Cause.KEY: Words(
        "packets cannot be read, since the key, the cipher or the hash differs",
        "compare crypto_cipher, crypto_hash and the key file of the nodes, and restart the one that is wrong",
    ),
    Cause.NODE_LIST: Words(
        "the node list of {culprits} differs from that of the other nodes",
        "on a node with the correct file, run corosyncctl config sync",
    ),
    Cause.CONFIG_VERSION: Words(
        "its daemon exited because its config_version is older than the cluster's",
        "on a member, run corosyncctl config sync; then on that node: systemctl start corosync",
    ),
    Cause.WAITING: Words(
        "its daemon is waiting for {detail}", "check name resolution, the addresses and the nodelist there: corosyncd -t"
    ),
    Cause.START_FAILED: Words(
        "its daemon exited with an error (status {detail})", "fix the logged error, then run there: systemctl start corosync"
    ),
    Cause.HUNG: Words(
        "its daemon exists but is stopped, hung, or starved of CPU time",
        "check its state there (ps axo stat,args | grep corosync) and the host's load; if it persists, restart it",
    ),
    Cause.FIREWALL: Words(
        "a firewall blocks the ring: the daemon is running, and {detail}",
        "allow the ring's UDP ports (5405 plus the link number) in both directions, on both nodes",
    ),
    Cause.UNRESPONSIVE: Words(
        "its host answers ping, but its daemon does not: a firewall blocks the ring, or the daemon is hung or down",
        "check the firewalls for the ring's UDP ports (5405 plus the link number), or add --ssh to see its daemon",
    ),
    Cause.NOT_JOINING: Words(
        "its daemon answers on the links but does not join the ring, usually because the node lists differ",
        "compare the configurations with corosyncctl status --ssh, and check its log",
    ),
    Cause.QUARANTINED: Words(
        "{culprits} was quarantined, because {detail}", "run corosyncctl doctor on {culprits}, and check its log"
    ),
    Cause.SILENCE: Words(
        "it stopped responding (host, power, cable or firewall)",
        "check that the host is up, and run corosyncctl explain --ssh",
    ),
}


NEVER_JOINED: Final = (
    "check that the daemon is running there (systemctl status corosync), and with the same file (corosyncctl config diff)"
)


class Absence(NamedTuple):
    """Nodes that are missing for one reason, with that reason and the next step as sentences."""

    nodes: tuple[int, ...]
    kind: Cause
    cause: str
    next_step: str


def words_for(case: Case, group: list[Explanation]) -> Words:
    """Return the cause that these nodes share, and the next step."""
    found = group[0]
    if found.cause is Cause.UNKNOWN:
        return Words("no cause is recorded on this node", NEVER_JOINED)
    names = listed(case.names.get(node, f"node {node}") for node in found.culprits or [each.node for each in group])
    because, next_step = (text.format(culprits=names, detail=printable(found.detail)) for text in WORDS[found.cause])
    if found.cause is Cause.SILENCE and case.asked:
        next_step = "check that the host is up, then its cables, switch ports and firewall"
    if len(group) > 1 and re.search(r"\bits?\b", because):
        because = f"in each case, {because}"
    if 1 < len(group) == len(case.names) - 1:
        here = case.names[case.here]
        if found.cause in (Cause.SILENCE, Cause.NETWORK):
            next_step = f"check the network of {here} itself first, since all others went silent at the same time"
        elif found.cause in (Cause.FIREWALL, Cause.UNRESPONSIVE):
            next_step = f"check the firewall of {here} itself first: it must allow UDP port 5405 plus the link number"
        elif found.cause is Cause.KEY:
            next_step = (
                f"compare crypto_cipher, crypto_hash and the key file of {here} with those of another node, and restart {here}"
            )
    return Words(because, next_step)


def absences(case: Case) -> list[Absence]:
    """Summarise why the missing nodes, or this node if its daemon is down, are not members.

    A quarantine is left out, since it is reported as a fault.
    """
    nodes = [node.id for node in case.snapshot.missing] if case.snapshot else [case.here]

    def shared(each: Explanation) -> tuple[object, ...]:
        return each.cause.value, each.culprits, each.detail

    found = []
    for _, alike in groupby(sorted((why(case, node) for node in nodes), key=shared), shared):
        group = list(alike)
        if group[0].cause is Cause.QUARANTINED and case.snapshot and case.snapshot.quarantined:
            continue
        because, step = words_for(case, group)
        subject = (
            f"{listed(case.names[each.node] for each in group)} {'are not members' if len(group) > 1 else 'is not a member'}"
        )
        nodes_of = tuple(each.node for each in group)
        found.append(Absence(nodes_of, group[0].cause, f"{subject}: {because}.", f"{step[0].upper()}{step[1:]}."))
    return found
