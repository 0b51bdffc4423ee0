"""Selects the findings and departures that answer a question to ``explain``."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from corosyncctl.diagnose.analysis import logged
from corosyncctl.diagnose.analysis.absence import why
from corosyncctl.diagnose.analysis.chain import moment
from corosyncctl.diagnose.analysis.diagnosis import diagnose
from corosyncctl.diagnose.analysis.links import down_by_record
from corosyncctl.diagnose.analysis.wording import findings_of
from corosyncctl.diagnose.history import departure
from corosyncctl.diagnose.history.explanation import Cause, Explanation
from corosyncctl.diagnose.model.case import Case
from corosyncctl.diagnose.model.findings import IDS, Finding

Answer = tuple[list[Finding], list[Explanation]]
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


def last_to_leave(case: Case) -> list[int]:
    """Return the nodes of the latest recorded departure, which may be this node's own restart."""
    return departure.last_to_leave(case.incidents, case.names)


def last_incident(case: Case) -> list[Finding]:
    """Return the findings for the latest departure, limited to the nodes that have rejoined."""
    past = [why(case, node) for node in last_to_leave(case) if node not in case.absent]
    return findings_of(case, (each for each in past if each.cause is not Cause.UNKNOWN))


def links_down(case: Case) -> Iterator[str]:
    """Yield a sentence for each link that is down between two members, one per direction."""
    yield from (each.summary for each in down_by_record(case))
    for seen in case.vantages.values():
        outages = seen.outages()
        for node, link in seen.links:
            if node.member and not link.connected:
                begun = f" since {moment(outage.time)}" if (outage := outages.get((node.id, link.number))) else ""
                yield f"{seen.name} has been unable to reach {node.name} on link {link.number}{begun}."
