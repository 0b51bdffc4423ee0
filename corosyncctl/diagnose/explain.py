"""``corosyncctl explain``: explains why a node left, why there is no quorum, or which links are down. It changes nothing."""

from __future__ import annotations

import argparse
import json
from collections.abc import Iterable, Iterator, Sequence
from itertools import chain
from pathlib import Path
from typing import Any, Final

from corosyncctl.cluster.snapshot import SCHEMA
from corosyncctl.cluster.verdict import verdict
from corosyncctl.diagnose import causes, findings, logged, observe
from corosyncctl.diagnose.case import why
from corosyncctl.diagnose.diagnosis import diagnose
from corosyncctl.diagnose.events import Event, read_named
from corosyncctl.diagnose.explanation import Cause, Explanation
from corosyncctl.diagnose.faults import down_by_record
from corosyncctl.diagnose.findings import IDS, Finding, Severity
from corosyncctl.diagnose.observations import Case
from corosyncctl.diagnose.wording import findings_of, moment
from corosyncctl.tool import Failed, listed, printable_lines

Answer = tuple[list[Finding], list[Explanation]]
WIDTH: Final = 160
_OF_THE_NETWORK: Final = (
    *(
        "broken-pair",
        "key-mismatch",
        "network-failed",
        "nodelist-mismatch",
        "node-silent",
        "node-joining",
        "not-joining",
        "settings-mismatch",
    ),
    *("ring-stalled", "ring-unstable", "quarantined", "split-brain"),
)
_NETWORK_CHECKS: Final = ("network", "addresses", "path-mtu", "firewall", "losses")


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
    """Print the requested explanation. Raises Failed if there is neither a daemon nor a record.

    Without ``--json``, return 1 if the reason for a departure is unknown.
    """
    if options.what.endswith(".tar.gz"):
        options.report, options.what = options.what, ""
    case, what = gather(options), options.what
    found, explanations = answer(case, what)
    if options.json:
        print(json.dumps(as_json(case, explanations) | findings.as_json(each for each in found if each.severity)))
    else:
        print(printable_lines(_as_text(case, what, found)))
    if not case.records and case.snapshot is None and not case.hung:
        raise Failed(f"there is no flight record; specify a daemon log: --record {case.name(case.here)}=FILE")
    return int(not options.json and any(each.cause is Cause.UNKNOWN for each in explanations))


def _as_text(case: Case, what: str, found: list[Finding]) -> str:
    parts = [in_words(case, each) for each in found if each.id != logged.ID]
    if what == "quorum" and case.snapshot and case.snapshot.quorate:
        parts.insert(0, f"{case.snapshot.cluster} is {verdict(case.snapshot)}.")
    nothing = {"": "No node is missing, and none has left", "links": "All members reach each other"}
    parts = parts or [f"{nothing.get(what, f'{what}: no departure is recorded')}{since(case)}."]
    if others := [line for each in found if each.id == logged.ID for line in each.evidence]:
        parts.append("\n".join([f"Other warnings in the log [{logged.ID}]:", *_quoted(case, others)]))
    return "\n\n".join(parts)


def answer(case: Case, what: str) -> Answer:
    """Return the findings relevant to a question, followed by earlier departures, and the explanations for their nodes."""
    found, absences = diagnose(case)
    if what == "links":
        return _about_links(found, absences)
    if what == "quorum":
        return found, absences
    found, absences = _about_node(case, case.node(what), found, absences) if what else _about_all(case, found, absences)
    shown = [each for each in logged.warnings(case, found) if not what or each.observer == case.node(what)]
    return found + shown, absences


def _about_links(found: list[Finding], absences: list[Explanation]) -> Answer:
    found = [each for each in found if each.links or each.id in _OF_THE_NETWORK or IDS[each.id] in _NETWORK_CHECKS]
    return found, [each for each in absences if any(each.node in finding.nodes for finding in found)]


def _about_node(case: Case, node: int, found: list[Finding], absences: list[Explanation]) -> Answer:
    found = [each for each in found if _concerns(case, each, node)]
    return _with_past(case, [node], found, [each for each in absences if each.node == node])


def _about_all(case: Case, found: list[Finding], absences: list[Explanation]) -> Answer:
    repeating = {node for each in found if each.id in ("crash-loop", "node-flapping", "node-unstable") for node in each.nodes}
    return _with_past(case, [node for node in last_to_leave(case) if not found or node in repeating], found, absences)


def _with_past(case: Case, nodes: list[int], found: list[Finding], absences: list[Explanation]) -> Answer:
    """Add the last departures of these nodes, unless there is a present absence to explain."""
    if absences or any(each.id == "quarantined" for each in found):
        return found, absences
    past = sorted((why(case, node) for node in nodes), key=lambda each: each.at or case.now)
    return found + findings_of(case, (each for each in past if each.cause is not Cause.UNKNOWN)), past


