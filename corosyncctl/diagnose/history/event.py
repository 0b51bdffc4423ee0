"""One classified entry of a log or flight record."""

import json
import re
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import Final

from corosyncctl.logs import remarks
from corosyncctl.logs.levels import ROUTINE
from corosyncctl.logs.texts import recognise, validated
from corosyncctl.tool import printable
from corosyncd.log.event import NO_FIELDS, Fields

KINDS: Final = {
    "daemon_starting": "start",
    remarks.BOOTED: "start",
    "daemon_exiting": "stop",
    "membership_formed": "ring",
    "token_lost": "token lost",
    "peer_exited": "token lost",
    "token_late": "token late",
    "process_paused": "pause",
    "quorum_lost": "no quorum",
    "quorum_gained": "quorate",
    "link_down": "link down",
    "link_up": "link up",
    "node_killed": "killed",
    "node_shut_down": "left",
    "kill_requested": "left",
    "node_quarantined": "quarantined",
    "local_node_quarantined": "quarantined",
    "node_readmitted": "readmitted",
    "local_node_readmitted": "readmitted",
    "reload_requested": "reload",
    "config_reloaded": "reload",
}
"""The kind under which an event is listed. Any other event is listed under its subsystem."""
_MEMBERS: Final = re.compile(r"\s*(?:Sync m|M)embers\[(\d{1,5})\]:((?: \d{1,10})+)\s*")
_LEFT: Final = re.compile(r"\s*Sync left\[(\d{1,5})\]:((?: \d{1,10})+)\s*")
_IMPLIED: Final = re.compile(
    r"^(?:Corosync Cluster Engine exiting|A new membership \S+ was formed\.|A processor failed, forming new configuration\.?"
    r"|Token has not been received in|Killed by node|Node(?! \d+ (?:\(this node\) )?is (?:no longer )?quarantined)"
    r"|Config reload requested by|Configuration was reloaded)"
)
"""Message prefixes that only repeat the kind, and are omitted from the display."""


@dataclass(frozen=True, slots=True)
class Event:
    """One log event, with local time."""

    time: datetime
    subsystem: str
    level: str
    kind: str
    text: str
    """The whole text as it was logged."""
    detail: str
    """The text without the prefix that ``kind`` implies."""
    ring: str | None = None
    boot: str = ""
    """The host's boot id. Only the flight record and the journal have it."""
    name: str = ""
    """The event name (``corosyncd.log.catalog``); empty for unrecognised text."""
    fields: Fields = field(default_factory=dict, compare=False)
    host: str = ""
    """Set only when events of several hosts are listed together."""
    up: float | None = field(default=None, compare=False)
    """Seconds since the boot, which a step of the clock does not affect."""
    pid: int = field(default=0, compare=False)
    file: str = field(default="", compare=False)
    number: int = field(default=0, compare=False)
    """The line number in ``file``, if the user named the log."""
    shift: timedelta = field(default=timedelta(), compare=False)
    """What was added to the logged time, to correct the host's clock or time zone."""

    @property
    def is_remark(self) -> bool:
        """Whether another program logged the event. ``subsystem`` is then its name."""
        return self.name in remarks.NAMES

    @property
    def is_about_fencing_of_peer(self) -> bool:
        """Whether the event is a step of fencing, with a ``target`` field."""
        return self.name in remarks.NAMES and self.name != "peer_state" and "target" in self.fields

    @property
    def is_long_pause(self) -> bool:
        """Whether the event is a pause that exceeded the token timeout, so that the other nodes began to form a new ring."""
        return self.name == "process_paused" and bool(0 < self.fields["token_ms"] < self.fields["pause_ms"])

    def is_notable(self) -> bool:
        """Return whether the event has a known kind, or is a warning or worse."""
        return self.name in KINDS or self.level not in ROUTINE

    def line(self) -> str:
        """Return the human-readable form."""
        kind = f"{self.kind} {self.ring}" if self.ring else self.kind
        head = f"{self.time:%m-%d %H:%M:%S}.{self.time.microsecond // 100_000}{self.host and '  '}{self.host}"
        return printable(f"{head}  {kind:12} {self.detail}".rstrip())

    def as_json(self) -> str:
        """Return the event as one line of JSON, which ``parse`` can read back."""
        entry = {"time": self.time.isoformat(), "kind": self.kind, "ring": self.ring, "text": self.text}
        entry |= {"subsystem": self.subsystem, "level": self.level, "boot": self.boot, "event": self.name or None}
        entry |= {name: value for name in ("host", "up", "pid") if (value := getattr(self, name))}
        return json.dumps(entry | {name: value for name, value in self.fields.items() if name not in entry})


def event(
    moment: datetime,
    subsystem: str,
    level: str,
    text: str,
    boot: str = "",
    name: str = "",
    fields: Fields = NO_FIELDS,
    up: float | None = None,
    pid: int = 0,
    *,
    file: str = "",
    number: int = 0,
) -> Event:
    """Classify a log entry by its event name. Only an entry without usable fields is recognised by its text."""
    known = validated(name, fields) if name else None
    if known is None:
        name, known = recognise(text) or ("", {})
    elif name == "engine_fatal":  # This event may wrap upstream's fixed "Killed by node" message, so check its text too.
        name, known = recognise(text) or (name, known)
    kind = KINDS.get(name, subsystem.lower())
    detail = _IMPLIED.sub("", text).strip(" :") if name in KINDS else text
    if name == "process_paused":
        detail = f"{known['pause_ms']} ms"
    ring = known["ring"] if name == "membership_formed" else None
    return Event(moment, subsystem, level, kind, text, detail, ring, boot, name, known, up=up, pid=pid, file=file, number=number)


def members_changed(ring: Event) -> tuple[set[int], set[int]]:
    """Return the nodes that joined and those that left in a membership event."""
    return (set(ring.fields["joined"]), set(ring.fields["left"])) if ring.name == "membership_formed" else (set(), set())


def members_listed(each: Event) -> set[int]:
    """Return the members, if the event lists all of them."""
    return _nodes_listed(_MEMBERS, each)


def departures_listed(each: Event) -> set[int]:
    """Return the nodes that left, if the event is the quorum service's complete list of them."""
    return _nodes_listed(_LEFT, each)


def _nodes_listed(pattern: re.Pattern[str], each: Event) -> set[int]:
    match = None if each.name else pattern.fullmatch(each.text)
    nodes = set(map(int, match[2].split())) if match else set()
    return nodes if match and len(nodes) == int(match[1]) else set()
