"""Recovers event names and fields from plain text: upstream's logs, text logs of corosyncd, and older flight records.

Source of upstream's texts: docs/protocol/configuration.md §18.4. A pattern keeps every wording that was ever released.
"""

from __future__ import annotations

import re
from functools import lru_cache
from typing import Any, Final

from corosyncctl.logs.lazy_pattern import LazyPattern
from corosyncd.log.event import Fields

_MS: Final = r"\d+(?:\.\d+)?"
_PATTERNS: Final = (
    ("daemon_starting", r"Corosync Cluster Engine (?:'?[\w.+~-]*'? )?(?:starting up|\(.*started and ready)"),
    ("daemon_exiting", r"Corosync Cluster Engine exiting(?: with status (?P<status>-?\d+))?"),
    ("shutdown_signal", r"Node was shut down by a signal"),
    ("node_shut_down", r"Node (?P<node>\d+) was shut down by"),
    ("kill_requested", r"Node (?P<by>\d+) (?:is killing|ends) the daemon of node (?P<node>\d+): (?P<reason>.*)"),
    ("node_killed", r"Killed by node (?P<by>\d+)?(?: ?: )?(?P<reason>.*)"),
    (
        "membership_formed",
        r"A new membership \((?P<ring>[^)]+)\) was formed\."
        r"(?: Members)?(?: joined:(?P<joined>(?: \d+)+))?(?: left:(?P<left>(?: \d+)+))?",
    ),
    ("leave_not_received", r"Failed to receive the leave message\. failed: (?P<nodes>[\d ]+)"),
    ("peer_exited", r"A processor failed, forming new configuration: the host of node (?P<node>\d+) .* is closed"),
    ("peer_exited", r"A processor failed, forming new configuration: node (?P<node>\d+) reports that its daemon has exited"),
    ("token_lost", r"A processor failed, forming new configuration(?:: token timed out \((?P<token_ms>\d+)ms\))?"),
    ("token_late", r"Token has not been received in (?P<silence_ms>\d+) ms"),
    (
        "process_paused",
        rf"(?:(?:Process pause detected|Corosync main process was not scheduled).* for|Scheduling pause of) "
        rf"(?P<pause_ms>{_MS}) ms"
        rf"(?:.*(?:token timeout \(|threshold is )(?P<token_ms>{_MS}) ms)?",
    ),
    ("quorum_lost", r"This node is within the non-primary component"),
    ("quorum_gained", r"This node is within the primary component"),
    ("link_down", r"link: host: (?P<node>\d+) link: (?P<link>\d+) is down"),
    ("link_down", r"link (?P<link>\d+) to node (?P<node>\d+) .*is down"),
    ("link_up", r"(?:rx|link): host: (?P<node>\d+) link: (?P<link>\d+) is up"),
    ("link_up", r"link (?P<link>\d+) to node (?P<node>\d+) .*is up"),
    ("link_lossy", r"link (?P<link>\d+) to node (?P<node>\d+) .*is losing packets"),
    ("link_clean", r"link (?P<link>\d+) to node (?P<node>\d+) .*no longer loses packets"),
    ("frames_retransmitted", r"\d+ frames (?:from|of) node (?P<node>\d+) .*reached node"),
    ("peer_node_list_differs", r"Node (?P<node>\d+) proposes a ring with"),
    ("reload_requested", r"Config reload requested by"),
    ("config_reloaded", r"Configuration was reloaded"),
    ("pair_unreachable", r"Nodes (?P<node>\d+) and (?P<peer>\d+) (?:cannot|do not) reach each other"),
    ("crypto_mismatch", r"packets from node (?P<node>\d+)\b.* cannot be read: it (?:has (?:a different|another) key|encrypts)"),
    ("sender_mismatch", r"packets from (?P<address>\S+) (?:claim to be from|name) node (?P<node>\d+), which the node list"),
    ("local_node_list_differs", r"Node (?P<node>\d+) \(this (?:node|one)\) has (?:a different|another) node list"),
    ("resource_failed", r"resource (?P<resource>\S+) has failed; recovery: (?P<recovery>\w*)"),
    ("watchdog_keepalive_skipped", r"The executive took .*(?:skipping the watchdog keepalive|no sign of life for the watchdog)"),
)
PATTERNS: Final = tuple((name, LazyPattern(pattern)) for name, pattern in _PATTERNS)
"""The patterns, matched against the start of a text. The first match wins, and its groups become the event's fields."""
_VERSION_MISMATCH: Final = "Received config version ("
_LONGEST_CACHED: Final = 200
_GROUP: Final = re.compile(r"\(\?P<(\w+)>")
_ANY: Final = LazyPattern("|".join(_GROUP.sub("(?:", pattern) for _, pattern in _PATTERNS))
_REQUIRED: Final = {name: tuple(_GROUP.findall(pattern)) for name, pattern in _PATTERNS}


def _convert(field: str, value: Any) -> object:
    if field in ("ring", "reason", "address", "resource", "recovery"):
        return str(value)
    if field in ("joined", "left", "nodes"):
        return [int(node) for node in (value.split() if isinstance(value, str) else value or ())]
    number = float(value or 0)  # 0 if the text omits it
    if not abs(number) < 2**40:
        raise ValueError(f"out of range: {number}")
    return int(number) if number.is_integer() else number


def validated(name: str, fields: Fields) -> dict[str, Any] | None:
    """Return the fields with the types that the diagnosis expects, or None if one is missing or malformed."""
    try:
        return {**fields, **{key: _convert(key, fields[key]) for key in _REQUIRED.get(name, ())}}
    except (KeyError, TypeError, ValueError, OverflowError):
        return None


def is_known(text: str) -> bool:
    """Return whether a message begins like one of the known messages. This is much faster than ``recognise``."""
    return text.startswith(_VERSION_MISMATCH) or _ANY.match(text) is not None


def recognise(text: str) -> tuple[str, dict[str, Any]] | None:
    """Return the event name and the fields of a known text."""
    if not is_known(text):
        return None
    found = _recognised(text) if len(text) < _LONGEST_CACHED else _recognised.__wrapped__(text)
    return found and (found[0], dict(found[1]))


@lru_cache(1024)  # A large log repeats a few texts, such as those of a flapping link.
def _recognised(text: str) -> tuple[str, dict[str, Any]] | None:
    if text.startswith(_VERSION_MISMATCH):  # This event's template is just "{reason}", so it has no pattern.
        return "config_version_mismatch", {"reason": text}
    for name, pattern in PATTERNS:
        if (match := pattern.match(text)) and (fields := validated(name, match.groupdict())) is not None:
            return name, fields
    return None
