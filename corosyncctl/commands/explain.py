"""``corosyncctl explain``: explains why a node left, why there is no quorum, or which links are down. It changes nothing."""

from __future__ import annotations

import argparse
import json
import re
from collections.abc import Iterable, Iterator, Sequence
from datetime import datetime, timedelta
from typing import Any, Final, NamedTuple

from corosyncctl.cluster.snapshot import SCHEMA
from corosyncctl.cluster.unconfigured import REJOIN
from corosyncctl.commands import events
from corosyncctl.commands.explain_input import OF_THE_PRESENT, account, sort_arguments, with_files, with_system_logs
from corosyncctl.diagnose.analysis import narrative
from corosyncctl.diagnose.analysis.answer import answer, links_down
from corosyncctl.diagnose.analysis.past import NO_PAST, Past, last_quorum_loss, past
from corosyncctl.diagnose.history.explanation import Cause, Explanation
from corosyncctl.diagnose.log_files import LogFiles
from corosyncctl.diagnose.model import findings
from corosyncctl.diagnose.model.findings import Finding
from corosyncctl.diagnose.model.observations import Observations
from corosyncctl.tool import Failed, printable_lines

_NO_CLUSTER: Final = (
    "this host has no running daemon, no record of one and no usable configuration (corosyncctl config check). "
    "To explain log files, run: corosyncctl explain [NODE] PATH..., where - is standard input. "
    f"To make this host a node of a cluster, {REJOIN}"
)


class _Reply(NamedTuple):
    text: str
    findings: Sequence[Finding]
    explanations: Sequence[Explanation]
    past: Past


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
        "paths",
        nargs="*",
        metavar="PATH",
        help="explain these logs, folders or archives, instead of this host; - is standard input",
    )
    parser.add_argument(
        "--until", type=_until, metavar="TIME", help="ignore later incidents: 10:00, 2026-12-17 10:00:05, 30m, 2h or 1d"
    )
    parser.add_argument(
        "--record",
        action="extend",
        nargs="+",
        default=[],
        metavar="NODE=FILE",
        help="another node's log, flight record or corosyncctl events --json output; may be repeated",
    )
    parser.add_argument("--ssh", action="store_true", help="fetch the records, system logs and views of all other nodes over ssh")
    parser.add_argument("--report", metavar="FILE", help="explain a support bundle from corosyncctl report, instead of this host")
    parser.add_argument(
        "-c",
        "--config",
        default="",
        metavar="FILE",
        help="configuration file that names the nodes of PATH, or to use if no daemon is running (default: the daemon's own)",
    )
    parser.add_argument("--json", action="store_true", help="print JSON")
    parser.set_defaults(run=explain)


def _until(text: str) -> str:
    events.since(text)
    return text


def _limit(observed: Observations, text: str) -> datetime:
    """Return the end of the day, minute or second that is named. In files, a time of day is on the last day that has it."""
    time = events.since(text)
    clock = re.search(r"\d:\d\d(:\d\d)?", text)
    seconds = 86400 if re.fullmatch(r"\d+-\d+-\d+", text) else 60 if clock and not clock[1] else 1
    if not observed.is_live and re.fullmatch(r"\d\d?:[\d:]+", text):
        times = [each.time for each in past(observed).outages]
        limits = [datetime.combine(each.date(), time.time()).astimezone() for each in times]
        fitting = [limit for limit, each in zip(limits, times, strict=True) if each < limit + timedelta(seconds=seconds)]
        time = max(fitting or limits or [time])
    return time + timedelta(seconds=seconds, microseconds=-1)


def explain(options: argparse.Namespace) -> int:
    """Print the requested explanation. Raises Failed if there is neither a daemon nor a record.

    Without ``--json``, return 1 if the reason for a departure is unknown.
    """
    options = argparse.Namespace(**{"paths": [], "until": None} | vars(options))
    sort_arguments(options)
    (observed, files), what = with_files(options), options.what
    has_nothing = observed.is_live and not observed.records and observed.snapshot is None and not observed.hung
    if has_nothing and not (observed.here or options.json or options.config):
        raise Failed(f"{what and f'there is no file {what}, and '}{_NO_CLUSTER}")
    node = observed.node(what) if what and what not in OF_THE_PRESENT else None
    until = _limit(observed, options.until) if options.until else None
    if observed.is_live and observed.here and what != "links":
        observed = with_system_logs(observed, node, until)
    reply = _about_quorum(observed, until) if what == "quorum" else _about_departures(observed, options, node, until)
    if options.json:
        fields = as_json(observed, reply.explanations) | findings.as_json(each for each in reply.findings if each.severity)
        print(json.dumps(fields | _past_as_json(observed, reply.past, files)))
    else:
        print(printable_lines("\n\n".join(_paragraphs(observed, reply, files))))
    if has_nothing:
        raise Failed("there is no flight record; to explain log files, run: corosyncctl explain PATH...")
    return int(not options.json and any(each.cause is Cause.UNKNOWN for each in reply.explanations))


