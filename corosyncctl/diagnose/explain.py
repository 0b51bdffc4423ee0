"""``corosyncctl explain``: why a node left, why there is no quorum, who does not reach whom. It changes nothing."""

from __future__ import annotations

import argparse
import json
from collections.abc import Iterable, Iterator
from datetime import datetime
from itertools import groupby
from pathlib import Path
from typing import Any, Final

from corosyncctl.cluster.snapshot import SCHEMA
from corosyncctl.cluster.verdict import verdict, way_back
from corosyncctl.diagnose import gathering
from corosyncctl.diagnose.case import Case, answering, why
from corosyncctl.diagnose.causes import Cause, Confidence, Explanation, members_changed
from corosyncctl.diagnose.events import Event
from corosyncctl.diagnose.faults import Fault, Kind
from corosyncctl.diagnose.wording import NEVER_JOINED, words_for
from corosyncctl.diagnose.wording import WORDS as WORDS
from corosyncctl.tool import Failed, listed, printable_lines

OF_THE_NETWORK: Final = (
    *(Cause.BROKEN_PAIR, Cause.KEY, Cause.NETWORK, Cause.NODE_LIST, Cause.SILENCE),
    *(Cause.FIREWALL, Cause.UNRESPONSIVE, Cause.NOT_JOINING),
)
"""What ``explain links`` is about."""
LINKS_NEXT: Final = "Next: check cables, switch ports and firewalls of that network."
WIDTH: Final = 160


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
    parser.add_argument("--ssh", action="store_true", help="fetch the records and views of all other nodes over ssh")
    parser.add_argument("--report", metavar="FILE", help="explain a support bundle from corosyncctl report, instead of this host")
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
    if options.what.endswith(".tar.gz"):
        options.report, options.what = options.what, ""
    case = gather(options)
    general = options.what in ("", "links")
    faults = case.faults() if general else quarantines(case, options.what)
    found = (
        []
        if general and faults and case.snapshot and not case.snapshot.missing
        else [why(case, node) for node in subjects(case, options.what)]
    )
    down = list(links_down(case)) if general else []
    if options.what == "links":
        found = [each for each in found if each.cause in OF_THE_NETWORK]
    if options.json:
        print(json.dumps(as_json(case, found, down) | {"faults": [{"node": node, **each.as_json()} for node, each in faults]}))
        return 0
    parts = [about_quorum(case)] if options.what == "quorum" else []
    parts += [fault_in_words(case, node, each) for node, each in faults if each.kind is not Kind.LINK]
    if down:
        specific = any(each.kind in (Kind.DUPLICATE, Kind.BLOCKED, Kind.LOSS) for _, each in faults)
        parts.append("\n".join(down if specific else [*down, "", LINKS_NEXT]))
    held = {node for _, each in faults if each.kind is Kind.QUARANTINE for node in each.nodes}
    untold = [each for each in found if each.cause is not Cause.QUARANTINED or each.culprits[0] not in held]
    parts += [in_words(case, list(group)) for _, group in groupby(untold, together)]
    good = "All members reach each other" if options.what == "links" else "No node is missing, and none has left"
    print(printable_lines("\n\n".join(parts) or f"{good}{since(case)}."))
    return int(any(each.cause is Cause.UNKNOWN for each in found))


def gather(options: argparse.Namespace) -> Case:
    """The nodes, from the daemon or else from its file, and all records that there are. Raises Failed."""
    need_daemon = options.what in ("quorum", "links")
    if bundle := getattr(options, "report", None):
        from corosyncctl.diagnose.bundle import read_bundle

        case = read_bundle(bundle)
        if need_daemon and case.snapshot is None:
            raise Failed(f"no daemon was responding when {bundle} was written")
    else:
        case = gathering.observe(options.config, ssh=options.ssh, need_daemon=need_daemon)
    for word in options.record:
        name, _, file = word.partition("=")
        if not file:
            raise Failed(f"--record needs NODE=FILE, not {word}")
        if events := gathering.read_record(case, case.node(name), Path(file)):
            case.records[case.node(name)] = events
    if not case.records and case.snapshot is None and not case.hung:
        raise Failed(f"there is no flight record; specify a daemon log: --record {case.names[case.here]}=FILE")
    return case


def quarantines(case: Case, what: str) -> list[tuple[int, Fault]]:
    """Return the quarantined and unstable nodes that bear on ``quorum`` or on one node, with their observers."""
    wanted = case.names.keys() if what == "quorum" else {case.node(what)}
    return [
        (observer, each)
        for observer, each in case.faults()
        if any(node in wanted or (node == case.here and each.kind is Kind.QUARANTINE) for node in each.nodes)
    ]


def subjects(case: Case, what: str) -> list[int]:
    """Whom to explain: the node that was named, or every node that is missing; by default, at least who left last."""
    if what not in ("", "quorum", "links"):
        return [case.node(what)]
    if case.snapshot is None:
        return [case.here]
    absent = [node.id for node in case.snapshot.nodes if not node.member]
    if absent or what or not case.records or any(links_down(case)):
        return absent
    witness = case.here if case.here in case.records else next(iter(case.records))
    for each in reversed(case.records[witness][1:]):
        if each.kind == "start":
            return [witness]
        if left := members_changed(each)[1] & case.names.keys():  # Others were taken out of the configuration.
            return sorted(left)
    return []


