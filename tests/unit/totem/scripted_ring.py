"""One real member of an installed ring of three. The test acts as the other two, and controls every token and its timing."""

from corosyncd.log.event import LogEvent
from corosyncd.totem.events import Group, Multicast, PacketLoss, Unicast
from corosyncd.totem.wire import ORDINARY, OrfToken, RetransmitRequest
from tests.support.totem_cluster import formed, last_token
from tests.support.totem_frames import Mcast, Packed, decode, encode, encode_packed

SETTINGS = {"token": 1000, "token_coefficient": 0}
MAXIMUM_TIMERS = 200


class Member:
    """``outputs`` holds the outputs of the last ``visit``, ``receive`` or ``wait``, with frames decoded."""

    def __init__(self, node=2, **settings):
        cluster = formed(3, SETTINGS | settings)
        cluster.run(0.0003)
        self.ring, self.config, self.now = cluster[node].ring, cluster.parameters, cluster.now
        self.token = last_token(cluster, node % 3 + 1)
        """The last token that the member forwarded."""
        self.predecessor = (node - 2) % 3 + 1
        self.base = self.token.seq
        """The sequence number of the last frame that all members have."""
        self.outputs = []
        self.visit()

    def send(self, *bodies):
        self.ring.submit(Group.ENGINES, bodies)

    def visit(self, after=0.001, **changes):
        """Deliver the token with these changes, without running timers. Return whether it was forwarded immediately."""
        self.now += after
        fields = {"nodeid": self.predecessor, "target_nodeid": self.ring.node_id, "token_seq": self.token.token_seq + 2}
        self.receive(self.token._replace(**fields | changes))
        return bool(self.sent(OrfToken))

    def visit_lacking(self, *frames, has=0, **changes):
        """Deliver a token that shows node 3 with only ``has`` frames after ``base``, and requests retransmits of ``frames``."""
        requests = tuple(RetransmitRequest(*self.ring.ring_id, self.base + frame) for frame in frames)
        return self.visit(aru=self.base + has, aru_addr=3, rtr=requests, **changes)

    def receive(self, frame, source=0):
        self.outputs = []
        self.ring.receive(encode(frame), 0, self.now, source)
        self._collect()

    def receive_message(self, number, size):
        """Deliver frame ``base + number`` from the predecessor."""
        node, payload = self.predecessor, encode_packed(Packed(0, 0, 0, 0, (b"\x01\x00\x01\x00a" + bytes(size),)))
        self.receive(Mcast(ORDINARY, node, 0, node, self.base + number, 1, *self.ring.ring_id, 0, 0, payload))

    def wait(self, seconds):
        """Run the timers. Returns the delay of every token that was sent meanwhile."""
        began, delays = self.now, []
        self.outputs = []
        for _ in range(MAXIMUM_TIMERS):
            due = self.ring.next_timer()
            if due > began + seconds:
                self.now = began + seconds
                return delays
            self.now = max(self.now, due)
            self.ring.handle_timer(self.now)
            self._collect()
            delays += [self.now - began] * (len(self.sent(OrfToken)) - len(delays))
        raise AssertionError("the timers never come to rest")

    def sent(self, kind):
        return [output for output in self.outputs if isinstance(output, kind)]

    def logged(self, name):
        return [dict(event.fields) for event in self.sent(LogEvent) if event.name == name]

    def loss_reports(self):
        """Return the ``persistent`` flag of each loss report to the transport."""
        return [report.persistent for report in self.sent(PacketLoss)]

    def _collect(self):
        while outputs := self.ring.outputs():
            for output in outputs:
                match output:
                    case Multicast(frames):
                        self.outputs += map(decode, frames)
                    case Unicast(_, frame):
                        self.outputs.append(decode(frame))
                    case _:
                        self.outputs.append(output)
        self.token = [self.token, *self.sent(OrfToken)][-1]
