"""Computes the compared metrics from the observers' events, without using any daemon code.

Two of them only serve to excuse an excess of two quorums. "Old quorum" is the time in which a losing node still reports the
quorum from before its interruption. "Undue overlap" is the time with two quorums, unless ``token`` and ``consensus`` have run
out and the loser merely reports its old quorum.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping, Sequence
from enum import StrEnum
from itertools import pairwise, permutations
from typing import Final, NamedTuple

from devtools.campaigns.compare.record import Event, NodeRecord, Record
from devtools.campaigns.compare.scenario import BLOCKS_RING, CRASHES, ENDS_DAEMON, INTERRUPTS, Ring, Scenario, separates
from devtools.campaigns.plan import Fault, Kind

PROBE_SIZE: Final = 16
"""As in observer.c."""
BURST_SECONDS: Final = 0.1
"""Events this close together count as simultaneous."""
START_SECONDS: Final = 25.0
"""Startup time is excluded up to this limit, because it is CPU-bound and reflects the host's load."""


class Metric(StrEnum):
    """The values are the keys in the results file."""

    TWO_QUORUMS = "two quorums"
    """The time in which two nodes report quorum and one has excluded the other."""
    UNDUE_OVERLAP = "undue overlap"
    OLD_QUORUM = "old quorum"
    NO_QUORUM = "no quorum"
    """The time in which no node has a working quorum."""
    QUORUM_LOSSES = "quorum losses"
    """How often a node loses quorum before a fault of its own explains that."""
    STALL = "stall"
    """The longest time in which a node delivers nothing while its probe is outstanding."""
    BLOCKED_CALL = "blocked call"
    """The longest ``votequorum_getinfo``, as sbd would call it."""
    RECOVERY = "recovery"
    """The time from the end of the last fault until all nodes deliver in one quorate ring."""
    EVICTIONS = "evictions"
    """Nodes dropped without a crash, a restart or an interruption of ``token`` plus ``consensus``.

    It includes nodes that a broken path leaves alone while another keeps quorum, and any second node that one fault costs.
    The removal of a crashed daemon never counts, even if Corosync's would have rejoined in time.
    """
    BYSTANDERS = "bystanders"
    """Evictions of nodes that no fault has struck, which Corosync's eviction of a faulty node must not offset."""
    THROUGHPUT = "throughput"
    """The messages that the slowest node delivers before the first fault."""


Figures = Mapping[Metric, float]


class View(NamedTuple):
    """A period in which a node's clients believe that these members have quorum."""

    node: int
    begins: float
    ends: float
    members: tuple[int, ...]
    wins: bool
    """Whether the node's next view is a quorum with fewer members."""


