"""Defines the keys that clients cannot set, adjust or delete. The daemon itself can change any key.

The statistics map is read-only except for the keys that reset counters, and supports only some kinds of tracker.

Source: cmap_keys(8), docs/protocol/client-api.md §2.4 and §2.5, docs/protocol/configuration.md §17.1.
"""

from __future__ import annotations

from collections.abc import Container

from coroipc.errors import Status
from corosyncd.icmap.changes import Track

EXPECTED_VOTES_BARRIER = "runtime.votequorum.ev_tracking_barrier"
"""The highest expected votes ever seen. It is stored on disk, so clients cannot write it, although Corosync allows that."""
EXPECTED_VOTES_TRACKING_KEYS = ("quorum.expected_votes_tracking", "quorum.allow_downscale")
"""Either key enables expected-votes tracking, since a cluster that can shrink must remember its former size (votequorum(5))."""

READ_ONLY_PREFIXES = (
    "internal_configuration.",
    "runtime.services.",
    "runtime.daemon.",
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

# votequorum makes these keys read-only. Without that provider, they are writable.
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
"""If ``no``, any client can change the keys that ``is_setting`` matches (docs/internals/hardening.md)."""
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
"""The status keys of libsam, which supervised processes of any user must be able to write."""
_RECOVERIES_OF_PROGRAMS = (b"restart\0", b"quit\0")
"""The recovery actions that affect only the supervised process. All others immediately reset or power off the machine."""


def is_setting(name: str, value: bytes = b"") -> bool:
    """Return whether setting the key to ``value`` affects the daemon's behaviour, its access control or the machine itself."""
    if name.startswith(_PROGRAM_RESOURCES):
        return name.endswith(".recovery") and bool(value) and value.rstrip(b"\0") + b"\0" not in _RECOVERIES_OF_PROGRAMS
    return name.startswith(_SETTINGS)


def writable_by_clients(name: str, service_keys: Container[str] = VOTEQUORUM_READ_ONLY_KEYS) -> bool:
    """Return whether a client may change the key. ``service_keys`` are those that running engines have made read-only."""
    return not (name.startswith(READ_ONLY_PREFIXES) or name in READ_ONLY_KEYS or name in service_keys)


# Access rules for the statistics map.

CLEAR_PREFIX = "stats.clear."
CLEARABLE = frozenset({"knet", "ipc", "totem", "schedmiss", "all"})


def cleared_by_set(name: str) -> tuple[int, str]:
    """Return the status code for a write to a statistics key, and the CLEARABLE group that it resets ("" on failure)."""
    if not name.startswith(CLEAR_PREFIX):
        return Status.ACCESS, ""
    what = name[len(CLEAR_PREFIX) :]
    return (Status.OK, what) if what in CLEARABLE else (Status.NOT_SUPPORTED, "")


def status_of_other_change(name: str) -> int:
    """Return the error status for deleting or adjusting a statistics key, which is never allowed."""
    return Status.NOT_SUPPORTED if name.startswith(CLEAR_PREFIX) else Status.ACCESS


def status_of_tracker(flags: int) -> int:
    """Return the status of adding a statistics tracker. A prefix tracker must include both ADD and DELETE."""
    both = Track.ADD | Track.DELETE
    if flags & Track.PREFIX and flags & both != both:
        return Status.NOT_SUPPORTED
    return Status.OK
