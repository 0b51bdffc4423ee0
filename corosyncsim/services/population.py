"""The random client workload of a run with services: group members, quorum trackers and cmap clients.

In the quiet phase, existing clients stay connected but idle. An extra client on every node then joins each group and sends a
final message, which every member must receive.
"""

from __future__ import annotations

from collections.abc import Callable
from random import Random
from struct import Struct
from typing import Any, Final

from coroipc.errors import Interrupted, NotExist, TryAgain
from coroipc.library import Sleep, call
from coroipc.map_values import ValueType
from corosyncsim.model.node import Power, SimulatedNode
from corosyncsim.model.ring_user import RingCore
from corosyncsim.model.world import World
from corosyncsim.plan.options import BATCHES, Options
from corosyncsim.record.history import Message
from corosyncsim.record.journal import Changed, ClientJournal, MessageReceived, Place
from corosyncsim.record.process import Process
from corosyncsim.services.device.qdevice import QuorumDevice
from corosyncsim.services.member import AGAIN, Member
from corosyncsim.services.program import Park, Program, ReadEvent, Script, mcast, with_retries
from corosyncsim.services.service_faults import ServiceFaultInjector
from corosyncsim.services.services import Services
from corosyncsim.services.stack import Stack
from libcmap import messages as cmap
from libcmap.session import ANY_CHANGE
from libcmap.session import Session as MapSession
from libcpg import messages as cpg
from libcpg.session import Session as GroupSession
from libquorum import messages as quorum
from libvotequorum import messages as votequorum

GROUPS: Final = (b"red", b"green", b"blue", b"yellow")
QUESTIONS: Final = ("quorum_getquorate", "votequorum_getinfo")
KEYS: Final = ("sim.one", "sim.two", "sim.three")
HUGE: Final = (3_000, 70_000, 300_000, 1_100_000)
"""Message sizes in bytes, chosen to exceed a ring frame, a link frame and a client's ring buffer."""
_IDENTITY = Struct("<HHI")
"""The header that makes each body unique: node id, client number and message number."""
_PATTERN: Final = Random(0).randbytes(2 << 20)
"""Each message uses a different slice, so that mixing in another message's bytes changes its checksum."""
REPLENISH_PERIOD: Final = 0.3
"""Mean seconds between checks that replace a node's exited clients."""
POLL_PERIOD: Final = 1.0
QUERY_PERIOD: Final = 0.25
CONVERGENCE_BOUND: Final = 3.0
"""Seconds for which the nodes' replies to the final queries may differ."""
Wait = Callable[[Callable[[], bool]], float | None]


