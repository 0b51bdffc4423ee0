"""The ground truth for each fault, derived from its effects and docs/reference/findings.md, never from a diagnosis."""

from __future__ import annotations

from enum import Enum, StrEnum, auto
from typing import Final, NamedTuple

from devtools.campaigns.plan import Kind


class Mistake(StrEnum):
    """Faults that the comparison's generator does not draw: mostly mistakes in one node's configuration."""

    WRONG_KEY = "restarted with another key"
    MISSING_KEY = "started without a key file"
    CIPHER = "restarted with another cipher"
    HASH = "restarted with another hash"
    PORT = "restarted with other ports"
    TRANSPORT = "restarted with another transport"
    CLUSTER_NAME = "restarted with another cluster name"
    NODE_LIST = "restarted with a further node in its list"
    CONFIG_VERSION = "restarted with an older config_version"
    TOKEN = "restarted with another token timeout"
    TYPO = "typo in the file"
    NOT_RELOADED = "file edited but not reloaded"
    KEY_REPLACED = "key file replaced under the running daemon"
    CLOSED_PORTS = "the ring's ports closed for incoming packets"
    ADDRESS_LOST = "addresses removed"
    SMALL_MTU = "path MTU below the interface's"
    POWER_OFF = "powered off"
    CRASH_LOOP = "crashed and restarted twice"
    DEVICE_STOPPED = "corosync-qdevice stopped"
    ARBITER_STOPPED = "corosync-qnetd stopped"


class Situation(StrEnum):
    """Sequences of faults, faults of all nodes, and normal transitions. Each is the only cause of its incident."""

    FENCED = "cut off, then reset"
    SWITCH_OUTAGE = "the only switch stops forwarding"
    FIREWALL_ROLLOUT = "the ring's ports closed on every node"
    POWER_OUTAGE = "all hosts lose power"
    STARTING = "observed while it starts"


class Trace(Enum):
    """Where an active fault is observable. That determines which views must not report the cluster as healthy."""

    MEMBERSHIP = auto()
    """It keeps a node out of the ring, so every view on every node can see it."""
    LINKS = auto()
    """Visible in the state of the links or the device, to every view on an affected node."""
    FILES = auto()
    """Visible in one node's files, to the views on that node that read them."""
    PROBES = auto()
    """Visible only to an active probe: ``doctor`` on that node."""
    COMPARISON = auto()
    """Visible only by comparing nodes: ``explain --ssh``, which also sees all of the above."""
    NONE = auto()
    """Not reliably visible, or no longer a fault by the manual's definition."""


class Nature(NamedTuple):
    """``names`` are the ids that name the cause; ``implies`` those that are also true. A candidate must match ``candidate``."""

    trace: Trace
    names: str
    candidate: str
    implies: str = ""
    restless: bool = False
    """The ring may keep re-forming or stall, and other nodes may drop out meanwhile."""


