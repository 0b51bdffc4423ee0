"""``corosyncctl explain``: why a node left, why there is no quorum, who does not reach whom. It changes nothing."""

from __future__ import annotations

import argparse
import json
import sys
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from datetime import datetime
from itertools import groupby
from pathlib import Path
from typing import Any, Final, NamedTuple

from coroipc.errors import LibraryError
from corosyncctl import ssh
from corosyncctl.cluster.flight_record import state_directory
from corosyncctl.cluster.snapshot import SCHEMA, Snapshot, take
from corosyncctl.commands.status import verdict, way_back
from corosyncctl.diagnose.causes import Cause, Confidence, Explanation, members_changed, why_down, why_left
from corosyncctl.diagnose.events import Event, parse, read, recorded
from corosyncctl.tool import Failed
from corosyncd.config.load import load

BOOT_ID: Final = Path("/proc/sys/kernel/random/boot_id")
"""proc(5): names the time since the host was started."""
OF_THE_NETWORK: Final = (Cause.BROKEN_PAIR, Cause.KEY, Cause.NETWORK, Cause.NODE_LIST, Cause.SILENCE)
"""What ``explain links`` is about."""
LINKS_NEXT: Final = "Next: check cables, switch ports and firewalls of that network."
WIDTH: Final = 160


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
    Cause.NODE_LIST: Words("its node list differs from the other nodes' lists", "compare the files: corosyncctl config diff"),
    Cause.SILENCE: Words(
        "it stopped responding (host, power, cable or firewall)",
        "check that the host is up, and fetch its record with --ssh",
    ),
}


@dataclass(frozen=True, slots=True)
class Case:
    """Everything that an explanation is made from."""

    here: int
    names: Mapping[int, str]
    snapshot: Snapshot | None
    """None where no daemon answers."""
    records: dict[int, list[Event]] = field(default_factory=dict)
    asked: bool = False
    """Whether the other nodes were asked for theirs."""

    def node(self, name: str) -> int:
        """The node with this name or id. Raises Failed."""
        for node, own in self.names.items():
            if name in (own, str(node)):
                return node
        raise Failed(f"unknown node {name}; the nodes are {', '.join(self.names.values())}")


