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
from corosyncctl.diagnose.model.findings import IDS, Finding
from corosyncctl.diagnose.model.observations import Observations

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


def answer(observed: Observations, what: str) -> Answer:
    """Return the findings relevant to a question, followed by earlier departures, and the explanations for their nodes."""
    found, absences = diagnose(observed)
    if what == "links":
        return _about_links(found, absences)
    if what == "quorum":
        return found, absences
    found, absences = (
        _about_node(observed, observed.node(what), found, absences) if what else _about_all(observed, found, absences)
    )
    shown = [finding for finding in logged.warnings(observed, found) if not what or finding.observer == observed.node(what)]
    return found + shown, absences


def _about_links(found: list[Finding], absences: list[Explanation]) -> Answer:
    found = [finding for finding in found if finding.links or finding.id in _OF_THE_NETWORK or IDS[finding.id] in _NETWORK_CHECKS]
    return found, [explanation for explanation in absences if any(explanation.node in finding.nodes for finding in found)]


def _about_node(observed: Observations, node: int, found: list[Finding], absences: list[Explanation]) -> Answer:
    found = [finding for finding in found if _concerns(observed, finding, node)]
    return _with_past(observed, [node], found, [explanation for explanation in absences if explanation.node == node])


def _about_all(observed: Observations, found: list[Finding], absences: list[Explanation]) -> Answer:
    repeating = {
        node for finding in found if finding.id in ("crash-loop", "node-flapping", "node-unstable") for node in finding.nodes
    }
    return _with_past(observed, [node for node in last_to_leave(observed) if not found or node in repeating], found, absences)


def _with_past(observed: Observations, nodes: list[int], found: list[Finding], absences: list[Explanation]) -> Answer:
    """Add the last departures of these nodes, unless there is a present absence to explain."""
    if absences or any(finding.id == "quarantined" for finding in found):
        return found, absences
    past = sorted((why(observed, node) for node in nodes), key=lambda explanation: explanation.at or observed.now)
    return found + findings_of(observed, (explanation for explanation in past if explanation.cause is not Cause.UNKNOWN)), past


def _concerns(observed: Observations, finding: Finding, node: int) -> bool:
    keeps_out_all = finding.id == "quarantined" and observed.here in finding.nodes
    own = finding.observer == node and not finding.nodes
    return own or keeps_out_all or node in (*finding.nodes, *(peer for peer, _ in finding.links))


def last_to_leave(observed: Observations) -> list[int]:
    """Return the nodes of the latest recorded departure, which may be this node's own restart."""
    return departure.last_to_leave(observed.incidents, observed.names)


def last_incident(observed: Observations) -> list[Finding]:
    """Return the findings for the latest departure, limited to the nodes that have rejoined."""
    past = [why(observed, node) for node in last_to_leave(observed) if node not in observed.absent]
    return findings_of(observed, (explanation for explanation in past if explanation.cause is not Cause.UNKNOWN))


def links_down(observed: Observations) -> Iterator[str]:
    """Yield a sentence for each link that is down between two members, one per direction."""
    yield from (finding.summary for finding in down_by_record(observed))
    for seen in observed.by_node.values():
        outages = seen.outages()
        for node, link in seen.links:
            if node.member and not link.connected:
                outage = outages.get((node.id, link.number))
                begun = f" since {moment(outage.time)}" if outage else ""
                yield f"{seen.name} has been unable to reach {node.name} on link {link.number}{begun}."
