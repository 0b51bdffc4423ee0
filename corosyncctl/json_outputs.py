"""The shape of every ``--json`` output. It generates the manual's reference, and tests check real output against it."""

from __future__ import annotations

from typing import Final, Literal, NotRequired, TypedDict

Scalar = int | float | str


class Versioned(TypedDict):
    """The field that every top-level object has."""

    schema: int
    """The version of this format: 1."""


# The cluster


class Link(TypedDict):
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
    """Given only while the link is down. If it rises, the link has failed in one direction."""


class Quarantine(TypedDict):
    """The record of a node that has disrupted the ring. Times are in seconds."""

    state: Literal["held", "watched"]
    """Kept out of the ring, or admitted after a recent fault."""
    cause: str
    """The latest [fault](../internals/quarantine.md#faults), such as `departed`."""
    peer: int
    """The node that it cannot reach; otherwise 0."""
    faults: int
    """The number of recent faults."""
    hold: int
    """How long it must pass the health check."""
    healthy: int
    """How long it has passed."""
    left: int
    """The time until readmission if it keeps passing, or until the next trial."""
    passing: bool
    """Whether it passes the health check now."""


class Node(TypedDict):
    """A configured node or a member."""

    id: int
    """The node id."""
    name: str
    """Its name, or else its first address."""
    member: bool
    """Whether it is in this node's ring."""
    votes: int | None
    """Its votes; null if votequorum is not in use or has never seen the node."""
    links: list[Link]
    """The links to it."""
    configured_votes: int
    """Its `quorum_votes` in the nodelist."""
    config_version: int | None
    """As of its last membership; null if it has not been a member."""
    quarantine: Quarantine | None
    """Null without a recent fault."""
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
    """What the device adds to `total` now."""
    features: list[str]
    """The options in force that change the count, such as `two_node`."""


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
    """Empty if no interface that is up has the address."""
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
    """Whether its partition has quorum."""
    ring: Ring
    """The current ring."""
    votes: Votes | None
    """Null if votequorum is not in use."""
    nodes: list[Node]
    """All configured nodes and members, by id."""
    token_timeout_seconds: float
    """The token timeout in force."""
    frames_sent: int | None
    """Frames that this node has multicast since it started."""
    frames_resent: int | None
    """Frames that it has retransmitted."""
    disabled_engines: list[str]
    """Engines that were disabled after repeated failures."""
    stalled: bool | None
    """Whether a test message was not delivered in time; null if none was sent."""
    cpg_refused: bool
    """Whether cpg refused the connection for that message."""
    fixed_mtu: bool
    """Whether `totem.knet_mtu` replaces path MTU discovery."""
    corosyncd: bool
    """False if the daemon is Corosync."""
    interfaces: list[Interface]
    """The local interfaces, except loopback."""
    device_host: str | None
    """The server of the quorum device; null without a device."""
    problems: list[str]
    """Symptoms, as phrases. Findings have the causes."""


# The diagnosis


class LinkId(TypedDict):
    """A link from the observer to a peer."""

    node: int
    """The peer's id."""
    link: int
    """The link number."""


class Evidence(TypedDict):
    """A log message that supports a finding."""

    node: int
    """The id of the node that logged it."""
    time: str
    """In ISO 8601 format."""
    text: str
    """The message."""


class Finding(TypedDict):
    """One thing that is wrong."""

    id: str
    """One of the ids in [Findings](findings.md)."""
    severity: Literal["warn", "fail", "critical"]
    """How bad it is."""
    summary: str
    """A sentence for people."""
    next_step: str
    """What to do about it."""
    observer: int
    """The id of the node that sees it."""
    nodes: list[int]
    """The ids of the nodes concerned."""
    links: list[LinkId]
    """The links concerned."""
    evidence: list[Evidence]
    """The log messages that it rests on."""
    certain: bool
    """Whether the cause is directly observed."""
    candidates: list[str]
    """The possible causes; empty if it is certain."""
    command: str
    """The command that tells the candidates apart."""


class Fault(TypedDict):
    """A finding that is not about a missing node, in an older and shorter form."""

    node: int
    """The id of the node that sees it."""
    kind: str
    """Its class, such as `link down` or `path MTU`."""
    cause: str
    """The finding's summary."""
    next_step: str
    """What to do about it."""
    links: list[LinkId]
    """The links concerned."""


