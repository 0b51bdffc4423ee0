"""One real ring, by default node 2's. The test acts as the other nodes, and installs rings directly, so no token rotates."""

from corosyncd.config.ring_parameters import derive
from corosyncd.log.event import LogEvent
from corosyncd.ping_loss import Loss
from corosyncd.totem import capabilities
from corosyncd.totem.events import Multicast, Unicast
from corosyncd.totem.protections.quarantine import wire
from corosyncd.totem.protections.quarantine.wire import SMALL_PROBE, Notice, Probe, Report
from corosyncd.totem.protections.view import Cause
from corosyncd.totem.ring import Ring, State
from corosyncd.totem.srp import commit
from corosyncd.totem.wire import CommitEntry, CommitToken, FrameType, MembJoin, MergeDetect, memb_join, memb_leave
from tests.support.totem_cluster import addresses
from tests.support.totem_frames import decode, encode

SETTINGS = {"token": 1000, "token_coefficient": 0, "consensus": 2000, "join": 50, "hold": 250, "merge": 250}
ALL = (1, 2, 3, 4, 5)
OTHERS = (1, 2, 4, 5)
"""The ring without node 3, which is the sick node in most tests. As its predecessor, node 2 judges its loss."""
LOSSY = Loss(current=0.5, overall=0.5, for_return=0.5, losing=True, gaps=20, lossy=True)
CLEAN = Loss(for_return=0.0)
MAXIMUM_TIMERS = 10_000