class Population:
    """Runs random clients on every node until ``stop``.

    The counterpart of ``corosyncsim.model.load`` for nodes that run services.
    """

    def __init__(self, cluster: World, options: Options) -> None:
        self.services = Services(cluster, options)
        self._device = QuorumDevice(self.services) if options.device else None
        self.fault_handlers = ServiceFaultInjector(self.services, self._device).by_kind
        """The handlers of service faults, by kind."""
        self._cluster = cluster
        self._kernel = cluster.kernel
        self._options = options
        self._stopped = True
        self._members: dict[int, list[Program]] = {node_id: [] for node_id in cluster.plan.node_ids}
        self._watchers: dict[tuple[int, str], Program] = {}

    def upper(self, node: SimulatedNode, core: RingCore) -> Stack:
        """Create the layer above the ring for a node that is starting."""
        return self.services.upper(node, core)

    def _guarantee(self, data: bytes) -> int:
        """Choose safe delivery for the plan's share of messages.

        The choice uses the length, to avoid consuming a random number.
        """
        return cpg.Guarantee.SAFE if len(data) % 10 < 10 * self._cluster.plan.load.safe else cpg.Guarantee.AGREED

    def start(self) -> None:
        """Start the workload on every node."""
        self._stopped = False
        for node_id in self._cluster.nodes:
            self._kernel.after(self._kernel.random.uniform(0.0, REPLENISH_PERIOD), self._replenish, node_id)

    def stop(self) -> None:
        """Stop clients from joining, leaving and sending."""
        self._stopped = True

    # Starting and killing clients.

    def _replenish(self, node_id: int) -> None:
        if self._stopped:
            return
        if self._cluster.nodes[node_id].power is not Power.DOWN:
            present = self._members[node_id] = [program for program in self._members[node_id] if not program.over]
            if len(present) < self._options.members:
                program = self.services.program(node_id, "cpg", self._member)
                present.append(program)
                if self._kernel.random.random() < 0.5:
                    self._kernel.after(self._kernel.random.expovariate(0.3), self._die, program)
            self._watch(node_id)
        self._kernel.after(self._kernel.random.expovariate(1.0 / REPLENISH_PERIOD), self._replenish, node_id)

    def _die(self, program: Program) -> None:
        if not self._stopped:
            program.die()

    def _watch(self, node_id: int) -> None:
        options = self._options
        for wanted, role, service, script in (
            (options.watchers, "quorum", "quorum", self._quorum_watcher),
            (options.watchers, "tracker", "cmap", self._key_tracker),
            (options.watchers, "setter", "cmap", self._key_setter),
            (options.pollers, "poller", "votequorum", self._poller),
        ):
            program = self._watchers.get((node_id, role))
            if wanted and (program is None or program.over):
                self._watchers[node_id, role] = self.services.program(node_id, service, script)

    # Client scripts.

    def _pause(self) -> Sleep:
        return Sleep(self._kernel.random.expovariate(1.0 / self._options.pause))

    def _member(self, journal: ClientJournal) -> tuple[ReadEvent, Script]:
        session = GroupSession(initial_totem_configuration=self._kernel.random.random() < 0.5, pid=journal.pid)
        journal.group = self._kernel.random.choice(GROUPS[: self._options.groups])
        return session.event, self._membership(journal, session, journal.group)

    def _membership(self, journal: ClientJournal, session: GroupSession, group: bytes) -> Script:
        """Join a group and send messages. Then stay, or depart by leaving, finalising or closing the connection."""
        random = self._kernel.random
        yield from with_retries(lambda: session.join(group), AGAIN)
        departure = random.choice(("leave", "close", "finalize", "stay", "stay"))
        batches_left = random.randint(1, 40)
        while not self._stopped and (departure == "stay" or batches_left > 0):
            batches_left -= 1
            yield self._pause()
            for _ in range(random.choice(BATCHES)):
                if self._stopped:
                    break
                data = self._message(journal)
                guarantee = self._guarantee(data)
                try:
                    journal.sends(data, safe=guarantee == cpg.Guarantee.SAFE)
                    yield from mcast(session, data, guarantee)
                except (TryAgain, Interrupted, NotExist):
                    journal.not_sent()
                    break
        if self._stopped or departure == "stay":
            yield Park()
        elif departure == "leave":
            journal.leaves()
            yield from with_retries(lambda: session.leave(group), AGAIN)
            yield self._pause()
        elif departure == "finalize":
            yield from session.finalize()

    def _message(self, journal: ClientJournal) -> bytes:
        random = self._kernel.random
        size = random.randint(0, self._options.largest)
        if random.random() < self._options.huge:
            size = random.choice(HUGE)
        start = (journal.number * 7919 + len(journal.sent)) & 0xFFFF
        return _IDENTITY.pack(journal.node_id, journal.number & 0xFFFF, len(journal.sent)) + _PATTERN[start : start + size]

    def _quorum_watcher(self, journal: ClientJournal) -> tuple[ReadEvent, Script]:
        def incarnation() -> Script:
            yield from call(quorum.ModelGettypeRequest(quorum.Model.V1), quorum.ModelGettypeResponse)
            yield from call(quorum.TrackstartRequest(quorum.Track.CHANGES))
            yield Park()

        return quorum.decode_event, incarnation()

    def _poller(self, journal: ClientJournal) -> tuple[ReadEvent, Script]:
        def incarnation() -> Script:
            while True:
                yield from call(votequorum.GetinfoRequest(0), votequorum.Info)
                yield Sleep(POLL_PERIOD)

        return votequorum.decode_event, incarnation()

    def _key_tracker(self, journal: ClientJournal) -> tuple[ReadEvent, Script]:
        session = MapSession(cmap.Map.ICMAP)

        def incarnation() -> Script:
            yield from session.track("sim.", ANY_CHANGE, prefix=True)
            yield Park()

        return session.event, incarnation()

    def _key_setter(self, journal: ClientJournal) -> tuple[ReadEvent, Script]:
        session = MapSession(cmap.Map.ICMAP)
        random = self._kernel.random

        def incarnation() -> Script:
            while not self._stopped:
                yield self._pause()
                if self._stopped:
                    break
                key = random.choice(KEYS)
                try:
                    if random.random() < 0.2:
                        yield from call(cmap.DeleteRequest(key))
                    else:
                        value = len(journal.entries).to_bytes(4, "little")
                        yield from call(cmap.SetRequest(key, ValueType.UINT32, value))
                except (TryAgain, NotExist):
                    continue
            yield Park()

        return session.event, incarnation()

    # Checks at the end of the run.

    def still_apart(self) -> list[str]:
        """Return the reasons why the nodes have not all synchronised."""
        return self.services.still_apart()

    @property
    def sent(self) -> int:
        """The number of messages sent by group members."""
        return sum(len(journal.sent) for journal in self.services.journal.clients)

    @property
    def delivered(self) -> int:
        """The number of deliveries to all group members."""
        return sum(isinstance(entry, MessageReceived) for journal in self.services.journal.clients for entry in journal.entries)

    def drain(self, wait: Wait) -> tuple[float | None, list[tuple[Process, Message]]]:
        """Wait until every group agrees on its membership and has received a final message from every node.

        Return the completion time, or None on timeout. Anything still outstanding is recorded in the journal.
        """
        journal = self.services.journal
        groups = self._groups()
        probes = [Member(self.services, node_id) for node_id in self._cluster.nodes for _ in groups]
        for probe, group in zip(probes, groups * len(self._cluster.nodes), strict=True):
            probe.join(group)
        agreed_at = wait(lambda: not self._disagreements())
        if agreed_at is None:
            journal.unsettled = self._disagreements()
            return None, []
        for number, probe in enumerate(probes):
            probe.mcast(b"last word of %d" % number)
        checksums = {group: {probe.last_word for probe in probes if probe.group == group} for group in groups}
        wait(lambda: not self._missing_final_messages(checksums) and not self._without_vote())
        journal.unsettled = self._missing_final_messages(checksums) + self._without_vote()
        drained_at = self._await_equal_replies(wait, groups)
        journal.leftover = [
            (node_id, f"pid {connection.client.pid} to {name}")
            for node_id, stack in self.services.stacks.items()
            for name, link in stack.links.items()
            for connection in link.process.connections.open.values()
            if isinstance(connection.peer, Program) and connection.peer.over
        ]
        return drained_at, []

    def _await_equal_replies(self, wait: Wait, groups: tuple[bytes, ...]) -> float | None:
        """Query every node until the replies match or ``CONVERGENCE_BOUND`` expires. Return the time, or None without replies.

        Replies differ while a vote is in flight, and a reload or the quorum device may send one well after the last fault.
        """
        journal, kernel = self.services.journal, self._kernel
        expected = (len(groups) + len(QUESTIONS)) * len(self._cluster.nodes)
        deadline = kernel.now + CONVERGENCE_BOUND
        while True:
            journal.examined.clear()
            for node_id in self._cluster.nodes:
                self._examine(node_id, groups)
            answered_at = wait(lambda: sum(map(len, journal.examined.values())) == expected and not self.services.asking())
            answered = sum(map(len, journal.examined.values()))
            if answered_at is None:
                journal.unsettled.append(f"{answered} of {expected} final queries were answered")
                return None
            if answered < expected or not journal.differing_replies() or answered_at >= deadline:
                return answered_at
            kernel.run_until(kernel.now + QUERY_PERIOD)

    def _without_vote(self) -> list[str]:
        return self._device.without_vote() if self._device else []

    def _examine(self, node_id: int, groups: tuple[bytes, ...]) -> None:
        """Send a node the queries to which all nodes must give the same replies."""

        def program(service: str, questions: dict[str, tuple[tuple[Any, ...], type[Any]]]) -> None:
            def incarnation() -> Script:
                for question, (request, answer) in questions.items():
                    self.services.journal.examined.setdefault(question, {})[node_id] = _comparable(
                        (yield from call(request, answer))
                    )
                yield Park()

            self.services.program(node_id, service, lambda journal: (cpg.decode_event, incarnation()))

        program(
            "cpg",
            {f"cpg_membership_get({group.decode()})": (cpg.MembershipRequest(group), cpg.MembershipResponse) for group in groups},
        )
        program("quorum", {"quorum_getquorate": (quorum.GetquorateRequest(), quorum.GetquorateResponse)})
        program("votequorum", {"votequorum_getinfo": (votequorum.GetinfoRequest(0), votequorum.Info)})

    def _groups(self) -> tuple[bytes, ...]:
        """Return the random workload's groups, followed by any others that clients joined."""
        usual = GROUPS[: self._options.groups]
        others = {client.group for client in self.services.journal.clients if client.group is not None}
        return (*usual, *sorted(others.difference(usual)))

    def _present(self, group: bytes) -> list[ClientJournal]:
        """Return the group's members that are still running and connected."""
        return [
            journal
            for journal in self.services.journal.clients
            if journal.group == group and journal.ended_at is None and journal.lost_at is None and not journal.left_group
        ]

    def _disagreements(self) -> list[str]:
        """Describe each member whose view of its group differs from the actual membership."""
        reasons = []
        for group in self._groups():
            present = self._present(group)
            places = sorted((journal.node_id, journal.pid) for journal in present)
            for journal in present:
                seen = _view(journal)
                if seen is None or sorted(seen) != places:
                    reasons.append(f"{journal} in {group.decode()} sees {seen} instead of {places}")
        return reasons

    def _missing_final_messages(self, checksums: dict[bytes, set[int]]) -> list[str]:
        """Describe each member that lacks one of its group's final messages, which are given as checksums."""
        reasons = []
        for group, expected in checksums.items():
            for journal in self._present(group):
                heard = {entry.digest for entry in journal.entries if isinstance(entry, MessageReceived)}
                if not expected <= heard:
                    reasons.append(f"{journal} in {group.decode()} lacks {len(expected - heard)} final messages")
        return reasons


def _comparable(answer: object) -> object:
    """Return the part of a reply that must match across nodes. A getinfo reply also has node-specific fields."""
    if isinstance(answer, votequorum.Info):
        return answer.highest_expected, answer.total_votes, answer.quorum, answer.flags
    return answer


def _view(journal: ClientJournal) -> tuple[Place, ...] | None:
    for entry in reversed(journal.entries):
        if isinstance(entry, Changed):
            return entry.members
    return None