class Diagnosed(Versioned):
    """The findings of a command."""

    diagnosis: list[Finding]
    """The findings, innermost first."""


class View(TypedDict):
    """One node's own account, fetched over ssh."""

    id: int
    """The node id."""
    name: str
    """Its name."""
    version: str | None
    """Its software version; null if it was not reached."""
    daemon: str | None
    """The state of its daemon, such as `stopped` or `hung`; null if it was not reached."""
    snapshot: Snapshot | None
    """Null unless its daemon responded."""
    configuration: str
    """How its files compare with the other nodes': `same`, `differs`, `invalid` and so on."""
    problems: list[str]
    """Its symptoms, as phrases."""


class StatusWithoutDaemon(Diagnosed):
    """The status if the local daemon does not respond."""

    faults: list[Fault]
    """Some of the findings, in an older form."""
    views: NotRequired[list[View]]
    """With `--ssh`: every node's own account."""
    error: NotRequired[str]
    """Without `--ssh`: why there is no snapshot."""


class Status(Snapshot, Diagnosed):
    """The status. With `--watch` there is one line for each change."""

    faults: list[Fault]
    """Some of the findings, in an older form."""
    views: NotRequired[list[View]]
    """With `--ssh`: every node's own account."""


class Check(TypedDict):
    """The result of one check."""

    rule: str
    """The name of the check."""
    severity: Literal["skip", "pass", "warn", "fail"]
    """`skip` if it could not be checked."""
    result: Literal["unknown", "pass", "warn", "fail"]
    """The severity as it is displayed."""
    measured: str
    """What was found."""
    limit: str
    """What the check demands."""
    next_step: str
    """What to do about a warning or failure."""
    suggestion: str
    """An optional improvement."""
    source: str
    """Where the limit comes from."""


class Doctor(Diagnosed):
    """The checks of this node."""

    findings: list[Check]
    """Every check, including those that pass."""


class Event(TypedDict):
    """One log message. It also has the [fields of its event](../howto/monitoring.md#filtering-the-json-log)."""

    time: str
    """In ISO 8601 format."""
    kind: str
    """The class under which it is listed, such as `ring` or `link down`, or else its subsystem."""
    ring: str | None
    """The ring id, for a new membership."""
    text: str
    """The message."""
    subsystem: str
    """The logging subsystem."""
    level: str
    """The log level; `unknown` if the log omits it."""
    boot: str
    """The host's boot id; empty if the log omits it."""
    event: str | None
    """The event name; null for an unrecognised message."""
    host: NotRequired[str]
    """Given if events of several hosts are listed."""


class Explanation(TypedDict):
    """Why a node is missing, or why it last left."""

    node: int
    """The node id."""
    name: str
    """Its name."""
    cause: str
    """Such as `stopped`, `daemon failed`, `network` or `unknown`."""
    confidence: Literal["certain", "likely", "unknown"]
    """How far the cause can be relied on."""
    left: str | None
    """When it left, in ISO 8601 format."""
    back: str | None
    """When it rejoined; null if it has not."""
    culprits: list[int]
    """The ids of the nodes at fault, where the cause names any."""
    detail: str
    """A particular of the cause, such as an exit status."""
    evidence: list[Event]
    """The messages that it rests on. Their `node` is the one that logged them, unless the event has a field of that name."""


class Explain(Diagnosed):
    """The answer to a question about a node, quorum or the links."""

    quorate: bool | None
    """Whether this partition has quorum; null if the daemon does not respond."""
    records: list[int]
    """The ids of the nodes whose logs were read."""
    links_down: list[str]
    """A sentence for each direction of a link between members that is down."""
    explanations: list[Explanation]
    """One for each node concerned."""
    faults: list[Fault]
    """Some of the findings, in an older form."""


class Prediction(TypedDict):
    """The votes without some members."""

    without: list[str]
    """The names of those members; empty for the present state."""
    votes: int
    """The remaining votes."""
    needed: int
    """The votes needed for quorum."""
    quorate: bool
    """Whether the rest has quorum."""
    survives_next_loss: bool
    """Whether it would keep quorum after losing any one more member."""


