"""Words what led to a departure and what followed it: the first sign, the failed links, the lost quorum and the reset."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from datetime import datetime, timedelta
from typing import Final

from corosyncctl.diagnose.history.event import Event, members_changed
from corosyncctl.diagnose.history.explanation import Cause, Explanation
from corosyncctl.diagnose.history.outages import LEAD_UP, outages
from corosyncctl.diagnose.history.quorum_losses import QuorumLoss, failed_heuristics, loss_before_reset
from corosyncctl.diagnose.history.records import during
from corosyncctl.diagnose.model.observations import Observations
from corosyncctl.logs.remarks import RETRANSMITS
from corosyncctl.logs.times import JITTER
from corosyncctl.tool import counted, listed, printable

_QUOTED: Final = 200
_AFTER_JOIN: Final = timedelta(seconds=15)


def moment(time: datetime) -> str:
    """Format a time, with its date if that is not today."""
    time = time.astimezone()
    return f"{time:%H:%M:%S}" if time.date() == datetime.now().astimezone().date() else f"{time:%Y-%m-%d %H:%M:%S}"


def first_sign(observed: Observations, group: Sequence[Explanation]) -> Iterator[str]:
    """Yield the sentence that quotes the earliest sign of trouble."""
    if signs := [explanation.sign for explanation in group if explanation.sign]:
        node, line = min(signs, key=lambda sign: sign[1].time)
        text = line.text.removeprefix(f"{line.subsystem}: ").partition(" | ")[0].strip()
        text = text if len(text) <= _QUOTED else f"{text[:_QUOTED]}..."
        when = moment(line.time) + _after_join(observed, node, line)
        yield printable(
            f'The first sign of trouble was at {when}, when {line.subsystem} on {observed.name(node)} logged "{text}".'
        )


def _after_join(observed: Observations, node: int, line: Event) -> str:
    """A node that joins with a wrong MTU or a bad link can stall the whole ring."""
    lately = during(observed.history.get(node, []), line.time - _AFTER_JOIN, line.time)
    joined = sorted(other for event in lately for other in members_changed(event)[0] - {node})
    return f", just after {listed(map(observed.name, joined))} joined" if joined and line.name == RETRANSMITS else ""


def failed_links(observed: Observations, found: Explanation) -> Iterator[str]:
    """Yield the sentence on how often each pair's link went down."""
    if found.links:
        pairs = (
            f"{observed.name(one)} to {observed.name(other)} ({counted(count, 'time')})" for one, other, count in found.links
        )
        yield f"These links went down: {listed(pairs, 6)}."


def _loss(observed: Observations, found: Explanation) -> QuorumLoss | None:
    return loss_before_reset(found, observed.history.get(found.node, [])) if found.at else None


def _loss_as_member(observed: Observations, found: Explanation) -> QuorumLoss | None:
    """Return a loss of quorum that came before the node's own departure, and so was not its result."""
    loss = _loss(observed, found)
    return loss if loss and (found.since or loss.line.time + JITTER < found.time) and not found.then else None


def quorum_lost_before(observed: Observations, group: Sequence[Explanation]) -> Iterator[str]:
    """Yield a sentence for the first of these nodes that was left without quorum, and then reset."""
    if loss := next(filter(None, (_loss_as_member(observed, explanation) for explanation in group)), None):
        yield lost_quorum(observed, loss)
        if not any(explanation.fence and explanation.fence.result for explanation in group):
            yield _unannounced_reset(observed, loss)


def _unannounced_reset(observed: Observations, loss: QuorumLoss) -> str:
    """A watchdog's announcement seldom reaches the disk, but the warnings before it do."""
    later = during(observed.remarks.get(loss.node, []), loss.line.time, loss.restart or loss.line.time + LEAD_UP)
    if warning := next((event for event in later if event.name == "watchdog_trouble"), None):
        return f"Warnings of {warning.subsystem} follow, so its watchdog probably reset the host."
    return "That can trigger a reset."


def quorum_lost_after(observed: Observations, group: Sequence[Explanation]) -> Iterator[str]:
    """Yield a sentence for the nodes that lost quorum by leaving, since watchdogs and fencing react to that."""
    losses = [
        loss for explanation in group if (loss := _loss(observed, explanation)) and not _loss_as_member(observed, explanation)
    ]
    if losses:
        names = listed(observed.name(loss.node) for loss in losses)
        yield f"{names} lost quorum at {moment(min(loss.line.time for loss in losses))}."


