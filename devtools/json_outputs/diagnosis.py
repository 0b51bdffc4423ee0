"""Findings, and the outputs that contain them."""

from __future__ import annotations

from typing import Literal, NotRequired, TypedDict

from devtools.json_outputs.cluster import Snapshot, Versioned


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
    """The time of the message, in ISO 8601 format."""
    text: str
    """The message."""


class Step(TypedDict):
    """A command of a remedy."""

    nodes: list[int]
    """The ids of the nodes on each of which to run it, as root."""
    command: str
    """The shell command."""


class Remedy(TypedDict):
    """Commands with a known result."""

    steps: list[Step]
    """The commands, in order."""
    result: Literal["running", "member", "quorate", "device registered", "expected votes"]
    """What then holds, unless another fault prevents it."""
    nodes: list[int]
    """The ids of the nodes on which it holds."""
    condition: str
    """What must be confirmed first; empty if nothing. Ignoring it can cause split brain."""


class Finding(TypedDict):
    """One diagnosed problem."""

    id: str
    """One of the ids in [Findings](findings.md)."""
    severity: Literal["warn", "fail", "critical"]
    """The severity."""
    summary: str
    """A human-readable description."""
    next_step: str
    """The recommended action."""
    observer: int
    """The id of the node that observes the problem."""
    nodes: list[int]
    """The ids of the nodes concerned."""
    links: list[LinkId]
    """The links concerned."""
    evidence: list[Evidence]
    """The log messages that support the finding."""
    certain: bool
    """Whether the cause is directly observed."""
    candidates: list[str]
    """The possible causes; empty if the cause is certain."""
    command: str
    """The command that tells the candidates apart."""
    remedy: Remedy | None
    """The commands of `next_step`; null unless their result is known."""


class Diagnosed(Versioned):
    """The findings of a command."""

    diagnosis: list[Finding]
    """The findings, starting with those closest to the local node."""


class View(TypedDict):
    """One node's own view, fetched over ssh."""

    id: int
    """The node id."""
    name: str
    """The node's name."""
    version: str | None
    """The name and version of the running daemon, or else of the installed one; null if the node was not reached."""
    installed: str | None
    """The daemon that a restart would start; null if that is not known."""
    daemon: str | None
    """The state of the node's daemon, such as `stopped` or `hung`; null if the node was not reached."""
    snapshot: Snapshot | None
    """The node's view of the cluster; null unless its daemon responded."""
    configuration: str
    """How the node's files compare with the other nodes': `same`, `differs`, `invalid` and so on."""
    problems: list[str]
    """Short descriptions of the node's symptoms."""


class Resources(TypedDict):
    """Pacemaker's resources, without its fence devices."""

    running: dict[str, list[str]]
    """The names of the nodes on which each resource runs. A promoted one has a second entry, such as `db (promoted)`."""
    stopped: list[str]
    """The resources that run nowhere, whether or not that is intended. One that may run on an unclean node is in neither list."""
    unclean: list[str]
    """The names of the nodes that Pacemaker has lost and not yet fenced."""
    maintenance: bool
    """Whether the cluster is in maintenance mode."""
    unknown: str | None
    """Why the other fields are empty; null if Pacemaker has replied."""


class Obstacle(TypedDict):
    """A reason why the cluster would not survive the loss of a node."""

    id: str
    """The rule that has found it, such as `quorum`, `no-fence` or `outage`. Later releases may add others."""
    reason: str
    """A human-readable description."""
    remedy: str
    """The recommended action."""
    is_failure: bool
    """Whether it is reported as `failover-at-risk`."""


class NodeLoss(TypedDict):
    """What the [loss of a node](findings.md#readiness-for-a-failover) would do."""

    name: str
    """The node's name."""
    id: int | None
    """The node id; null for a Pacemaker Remote node."""
    verdict: Literal["ready", "not ready", "unknown"]
    """Whether the cluster would survive the loss."""
    obstacles: list[Obstacle]
    """Why it is not ready."""
    stranded: list[str]
    """The resources for which the scheduler would find no node, apart from the tied ones."""
    tied: list[str]
    """The resources that would stop, and are marked with the tag `allow-outage`."""
    moves: dict[str, list[str]]
    """The nodes on which each resource would be started or promoted."""
    unknown: str | None
    """Why a question has no answer; null if all have one."""


class StatusWithoutDaemon(Diagnosed):
    """The status if the local daemon does not respond."""

    views: NotRequired[list[View]]
    """With `--ssh`: every node's own view."""
    resources: NotRequired[Resources]
    """With `--ssh`: the resources, if a quorate node runs Pacemaker."""
    error: NotRequired[str]
    """Without `--ssh`: why there is no snapshot."""


