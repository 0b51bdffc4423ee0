"""The quarantine's own traffic: roll calls, the members' notices, and a quarantined node's probes and reports.

See docs/internals/quarantine.md.
"""

from __future__ import annotations

from math import inf
from typing import Final

from corosyncd.totem import exclusion, health_wire, operational
from corosyncd.totem.gather import enter_gather
from corosyncd.totem.health_check import LARGEST_PROBE, NOTICE_LIFETIME, TICK, HealthCheck
from corosyncd.totem.health_wire import FAILING, Beacon, Cause, Notice, Probe, Report
from corosyncd.totem.membership import GatherReason
from corosyncd.totem.quarantine import QuarantineStatus, Record, Release
from corosyncd.totem.state import RingState, State
from corosyncd.totem.timers import STOPPED
from corosyncd.totem.wire import Reason

ANNOUNCERS: Final = 2
"""Number of members (those with the lowest ids) that send the periodic notices. A quarantined node may not hear a single one."""
SMALL_PROBE: Final = 32


def hold_cancel(state: RingState, frame: bytes, swapped: bool, now: float) -> None:
    """Dispatch a token hold cancel, or a health frame, which has the same frame type."""
    if not swapped and health_wire.is_health_frame(frame):
        _receive(state, frame, now)
    elif state.memb_state is State.GATHER:
        state.statistics.token_hold_cancel_rx += 1
    else:
        operational.hold_cancel(state, frame, swapped, now)


def _receive(state: RingState, content: bytes, now: float) -> None:
    frame = health_wire.decode(content)
    sender, nodes = frame.sender, state.node_list
    if sender in (0, state.node_id) or nodes.source not in (0, sender) or nodes.lacks((sender,)):
        state.statistics.drop(Reason.NODE_LIST)
    elif isinstance(frame, Beacon):
        _beacon(state, frame, now)
    elif isinstance(frame, Probe):
        _probe(state, frame, now)
    elif isinstance(frame, Report):
        state.quarantine.reported(frame, now)
    elif frame.node == state.node_id:
        _own_notice(state, frame, now)
    else:
        _notice(state, frame, now)


# Roll calls, which find the node that delays the token


def token_overdue(state: RingState, now: float) -> None:
    """Start or extend a roll call because the token is overdue."""
    state.timers.overdue = STOPPED
    state.roll_call.begin(inf, state.config.token, len(state.stored_token) if state.tests_packet_size() else 0, now)
    send_beacon(state, now, padded=False)  # The others must take part even if this node's large packets are lost.


def send_beacon(state: RingState, now: float, *, padded: bool = True) -> None:
    """Send this node's next beacon, and evaluate the roll call when its verdict is due."""
    beacon = state.roll_call.beacon(state.membership.candidates(), now)
    state.effects.multicast([health_wire.encode(beacon).ljust(beacon.token_size if padded else 0, b"\0")])
    state.timers.beacon = state.roll_call.next_beacon(now)
    if now >= state.roll_call.verdict_at and state.memb_state is State.OPERATIONAL:
        blamed = exclusion.verdict(state, state.membership.members, now)
        lossy = [node for node in blamed if node != state.node_id and not state.roll_call.fell_silent(node, now)]
        state.quarantine.lossy(lossy, now)


def _beacon(state: RingState, beacon: Beacon, now: float) -> None:
    if beacon.sender not in state.membership.proc:
        return
    starts = beacon.left > 0.0 and state.roll_call.begin(beacon.left, state.config.token, beacon.token_size, now)
    state.roll_call.heard(beacon, now)
    if starts or (beacon.left > 0.0 and state.timers.beacon == STOPPED):
        send_beacon(state, now)


# Functions that run on the ring's members


def tick(state: RingState, now: float) -> None:
    """Send the notices and probes that are due, and expire holds."""
    quarantine, timers = state.quarantine, state.timers
    quarantine.expire(now)
    _evict(state, now)
    _announce(state)
    _check_health(state, now)
    pending = any(record.held or record.evict_at != inf for record in quarantine.records.values())
    timers.quarantine = now + TICK if pending or quarantine.released else STOPPED
    if state.health_check is not None:
        timers.quarantine = min(timers.quarantine, state.health_check.due)


def _evict(state: RingState, now: float) -> None:
    """Quarantine the members that are still in the ring despite a repeated fault, and re-form the ring without them.

    Such members either lose packets or restarted before the ring was re-formed.
    """
    quarantine, members = state.quarantine, state.membership.members
    due = [node for node, record in quarantine.records.items() if record.evict_at <= now]
    if not due or state.memb_state is not State.OPERATIONAL:
        return
    for node in due:
        quarantine.records[node].evict_at = inf
    if quarantine.can_exclude(due, members) and not set(due).isdisjoint(members):
        for node in due:
            quarantine.confine(node, now)
        enter_gather(state, GatherReason.QUARANTINE, now)