def _about_departures(observed: Observations, options: argparse.Namespace, node: int | None, until: datetime | None) -> _Reply:
    earlier = NO_PAST if options.what == "links" else past(observed, node, until)
    if observed.is_live and not until:
        found, explanations = answer(observed, options.what)
        return _Reply(narrative.of_present(observed, options.what, found, explanations, earlier), found, explanations, earlier)
    # With --record alone, the JSON field keeps its meaning: why the node last left.
    outage = earlier.chosen if options.paths or until else next(reversed(earlier.outages), None)
    unexplained = [] if node is None else [Explanation(node)]
    return _Reply(narrative.of_past(observed, options.what, earlier), [], outage.departures if outage else unexplained, earlier)


def _about_quorum(observed: Observations, until: datetime | None) -> _Reply:
    """Describe the present quorum and, unless it is lost now, the last loss."""
    loss, earlier = last_quorum_loss(observed, until)
    history = narrative.of_quorum_loss(observed, loss, earlier)
    if until or observed.snapshot is None:
        return _Reply(history, [], [], earlier)
    found, explanations = answer(observed, "quorum")
    text = narrative.of_present(observed, "quorum", found, explanations, None)
    return _Reply(f"{text}\n\n{history}" if loss and observed.snapshot.quorate else text, found, explanations, earlier)


def _paragraphs(observed: Observations, reply: _Reply, files: LogFiles | None) -> Iterator[str]:
    yield reply.text
    if observed.notes and (reply.explanations or reply.past.outages):
        yield "\n".join([*observed.notes, "A fence, or its reason, may therefore be missing here."])
    if files and files.used:
        yield account(files)


def as_json(observed: Observations, found: Iterable[Explanation]) -> dict[str, Any]:
    """Return the JSON form of the explanations."""
    return {
        "schema": SCHEMA,
        "quorate": observed.snapshot and observed.snapshot.quorate,
        "records": sorted(observed.records),
        "links_down": list(links_down(observed)) if observed.is_live else [],
        "explanations": [_explanation(observed, each) for each in found],
    }


def _explanation(observed: Observations, each: Explanation) -> dict[str, Any]:
    fenced = each.fence and each.fence.result
    return {
        "node": each.node,
        "name": observed.name(each.node),
        "cause": each.cause.value,
        "confidence": each.confidence.value,
        "left": each.at and each.at.isoformat(),
        "back": each.back and each.back.isoformat(),
        "then": each.then and each.then.cause.value,
        "fenced": fenced.time.isoformat() if fenced else None,
        "culprits": each.culprits,
        "detail": each.detail,
        "evidence": [{"node": node, **json.loads(event.as_json())} for node, event in each.evidence],
    }


def _past_as_json(observed: Observations, earlier: Past, files: LogFiles | None) -> dict[str, Any]:
    incidents = [
        {
            "time": each.time.isoformat(),
            "nodes": [one.node for one in each.departures],
            "causes": [one.cause.value for one in each.departures],
            "planned": each.is_planned,
            "chosen": each is earlier.chosen,
            "summary": narrative.headline(observed, each),
        }
        for each in earlier.outages
    ]
    timeline = [
        {"node": node, "time": each.time.isoformat(), "text": each.text, "file": each.file or None, "line": each.number or None}
        for node, each in earlier.timeline
    ]
    notes = [*narrative.clock_notes(observed, earlier.timeline), *files.notes, *map(": ".join, files.problems)] if files else []
    used = [each.name for each in files.used] if files else []
    return {"incidents": incidents, "timeline": timeline, "files": used, "notes": [*notes, *observed.notes]}
