"""The input of a diagnosis. Anything that was not inspected, or could not be, is None, UNKNOWN or absent."""

from __future__ import annotations

import shlex
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from enum import Enum
from functools import cached_property
from itertools import takewhile
from typing import TYPE_CHECKING, Final, NamedTuple

from corosyncctl.cluster.snapshot import ObservedLink, ObservedNode, Snapshot
from corosyncctl.cluster.unconfigured import Unconfigured
from corosyncctl.diagnose.history.event import Event
from corosyncctl.diagnose.history.identity import short
from corosyncctl.diagnose.history.incident import Incidents
from corosyncctl.diagnose.history.records import Records, of_the_daemon, prepared
from corosyncctl.diagnose.model.findings import Finding, Severity
from corosyncctl.diagnose.model.remedy import Command
from corosyncctl.guard.facts import Dependents
from corosyncctl.tool import Failed
from corosyncd.log.boot_id import boot_id

if TYPE_CHECKING:
    from corosyncctl.logs.system_log import SystemLog
    from corosyncctl.pacemaker.workload import Workload
    from corosyncd.config.problems import LoadedConfiguration

RECENT: Final = timedelta(minutes=10)
"""How long recurring trouble is reported after it last occurred."""
REPEATED: Final = timedelta(seconds=150)
"""The age at which a warning is obsolete. The daemon repeats a warning every minute while its condition lasts."""
Links = Sequence[tuple[ObservedNode, ObservedLink]]


class Daemon(Enum):
    """The observed state of a node's daemon."""

    RUNNING = "running"
    STOPPED = "stopped"
    HUNG = "hung"
    UNKNOWN = "unknown"


class Peer(NamedTuple):
    """Another node's address, and its replies to ping."""

    name: str
    address: str
    round_trip: float | None
    """The shortest round trip in seconds; None without a reply, which may be due to a firewall."""
    long_passes: bool | None = None
    """Whether packets of the expected MTU arrive unfragmented; None if that is not known."""
    unresolved: bool = False
    """Whether the address is on this segment, and ARP or neighbour discovery gets no answer for it."""


class Network(NamedTuple):
    """The results of probing the network independently of the daemon. The defaults mean that it was not probed."""

    peers: tuple[Peer, ...] | None = None
    mtus: Mapping[int, int] = {}
    """The MTUs of the local interfaces, by link number."""
    duplicates: Mapping[str, tuple[str, ...]] | None = None
    """The MAC addresses of each IP address that several hosts claim."""

    def answers(self, *links: ObservedLink) -> bool:
        """Return whether the far end of any of these links has replied to ping."""
        return any(peer.address == link.address and peer.round_trip is not None for link in links for peer in self.peers or ())

    def is_vacant(self, *links: ObservedLink) -> bool:
        """Return whether no host answers for the address at the far end of any of these links."""
        return {link.address for link in links} <= {peer.address for peer in self.peers or () if peer.unresolved}


class Files(NamedTuple):
    """A node's configuration and key file."""

    errors: Sequence[str] = ()
    """Why a start would be refused."""
    pending: Sequence[str] = ()
    """The settings that a reload would change."""
    needs_restart: Sequence[str] = ()
    key_in_force: bool | None = None
    settings: Mapping[str, str] | None = None
    """The settings that all nodes should share. This field and the next are read only to compare nodes."""
    key_digest: str | None = None
    all_stopped: Sequence[str] = ()
    """The names of the changed settings that need all nodes stopped."""
    refused: Sequence[str] = ()
    """Why a reload would be refused, although a start would not."""

    @property
    def differ(self) -> bool:
        """Whether the files are invalid, or not what the daemon runs with."""
        return any((self.errors, self.pending, self.needs_restart, self.refused, self.key_in_force is False))