class Local:
    """Each of the ``nodes`` has one vote. ``outputs`` has (time, target or None, decoded frame or log event) since ``clear``."""

    def __init__(self, members=ALL, nodes=ALL, *, me=2, listed=True, **settings):
        self.now, self.outputs, self.nodes = 1000.0, [], nodes
        self.ring = Ring(me, derive(SETTINGS | settings, len(nodes)), 0, self.now)
        self._state = self.ring._state
        if listed:
            self.ring.set_nodes(addresses({node: node for node in nodes}), self.now)
        self.need(len(nodes) // 2 + 1)
        self.install(members)
        self.clear()

    # The ring and its settings

    def need(self, votes):
        """Set how many votes a majority has; 0 means that this node is not quorate."""
        self.ring.set_majority(dict.fromkeys(self.nodes, 1), votes, self.now, len(self.nodes) // 2 + 1, bool(votes))

    def reload(self, **settings):
        self.ring.set_parameters(derive(SETTINGS | settings, len(self.nodes)))

    def commit(self, members, *, come_from=None, **lacking):
        """Enter COMMIT. ``come_from`` maps nodes to their old ring ids, and ``lacking`` changes the members' capabilities."""
        state, come_from = self._state, come_from or {}
        old = {node: state.queue.ring_id if node in self.ring.members else (node, 1) for node in members} | come_from
        entries = tuple(CommitEntry(*old[node], state.queue.aru, state.queue.aru, 1) for node in members)
        hops, sequence = len(members) + members.index(state.node_id), state.membership.ring_sequence_max + 4
        token = CommitToken(0, members[0], 0, hops, members[0], sequence, 0, len(members), members, entries)
        for _ in members:
            token = capabilities.count(capabilities.own(state.config)._replace(**lacking), token)
        state.protections.committing(token)
        state.membership.adopt_sequence(sequence)
        state.shift_to_commit(token)
        return token

    def install(self, members, *, synchronized=True, token=None, **arguments):
        """Install a ring, and let its token return once. Without ``token``, the arguments go to ``commit``."""
        state = self._state
        state.shift_to_recovery(token or self.commit(members, **arguments))
        commit.install(state, state.recovery, self.now)
        state.token.stop()
        state.ordering.token_seq_seen += 1
        self._collect()
        if synchronized:
            self.ring.synchronization_complete()
        self.wait(0.0)

    def gather(self, *heard, early=False):
        """Begin a gather, and receive joins from these members. It is ``early`` if the token was here just now."""
        if early:
            self.token_passes()
        self.ring.force_gather(self.now)
        self.wait(0.0)
        self.agree(*heard)

    def token_passes(self):
        """Start the token timeout. Without it, a gather counts as one after the loss of the token."""
        self._state.token.await_commit_token(self.now)

    def check_stall(self, visit):
        decision = self._state.protections.check_stall(self._state.view(), visit, self.now)
        self._collect()
        return decision

    def wait(self, seconds):
        """Run the timers."""
        end = self.now + seconds
        for _ in range(MAXIMUM_TIMERS):
            self._collect()
            due = self.ring.next_timer()
            if due is None or due > end:
                self.now = end
                return
            self.now = max(self.now, due)
            self.ring.handle_timer(self.now)
        raise AssertionError("the timers never come to rest")

    def measure(self, losses):
        """Report the transport's measurements, in which other nodes lose nothing, and return what it was asked to watch."""
        asked, others = [], {node: Loss() for node in self.nodes if losses and node != self.ring.node_id}
        self.ring.check_losses(lambda watch, now: asked.append(watch) or others | losses, self.now)
        self.wait(0.0)
        return asked[0]

    # What the other nodes send

    @property
    def sequence(self):
        """The sequence number of the installed ring."""
        return self._state.queue.ring_id.sequence

    def receive(self, frame, source):
        health = isinstance(frame, Notice | Probe | Report)
        self.ring.receive(wire.encode(frame) if health else encode(frame), 0, self.now, source)
        self.wait(0.0)

    def join(self, sender, proc=None, failed=(), *, age=0, marked=False):
        """Receive a join, whose ring is ``age`` sequence numbers older than the installed one."""
        proc = proc or self.ring.members
        self.receive(memb_join(sender=sender, ring_seq=self.sequence - age, proc=proc, failed=failed, marked=marked), sender)

    def agree(self, *senders):
        """Receive joins with the same sets as this node's."""
        for sender in senders:
            self.join(sender, tuple(self._state.membership.proc), tuple(self._state.membership.failed))

    def leave(self, sender, failed=(), *, age=0):
        proc = tuple(node for node in self.ring.members if node != sender)
        self.receive(memb_leave(sender=sender, ring_seq=self.sequence - age, proc=proc, failed=(*failed, sender)), sender)

    def accepts_ring(self, members, source=1):
        """Receive node 1's commit token of the first rotation, and return whether this node follows it."""
        entries = (CommitEntry(0, 0, 0, 0, 0),) * len(members)
        self.receive(CommitToken(0, 1, 2, 1, 1, self.sequence + 100, 1, 1, members, entries), source)
        return self.ring.state is State.COMMIT

    def merge_detect(self, sender):
        self.receive(MergeDetect(0, sender, 0, sender, sender, self.sequence + 1), sender)

    def notice(self, node, source=None, **fields):
        """Receive node 1's notice that ``node`` has stalled the installed ring, with these changes."""
        members = tuple(other for other in self.nodes if other != node)
        notice = Notice(1, self.sequence, node, True, Cause.STALLED, 0, 1, 0.0, members)._replace(**fields)
        self.receive(notice, notice.sender if source is None else source)

    def report(self, sender, healthy=wire.FAILING, source=None):
        self.receive(Report(sender, 100.0, healthy), sender if source is None else source)

    def echo(self, sender, size=SMALL_PROBE):
        self.receive(Probe(sender, True, size), sender)

    # Whole faults

    def suffer(self, cause, node=3, peer=1):
        """Stage the fault for which ``node`` is quarantined, and install the ring without it."""
        rest = tuple(member for member in self.ring.members if member != node)
        if cause is Cause.STALLED:
            self.join(node, failed=(node,))
        elif cause is Cause.LOSSY:
            self.measure({node: LOSSY})
        else:
            self.install(rest)
            self.miss_timeout(node, peer if cause is Cause.UNREACHABLE else 0)
            self.miss_timeout(node, peer if cause is Cause.UNREACHABLE else 0)
        self.install(rest)
        assert self.quarantined()[node] is cause
        self.clear()
        return self

    def miss_timeout(self, outsider, peer=0):
        """Stage a merge that fails, because ``peer`` does not hear the outsider or, without one, the outsider hears nobody."""
        members = self.ring.members
        self.merge_detect(outsider)
        if peer:
            self.agree(peer, outsider)
            self.wait(0.1)
            self.agree(outsider)
            self.join(peer, (*members, outsider), (outsider,))
        else:
            self.agree(*(member for member in members if member != self.ring.node_id))
            self.wait(self.ring.config.consensus)
        self.install(members)

    # What the other nodes and the operator see

    def clear(self):
        self.outputs = []

    def sent(self, kind):
        return [item for _, _, item in self.outputs if isinstance(item, kind)]

    def targets(self, kind):
        return [target for _, target, item in self.outputs if isinstance(item, kind)]

    def times(self, kind, since):
        """Return when frames of this kind were sent, in seconds after ``since``."""
        return [round(time - since, 3) for time, _, item in self.outputs if isinstance(item, kind)]

    def logged(self, name):
        return [dict(event.fields) for event in self.sent(LogEvent) if event.name == name]

    def releases(self):
        return [(fields["node"], fields["reason"]) for fields in self.logged("node_readmitted")]

    @property
    def failed(self):
        """The nodes that the last join fails."""
        return {node for join in self.sent(MembJoin)[-1:] for node in join.failed}

    @property
    def gathering(self):
        return self.ring.state is State.GATHER

    def status(self, node):
        return next((status for status in self.ring.quarantined(self.now) if status.node == node), None)

    def quarantined(self):
        return {status.node: status.cause for status in self.ring.quarantined(self.now) if status.held}

    def _collect(self):
        while outputs := self.ring.outputs():
            for output in outputs:
                match output:
                    case Multicast(frames):
                        self.outputs += [(self.now, None, _decode(frame)) for frame in frames]
                    case Unicast(target, frame):
                        self.outputs.append((self.now, target, _decode(frame)))
                    case LogEvent():
                        self.outputs.append((self.now, None, output))


def _decode(frame):
    return wire.decode(frame) if frame[3] == FrameType.TOKEN_HOLD_CANCEL and wire.is_health_frame(frame) else decode(frame)
