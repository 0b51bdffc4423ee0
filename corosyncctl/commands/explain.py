"""``corosyncctl explain``: explains why a node left, why there is no quorum, or which links are down. It changes nothing."""

from __future__ import annotations

import argparse
import json
from collections.abc import Iterable, Sequence
from itertools import chain
from pathlib import Path
from typing import Any, Final

from corosyncctl.cluster.snapshot import SCHEMA
from corosyncctl.cluster.verdict import verdict
from corosyncctl.diagnose.analysis import logged
from corosyncctl.diagnose.analysis.answer import (
    answer,
    links_down,
)
from corosyncctl.diagnose.analysis.wording import moment
from corosyncctl.diagnose.collect import observe
from corosyncctl.diagnose.collect.events import read_named
from corosyncctl.diagnose.history.event import Event
from corosyncctl.diagnose.history.explanation import Cause, Explanation
from corosyncctl.diagnose.model import findings
from corosyncctl.diagnose.model.case import Case
from corosyncctl.diagnose.model.findings import Finding, Severity
from corosyncctl.tool import Failed, listed, printable_lines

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


def gather(options: argparse.Namespace) -> Case:
    """Collect the observations and records that the options select. Raises Failed."""
    if options.report:
        from corosyncctl.diagnose.bundle import read_bundle

        case = read_bundle(options.report)
    elif options.ssh:
        from corosyncctl.diagnose.collect.remote import everywhere  # Imported lazily, because it is slow to load.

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