@dataclass(frozen=True)
class Observations:
    """Everything that is known about a cluster at one moment."""

    here: int
    names: Mapping[int, str]
    snapshot: Snapshot | None
    """The local daemon's snapshot; None if it does not respond."""
    records: dict[int, list[Event]] = field(default_factory=dict)
    asked: bool = False
    """Whether the other nodes were queried."""
    views: dict[int, Snapshot] = field(default_factory=dict)
    """The snapshots of other nodes."""
    hung: set[int] = field(default_factory=set)
    """The nodes whose daemon exists but does not reply."""
    network: Network = field(default_factory=Network)
    now: datetime = field(default_factory=lambda: datetime.now().astimezone())
    boot: str = field(default_factory=boot_id)
    boots: Mapping[int, str] = field(default_factory=dict)
    """The boot ids of the other nodes that were queried."""
    addresses: Mapping[int, str] = field(default_factory=dict)
    """Each node's first address, for ssh."""
    stopped: Collection[int] = ()
    """The other nodes that were queried and have no running daemon."""
    files: Mapping[int, Files] = field(default_factory=dict)
    process: bool | None = None
    """Whether a process holds the pid file's lock. It is checked only if the local daemon does not respond."""
    process_started: datetime | None = None
    """When that process wrote the pid file."""
    probed: bool = True
    """Whether the network was probed for signs of life."""
    loaded: LoadedConfiguration | None = None
    """The local configuration, if it was compared with the running daemon."""
    restarting: Collection[int] = ()
    """The nodes that have the record of an unfinished restart."""
    remarks: Records = field(default_factory=dict)
    """The relevant lines of other programs, on the clock of ``history``."""
    system_logs: Collection[str] = ()
    """The hosts whose whole system log was read, by their ``short`` names."""
    notes: Sequence[str] = ()
    """Which system logs of a live cluster could not be read in full, and why."""
    aliases: Mapping[str, int] = field(default_factory=dict)
    """The other names that the logs have for the nodes."""
    is_live: bool = True
    """False if there are only log files. Nothing is then known about the present, and ``here`` is 0."""
    in_retrospect: bool = False
    """Whether a past incident is being described, so that no node counts as absent."""
    strangers: Mapping[int, Snapshot] = field(default_factory=dict)
    """The snapshots of the hosts whose daemon runs in another cluster, or with another node id than this node expects."""
    device_connected: bool | None = None
    """Whether the local corosync-qdevice is connected to its server. It is asked only while the device does not vote."""
    multicast: bool = False
    """Whether the ring is known to use multicast."""
    services: tuple[str, ...] = ()
    """The services to start along with a daemon. The other hosts are assumed to have the same ones as this host."""
    uptimes: Mapping[int, float] = field(default_factory=dict)
    """The seconds since each host booted."""
    stored_logs: Mapping[int, SystemLog] | None = None
    """The system logs in a bundle, which take the place of the hosts' own."""
    workload: Workload | None = None
    """Pacemaker's resources; None if it does not run, or was not asked."""
    pacemakers: Collection[int] | None = ()
    """The members that run Pacemaker; None if the daemon did not say. It is asked only if this node does not run it."""
    stopped_pacemakers: Collection[int] = ()
    """The members that have resources, and whose Pacemaker is neither running, starting nor masked."""
    may_have_resources: bool = False
    """Whether this node's CIB file has resources, or is hidden from this user. It is read only if Pacemaker does not run here."""
    voting: Mapping[str, int | str] = field(default_factory=dict)
    """votequorum's keys and the timers in force, with which the loss of a node is judged."""
    dependents: Dependents = field(default_factory=Dependents)
    """The running sbd, DLM and HA manager of a host without Pacemaker. Otherwise they come with the workload."""
    reader_failure: str = ""
    """Why the background reader of Pacemaker has had no answer for too long, as a clause."""
    is_changing: bool = False
    """Whether a command that changes the cluster, such as a restart, is under way."""
    workloads: Mapping[int, Workload] = field(default_factory=dict)
    """What each member's Pacemaker has replied, if the other nodes were queried."""
    unconfigured: Mapping[int, Unconfigured] = field(default_factory=dict)
    """The hosts that lack the cluster's configuration. The other hosts among them count as stopped, and are no witnesses."""
    last_seen: Mapping[int, datetime] = field(default_factory=dict)
    """When each missing node was last a member, if the observer has been watching the daemon."""

    def node(self, name: str) -> int:
        """Return the node with this name or id. Raises Failed."""
        for node, own in self.names.items():
            if name in (own, str(node)):
                return node
        if short(name) in self.aliases:
            return self.aliases[short(name)]
        raise Failed(f"unknown node {name}; the nodes are {', '.join(self.names.values())}")

    def name(self, node: int) -> str:
        """Return the name of a node, even of one that is not configured here."""
        return self.names.get(node, f"node {node}")

    def has_system_log(self, node: int) -> bool:
        """Return whether a node's whole system log was read."""
        return any(host in (str(node), short(self.name(node))) or self.aliases.get(host) == node for host in self.system_logs)

    def daemon(self, node: int) -> Daemon:
        """Return the observed state of a node's daemon."""
        if node in self.by_node or node in self.strangers:
            return Daemon.RUNNING
        if node in self.hung:
            return Daemon.HUNG
        return Daemon.STOPPED if node == self.here or node in self.stopped else Daemon.UNKNOWN

    def within(self, events: Sequence[Event], age: timedelta) -> list[Event]:
        """Return the events of the last ``age``. Events that a backward clock step has put far in the future are excluded."""
        return list(takewhile(lambda event: abs(self.now - event.time) <= age, reversed(events)))[::-1]

    def from_largest_partition(self) -> Observations:
        """Return the observations as seen from the largest partition, preferring a quorate one.

        This is used when there is no local daemon. If no other daemon responded either, the result is ``self``.
        """
        if not self.views:
            return self
        node = max(self.views, key=lambda node: (self.views[node].quorate, -len(self.views[node].missing)))
        views = {other: view for other, view in self.views.items() if other != node}
        stopped = {*self.stopped, self.here} - self.hung
        moved = replace(self, here=node, boot=self.boots.get(node, ""), boots={**self.boots, self.here: self.boot})
        return replace(
            moved, snapshot=self.views[node], views=views, stopped=stopped, process=None, probed=False, device_connected=None
        )

    @property
    def absent(self) -> list[int]:
        """The nodes that are not members.

        Without a local daemon, these are this node and the others known to be stopped or hung.
        """
        if not self.is_live or self.in_retrospect:
            return []
        if self.snapshot:
            return [node.id for node in self.snapshot.missing]
        return [self.here, *sorted({*self.stopped, *self.hung} - {self.here, *self.views})]

    @property
    def witnesses(self) -> list[NodeObservations]:
        """The observations of the nodes whose view of the ring is trusted: those in this partition or in a quorate one."""
        absent = self.absent
        return [seen for node, seen in self.by_node.items() if node not in absent or seen.view.quorate]

    @cached_property
    def history(self) -> Records:
        """The records, aligned to this node's clock."""
        if not self.is_live:  # The files were aligned as they were read.
            return {node: own for node, events in self.records.items() if (own := of_the_daemon(events))}
        running = {*self.views, self.here} if self.snapshot else set(self.views)
        return prepared(self.records, self.here, running)

    @cached_property
    def incidents(self) -> Incidents:
        """The incidents in ``history``."""
        return Incidents(self.history)

    def present(self, node: int) -> Event:
        """Return the present as a start of a stopped daemon, so that its end is explained as it will be afterwards."""
        boot = self.boot if node == self.here else self.boots.get(node, "")
        return Event(max(self.now, self.history[node][-1].time), "MAIN", "notice", "start", "", "", boot=boot)

    @cached_property
    def incidents_until_now(self) -> Incidents:
        """The incidents, including the ends of the daemons that are now stopped."""
        stopped = (node for node in self.history if self.daemon(node) is Daemon.STOPPED)
        return Incidents({**self.history, **{node: [*self.history[node], self.present(node)] for node in stopped}})

    @cached_property
    def by_node(self) -> dict[int, NodeObservations]:
        """The observations of each running daemon that was asked, the local one first."""
        found = {}
        for node, view in {self.here: self.snapshot, **self.views}.items():
            if view is not None:
                run = since_start(self.history.get(node, []))
                network = self.network if node == self.here else Network()
                connected = self.device_connected if node == self.here else None
                found[node] = NodeObservations(
                    view, run, self.within(run, RECENT), self.now, network, node == self.here, self.history, connected, self.asked
                )
        return found