_PATH: Final = "network|path|firewall|filter|cannot reach"
_UNSTABLE: Final = "ring-stalled ring-unstable node-flapping packet-loss"
_FILTERED: Final = Nature(Trace.MEMBERSHIP, "firewall network-failed", _PATH)
_UNREADABLE: Final = Nature(Trace.MEMBERSHIP, "key-mismatch", "key|cipher", "config-differs")
_DIFFERS: Final = Nature(Trace.COMPARISON, "config-differs", "configuration|file")
NATURES: Final[dict[Kind | Mistake | Situation, Nature]] = {
    Kind.KILL_NODE: Nature(Trace.MEMBERSHIP, "daemon-crashed daemon-down", "crash|daemon is (still )?down|not running"),
    Kind.RESTART_NODE: Nature(Trace.MEMBERSHIP, "daemon-stopped daemon-down", "daemon is (still )?down|not running|was stopped"),
    Kind.PAUSE_NODE: Nature(Trace.MEMBERSHIP, "daemon-hung node-paused", "hung|pause"),
    Kind.UNPLUG: Nature(Trace.MEMBERSHIP, "no-carrier network-failed", "network|cable"),
    Kind.SPLIT: _FILTERED,
    Kind.CUT_INBOUND: _FILTERED,
    Kind.REJECT_ALL: _FILTERED,
    Kind.ONE_WAY: Nature(Trace.LINKS, "broken-pair firewall network-failed", _PATH, f"link-down link-blocked {_UNSTABLE}", True),
    Kind.CUT_LINK: Nature(Trace.LINKS, "link-down link-blocked", "link"),
    Kind.LOSSY_NODE: Nature(Trace.NONE, "packet-loss", f"loss|re-forming|{_PATH}", f"network-failed link-down {_UNSTABLE}", True),
    Kind.LOSS: Nature(Trace.NONE, "packet-loss", "loss"),
    Kind.KILL_ENGINE: Nature(Trace.NONE, "engine-restarting", "engine"),
    Kind.RELOAD: Nature(Trace.NONE, "", "reload"),
    Mistake.WRONG_KEY: _UNREADABLE,
    Mistake.CIPHER: _UNREADABLE,
    Mistake.HASH: _UNREADABLE,
    Mistake.MISSING_KEY: Nature(
        Trace.MEMBERSHIP, "config-invalid daemon-failed", "daemon is (still )?down|not running", "daemon-stopped daemon-down"
    ),
    Mistake.PORT: Nature(Trace.MEMBERSHIP, "settings-mismatch config-differs", "port"),
    Mistake.TRANSPORT: Nature(Trace.MEMBERSHIP, "settings-mismatch config-differs", "transport|key|setting", "key-mismatch"),
    Mistake.NODE_LIST: Nature(Trace.COMPARISON, "nodelist-mismatch config-differs", "node list", "expected-votes-high"),
    Mistake.CONFIG_VERSION: Nature(
        Trace.MEMBERSHIP, "config-version", "daemon is (still )?down|not running", "config-differs daemon-down daemon-failed"
    ),
    Mistake.CLUSTER_NAME: _DIFFERS,
    Mistake.TOKEN: _DIFFERS,
    Mistake.TYPO: Nature(Trace.FILES, "config-invalid", "file"),
    Mistake.NOT_RELOADED: Nature(Trace.FILES, "config-not-in-force config-differs", "file"),
    Mistake.KEY_REPLACED: Nature(Trace.FILES, "key-not-in-force config-differs", "key"),
    Mistake.CLOSED_PORTS: Nature(Trace.MEMBERSHIP, "firewall", "firewall"),
    Mistake.ADDRESS_LOST: Nature(Trace.MEMBERSHIP, "address-missing", "network|address", "network-failed"),
    Mistake.SMALL_MTU: Nature(Trace.PROBES, "path-mtu", "MTU", "ring-stalled"),
    Mistake.POWER_OFF: Nature(Trace.MEMBERSHIP, "host-failed", "host is off|host has failed|power"),
    Mistake.CRASH_LOOP: Nature(Trace.COMPARISON, "crash-loop node-flapping node-unstable", "crash"),
    Mistake.DEVICE_STOPPED: Nature(Trace.LINKS, "device-not-voting", "qdevice"),
    Mistake.ARBITER_STOPPED: Nature(Trace.LINKS, "device-not-voting", "qnetd"),
    Situation.FENCED: Nature(
        Trace.MEMBERSHIP, "network-failed", f"{_PATH}|daemon is (still )?down|not running|reset", "host-failed daemon-down"
    ),
    Situation.SWITCH_OUTAGE: Nature(Trace.MEMBERSHIP, "network-failed", "network"),
    Situation.FIREWALL_ROLLOUT: Nature(Trace.MEMBERSHIP, "firewall", "firewall"),
    Situation.POWER_OUTAGE: Nature(Trace.NONE, "host-failed", "power|reset"),
    # The views take turns, so one may still see the stopped daemon, or a second link that is not up yet.
    Situation.STARTING: Nature(
        Trace.NONE, "node-joining", "joining|starting|coming up|daemon is (still )?down|not running", "link-down", True
    ),
}
CUTS_NETWORK: Final = frozenset(
    {Kind.UNPLUG, Kind.SPLIT, Kind.ONE_WAY, Kind.CUT_INBOUND, Mistake.ADDRESS_LOST, Situation.SWITCH_OUTAGE}
)
"""These stop ssh too, unless there is a management network."""
ENDS_DAEMON: Final = frozenset(
    {Kind.KILL_NODE, Kind.RESTART_NODE, Mistake.MISSING_KEY, Mistake.CONFIG_VERSION, Mistake.POWER_OFF, Situation.FENCED}
)


class Cause(NamedTuple):
    """A fault of a scenario. ``nodes`` are its targets, one side of a split, or the two ends of a one-way cut."""

    kind: Kind | Mistake | Situation
    nodes: tuple[int, ...]
    link: int | None = None
    healed: bool = False

    @property
    def nature(self) -> Nature:
        return NATURES[self.kind]

    @property
    def trace(self) -> Trace:
        return Trace.NONE if self.healed else self.nature.trace

    def lies_between(self, one: int, other: int) -> bool:
        """Return whether the fault affects communication between these two nodes."""
        if self.kind is Kind.SPLIT:
            return (one in self.nodes) != (other in self.nodes)
        return one in self.nodes or other in self.nodes

    def __str__(self) -> str:
        link = "" if self.link is None else f" on link {self.link}"
        return f"{self.kind}{link} at {', '.join(map(str, self.nodes))}{' (healed)' * self.healed}"