def lost_vote(observed: Observations, group: Sequence[Explanation]) -> Iterator[str]:
    """Yield the sentence on the heuristics that failed when the quorum device chose a side."""
    if failures := failed_heuristics(group, observed.history, observed.remarks):
        heuristics = listed(dict.fromkeys(event.fields["heuristic"] for event in failures.values()))
        when = moment(min(event.time for event in failures.values()))
        result = "and in a tie the device votes for a node that passes"
        if failures.keys() >= {node for node in observed.names if node > 0} and len(failures) > 1:
            result = "so the device could not tell which of them was healthy"
        names = listed(map(observed.name, sorted(failures)))
        yield f"The quorum device's heuristic {heuristics} failed on {names} at {when}, {result}."


def vote_step(observed: Observations, group: Sequence[Explanation]) -> str:
    """Return the advice for a heuristic that has failed, or ""."""
    names = listed(map(observed.name, sorted(failed_heuristics(group, observed.history, observed.remarks))))
    return names and f"To see whether the heuristic still fails, run corosyncctl doctor on {names}."


def lost_quorum(observed: Observations, loss: QuorumLoss) -> str:
    """Return the sentence on when a node lost quorum, and through whose departure."""
    text = f"{observed.name(loss.node)} lost quorum at {moment(loss.line.time)}"
    if names := listed(map(observed.name, sorted(loss.left))):
        were = "were" if len(loss.left) > 1 else "was"
        if _all_left_by(observed, loss, Cause.STOPPED):
            text += f", when {names} {were} shut down"
        elif _all_left_by(observed, loss, Cause.STOPPED, Cause.LEFT):
            text += f", when {names} left the ring"
        else:
            text += f", when it lost contact with {names}"
    if earlier := listed(map(observed.name, sorted(loss.absent - loss.left))):
        text += f"; {earlier} had left before"
    return f"{text}."


def _all_left_by(observed: Observations, loss: QuorumLoss, *causes: Cause) -> bool:
    """Return whether each departure that cost the quorum has one of these causes."""
    if loss.ring is None:
        return False
    departures = (departure for outage in outages(observed.incidents, {}) for departure in outage.departures)
    return loss.left <= {
        departure.node for departure in departures if departure.cause in causes and abs(departure.time - loss.ring.time) <= JITTER
    }


def broken_logs(observed: Observations, group: Sequence[Explanation]) -> Iterator[str]:
    """Yield a sentence on the hosts that booted without a shutdown."""
    ends = [
        f"{observed.name(explanation.node)} at {moment(explanation.log_ends)}" for explanation in group if explanation.log_ends
    ]
    if ends:
        yield f"The log breaks off without a shutdown on {listed(ends)}."


def next_step(observed: Observations, found: Explanation) -> str:
    """Return the advice that follows from the beginning of the chain, or "" if that is the departure itself."""
    if loss := _loss_as_member(observed, found):
        return _to_keep_quorum(observed, loss)
    if found.lost and all(map(observed.has_system_log, found.lost)) and not found.sign and (loss := _loss(observed, found)):
        return _to_keep_quorum(observed, loss)  # The others' logs show no loss of contact, so they had failed.
    if found.sign is None or found.sign[1].name == "peer_state" or found.cause is Cause.DAEMON_FAILED:
        return ""
    name, line = observed.name(found.node), found.sign[1]
    if line.name == "resource_trouble":
        return f"Find out why that operation failed on {name}; its resource agent logs the reason."
    if line.name == RETRANSMITS:
        return "" if found.links else "Check the ring's network for packet loss, overload and different MTUs."
    if line.name == "network_trouble" and line.subsystem == "kernel":
        is_carrier = "down" in line.text.lower()
        return f"Check the {'cable and switch port' if is_carrier else 'driver and firmware'} of that network card on {name}."
    return f"Start with the first sign: find out why {line.subsystem} logged that on {name}."


def _to_keep_quorum(observed: Observations, loss: QuorumLoss) -> str:
    if not loss.left:
        return "The votes changed without a departure. Check the quorum device and the expected votes."
    if not _all_left_by(observed, loss, Cause.STOPPED):
        return f"Find out why {listed(map(observed.name, sorted(loss.left)))} left, since that cost the quorum."
    if sum(node > 0 for node in observed.names) == 2:
        return "Two nodes need a working quorum device, or one loses quorum whenever the other stops."
    return "Before you stop a node, check that the others keep quorum: corosyncctl quorum --without NODE"