class Quorum(Diagnosed):
    """The votes now, and with `--without` also the prediction."""

    cases: list[Prediction]
    """The present state first."""


class QuarantinedNode(Quarantine):
    """A node and its record."""

    id: int
    """The node id."""
    name: str
    """Its name."""


class Quarantines(Versioned):
    """The quarantine records of the local daemon."""

    nodes: list[QuarantinedNode]
    """The nodes that are held or have had a recent fault."""


# Groups and the map


class GroupMember(TypedDict):
    """A process in a group."""

    node: str
    """The name of its node."""
    pid: int
    """Its process id on that node."""
    program: str | None
    """Its process name; null on other nodes."""


class Group(TypedDict):
    """A process group."""

    name: str
    """Its name, with unprintable bytes escaped."""
    members: list[GroupMember]
    """Its members on all nodes."""


class Groups(Versioned):
    """The process groups."""

    groups: list[Group]
    """By name."""


class KeyChange(TypedDict):
    """One change of the map."""

    event: Literal["add", "modify", "delete"]
    """What happened to the key."""
    key: str
    """The key."""
    value: Scalar | None
    """The new value, or the old one of a deleted key."""


# Configuration


class ReloadedNode(TypedDict):
    """One node's result of a reload."""

    id: int
    """The node id."""
    name: str
    """Its name."""
    status: Literal["applied", "refused", "reading", "unknown", "absent"]
    """`reading` if it has not finished, and `unknown` if it reports no result."""
    detail: str
    """Why it refused, or another remark."""


class Reload(Versioned):
    """The result of a reload."""

    nodes: list[ReloadedNode]
    """Every node of the resulting nodelist."""


class Change(TypedDict):
    """A setting or a consequence that a reload would change."""

    name: str
    """The key, or the name of the consequence."""
    before: str
    """The present value; empty if there is none."""
    after: str
    """The value after the reload; empty if there is none."""


class DryRun(Versioned):
    """What a reload would do on this node."""

    refused: list[str]
    """Why the daemon would refuse the file; empty if it would not."""
    at_once: list[Change]
    """Changes that take effect immediately."""
    after_restart: list[Change]
    """Changes that need a restart of every node."""
    consequences: list[Change]
    """Derived values that change, such as the failure detection time."""
    warnings: list[str]
    """Changes that have no effect or endanger the membership."""


class Problem(TypedDict):
    """An error or warning in a configuration file."""

    file: str
    """The file's path."""
    line: int
    """Counted from 1; 0 if it concerns the whole file."""
    column: int
    """Counted from 1; 0 if it is not known."""
    key: str
    """The setting concerned."""
    found: str
    """The value in the file."""
    allowed: str
    """What is allowed."""
    message: str
    """What is wrong, and what to do."""
    status: int
    """The daemon's exit status for this error; 0 for a warning."""


class ConfigCheck(Versioned):
    """The problems of a configuration file."""

    file: str
    """The file that was checked."""
    errors: list[Problem]
    """What keeps the daemon from starting."""
    warnings: list[Problem]
    """What it would log at the start."""


class Setting(TypedDict):
    """One effective setting."""

    value: str
    """The value that the daemon would use."""
    written: str | None
    """The value in the file; null for a default."""


class ConfigShow(Versioned):
    """The effective settings of a configuration file."""

    file: str
    """The file that was read."""
    settings: dict[str, Setting]
    """By key."""


class ConfigDiff(Versioned):
    """The settings in which configuration files differ."""

    files: list[str]
    """The files that were compared."""
    differences: dict[str, list[str | None]]
    """For each key, its value in each file; null where it is absent. Secrets appear as `differs`."""


OUTPUTS: Final[dict[str, object]] = {
    "status": Status | StatusWithoutDaemon,
    "doctor": Doctor,
    "explain": Explain,
    "events": Event,
    "quorum": Quorum,
    "quarantine": Quarantines,
    "groups": Groups,
    "map list": dict[str, Scalar],
    "map get": Scalar,
    "map watch": KeyChange,
    "reload": Reload,
    "reload --dry-run": DryRun,
    "config check": ConfigCheck,
    "config show": ConfigShow,
    "config diff": ConfigDiff,
}
"""What each line of a command's output is."""