def _announce(state: RingState) -> None:
    quarantine = state.quarantine
    members = tuple(node for node in state.membership.members if not quarantine.holds(node))
    notices = [(node, Record(Cause.DEPARTED)) for node in quarantine.released]
    if quarantine.enforcing:
        regular = state.node_id in members[:ANNOUNCERS]
        notices += [(node, record) for node, record in quarantine.records.items() if record.held and (regular or record.announce)]
    for node, record in notices:
        record.announce = False
        facts = (record.held, record.cause, record.peer, record.faults, record.restarted, record.hold)
        notice = Notice(state.node_id, state.queue.ring_id.sequence, node, *facts, members)
        state.effects.multicast([health_wire.encode(notice)])


def _notice(state: RingState, notice: Notice, now: float) -> None:
    """Apply a member's notice that another node is held or released, unless that node is being considered for the next ring."""
    membership, node = state.membership, notice.node
    if notice.sender not in membership.members or notice.sender in membership.failed or state.node_list.lacks((node,)):
        return
    if notice.ring_sequence != state.queue.ring_id.sequence or not node:
        return
    if not notice.held and state.memb_state is State.OPERATIONAL:
        state.quarantine.release(node, Release.PROPOSED, now, notice.sender)
    elif notice.held and node not in membership.candidates():
        state.quarantine.adopt(notice, now, settled=state.memb_state is State.OPERATIONAL)


def release(state: RingState, node: int, now: float) -> None:
    """Release a node, which may be this one, on the operator's request."""
    if node == state.node_id and state.health_check is not None:
        state.health_check.waived = True
    state.quarantine.release(node, Release.OPERATOR, now)


def statuses(state: RingState, now: float) -> list[QuarantineStatus]:
    """Return this node's quarantine records, plus its own status if it is quarantined."""
    found, check = state.quarantine.statuses(now), state.health_check
    if check is not None:
        notice = check.notice
        healthy = min(check.healthy(now), notice.hold)
        left = notice.hold - max(healthy, 0.0)
        found.append(QuarantineStatus(state.node_id, True, notice.cause, notice.peer, notice.faults, notice.hold, healthy, left))
    return found


# Functions that run on the quarantined node


def _own_notice(state: RingState, notice: Notice, now: float) -> None:
    members, operating = state.membership.members, state.memb_state is State.OPERATIONAL
    if not notice.held:
        if state.health_check is not None and notice.sender in state.health_check.notice.members:
            exclusion.end_health_check(state, now)
            if operating:
                enter_gather(state, GatherReason.QUARANTINE, now)  # The members would otherwise wait for a merge detect.
        return
    member = notice.sender in members
    outdated = notice.ring_sequence < state.queue.ring_id.sequence if member else state.quarantine.majority.held_by(members)
    if outdated or not state.config.quarantine or not notice.members or state.node_id in notice.members:
        return
    if state.node_list.lacks(notice.members):
        return
    if state.health_check is None:
        state.health_check = HealthCheck(notice, now)
        state.timers.quarantine = now
        state.effects.logger.throttled(now).warning(
            "local_node_quarantined",
            node=state.node_id,
            by=notice.sender,
            cause=notice.cause.name.lower(),
            peer=notice.peer,
            seconds=notice.hold,
        )
    state.health_check.notice, state.noticed_at = notice, now
    if operating and len(members) > 1:
        # The members wait until this node has left their ring. This node also separates from other non-members. Otherwise it
        # would propose them after its readmission, and be excluded again if they are quarantined.
        outsiders = sorted(set(members).difference(notice.members, (state.node_id,)))
        for outsider in outsiders:
            state.effects.logger.debug("outsider_excluded", node=outsider)
        state.membership.add_failed(set(outsiders))
        enter_gather(state, GatherReason.QUARANTINE, now)


def _check_health(state: RingState, now: float) -> None:
    check = state.health_check
    if check is not None and now - state.noticed_at > NOTICE_LIFETIME:
        check = state.health_check = None
    # A quarantined node that is alone stops multicasting, so that a newly started node that is unaware of the quarantine cannot
    # propose it.
    state.effects.parked = check is not None and len(state.membership.proc) == 1
    if check is None or now < check.due:
        return
    if check.blocked(now):
        state.effects.logger.throttled(now).warning("health_check_blocked", peer=check.target, size=_full_size(state))
    check.tick(now)
    _report(state, check, now)
    _send_probe(state, check.target, SMALL_PROBE)
    if check.ticks % 2:
        _send_probe(state, check.target, _full_size(state))


def _probe(state: RingState, probe: Probe, now: float) -> None:
    check = state.health_check
    if not probe.echo:
        state.effects.unicast(probe.sender, health_wire.encode(Probe(state.node_id, True, min(probe.size, LARGEST_PROBE))))
    elif check is not None:
        failing = check.healthy(now) == FAILING
        if check.echoed(probe.sender, probe.size > SMALL_PROBE, now):
            _send_probe(state, check.target, _full_size(state))
        elif failing and check.healthy(now) != FAILING:
            _report(state, check, now)


def _report(state: RingState, check: HealthCheck, now: float) -> None:
    state.effects.broadcast(health_wire.encode(Report(state.node_id, now - state.started_at, check.healthy(now))))


def _send_probe(state: RingState, target: int, size: int) -> None:
    state.effects.unicast(target, health_wire.encode(Probe(state.node_id, False, size)))


def _full_size(state: RingState) -> int:
    return min(state.config.full_frame_size, LARGEST_PROBE)
