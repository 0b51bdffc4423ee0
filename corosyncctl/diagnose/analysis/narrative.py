"""The text that ``explain`` prints."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import replace
from datetime import timedelta
from typing import Final

from corosyncctl.cluster.verdict import verdict
from corosyncctl.diagnose.analysis import chain, logged
from corosyncctl.diagnose.analysis.chain import moment
from corosyncctl.diagnose.analysis.past import NO_PAST, Past
from corosyncctl.diagnose.analysis.wording import findings_of, label
from corosyncctl.diagnose.history.clocks import zone_difference
from corosyncctl.diagnose.history.event import Event, departures_listed
from corosyncctl.diagnose.history.explanation import Evidence, Explanation
from corosyncctl.diagnose.history.outages import Outage
from corosyncctl.diagnose.history.quorum_losses import QuorumLoss
from corosyncctl.diagnose.history.timeline import without_copies
from corosyncctl.diagnose.model.findings import IDS, Finding, Severity
from corosyncctl.diagnose.model.observations import Observations
from corosyncctl.logs.times import JITTER
from corosyncctl.tool import aligned, counted, listed, printable

WIDTH: Final = 160
LISTED: Final = 10
_QUOTED: Final = 240


def of_present(observed: Observations, what: str, found: list[Finding], told: list[Explanation], past: Past | None) -> str:
    """Describe a live cluster: its findings, then any unplanned incident that they leave out."""
    past = past or NO_PAST
    is_told = past.chosen is not None and any(_covers(one, departure) for one in told for departure in past.chosen.departures)
    parts = _told_with(observed, found, told, past) if is_told else _each_in_words(observed, found)
    if what == "quorum" and observed.snapshot and observed.snapshot.quorate:
        parts.insert(0, f"{observed.snapshot.cluster} is {verdict(observed.snapshot)}.")
    if past.chosen and not is_told and _deserves_telling(past.chosen, found):
        parts = _with_incident(observed, past, parts, found)
    if past.chosen and (len(past.outages) > 1 or not is_told):
        parts.append(_listing(observed, past))
    nothing = {"": "No node is missing, and none has left", "links": "All members reach each other"}
    parts = parts or [f"{nothing.get(what, f'{what}: no departure is recorded')}{since(observed)}."]
    if others := [line for finding in found if finding.id == logged.ID for line in finding.evidence]:
        parts.append("\n".join([f"Other warnings in the log [{logged.ID}]:", *_quoted(observed, tuple(others))]))
    return "\n\n".join(parts)


def _each_in_words(observed: Observations, found: Iterable[Finding]) -> list[str]:
    return [in_words(observed, finding) for finding in found if finding.id != logged.ID]


def _told_with(observed: Observations, found: list[Finding], told: list[Explanation], past: Past) -> list[str]:
    """Describe findings that are about the chosen incident."""
    assert past.chosen
    if _has_sequel(past.chosen.departures) and not _has_sequel(told):
        # In the record of a node that was cut off, it is the others that left. That view lacks its own reset.
        return [*_each_in_words(observed, (finding for finding in found if finding.severity)), _incident(observed, past)]
    if _has_sequel(told):  # The reason for a fence says more than the count of departures.
        found = sorted(found, key=lambda finding: finding.id == "node-flapping")
    return _each_in_words(observed, _with_timeline(found, past) if observed.remarks else found)


def _has_sequel(departures: Iterable[Explanation]) -> bool:
    return any(departure.fence or departure.log_ends for departure in departures)


def _with_timeline(found: list[Finding], past: Past) -> list[Finding]:
    """Give the whole timeline to the first finding that cites a part of it."""
    for place, finding in enumerate(found):
        if not set(finding.evidence).isdisjoint(past.timeline):
            known = (line for line in finding.evidence if line[1].is_notable())
            lines = sorted(without_copies((*past.timeline, *known)), key=lambda line: line[1].time)
            return [*found[:place], finding._replace(evidence=tuple(lines)), *found[place + 1 :]]
    return found


def _deserves_telling(outage: Outage, found: list[Finding]) -> bool:
    """A fence or reset is described even beside a present fault, which may be its result."""
    if _has_sequel(outage.departures):
        return True
    return not outage.is_planned and not any(map(_is_pressing, found))


def _with_incident(observed: Observations, past: Past, parts: list[str], found: list[Finding]) -> list[str]:
    """Add the chosen incident. A fence goes before the later drop-outs, but after a present fault."""
    text = _incident(observed, past)
    if past.chosen is next(outage for outage in reversed(past.outages) if not outage.is_planned):
        return [*parts, f"The latest unplanned incident:\n{text}"]
    if any(map(_is_pressing, found)):
        return [*parts, f"An earlier incident:\n{text}"]
    return [text, *(f"Later: {part}" for part in parts)]


def _is_pressing(finding: Finding) -> bool:
    """Return whether a present fault should have the reader's attention, so that past incidents are only listed."""
    is_minor = finding.id == "daemon-stopped" or IDS[finding.id] in ("configuration", "log")
    return finding.severity > Severity.PASS and not is_minor and finding.id != "resource-down"  # An incident may be its cause.