def measure(scenario: Scenario, ring: Ring, record: Record) -> Figures:
    """Return all metrics of one run."""
    views = [view for number, node in record.nodes.items() for view in _quorate_views(number, node, record.end)]
    faults = scenario.faults_on(ring)
    two = undue = old = none = 0.0
    moments = {0.0, record.end, *(moment for view in views for moment in (view.begins, view.ends))}
    moments |= {moment for fault in faults for moment in (fault.at, fault.at + fault.seconds)}
    timeouts = [(fault.at, fault.at + scenario.cluster.eviction_seconds) for fault in faults if fault.kind in INTERRUPTS]
    hangs = {number: list(_silent_periods(node)) for number, node in record.nodes.items()}
    starts = list(_starts(faults, record))
    moments |= {moment for periods in (starts, timeouts, *hangs.values()) for period in periods for moment in period}
    for begins, ends in pairwise(sorted(moment for moment in moments if 0 <= moment <= record.end)):
        now = (begins + ends) / 2
        held = [view for view in views if view.begins <= now < view.ends and not _overlap(hangs[view.node], begins, ends)]
        conflicts = [(one, other) for one, other in permutations(held, 2) if other.node not in one.members]
        losers = [view for view in held if _is_outdated(view, scenario, now)]
        lingers = all(
            any(loser in losers and _supersedes(winner, loser, faults, views) for winner, loser in permutations(pair))
            for pair in conflicts
        )
        two += (ends - begins) * bool(conflicts)
        undue += (ends - begins) * bool(conflicts and (_overlap(timeouts, begins, ends) or not lingers))
        old += (ends - begins) * bool(losers)
        none += (ends - begins) * (
            all(_is_stale(view, faults, now) for view in held) if held else not _overlap(starts, begins, ends)
        )
    nodes = record.nodes.values()
    losses = {number: _quorum_losses(number, node, scenario) for number, node in record.nodes.items()}
    evicted = _evictions(scenario, views)
    if any(fault.kind in BLOCKS_RING | {Kind.WRONG_LIST} for fault in faults):  # These cause merges that fail.
        evicted |= _left_out(record, losses)
    dropped = {node for view in views for node in scenario.cluster.nodes if node not in view.members}
    # A fault of one path separates both of its ends, but justifies the loss of only one.
    struck = sum(1 if fault.kind is Kind.ONE_WAY else len(fault.nodes) for fault in scenario.faults)
    figures = {
        Metric.TWO_QUORUMS: two,
        Metric.UNDUE_OVERLAP: undue,
        Metric.OLD_QUORUM: old,
        Metric.NO_QUORUM: none,
        Metric.QUORUM_LOSSES: sum(losses.values()),
        Metric.STALL: max(_longest(record.nodes[number], _stalls(scenario, record, number)) for number in record.nodes),
        Metric.BLOCKED_CALL: max(_longest(node, _calls(node.poll, record.end)) for node in nodes),
        Metric.RECOVERY: max(0.0, record.end - max([scenario.faults_end, *(ends for _begins, ends in starts)])),
        Metric.EVICTIONS: max(len(evicted), len(dropped) - struck if len(scenario.faults) == 1 else 0),
        Metric.BYSTANDERS: len(evicted.difference(*(fault.nodes for fault in scenario.faults))),
        Metric.THROUGHPUT: min(_load_delivered(node.traffic, scenario.faults_begin) for node in nodes),
    }
    return {metric: round(value, 2) for metric, value in figures.items()}


def _quorate_views(number: int, node: NodeRecord, end: float) -> Iterator[View]:
    for event, following in pairwise([*node.quorum, Event(end, "lost")]):
        if event.name == "view" and event.values[0] and following.at > 0:
            wins = following.name == "view" and bool(following.values[0]) and len(following.values) < len(event.values)
            yield View(number, event.at, following.at, event.values[1:], wins)


def _silent_periods(node: NodeRecord) -> Iterator[tuple[float, float]]:
    """Yield the periods in which a paused node did not reply. While it replies, sbd does not reset it, so it claims quorum."""
    for stopped, continued in node.pauses:
        answers = [event.at for event in node.poll if event.name == "answered" and stopped < event.at < continued]
        yield max(answers, default=stopped), continued


def _starts(faults: Sequence[Fault], record: Record) -> Iterator[tuple[float, float]]:
    """The periods from a daemon's restart until it first serves a client."""
    for fault in faults:
        if fault.kind in CRASHES | {Kind.RESTART_NODE}:
            begins, node = fault.at + fault.seconds, record.nodes[fault.nodes[0]]
            events = pairwise(node.quorum)
            served = next((event.at for last, event in events if last.name == "lost" and event.at > begins), record.end)
            yield begins, min(served, max(begins, node.started) + START_SECONDS)


def _is_stale(view: View, faults: Sequence[Fault], now: float) -> bool:
    """Return whether a quorate view includes an absent member. It is then discounted, or slow detection would score better."""
    for fault in faults:
        if fault.at <= now and any(separates(fault, view.node, member) for member in view.members if member != view.node):
            if fault.kind in INTERRUPTS and now < fault.at + fault.seconds:
                return True
            if fault.kind in CRASHES and view.begins < fault.at:
                return True
    return False


def _is_outdated(view: View, scenario: Scenario, now: float) -> bool:
    """Return whether a view is on the losing side and predates an interruption that justifies its eviction."""
    return not view.wins and any(
        fault.kind in INTERRUPTS and scenario.keeps_away(fault) and view.begins < fault.at <= now
        for fault in scenario.faults
        for member in view.members
        if member != view.node and separates(fault, view.node, member)
    )