class NodeObservations(NamedTuple):
    """The observations of one running node."""

    view: Snapshot
    run: Sequence[Event]
    """The node's events since its daemon started."""
    lately: Sequence[Event]
    now: datetime
    network: Network
    local: bool
    history: Records
    """The records of all nodes."""
    device_connected: bool | None = None
    asked: bool = False
    """Whether the other nodes were queried over ssh."""

    def over_ssh(self, *subject: str, otherwise: str) -> str:
        """Return the ``explain`` command that also queries the other nodes, or ``otherwise`` if that has been done."""
        return otherwise if self.asked else Command(shlex.join(("corosyncctl", "explain", *subject, "--ssh")))

    @property
    def name(self) -> str:
        """The node's name."""
        return self.view.name(self.view.node)

    @property
    def links(self) -> list[tuple[ObservedNode, ObservedLink]]:
        """The node's links to all other nodes."""
        return [(node, link) for node in self.view.nodes if node.id != self.view.node for link in node.links]

    def last(self, *names: str) -> list[Event]:
        """Return the latest recent event with one of these names, if there is one."""
        return [event for event in self.lately if event.name in names][-1:]

    def outages(self) -> dict[tuple[int, int], Event]:
        """Return the latest ``link_down`` event of each link, by peer and link number."""
        return {(event.fields["node"], event.fields["link"]): event for event in self.run if event.name == "link_down"}

    def finding(
        self,
        name: str,
        severity: Severity,
        summary: str,
        step: str,
        events: Sequence[Event] = (),
        nodes: tuple[int, ...] = (),
        links: Links = (),
    ) -> Finding:
        """Create a finding with this node as its observer."""
        evidence = tuple((self.view.node, event) for event in events[-3:])
        summary = summary if self.local or summary.startswith(f"{self.name} ") else f"On {self.name}: {summary}"
        keys = tuple((node.id, link.number) for node, link in links)
        return Finding(name, severity, summary, step, nodes, keys, evidence, observer=self.view.node)


def since_start(events: Sequence[Event]) -> Sequence[Event]:
    """Return the events of the daemon's latest run."""
    return events[next((place for place in reversed(range(len(events))) if events[place].kind == "start"), 0) :]