def _covers(told: Explanation, departure: Explanation) -> bool:
    is_same = told.at is None or told.at - departure.time <= JITTER or departure.back is None
    return is_same and (departure.node in (told.node, *told.culprits) or told.node in departure.lost)


def of_past(observed: Observations, what: str, past: Past) -> str:
    """Describe the chosen incident, and list the others."""
    if past.chosen:
        text = _incident(observed, past)
        return f"{text}\n\n{_listing(observed, past)}" if len(past.outages) > 1 else text
    times = [event.time for source in (observed.history, observed.remarks) for events in source.values() for event in events]
    span = f" The relevant lines run from {moment(min(times))} to {moment(max(times))}." if times else ""
    if any(event.name in ("token_lost", "leave_not_received") for _, event in past.timeline) and not what:
        span = f" The ring was disrupted, but no line lists the members that left.{span}"
    headline = (
        not what and _departure_without_ring(observed)
    ) or f"No departure or fence{what and ' of '}{what} is recorded.{span}"
    return f"{headline}\n\n{_timeline(observed, past.timeline)}" if past.timeline else headline


def _departure_without_ring(observed: Observations) -> str:
    """Report the last departure in an excerpt that has the quorum service's list of departed nodes, but no new ring."""
    events = [event for record in observed.history.values() for event in record]
    lists = [event for event in events if departures_listed(event)]
    if not lists or any(event.ring for event in events):
        return ""
    last = max(lists, key=lambda event: event.time)
    names = listed(map(observed.name, sorted(departures_listed(last))))
    return f"{names} left at {moment(last.time)}. Telling why needs the line 'A new membership', which is missing or cut short."


def of_quorum_loss(observed: Observations, loss: QuorumLoss | None, past: Past) -> str:
    """Describe a past loss of quorum, and the departures that caused it."""
    if loss is None:
        return "No loss of quorum is recorded."
    if loss.line.kind == "start":
        until = f"until {moment(loss.regained)}" if loss.regained else "after that"
        text = f"{observed.name(loss.node)} started at {moment(loss.line.time)}, and its log shows no quorum {until}."
        return f"{text}\n\n{_timeline(observed, past.timeline)}"
    text = chain.lost_quorum(observed, loss)
    if loss.regained:
        text += f" It had quorum again at {moment(loss.regained)}{', after a restart' if loss.restart else ''}."
    return f"{text}\n{_incident(observed, past)}" if past.chosen else f"{text}\n\n{_timeline(observed, past.timeline)}"


def _findings(observed: Observations, outage: Outage) -> list[Finding]:
    return findings_of(replace(observed, in_retrospect=True), outage.departures)


def _incident(observed: Observations, past: Past) -> str:
    assert past.chosen
    found = _findings(observed, past.chosen)
    departed = {departure.node for departure in past.chosen.departures if departure.at}
    lines: list[str] = []
    for finding in found:
        lines += map(printable, _answer_first(finding))
        if departed.intersection(finding.nodes):  # A fence without a departure is only reported, and has no cause to rate.
            lines.append(_certainty(observed, finding))
    lines += [printable(f"Before that: {finding.summary}") for outage in past.related for finding in _findings(observed, outage)]
    steps = [f"Next: {step}" for step in dict.fromkeys(finding.next_step for finding in found) if step]
    return "\n\n".join(filter(None, ("\n".join(lines), _timeline(observed, past.timeline), "\n".join(steps))))


def headline(observed: Observations, outage: Outage) -> str:
    """Summarise an incident in one line."""
    names = defaultdict(list)
    for departure in outage.departures:
        names[label(departure)].append(observed.name(departure.node))
    return "; ".join(f"{listed(nodes)}: {text}" for text, nodes in names.items())


def _listing(observed: Observations, past: Past) -> str:
    """List the latest incidents. A run of planned ones does not push the unplanned ones out."""
    unplanned = [outage for outage in past.outages if not outage.is_planned]
    shown = {id(outage) for outage in (*past.outages[-LISTED:], *unplanned[-LISTED:])}
    lines = ["Incidents (--until TIME explains another):"]
    omitted = len(past.outages) - len(shown)
    if omitted:
        lines.append(f"  {counted(omitted, 'earlier one')} omitted")
    for outage in past.outages:
        if id(outage) in shown:
            lines.append(f"{'*' if outage is past.chosen else ' '} {outage.time:%Y-%m-%d %H:%M:%S}  {headline(observed, outage)}")
    return "\n".join(lines)


