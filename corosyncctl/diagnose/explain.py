"""``corosyncctl explain``: explains why a node left, why there is no quorum, or which links are down. It changes nothing."""

from __future__ import annotations

import argparse
import json
from collections.abc import Iterable, Iterator
from itertools import chain
from pathlib import Path
from typing import Any, Final

from corosyncctl.cluster.snapshot import SCHEMA
from corosyncctl.cluster.verdict import verdict
from corosyncctl.diagnose import findings, observe
from corosyncctl.diagnose.case import why
from corosyncctl.diagnose.causes import Cause, Explanation, members_changed
from corosyncctl.diagnose.diagnosis import diagnose
from corosyncctl.diagnose.events import read_named
from corosyncctl.diagnose.faults import down_by_record
from corosyncctl.diagnose.findings import IDS, Finding, Severity
from corosyncctl.diagnose.observations import Case
from corosyncctl.diagnose.wording import findings_of, moment
from corosyncctl.tool import Failed, listed, printable_lines

WIDTH: Final = 160
_OF_THE_NETWORK: Final = (
    *("broken-pair", "key-mismatch", "network-failed", "nodelist-mismatch", "node-silent", "not-joining", "settings-mismatch"),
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
    parts = [in_words(case, each) for each in found]
    if what == "quorum" and case.snapshot and case.snapshot.quorate:
        parts.insert(0, f"{case.snapshot.cluster} is {verdict(case.snapshot)}.")
    nothing = {"": "No node is missing, and none has left", "links": "All members reach each other"}
    return "\n\n".join(parts) or f"{nothing.get(what, f'{what}: no departure is recorded')}{since(case)}."


def answer(case: Case, what: str) -> tuple[list[Finding], list[Explanation]]:
    """Return the findings relevant to a question, followed by earlier departures, and the explanations for their nodes."""
    found, absences = diagnose(case)
    if what == "links":
        found = [each for each in found if each.links or each.id in _OF_THE_NETWORK or IDS[each.id] in _NETWORK_CHECKS]
        return found, [each for each in absences if any(each.node in finding.nodes for finding in found)]
    if what == "quorum":
        return found, absences
    if what:
        node = case.node(what)
        found = [each for each in found if _concerns(case, each, node)]
        absences = [each for each in absences if each.node == node]
    present = absences or any(each.id == "quarantined" for each in found)
    past = [] if present else [why(case, each) for each in ([case.node(what)] if what else last_to_leave(case))]
    repeating = {node for each in found if each.id in ("crash-loop", "node-flapping", "node-unstable") for node in each.nodes}
    past = [each for each in past if what or not found or each.node in repeating]
    return found + findings_of(case, (each for each in past if each.cause is not Cause.UNKNOWN)), absences + past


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
    if not case.records:
        return []
    witness = case.here if case.here in case.records else next(iter(case.records))
    for each in reversed(case.records[witness][1:]):
        if each.kind == "start":
            return [witness]
        if left := members_changed(each)[1] & case.names.keys():  # Ignore nodes that are no longer configured.
            return sorted(left)
    return []


def last_incident(case: Case) -> list[Finding]:
    """Return the findings for the latest departure, limited to the nodes that have rejoined."""
    past = [why(case, node) for node in last_to_leave(case) if node not in case.absent]
    return findings_of(case, (each for each in past if each.cause is not Cause.UNKNOWN))


def since(case: Case) -> str:
    """Return a clause that states how far back the records go."""
    if not case.records:
        return " as far as is known without a flight record (specify a daemon log with --record)"
    return f" since the start of the record ({moment(min(events[0].time for events in case.records.values()))})"


def in_words(case: Case, finding: Finding) -> str:
    """Format a finding in full, with its certainty, evidence and next step."""
    lines = [finding.summary + f" [{finding.id}]" * (finding.severity > Severity.PASS), _certainty(case, finding)]
    width = max((len(case.name(node)) for node, _ in finding.evidence), default=0)
    quoted = [f"{case.name(node):{width}}  {event.line()}" for node, event in finding.evidence]
    lines += [""] * bool(quoted) + [line if len(line) <= WIDTH else f"{line[: WIDTH - 1]}…" for line in quoted]
    return "\n".join(lines + ["", f"Next: {finding.next_step}"] * bool(finding.next_step))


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
                "culprits": each.culprits,
                "detail": each.detail,
                "evidence": [{"node": node, **json.loads(event.as_json())} for node, event in each.evidence],
            }
            for each in found
        ],
    }
