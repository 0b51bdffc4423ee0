"""Why a node left or is missing, as a value."""

from __future__ import annotations

from dataclasses import dataclass, replace
from datetime import datetime
from enum import Enum

from corosyncctl.diagnose.history.event import Event

Evidence = tuple[tuple[int, Event], ...]
"""Supporting events, each with the id of the node that logged it."""


class Cause(Enum):
    """The reason why a node left or is missing."""

    STOPPED = "stopped"
    LEFT = "left"
    """The daemon left the ring without announcing a shutdown. It does that after a fatal error, and Corosync also on SIGTERM."""
    KILLED = "killed"
    DAEMON_FAILED = "daemon failed"
    HOST_FAILED = "host failed"
    ENDED = "ended"
    """The daemon's run ended, and no record shows how."""
    NOT_SCHEDULED = "not scheduled"
    NETWORK = "network"
    BROKEN_PAIR = "broken pair"
    KEY = "other key"
    """The node cannot rejoin, because its key or cipher differs from the other nodes'."""
    NODE_LIST = "node list"
    SETTINGS = "other settings"
    """The node uses a different port or transport."""
    CUT_OFF = "cut off"
    """The node or the observer has no working interface or address."""
    SILENCE = "silence"
    """The node stopped responding, because of its host, power, a cable or a firewall."""
    CONFIG_VERSION = "config version"
    START_FAILED = "exited with error"
    WAITING = "waiting to start"
    STARTING = "starting"
    AWAITING_RESET = "waiting for reset"
    HUNG = "hung"
    REFUSING = "refusing clients"
    FIREWALL = "firewall"
    VACANT_ADDRESS = "vacant address"
    """The node's packets arrive, but its host does not answer for its address."""
    UNRESPONSIVE = "unresponsive"
    """The node's host answers ping, but nothing is known about its daemon."""
    JOINING = "joining"
    """The node's links are coming up, or have just come up."""
    NOT_JOINING = "not joining"
    """The node's links are up, but it does not join the ring."""
    QUARANTINED = "quarantined"
    """The node or the observer is quarantined, and no more specific cause is known."""
    UNKNOWN = "unknown"


class Confidence(Enum):
    """How reliable an explanation is."""

    CERTAIN = "certain"
    LIKELY = "likely"
    UNKNOWN = "unknown"


@dataclass(frozen=True, slots=True)
class Fence:
    """An attempt to fence a node, as other programs logged it."""

    lines: Evidence
    is_cause: bool = False
    """Whether it struck a node that was still a member."""

    def first(self, name: str, field: str = "") -> Event | None:
        """Return the first remark that has this name, and this field if one is given."""
        return next((each for _, each in self.lines if each.name == name and (not field or field in each.fields)), None)

    @property
    def begun(self) -> datetime:
        """The time of the first line."""
        return self.lines[0][1].time

    @property
    def done(self) -> Event | None:
        """The report of success."""
        return self.first("fence_done")

    @property
    def failed(self) -> Event | None:
        """The first report of a failure."""
        return self.first("fence_failed")

    @property
    def own(self) -> Event | None:
        """The target's own announcement of its reset."""
        return self.first("self_fence")

    @property
    def result(self) -> Event | None:
        """The line that shows that the fence has struck."""
        return self.done or self.own

    @property
    def motive(self) -> Event | None:
        """The line with the scheduler's reason, or else with the client that asked."""
        return self.first("fence_scheduled", "reason") or self.first("fence_requested", "client")

    @property
    def is_by_message(self) -> bool:
        """Whether sbd obeyed a message on its disk, which another node or an administrator wrote."""
        return self.own is not None and any(words in self.own.text for words in ("Received command", " requested a "))

    @property
    def is_own_decision(self) -> bool:
        """Whether the target reset itself before anyone asked for that."""
        return self.lines[0][1] is self.own and not self.is_by_message

    @property
    def key_lines(self) -> Evidence:
        """The beginning, the reason and the results."""
        wanted = (self.lines[0][1], self.motive, self.failed, self.own, self.done)
        return tuple(line for line in self.lines if any(line[1] is each for each in wanted))


@dataclass(frozen=True, slots=True)
class Explanation:
    """The cause of a node's absence or last departure, with its evidence."""

    node: int
    cause: Cause = Cause.UNKNOWN
    confidence: Confidence = Confidence.UNKNOWN
    at: datetime | None = None
    """When the ring without the node was formed."""
    since: datetime | None = None
    """The node's last recorded activity before ``at``, if no witness saw it leave."""
    back: datetime | None = None
    """When the node rejoined."""
    culprits: tuple[int, ...] = ()
    """The nodes at fault: a pair that cannot reach each other, the node that requested a kill, or the one that paused."""
    detail: str = ""
    """Additional information from the record, such as a reason or a duration."""
    evidence: Evidence = ()
    """The supporting events, in chronological order."""
    may_have_exited: bool = False
    """The ring re-formed without a timeout, as it does if only the other members receive the node's leave message."""
    partitions: tuple[frozenset[int], ...] = ()
    """The parts into which the cluster split, if none is the largest and so none can be blamed."""
    then: Explanation | None = None
    """How the daemon's run ended afterwards, as when the node was fenced."""
    silent: datetime | None = None
    """When the witnesses last had the token, if they logged that."""
    lost: tuple[int, ...] = ()
    """The nodes that it lost contact with, if none of them has a record of that."""
    fence: Fence | None = None
    log_ends: datetime | None = None
    """The time of the host's last line, if a boot follows it without a shutdown."""
    sign: tuple[int, Event] | None = None
    """The first sign of trouble, with the node that logged it."""
    links: tuple[tuple[int, int, int], ...] = ()
    """Pairs of nodes, and how often a link between them went down. Set only if that adds to what the rings show."""
    outdated_cause: Cause | None = None
    """Why the node left at ``at``, if every witness has been away since, so that it may be absent for another reason now."""

    @property
    def time(self) -> datetime:
        """The time of a recorded departure, or of a fence without one."""
        time = self.at or (self.fence and self.fence.begun)
        assert time
        return time

    @property
    def was_reset(self) -> bool:
        """Whether the host went down, or was fenced, before the node was back."""
        return self.last.cause is Cause.HOST_FAILED or bool(self.log_ends or (self.fence and self.fence.result))

    @property
    def last(self) -> Explanation:
        """The explanation of the node's latest state."""
        return self.then or self

    def citing(self, *more: tuple[int, Event]) -> Explanation:
        """Return a copy of the explanation with additional evidence."""
        return replace(self, evidence=tuple(sorted(dict.fromkeys((*self.evidence, *more)), key=lambda line: line[1].time)))