def _supersedes(winner: View, loser: View, faults: Sequence[Fault], views: Sequence[View]) -> bool:
    """Return whether a view excludes a loser, and its node was in the loser's view or has restarted and joined its members."""
    seen = [view.begins for view in views if view.node == winner.node and view.begins <= loser.begins]
    since = max(seen, default=0.0)
    was_down = any(each.kind in ENDS_DAEMON and winner.node in each.nodes and since <= each.at <= loser.begins for each in faults)
    rejoined = was_down and winner.begins > loser.begins and not set(winner.members).isdisjoint(loser.members)
    return loser.node not in winner.members and (winner.node in loser.members or rejoined)


def _evictions(scenario: Scenario, views: Sequence[View]) -> set[int]:
    """The nodes that a quorate node has dropped, and would fence, although no fault kept the two apart."""
    reasons = [fault for fault in scenario.faults if scenario.justifies_eviction(fault)]
    return {
        node
        for view in views
        for node in scenario.cluster.nodes
        if node not in view.members
        and not any(fault.at <= view.begins and separates(fault, view.node, node) for fault in reasons)
    }


def _left_out(record: Record, losses: Mapping[int, int]) -> set[int]:
    """The nodes that ended up alone and without quorum for no good reason, while another node kept it throughout.

    The others have dropped such a node too, even if the next merge aborted their round before their clients were notified.
    """
    views = {number: [event.values for event in node.quorum if event.at > 0] for number, node in record.nodes.items()}
    if not any(all(view[:1] == (1,) for view in seen) for seen in views.values()):
        return set()
    return {number for number, seen in views.items() if losses[number] and (0, number) in seen}


def _quorum_losses(number: int, node: NodeRecord, scenario: Scenario) -> int:
    """How often the node reported a loss of quorum before a fault took it away. However short, each one stops its resources."""
    struck = [fault.at for fault in scenario.faults if number in fault.nodes and scenario.justifies_eviction(fault)]
    return sum(
        last.values[:1] == (1,) and event.values[:1] != (1,) and 0 < event.at < min(struck, default=math.inf)
        for last, event in pairwise(node.quorum)
    )


def _stalls(scenario: Scenario, record: Record, number: int) -> Iterator[tuple[float, float]]:
    """Yield a node's silences, and join those that only the old ring's last messages separate.

    After a token loss, messages that happened to be in flight are delivered as the new ring forms. Synchronisation can then take
    seconds more, for example while it waits for a quorum device.
    """
    node = record.nodes[number]
    silences = list(_silences(number, node.traffic, record.end))
    yield from silences
    changes = [event.at for event in node.quorum if event.name == "view"]
    for (lost, formed), (begins, ends) in pairwise(each for each in silences if each[1] - each[0] > BURST_SECONDS):
        follows_token_loss = formed - lost >= scenario.cluster.token_seconds and begins - formed <= BURST_SECONDS
        if follows_token_loss and any(abs(at - ends) <= BURST_SECONDS for at in changes):
            yield lost, ends


def _silences(number: int, traffic: Sequence[Event], end: float) -> Iterator[tuple[float, float]]:
    """The periods in which the node's probe was outstanding and nothing was delivered."""
    since = None
    for event in [*traffic, Event(end, "lost")]:
        if event.name == "waiting":
            since = event.at
        elif since is not None and event.name in ("got", "lost"):
            yield since, event.at
            is_over = event.name == "lost" or (event.values[0], event.values[3]) == (number, PROBE_SIZE)
            since = None if is_over else event.at


def _calls(poll: Sequence[Event], end: float) -> Iterator[tuple[float, float]]:
    """Yield the intervals of answered calls. Calls to a killed daemon are excluded, as libqb takes up to 2 s to fail them."""
    for event, following in pairwise([*poll, Event(end, "answered")]):
        if (event.name, following.name) == ("asked", "answered"):
            yield event.at, following.at


def _longest(node: NodeRecord, waits: Iterator[tuple[float, float]]) -> float:
    """The longest wait since the load began, less the time for which the node's own daemon was stopped."""
    return max([0.0, *(ends - max(begins, 0) - _overlap(node.pauses, begins, ends) for begins, ends in waits)])


def _overlap(periods: Sequence[tuple[float, float]], begins: float, ends: float) -> float:
    return sum(max(0.0, min(ends, last) - max(begins, first)) for first, last in periods)


def _load_delivered(traffic: Sequence[Event], until: float) -> int:
    return sum(event.name == "got" and event.values[3] != PROBE_SIZE and event.at < until for event in traffic)
