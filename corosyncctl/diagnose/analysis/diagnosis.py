"""The diagnosis behind every view. It turns observations into findings, and does no I/O.

The rules run from the local node outwards: daemon, addresses and carrier, links, peers, membership, votes. Symptoms that an
earlier rule explains are hidden from the later rules, so that a node with a fault of its own does not blame the others.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

from corosyncctl.diagnose.analysis import failover, links, local, own_loss, resources, ring, unconfigured
from corosyncctl.diagnose.analysis.absence import why
from corosyncctl.diagnose.analysis.wording import findings_of
from corosyncctl.diagnose.history.explanation import Cause, Explanation
from corosyncctl.diagnose.model.findings import Finding
from corosyncctl.diagnose.model.observations import Links, NodeObservations, Observations
from corosyncctl.tool import listed

_ROOT_CAUSES: Final = ("address-missing", "no-carrier", "name-unresolved", "duplicate-address", "path-mtu")
"""The findings that account for any other fault on their links."""
_LIKE_LOSS: Final = ("firewall", "network-failed", "node-flapping", "node-missing", "node-silent", "node-unresponsive")
_LIKE_LOST_MULTICAST: Final = (*_LIKE_LOSS, "quarantined", "ring-stalled")
_LIKE_OWN_LOSS: Final = (*_LIKE_LOSS, "link-blocked", "link-down", "node-joining", "not-joining", "packet-loss", "path-mtu")
_OF_ONE_END: Final = _ROOT_CAUSES[:2]
"""The findings that affect a node's link to every peer."""


class Diagnosis(NamedTuple):
    """The findings, starting with those closest to the local node, and an explanation for each node that is not a member."""

    findings: list[Finding]
    absences: list[Explanation]


def diagnose(observed: Observations) -> Diagnosis:
    """Apply every rule."""
    absences = [why(observed, node) for node in observed.absent]
    found = list(unconfigured.findings(observed))
    if not observed.snapshot:
        found += findings_of(observed, (absence for absence in absences if absence.node not in observed.unconfigured))
    found += local.crash_loops(observed)
    for rule in (local.engines, local.interfaces, local.names, links.duplicates):
        found += [_with_consequence(observed, finding, absences) for seen in observed.by_node.values() for finding in rule(seen)]
    for link_rule in (links.narrow, links.lossy, links.down):
        before = len(found)
        for seen in observed.by_node.values():
            found += link_rule(seen, _unexplained(seen, found, found[before:]), found[:before])
    found += links.down_by_record(observed)
    from_ring = observed if observed.snapshot else observed.from_largest_partition()
    if from_ring is not observed:
        absences += [why(from_ring, node) for node in from_ring.absent if node not in observed.absent]
    if from_ring.snapshot:
        found += _peers(
            from_ring, [absence for absence in absences if observed.snapshot or absence.node not in observed.absent], found
        )
    for seen in observed.by_node.values():
        others = [finding for finding in found if finding.observer != seen.view.node or finding.id not in _LIKE_OWN_LOSS]
        if own_loss.reported(seen):
            found = others
        elif others != found and (suspicion := list(own_loss.suspected(seen))):  # A more specific cause takes precedence.
            found = others + suspicion
    for ring_rule in (ring.quarantines, ring.flapping, ring.stall, ring.unstable, ring.device, ring.expected_votes):
        found += _once_each(finding for seen in observed.witnesses for finding in ring_rule(seen, found))
    found += [finding for seen in observed.by_node.values() for finding in ring.unlisted_members(seen)]
    if own := observed.by_node.get(from_ring.here):
        found += [*ring.second_quorum(from_ring, own, absences), *ring.no_quorum(from_ring, own, found)]
    # Skip the file checks if a finding already describes this host's file. That of a waiting daemon quotes its error.
    if observed.here not in observed.unconfigured and not any(
        finding.id == "daemon-waiting" and observed.here in finding.nodes for finding in found
    ):
        found += local.files(observed)
    found += local.unfinished_restart(observed)
    found += failover.findings(observed)
    if observed.multicast:
        found = [_with_multicast(finding) for finding in found]
    # Split brain comes first, because repairing its cause merges two sets of running services. An outage is next.
    return Diagnosis(
        [*ring.split_brain(observed), *resources.findings(observed), *found, *ring.disagreements(observed, found)], absences
    )


def _with_multicast(finding: Finding) -> Finding:
    """Add the cause that neither ping nor the token reveals, since both are unicast."""
    if finding.id not in _LIKE_LOST_MULTICAST:
        return finding
    step = f"{finding.next_step}\nCheck that the switches forward multicast (omping): IGMP snooping needs a querier."
    return finding._replace(next_step=step, candidates=finding.candidates and ("multicast is not forwarded", *finding.candidates))


def _once_each(findings: Iterable[Finding]) -> list[Finding]:
    """Drop the findings that another node has already reported."""
    first: dict[object, int] = {}
    return [
        finding for finding in findings if first.setdefault((finding.id, finding.nodes), finding.observer) == finding.observer
    ]


def _with_consequence(observed: Observations, finding: Finding, absences: Sequence[Explanation]) -> Finding:
    """Extend a finding about one node's interfaces with the names of the nodes that are missing as a result."""
    lost = [
        explanation.node
        for explanation in absences
        if explanation.cause is Cause.CUT_OFF and explanation.culprits == finding.nodes
    ]
    if not lost or finding.id not in _ROOT_CAUSES:
        return finding
    others = "the cluster" if lost == [finding.observer] else listed(map(observed.name, lost))
    return finding._replace(
        summary=f"{finding.summary} This cuts it off from {others}.", nodes=tuple(dict.fromkeys((*finding.nodes, *lost)))
    )


def _unexplained(seen: NodeObservations, found: Sequence[Finding], reported: Sequence[Finding]) -> Links:
    """Return the links to members that no root-cause finding explains, and that no other node has already ``reported``."""
    covered = set()
    root_causes = [finding for finding in found if finding.id in _ROOT_CAUSES]
    for finding in (*root_causes, *reported):
        covered |= {(finding.nodes[0] if finding.id in _OF_ONE_END else node, link) for node, link in finding.links}
    return [
        (node, link)
        for node, link in seen.links
        if node.member and not covered & {(node.id, link.number), (seen.view.node, link.number)}
    ]


def _peers(observed: Observations, absences: Sequence[Explanation], inner: Sequence[Finding]) -> list[Finding]:
    """Return findings for the missing nodes, except those that an earlier finding or a quarantine explains."""
    cloned = {node for finding in inner if finding.id == "duplicate-address" for node in finding.nodes}
    vague = (Cause.SILENCE, Cause.UNRESPONSIVE, Cause.FIREWALL, Cause.JOINING, Cause.NOT_JOINING, Cause.NETWORK)
    untold = [
        explanation
        for explanation in absences
        if explanation.cause not in (Cause.CUT_OFF, Cause.QUARANTINED)
        and not (explanation.cause in vague and cloned & {explanation.node, observed.here})
    ]
    return findings_of(observed, (explanation for explanation in untold if explanation.node not in observed.unconfigured))