def together(found: Explanation) -> tuple[object, ...]:
    """What nodes have in common that are explained in one sentence."""
    return (
        found.cause in (Cause.KEY, Cause.NODE_LIST, Cause.NOT_JOINING) or found.at,
        found.cause,
        found.confidence,
        found.culprits,
    )


# What is shown


def since(case: Case) -> str:
    """Since when there are records, for the end of a sentence."""
    if not case.records:
        return " as far as is known without a flight record (specify a daemon log with --record)"
    return f" since the start of the record ({moment(min(events[0].time for events in case.records.values()))})"


def moment(time: datetime) -> str:
    """The time, with its date where that is not today."""
    time = time.astimezone()
    return f"{time:%H:%M:%S}" if time.date() == datetime.now().astimezone().date() else f"{time:%Y-%m-%d %H:%M:%S}"


def in_words(case: Case, group: list[Explanation]) -> str:
    """The cause of which these nodes left at once: in a sentence, how sure it is, what it rests on, and what to do."""
    found = group[0]
    names = listed(case.names[each.node] for each in group)
    member = case.snapshot and any(node.member for node in case.snapshot.nodes if node.id == found.node)
    if found.cause is Cause.UNKNOWN or found.at is None:
        if case.snapshot and not member:
            started = [each.time for each in case.records.get(case.here, []) if each.kind == "start"]
            when = f" since this node started ({moment(started[-1])})" if started else since(case)
            state = "have not been members" if len(group) > 1 else "has not been a member"
            return f"{names} {state}{when}.\n\nNext: {NEVER_JOINED}."
        return f"{names}: no departure is recorded{since(case)}. More records may help: --ssh or --record."
    left = f"between {moment(found.since)} and {moment(found.at)}" if found.since else f"at {moment(found.at)}"
    back = f" and {'were' if len(group) > 1 else 'was'} back at {moment(found.back)}" if found.back else ""
    because, next_step = words_for(case, group)
    state = {Cause.HUNG: "is not responding", Cause.WAITING: "has not started"}.get(found.cause, f"left {left}{back}")
    head = f"{names} {state}"
    lines = [f"{head}: {because}.", confidence(case, found), *quoted(case, (line for each in group for line in each.evidence))]
    if not (member and found.cause in (Cause.STOPPED, Cause.KILLED)):  # Else it was started again.
        lines += ["", f"Next: {next_step}."]
    return "\n".join(lines)


def fault_in_words(case: Case, observer: int, fault: Fault) -> str:
    """A fault between members, what it rests on, and what to do."""
    where = "" if observer == case.here else f"As seen from {case.names[observer]}: "
    lines = quoted(case, ((observer, each) for each in fault.evidence))
    return "\n".join([where + fault.cause, *lines, "", f"Next: {fault.next_step[0].lower()}{fault.next_step[1:]}"])


def quoted(case: Case, evidence: Iterable[tuple[int, Event]]) -> list[str]:
    """Log lines with their nodes, after an empty line."""
    events = dict.fromkeys(evidence)
    width = max((len(case.names.get(node, "")) for node, _ in events), default=0)
    lines = [f"{case.names.get(node, ''):{width}}  {event.line()}" for node, event in events]
    return ["", *(line if len(line) <= WIDTH else f"{line[: WIDTH - 1]}…" for line in lines)] if lines else []


def confidence(case: Case, found: Explanation) -> str:
    """How sure an explanation is, and what would make it surer."""
    if found.confidence is Confidence.CERTAIN:
        return "This is certain."
    lacking = [name for node, name in case.names.items() if node not in case.records]
    first = case.names[found.node] if found.node not in case.records else (lacking or [""])[0]
    ways = f"{'' if case.asked else '--ssh, or '}--record {first}=FILE"
    more = f": there is no record of {listed(lacking)} here; add {ways}" if lacking else ""
    return f"This is likely, not certain{more}."


def about_quorum(case: Case) -> str:
    """The votes, since when they are too few, and what would be enough."""
    snapshot = case.snapshot
    assert snapshot is not None
    if snapshot.quorate:
        return f"{snapshot.cluster} is {verdict(snapshot)}."
    changes = [each for each in case.records.get(case.here, []) if each.kind in ("quorate", "no quorum")]
    lost = f" since {moment(changes[-1].time)}" if changes and changes[-1].kind == "no quorum" else ""
    running = answering(snapshot, case.records.get(case.here, []), case.heard, case.network)
    running += [node for node in snapshot.missing if node not in running and (node.id in case.views or node.id in case.hung)]
    return f"{snapshot.cluster} has {verdict(snapshot)}{lost}.\n{way_back(snapshot, running)}"


def links_down(case: Case) -> Iterator[str]:
    """A sentence for each link between members that is down, by each node's view or, failing that, by its record."""
    if case.snapshot is None:
        return
    members = {node.id for node in case.snapshot.nodes if node.member}
    views = {**case.views, case.here: case.snapshot}
    down = {
        (witness, node.id, link.number)
        for witness, view in views.items()
        for node in view.nodes
        for link in node.links
        if not link.connected
    }
    times = {}
    for witness, events in case.records.items():
        recorded: set[tuple[int, int, int]] = set()
        for each in events:
            if each.name in ("link_down", "link_up"):
                link = (witness, each.fields["node"], each.fields["link"])
                times[link] = each.time
                (recorded.add if each.name == "link_down" else recorded.discard)(link)
            elif each.kind in ("start", "ring"):  # Older flight records do not have the links that came up.
                recorded = {link for link in recorded if each.kind == "ring" and link[1] not in members_changed(each)[0]}
        if witness not in views:
            down |= recorded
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
