"""The state of the cluster: nodes, votes, groups and the map."""

from __future__ import annotations

from typing import Literal, TypedDict

Scalar = int | float | str


class Versioned(TypedDict):
    """The field that every top-level object has."""

    schema: int
    """The version of this format: 1."""


class LinkEntry(TypedDict):
    """One link to a node."""

    number: int
    """The link number."""
    address: str
    """That node's address on the link, as configured."""
    connected: bool
    """Whether the link is up. Without knet, whether the node is a member."""
    latency_seconds: float | None
    """knet's average; null while the link is down, and without knet."""
    mtu: int | None
    """Bytes of payload in a packet, as knet has discovered it."""
    down_count: int | None
    """How often knet has found the link down, including once at the start."""
    packets_received: int | None
    """The number of packets received; given only while the link is down. If it rises, the link has failed in one direction."""
    handshake: Literal["silent", "heard", "unanswered", "answered", "new", "established"] | None
    """The [state of the link](statistics.md#the-daemon) if it is down or the node is not a member; null if unknown."""
    pings_sent: int | None
    """The heartbeats sent; given only while the link is down."""
    pongs_received: int | None
    """The replies to them."""
    loss: float | None
    """The share of heartbeats that are [being lost](findings.md#packet-loss); null while the link is down, and on Corosync."""
    last_loss_seconds: int | None
    """The time since the link last lost one while its loss was being reported; null if it never was."""


class Quarantine(TypedDict):
    """The record of a node that has disrupted the ring. Times are in seconds."""

    state: Literal["held", "watched"]
    """`held` if the node is kept out of the ring, or `watched` if it is admitted but had a recent fault."""
    cause: str
    """The latest [fault](../internals/quarantine.md#faults), such as `departed`."""
    peer: int
    """The id of the peer that the node cannot reach, or 0."""
    faults: int
    """The number of recent faults."""
    hold: int
    """How long the node must pass the health check before it is readmitted."""
    healthy: int
    """How long the node has been passing the health check."""
    left: int
    """The time until readmission if the node keeps passing the health check, or until the next readmission attempt."""
    passing: bool
    """Whether the node currently passes the health check."""


class NodeEntry(TypedDict):
    """A configured node or a member."""

    id: int
    """The node id."""
    name: str
    """The node's name, or its first address if it has no name."""
    member: bool
    """Whether the node is a member of the queried node's ring."""
    votes: int | None
    """The node's votes; null if votequorum is not in use or has never seen the node."""
    links: list[LinkEntry]
    """The links to the node."""
    configured_votes: int
    """The node's `quorum_votes` in the nodelist."""
    config_version: int | None
    """The version that the node announced when it was last a member; null if it has never been a member."""
    quarantine: Quarantine | None
    """The node's quarantine record; null if it has had no recent fault."""
    device: Literal["voting", "not voting", "not registered"] | None
    """The state of the quorum device on a member; null without a device."""


class Votes(TypedDict):
    """votequorum's count."""

    total: int
    """The votes in this partition."""
    needed: int
    """The votes needed for quorum."""
    expected: int
    """The expected votes."""
    device: str | None
    """The name of the registered quorum device."""
    device_votes: int
    """The votes that the device currently contributes to `total`."""
    features: list[str]
    """The options in force that change the count, such as `two_node`."""
    configured_device_votes: int
    """The votes of the configured device, which count towards `expected` even while it does not vote."""
    tracked: int
    """The expected votes that `expected_votes_tracking` keeps as a minimum; 0 without it."""


class Ring(TypedDict):
    """A ring id."""

    representative: int
    """The lowest node id among the members."""
    sequence: int
    """The ring sequence number."""


class Interface(TypedDict):
    """The local interface for one link."""

    link: int
    """The link number."""
    address: str
    """This node's address on the link."""
    name: str
    """The interface name; empty if no interface that is up has the address."""
    carrier: bool
    """Whether the interface has a carrier."""
    mtu: int
    """The interface's MTU; 0 without an interface."""


class Snapshot(Versioned):
    """The cluster as one node sees it."""

    cluster: str
    """The cluster name."""
    node: int
    """The id of the node that was asked."""
    quorate: bool
    """Whether the node's partition has quorum."""
    ring: Ring
    """The current ring."""
    votes: Votes | None
    """The vote count; null if votequorum is not in use."""
    nodes: list[NodeEntry]
    """All configured nodes and members, by id."""
    token_timeout_seconds: float
    """The token timeout in force."""
    frames_sent: int | None
    """Frames that this node has multicast since it started."""
    frames_resent: int | None
    """Frames that this node has retransmitted."""
    disabled_engines: list[str]
    """Engines that were disabled after a failure."""
    stalled: bool | None
    """Whether a test message was not delivered in time; null if none was sent."""
    cpg_refused: bool
    """Whether cpg refused the connection for the test message."""
    fixed_mtu: bool
    """Whether `totem.knet_mtu` replaces path MTU discovery."""
    corosyncd: bool
    """False if the daemon is Corosync."""
    interfaces: list[Interface]
    """The local interfaces, except loopback."""
    device_host: str | None
    """The server of the quorum device; null without a device."""
    version: str | None
    """The version of the running corosyncd; null for Corosync."""
    config_file: str
    """The file that the daemon was told to read; empty if it uses the default, or does not report it."""
    problems: list[str]
    """Short descriptions of the symptoms. The findings give the causes."""


class QuarantinedNode(Quarantine):
    """A node and its quarantine record."""

    id: int
    """The node id."""
    name: str
    """The node's name."""


class Quarantines(Versioned):
    """The quarantine records of the local daemon."""

    nodes: list[QuarantinedNode]
    """The nodes that are held or have had a recent fault."""


class GroupMember(TypedDict):
    """A process in a group."""

    node: str
    """The name of the node that the process runs on."""
    pid: int
    """The process id on that node."""
    program: str | None
    """The process name; null for a process on another node."""


class Group(TypedDict):
    """A process group."""

    name: str
    """The group's name. Backslashes, control characters and bytes that are not UTF-8 are escaped."""
    members: list[GroupMember]
    """The group's members on all nodes."""


class Groups(Versioned):
    """The process groups."""

    groups: list[Group]
    """The groups, sorted by name."""


class MapChange(TypedDict):
    """One change of the map."""

    event: Literal["add", "modify", "delete"]
    """What happened to the key."""
    key: str
    """The key."""
    value: Scalar | None
    """The new value, or the last value if the key was deleted."""