def _concerns(case: Case, finding: Finding, node: int) -> bool:
    keeps_out_all = finding.id == "quarantined" and case.here in finding.nodes
    own = finding.observer == node and not finding.nodes
    return own or keeps_out_all or node in (*finding.nodes, *(peer for peer, _ in finding.links))


def gather(options: argparse.Namespace) -> Case:
    """Collect the observations and records that the options select. Raises Failed."""
    if options.report:
        from corosyncctl.diagnose.bundle import read_bundle

        case = read_bundle(options.report)
    elif options.ssh:
        from corosyncctl.diagnose.remote import everywhere  # Imported lazily, because it is slow to load.

        case = everywhere(options.config)
    else:
        case = observe.thoroughly(options.config)
    if options.what in ("quorum", "links") and case.snapshot is None:
        if options.report:
            raise Failed(f"no daemon was responding when {options.report} was written")
        observe.fail_without_daemon(case)
    for word in options.record:
        name, _, file = word.partition("=")
        if not file:
            raise Failed(f"--record needs NODE=FILE, not {word}")
        aliases = {each: list(filter(None, (own, case.addresses.get(each)))) for each, own in case.names.items()}
        if events := read_named([Path(file)], aliases.pop(case.node(name)), list(chain.from_iterable(aliases.values()))):
            case.records[case.node(name)] = events
    return case


def last_to_leave(case: Case) -> list[int]:
    """Return the nodes of the latest recorded departure, which may be this node's own restart."""
    return causes.last_to_leave(case.history, case.names)


def last_incident(case: Case) -> list[Finding]:
    """Return the findings for the latest departure, limited to the nodes that have rejoined."""
    past = [why(case, node) for node in last_to_leave(case) if node not in case.absent]
    return findings_of(case, (each for each in past if each.cause is not Cause.UNKNOWN))


def since(case: Case) -> str:
    """Return a clause that states how far back the records go."""
    if not case.history:
        return " as far as is known without a flight record (specify a daemon log with --record)"
    return f" since the start of the record ({moment(min(events[0].time for events in case.history.values()))})"


def in_words(case: Case, finding: Finding) -> str:
    """Format a finding in full, with its certainty, evidence and next step."""
    lines = [finding.summary + f" [{finding.id}]" * (finding.severity > Severity.PASS), _certainty(case, finding)]
    lines += [""] * bool(finding.evidence) + _quoted(case, finding.evidence)
    return "\n".join(lines + ["", f"Next: {finding.next_step}"] * bool(finding.next_step))


def _quoted(case: Case, evidence: Sequence[tuple[int, Event]]) -> list[str]:
    width = max((len(case.name(node)) for node, _ in evidence), default=0)
    lines = (f"{case.name(node):{width}}  {event.line()}" for node, event in evidence)
    return [line if len(line) <= WIDTH else f"{line[: WIDTH - 1]}…" for line in lines]


def _certainty(case: Case, finding: Finding) -> str:
    if not finding.candidates:
        return "This is certain."
    lacking = [case.name(node) for node in finding.nodes if node not in case.records and not finding.links]
    more = f": there is no record of {listed(lacking)} here (--record {lacking[0]}=FILE)" if lacking else ""
    return f"This is likely, not certain{more}.\n{finding.doubt}"


def links_down(case: Case) -> Iterator[str]:
    """Yield a sentence for each link that is down between two members, one per direction."""
    yield from (each.summary for each in down_by_record(case))
    for seen in case.vantages.values():
        outages = seen.outages()
        for node, link in seen.links:
            if node.member and not link.connected:
                begun = f" since {moment(outage.time)}" if (outage := outages.get((node.id, link.number))) else ""
                yield f"{seen.name} has been unable to reach {node.name} on link {link.number}{begun}."


def as_json(case: Case, found: Iterable[Explanation]) -> dict[str, Any]:
    """Return the JSON form of the explanations."""
    return {
        "schema": SCHEMA,
        "quorate": case.snapshot and case.snapshot.quorate,
        "records": sorted(case.records),
        "links_down": list(links_down(case)),
        "explanations": [
            {
                "node": each.node,
                "name": case.name(each.node),
                "cause": each.cause.value,
                "confidence": each.confidence.value,
                "left": each.at and each.at.isoformat(),
                "back": each.back and each.back.isoformat(),
                "then": each.then and each.then.cause.value,
                "culprits": each.culprits,
                "detail": each.detail,
                "evidence": [{"node": node, **json.loads(event.as_json())} for node, event in each.evidence],
            }
            for each in found
        ],
    }