def add_explain(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``explain``."""
    parser.add_argument(
        "what",
        nargs="?",
        default="",
        metavar="NODE|quorum|links",
        help="why this node last left, why quorum was lost, or which links are down (default: every missing node, or the one "
        "that left last)",
    )
    parser.add_argument(
        "--record",
        nargs="+",
        default=[],
        metavar="NODE=FILE",
        help="another node's log, flight record or corosyncctl events --json output",
    )
    parser.add_argument("--ssh", action="store_true", help="fetch the records of all other nodes over ssh, by node name")
    parser.add_argument(
        "-c",
        "--config",
        default="",
        metavar="FILE",
        help="configuration file to use if no daemon is running (default: the daemon's own file)",
    )
    parser.add_argument("--json", action="store_true", help="print JSON")
    parser.set_defaults(run=explain)


def explain(options: argparse.Namespace) -> int:
    """Explain what was asked for; 1 where the records do not tell."""
    case = gather(options)
    found = [why(case, node) for node in subjects(case, options.what)]
    down = list(links_down(case)) if options.what in ("", "links") else []
    if options.what == "links":
        found = [each for each in found if each.cause in OF_THE_NETWORK]
    if options.json:
        print(json.dumps(as_json(case, found, down)))
        return 0
    if options.what == "quorum":
        print(f"{about_quorum(case)}\n")
    good = "All members reach each other" if options.what == "links" else "No node is missing, and none has left"
    groups = [list(group) for _, group in groupby(found, together)]
    print(
        "\n\n".join(["\n".join([*down, "", LINKS_NEXT])] * bool(down) + [in_words(case, group) for group in groups])
        or f"{good}{since(case)}."
    )
    return int(any(each.cause is Cause.UNKNOWN for each in found))


# What it is made from


def gather(options: argparse.Namespace) -> Case:
    """The nodes, from the daemon or else from its file, and all records that there are. Raises Failed."""
    try:
        snapshot = take()
        here, names, folder = snapshot.node, {node.id: node.name for node in snapshot.nodes}, state_directory()
    except LibraryError:
        if options.what in ("quorum", "links"):
            raise
        loaded = load(options.config)
        if loaded.errors or loaded.local is None:
            fault = loaded.errors[0] if loaded.errors else "it does not list this host"
            raise Failed(f"no daemon is responding, and its configuration file cannot be used: {fault}") from None
        snapshot, here, folder = None, loaded.local.node_id, loaded.settings["state_dir"]
        names = {node.node_id: node.name or f"node {node.node_id}" for node in loaded.nodes}
    case = Case(here, names, snapshot, asked=options.ssh)
    case.records[here] = recorded(folder)
    if options.ssh:
        case.records.update(fetched({node: name for node, name in names.items() if node != here}))
    for word in options.record:
        name, _, file = word.partition("=")
        if not file:
            raise Failed(f"--record needs NODE=FILE, not {word}")
        case.records[case.node(name)] = read([Path(file)])
    if not case.records[here]:
        del case.records[here]
    if not case.records:
        raise Failed(f"there is no flight record in {folder}; specify a daemon log: --record {names[here]}=FILE")
    return case


def fetched(names: Mapping[int, str]) -> Iterator[tuple[int, list[Event]]]:
    """What other nodes have recorded, all asked at the same time. A node that does not answer is named on standard error."""
    commands = {node: ssh.command(name, "corosyncctl events --json") for node, name in names.items()}
    for node, (output, error) in ssh.run_all(commands).items():
        events = list(parse(output.splitlines()))
        if events:
            yield node, events
        else:
            reason = error or "it has none"
            print(f"corosyncctl: no record of {names[node]}: {reason}", file=sys.stderr)


def subjects(case: Case, what: str) -> list[int]:
    """Whom to explain: the node that was named, or every node that is missing; by default, at least who left last."""
    if what not in ("", "quorum", "links"):
        return [case.node(what)]
    if case.snapshot is None:
        return [case.here]
    absent = [node.id for node in case.snapshot.nodes if not node.member]
    if absent or what or any(links_down(case)):
        return absent
    witness = case.here if case.here in case.records else next(iter(case.records))
    for each in reversed(case.records[witness][1:]):
        if each.kind == "start":
            return [witness]
        if left := members_changed(each)[1] & case.names.keys():  # Others were taken out of the configuration.
            return sorted(left)
    return []


def why(case: Case, node: int) -> Explanation:
    """Why a node left, or does not run: of this host, that is known from its record and from the kernel."""
    if case.snapshot is None and node == case.here and node in case.records:
        down = why_down(case.records[node], node, BOOT_ID.read_text().strip(), datetime.now().astimezone())
        if down is not None:
            return down
    return _foreign(case, node) or why_left(case.records, case.here, node)


def _foreign(case: Case, node: int) -> Explanation | None:
    """A missing node whose packets name another node id than this host has for its address."""
    nodes = case.snapshot.nodes if case.snapshot else ()
    addresses = {link.address for each in nodes if each.id == node and not each.member for link in each.links}
    for each in reversed(case.records.get(case.here, [])):
        if each.name == "sender_mismatch" and each.fields["address"] in addresses:
            return Explanation(node, Cause.NODE_LIST, Confidence.LIKELY, each.time, evidence=((case.here, each),))
        if each.kind in ("start", "ring"):
            break  # What was said before was of another time.
    return None


def together(found: Explanation) -> tuple[object, ...]:
    """What nodes have in common that are explained in one sentence."""
    return found.cause is Cause.KEY or found.at, found.cause, found.confidence, found.culprits


# What is shown


def since(case: Case) -> str:
    """Since when there are records, for the end of a sentence."""
    return f" since the start of the record ({moment(min(events[0].time for events in case.records.values()))})"


def moment(time: datetime) -> str:
    """The time, with its date where that is not today."""
    time = time.astimezone()
    return f"{time:%H:%M:%S}" if time.date() == datetime.now().astimezone().date() else f"{time:%Y-%m-%d %H:%M:%S}"


def in_words(case: Case, group: list[Explanation]) -> str:
    """The cause of which these nodes left at once: in a sentence, how sure it is, what it rests on, and what to do."""
    found = group[0]
    names = " and ".join(case.names[each.node] for each in group)
    member = case.snapshot and any(node.member for node in case.snapshot.nodes if node.id == found.node)
    if found.cause is Cause.UNKNOWN or found.at is None:
        if case.snapshot and not member:
            started = [each.time for each in case.records.get(case.here, []) if each.kind == "start"]
            when = f" since this node started ({moment(started[-1])})" if started else since(case)
            next_step = (
                "check that the daemon is running there (systemctl status corosync), and with the same file (corosyncctl "
                "config diff)"
            )
            return (
                f"{names} {'have not been members' if len(group) > 1 else 'has not been a member'}{when}.\n\nNext: {next_step}."
            )
        return f"{names}: no departure is recorded{since(case)}. More records may help: --ssh or --record."
    words = WORDS[found.cause]
    culprits = " and ".join(case.names.get(node, f"node {node}") for node in found.culprits) or names
    left = f"between {moment(found.since)} and {moment(found.at)}" if found.since else f"at {moment(found.at)}"
    back = f" and {'were' if len(group) > 1 else 'was'} back at {moment(found.back)}" if found.back else ""
    because, next_step = (text.format(culprits=culprits, detail=found.detail) for text in words)
    if 1 < len(group) == len(case.names) - 1:
        here = case.names[case.here]
        if found.cause is Cause.SILENCE:
            next_step = f"check the network of {here} itself first, since all others went silent at the same time"
        elif found.cause is Cause.KEY:
            next_step = (
                f"compare crypto_cipher, crypto_hash and the key file of {here} with those of another node, and restart {here}"
            )
    lines = [f"{names} left {left}{back}: {because}.", confidence(case, found), ""]
    evidence = dict.fromkeys(line for each in group for line in each.evidence)
    width = max(len(case.names.get(node, "")) for node, _ in evidence)
    for node, event in evidence:
        line = f"{case.names.get(node, ''):{width}}  {event.line()}"
        lines.append(line if len(line) <= WIDTH else f"{line[: WIDTH - 1]}…")
    if not (member and found.cause in (Cause.STOPPED, Cause.KILLED)):  # Else it was started again.
        lines += ["", f"Next: {next_step}."]
    return "\n".join(lines)


def confidence(case: Case, found: Explanation) -> str:
    """How sure an explanation is, and what would make it surer."""
    if found.confidence is Confidence.CERTAIN:
        return "This is certain."
    lacking = [name for node, name in case.names.items() if node not in case.records]
    first = case.names[found.node] if found.node not in case.records else (lacking or [""])[0]
    ways = f"{'' if case.asked else '--ssh, or '}--record {first}=FILE"
    more = f": there is no record of {' and '.join(lacking)} here; add {ways}" if lacking else ""
    return f"This is likely, not certain{more}."


def about_quorum(case: Case) -> str:
    """The votes, since when they are too few, and what would be enough."""
    snapshot = case.snapshot
    assert snapshot is not None
    if snapshot.quorate:
        return f"{snapshot.cluster} is {verdict(snapshot)}."
    changes = [each for each in case.records.get(case.here, []) if each.kind in ("quorate", "no quorum")]
    lost = f" since {moment(changes[-1].time)}" if changes and changes[-1].kind == "no quorum" else ""
    return f"{snapshot.cluster} has {verdict(snapshot)}{lost}.\n{way_back(snapshot)}"


def links_down(case: Case) -> Iterator[str]:
    """A sentence for each link between members that is down, by the daemon here and by the records of others."""
    if case.snapshot is None:
        return
    members = {node.id for node in case.snapshot.nodes if node.member}
    down = {(case.here, node.id, link.number) for node in case.snapshot.nodes for link in node.links if not link.connected}
    times = {}
    for witness, events in case.records.items():
        for each in events:
            if each.name in ("link_down", "link_up"):
                link = (witness, each.fields["node"], each.fields["link"])
                times[link] = each.time
                if witness != case.here:
                    (down.add if each.kind == "link down" else down.discard)(link)
    for witness, node, number in sorted(down):
        if node != witness and {node, witness} <= members:
            begun = f" since {moment(times[witness, node, number])}" if (witness, node, number) in times else ""
            yield f"{case.names[witness]} has been unable to reach {case.names[node]} on link {number}{begun}."


def as_json(case: Case, found: Iterable[Explanation], down: list[str]) -> dict[str, Any]:
    """One object for programs."""
    return {
        "schema": SCHEMA,
        "quorate": case.snapshot and case.snapshot.quorate,
        "records": sorted(case.records),
        "links_down": down,
        "explanations": [
            {
                "node": each.node,
                "name": case.names[each.node],
                "cause": each.cause.value,
                "confidence": each.confidence.value,
                "left": each.at and each.at.isoformat(),
                "back": each.back and each.back.isoformat(),
                "culprits": each.culprits,
                "detail": each.detail,
                "evidence": [{"node": node, **json.loads(event.as_json())} for node, event in each.evidence],
            }
            for each in found
        ],
    }