class Status(Snapshot, Diagnosed):
    """The status. With `--watch` there is one line for each change."""

    views: NotRequired[list[View]]
    """With `--ssh`: every node's own view."""
    resources: NotRequired[Resources]
    """The resources; present only if Pacemaker is running."""
    failover: list[NodeLoss]
    """The loss of each member and remote node; empty in a cluster of one node."""


class Check(TypedDict):
    """The result of one check."""

    rule: str
    """The name of the check."""
    severity: Literal["skip", "pass", "warn", "fail"]
    """The severity; `skip` if the check could not run."""
    result: Literal["unknown", "pass", "warn", "fail"]
    """The severity as it is displayed."""
    measured: str
    """What was found."""
    limit: str
    """The thresholds or conditions that the check applies."""
    next_step: str
    """What to do about a warning or failure."""
    suggestion: str
    """An optional improvement."""
    source: str
    """Where the limit comes from."""
    nodes: NotRequired[list[str]]
    """With `--ssh`: the names of the nodes that have this result. Those that pass share the first one's `measured`."""


class Doctor(Diagnosed):
    """The checks of this node or, with `--ssh`, of all nodes."""

    findings: list[Check]
    """Every check, including those that pass."""
    at_boot: dict[str, bool] | None
    """Whether this node starts each service of the cluster at boot; null if the init system did not reply."""
    failover: list[NodeLoss]
    """The verdict on each node, including what the checks have found."""


class Event(TypedDict):
    """One log message. It also has the [fields of its event](../howto/monitoring.md#filtering-the-json-log)."""

    time: str
    """The time of the message, in ISO 8601 format."""
    kind: str
    """The class under which the event is listed, such as `ring` or `link down`, or else its subsystem."""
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
    """The host name; present only if events of several hosts are listed."""
    up: NotRequired[float]
    """Seconds since the host's boot, if the log has them."""
    pid: NotRequired[int]
    """The process that wrote the message, if the log has it."""


class Explanation(TypedDict):
    """Why a node is missing, or why it last left."""

    node: int
    """The node id; negative if log files name a host but do not show its id."""
    name: str
    """The node's name."""
    cause: str
    """The cause, such as `stopped`, `daemon failed`, `network` or `unknown`."""
    confidence: Literal["certain", "likely", "unknown"]
    """How reliable the cause is."""
    left: str | None
    """When the node left, in ISO 8601 format."""
    back: str | None
    """When the node rejoined; null if it has not."""
    then: str | None
    """How the daemon's run ended afterwards, such as `host failed` if the node was then fenced."""
    fenced: str | None
    """When another program reported the node fenced; null if the logs do not show that."""
    culprits: list[int]
    """The ids of the nodes at fault, if the cause identifies any."""
    detail: str
    """Additional information, such as an exit status."""
    evidence: list[Event]
    """The supporting messages. Their `node` is the node that logged them, unless the event has a field of that name."""


class Incident(TypedDict):
    """Departures that happened together, or a fence without a recorded departure."""

    time: str
    """When it happened, in ISO 8601 format. `--until` accepts this value."""
    nodes: list[int]
    """The ids of the nodes concerned."""
    causes: list[str]
    """The cause for each of these nodes."""
    planned: bool
    """Whether all of them were shut down cleanly, and none was fenced."""
    chosen: bool
    """Whether the timeline is about this incident."""
    summary: str
    """A human-readable description."""


class Quotation(Evidence):
    """A line of a timeline."""

    file: str | None
    """The file; null unless it was named on the command line, or is in a folder or archive that was."""
    line: int | None
    """The line number in that file."""


class Explain(Diagnosed):
    """The answer to a question about a node, quorum or the links."""

    quorate: bool | None
    """Whether this partition has quorum; null if the daemon does not respond."""
    records: list[int]
    """The ids of the nodes whose logs were read."""
    links_down: list[str]
    """A sentence for each direction of a link between members that is down."""
    explanations: list[Explanation]
    """An explanation for each node concerned. With `PATH` or `--until`, those of the chosen incident."""
    incidents: list[Incident]
    """The recorded incidents, the earliest first."""
    timeline: list[Quotation]
    """The lines that bear on the chosen incident."""
    files: list[str]
    """The files that were used."""
    notes: list[str]
    """What was skipped, assumed or corrected in reading them."""


class Prediction(TypedDict):
    """The vote count predicted after the loss of some members."""

    without: list[str]
    """The names of the lost members; empty for the present state."""
    votes: int
    """The remaining votes."""
    needed: int
    """The votes needed for quorum."""
    quorate: bool
    """Whether the remaining members have quorum."""
    survives_next_loss: bool
    """Whether the remaining members would keep quorum after losing any one more member."""


class Quorum(Diagnosed):
    """The votes now, and with `--without` also the prediction."""

    cases: list[Prediction]
    """The present state, followed by the prediction if one was requested."""