def _timeline(observed: Observations, lines: Evidence) -> str:
    if not any(event.file for _, event in lines):
        return "\n".join(_quoted(observed, lines))
    files = {(node, event.file) for node, event in lines}
    rows = [(observed.name(node), _place(event, [file for other, file in files if other == node])) for node, event in lines]
    found, day = [], None
    for (_, event), (name, place) in zip(lines, aligned(rows), strict=True):
        if day != event.time.date():
            day = event.time.date()
            found.append(f"{event.time:%Y-%m-%d (%Z)}")
        program = event.subsystem if event.is_remark else "corosync"
        text = _shortened(f"{program}: {event.text}", 60 if event.kind == "start" else _QUOTED)
        found.append(f"{event.time:%H:%M:%S}  {name}  {place}  {text}")
    return "\n".join(map(printable, [*found, *clock_notes(observed, lines)]))


def _place(event: Event, files: list[str]) -> str:
    """Return the line number, after the shortest end of the path that tells the file from the node's others."""
    parts = event.file.split("/")
    ends = ("/".join(parts[-count:]) for count in range(1, len(parts)))
    name = next((end for end in ends if sum(f"/{file}".endswith(f"/{end}") for file in files) == 1), event.file)
    return name and f"{name}:{event.number}"


def clock_notes(observed: Observations, lines: Evidence) -> Iterator[str]:
    """Yield a sentence for each file whose times were corrected, or could not be checked."""
    shifts = {(node, event.file): event.shift for node, event in lines if abs(event.shift) >= JITTER}
    for (node, file), shift in shifts.items():
        zone = zone_difference(shift, JITTER)
        size = timedelta(seconds=round(abs(zone or shift).total_seconds()))
        suspects = "time zones or clocks" if zone else "clocks"
        yield (
            f"The {suspects} disagree: {file} of {observed.name(node)} is {size} "
            f"{'behind' if shift > timedelta() else 'ahead'}. Its times have been corrected."
        )
    rings = {node: {event.ring for event in events if event.ring} for node, events in observed.history.items()}
    rings = {node: own for node, own in rings.items() if any(not event.is_remark for event in observed.history[node])}
    rings |= {node: set() for node, event in lines if event.is_about_fencing_of_peer and node not in rings}
    apart = [node for node in rings if all(rings[node].isdisjoint(rings[other]) for other in rings if other != node)]
    if len(rings) > 1 and apart and not shifts:
        yield f"No ring of {listed(map(observed.name, apart))} is in another node's log, so the times are taken as they stand."


def since(observed: Observations) -> str:
    """Return a clause that states how far back the records go."""
    if not observed.history:
        return " as far as is known without a flight record (specify a daemon log with --record)"
    return f" since the start of the record ({moment(min(events[0].time for events in observed.history.values()))})"


def in_words(observed: Observations, finding: Finding) -> str:
    """Format a finding in full, with its certainty, evidence and next step."""
    answer, *rest = _answer_first(finding)
    if finding.severity > Severity.PASS:
        answer += f" [{finding.id}]"
    lines = [answer, *rest, _certainty(observed, finding)]
    if finding.evidence:
        lines += ["", *_quoted(observed, finding.evidence)]
    if finding.next_step:
        lines += ["", f"Next: {finding.next_step}"]
    return "\n".join(lines)


def _answer_first(finding: Finding) -> list[str]:
    before, answer, rest = finding.summary.partition(finding.answer or finding.summary)
    return [before + answer, *filter(None, [rest.strip()])]


def _quoted(observed: Observations, evidence: Evidence) -> list[str]:
    width = max((len(observed.name(node)) for node, _ in evidence), default=0)
    return [_shortened(f"{observed.name(node):{width}}  {event.line()}", _width(event)) for node, event in evidence]


def _width(event: Event) -> int:
    """Pacemaker puts a reason or a result at the end of a long line."""
    return _QUOTED if event.is_remark and event.kind != "start" else WIDTH


def _shortened(text: str, width: int) -> str:
    return text if len(text) <= width else f"{text[: width - 3]}..."


def _certainty(observed: Observations, finding: Finding) -> str:
    if not finding.candidates:
        return "This is certain."
    lacking = [observed.name(node) for node in finding.nodes if node not in observed.records and not finding.links]
    more = f": there is no record of {listed(lacking)} here (--record {lacking[0]}=FILE)" if lacking and observed.is_live else ""
    return (
        f"This is likely, not certain{more}.\n{finding.doubt}"
        if observed.is_live
        else f"The cause is not certain.\n{finding.doubt}"
    )
