"""Which keys clients may not set, adjust or delete; the daemon itself may change every key.

The statistics map is read-only but for the keys that reset counters, and has trackers only of some kinds.
Source: cmap_keys(8), docs/protocol/client-api.md §2.4 and §2.5, docs/protocol/configuration.md §17.1.
"""

from __future__ import annotations

from collections.abc import Container

from coroipc.errors import Status
from corosyncd.icmap.changes import Track

EXPECTED_VOTES_BARRIER = "runtime.votequorum.ev_tracking_barrier"
"""The highest expected votes ever seen. Stored on disk, and therefore not a client's to write, though it is on upstream nodes."""
EXPECTED_VOTES_TRACKING_KEYS = ("quorum.expected_votes_tracking", "quorum.allow_downscale")
"""Either switches the tracking of expected votes on, since a cluster that may shrink must know its former size
(votequorum(5))."""

READ_ONLY_PREFIXES = (
    "internal_configuration.",
    "runtime.services.",
    "runtime.engines.",
    "runtime.config.",
    "runtime.reload.",
    "runtime.totem.",
    "uidgid.config.",
    "system.",
    "nodelist.",
)

READ_ONLY_KEYS = frozenset(
    {
        "config.reload_in_progress",
        "config.totemconfig_reload_in_progress",
        "totem.clear_node_high_bit",
        "totem.cluster_name",
        "totem.crypto_cipher",
        "totem.crypto_hash",
        "totem.crypto_model",
        "totem.ip_dscp",
        "totem.ip_version",
        "totem.key",
        "totem.keyfile",
        "totem.netmtu",
        "totem.nodeid",
        "totem.rrp_mode",
        "totem.secauth",
        "totem.threads",
        "totem.transport",
        "totem.version",
    }
)

# votequorum adds these when it is the quorum provider; without it they are ordinary keys.
VOTEQUORUM_READ_ONLY_KEYS = frozenset(
    {
        "quorum.auto_tie_breaker",
        "quorum.auto_tie_breaker_node",
        "quorum.last_man_standing",
        "quorum.last_man_standing_window",
        "quorum.wait_for_all",
        *EXPECTED_VOTES_TRACKING_KEYS,
        EXPECTED_VOTES_BARRIER,
    }
)

PROTECTION_KEY = "system.protect_settings"
"""``no`` lets every program that may connect change what ``is_setting`` names (docs/howto/security.md)."""
_SETTINGS = (
    "cfg.",
    "config.",
    "internal_configuration.",
    "logging.",
    "nodelist.",
    "nozzle.",
    "pload.",
    "quorum.",
    "resources.",
    "runtime.",
    "service.",
    "system.",
    "totem.",
    "uidgid.",
)
_PROGRAM_RESOURCES = "resources.process."
"""What libsam writes for the programs that it supervises, whoever runs them."""
_RECOVERIES_OF_PROGRAMS = (b"restart\0", b"quit\0")
"""The others restart the machine or switch it off at once."""


def is_setting(name: str, value: bytes = b"") -> bool:
    """Whether the key decides how the daemon runs, who may use it, or what happens to the machine; ``value`` is the new one."""
    if name.startswith(_PROGRAM_RESOURCES):
        return name.endswith(".recovery") and bool(value) and value.rstrip(b"\0") + b"\0" not in _RECOVERIES_OF_PROGRAMS
    return name.startswith(_SETTINGS)


def writable_by_clients(name: str, service_keys: Container[str] = VOTEQUORUM_READ_ONLY_KEYS) -> bool:
    """Whether a client may change the key; ``service_keys`` are those that the running engines have protected."""
    return not (name.startswith(READ_ONLY_PREFIXES) or name in READ_ONLY_KEYS or name in service_keys)


# The statistics map.

CLEAR_PREFIX = "stats.clear."
CLEARABLE = frozenset({"knet", "ipc", "totem", "schedmiss", "all"})


def cleared_by_set(name: str) -> tuple[int, str]:
    """What setting this key resets: a status and one of CLEARABLE ("" where the status is not OK)."""
    if not name.startswith(CLEAR_PREFIX):
        return Status.ACCESS, ""
    what = name[len(CLEAR_PREFIX) :]
    return (Status.OK, what) if what in CLEARABLE else (Status.NOT_SUPPORTED, "")


def status_of_other_change(name: str) -> int:
    """The answer to deleting or adjusting a statistics key: never possible."""
    return Status.NOT_SUPPORTED if name.startswith(CLEAR_PREFIX) else Status.ACCESS


def status_of_tracker(flags: int) -> int:
    """Whether a tracker of these flags can be had: a prefix only with ADD and DELETE together."""
    both = Track.ADD | Track.DELETE
    if flags & Track.PREFIX and flags & both != both:
        return Status.NOT_SUPPORTED
    return Status.OK
