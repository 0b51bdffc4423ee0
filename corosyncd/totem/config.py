"""Ring parameters: the settings of the totem section, the values derived from them, and upstream's limits.

Source: docs/protocol/totem.md §3.1, docs/protocol/configuration.md §3 and §3.2 (error messages); corosync.conf(5).
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from types import MappingProxyType
from typing import Final

MINIMUM_TIMEOUT: Final = 30
MINIMUM_HOLD: Final = 14
MINIMUM_NETMTU: Final = 256
MAXIMUM_NETMTU: Final = 65536
MAXIMUM_WINDOW: Final = 2048
"""Upper limit for ``window_size``, in frames.

A sort queue holds 16384 frames, of which half may be new, and a frame stays queued for up to three rotations.
"""
MAXIMUM_PAUSE: Final = 10_000
"""Upper limit in milliseconds for the ``hold``, ``token_retransmit`` and ``merge`` timers."""
MAXIMUM_MISS_COUNT: Final = 1000
SEND_JOIN_PERIODS: Final = 4
"""Upper limit for ``send_join``, in ``join`` periods: a join that is delayed beyond its period is never sent."""
LARGEST: Final = 0xFFFFFFFF
"""Upper limit for any value: the ``runtime.config.totem`` keys are 32 bits wide."""
FRAME_OVERHEAD: Final = 2 * 45
"""Bytes reserved in every frame for two mcast headers, so that recovery can encapsulate it (§2.2)."""

EXTENSIONS: Final = (
    "adaptive_window",
    "early_gather_wait",
    "fast_failover",
    "loss_adaptation",
    "nodelist_check",
    "quarantine",
    "stall_recovery",
    "token_pacing",
)
"""Flags for behaviour that Corosync lacks; ``extension_flags`` has their defaults. See docs/reference/differences.md."""

DEFAULTS: Final[Mapping[str, int]] = MappingProxyType(
    {
        "token": 3000,
        "token_coefficient": 650,
        "token_retransmits_before_loss_const": 4,
        "token_warning": 75,
        "join": 50,
        "send_join": 0,
        "merge": 200,
        "downcheck": 1000,
        "fail_recv_const": 2500,
        "seqno_unchanged_const": 30,
        "miss_count_const": 5,
        "window_size": 50,
        "max_messages": 17,
        "heartbeat_failures_allowed": 0,
        "max_network_delay": 50,
        "cancel_token_hold_on_retransmit": 0,
        "netmtu": 1500,
        "quarantine_hold": 0,
        "extensions": 1,
        **dict.fromkeys(EXTENSIONS, 1),
    }
)
"""Defaults by key of the totem section, as milliseconds, counts or percentages."""
DEVICE_KEY: Final = "quorum.device.model"
"""If set, ``fast_failover`` is off by default. corosync-qdevice.service restarts a crashed daemon, which then rejoins before the
timeouts expire; an exit notice would have the node fenced instead."""
ZERO_IS_A_VALUE: Final = ("token_warning", "token_coefficient", "extensions")
"""Numbers for which 0 is taken literally. For all others, 0 selects the default."""
UNPUBLISHED: Final = ("token_coefficient", "netmtu", "quarantine_hold", "extensions", *EXTENSIONS)
"""Settings that are not published, because Corosync has no ``runtime.config.totem`` key for them."""


@dataclass(frozen=True, slots=True)
class TotemConfig:
    """The effective ring parameters. Times are in seconds; 0 disables the corresponding feature."""

    token: float
    token_retransmit: float
    token_warning: float
    hold: float
    join: float
    send_join: float
    consensus: float
    merge: float
    heartbeat: float
    fail_recv_const: int
    seqno_unchanged_const: int
    miss_count_const: int
    window_size: int
    max_messages: int
    cancel_token_hold_on_retransmit: bool
    fast_failover: bool
    adaptive_window: bool
    early_gather_wait: bool
    loss_adaptation: bool
    nodelist_check: bool
    quarantine: bool
    quarantine_hold: float
    """The hold-down: how long a node that the timeouts have dropped repeatedly must stay healthy to return."""
    stall_recovery: bool
    token_pacing: bool
    join_flood_limit: bool
    """Has no setting of its own, and follows ``totem.extensions``."""
    net_mtu: int
    """Payload bytes in an ordinary frame, excluding the mcast header."""
    published: Mapping[str, int]
    """The raw values for ``runtime.config.totem.*``, with times in milliseconds."""
    adaptive_retransmit: bool = True
    """Whether a late token is retransmitted before ``token_retransmit``; off if that timer is set explicitly."""
    first_sequence: int = 0
    """Where each ring's frame and token numbers start. The protocol requires 0; only the simulator starts near the wrap."""

    @property
    def full_frame_size(self) -> int:
        """The size in bytes of the largest frame, including its headers."""
        return self.net_mtu + FRAME_OVERHEAD


def extension_flags(settings: Mapping[str, int]) -> dict[str, int]:
    """Return the flag of each extension. One that is not set follows ``extensions``.

    Fast failover is an early gather, so it is on only with that gather's wait, and asking for it asks for the wait too.
    """
    default = settings.get("extensions", 1)
    flags = {name: settings.get(name, default) for name in EXTENSIONS}
    wait = settings.get("early_gather_wait", default or flags["fast_failover"])
    return flags | {"early_gather_wait": wait, "fast_failover": flags["fast_failover"] and wait}


def derive(settings: Mapping[str, int], node_count: int, packet_headers: int = 0) -> TotemConfig:
    """Derive the ring parameters from the totem section, for a node list with ``node_count`` nodes on link 0.

    ``packet_headers`` is the size of the IP and UDP headers if each frame travels in one datagram. Corosync leaves no room for
    them, so its full recovery frames take two IP fragments, and lost fragments can exhaust a host's reassembly memory.

    Raises ValueError with upstream's message (without the ``parse error in config:`` prefix) for a value out of range.
    """
    values = {name: _setting(settings, name, default) for name, default in DEFAULTS.items()} | extension_flags(settings)
    token = values["token"] + max(0, node_count - 2) * values["token_coefficient"]
    retransmit = settings.get("token_retransmit", 0)
    values["token"] = token
    values["token_retransmit"] = retransmit or int(token / (values["token_retransmits_before_loss_const"] + 0.2))
    values["hold"] = settings.get("hold", 0) or int(values["token_retransmit"] * 0.8 - 10)
    values["consensus"] = settings.get("consensus", 0) or int(1.2 * token)
    _check(values, bool(retransmit))
    values["netmtu"] -= packet_headers
    return replace(_parameters(values | _usable(values)), adaptive_retransmit=bool(values["loss_adaptation"]) and not retransmit)


def _usable(values: Mapping[str, int]) -> dict[str, int]:
    """Clamp values that upstream accepts but that would prevent a stable ring."""
    return {
        "hold": min(values["hold"] if values["hold"] < values["token"] else values["token"] // 5, MAXIMUM_PAUSE),
        "merge": min(values["merge"], MAXIMUM_PAUSE),
        "token_retransmit": min(values["token_retransmit"], MAXIMUM_PAUSE),
        "miss_count_const": min(values["miss_count_const"], MAXIMUM_MISS_COUNT),
        "send_join": min(values["send_join"], SEND_JOIN_PERIODS * values["join"]),
    }


def _setting(settings: Mapping[str, int], name: str, default: int) -> int:
    value = settings.get(name, default)
    return value if value or name in ZERO_IS_A_VALUE else default


def _check(values: Mapping[str, int], retransmit_is_set: bool) -> None:
    _at_least("max_network_delay", values["max_network_delay"])
    _at_least("token timeout", values["token"])
    if retransmit_is_set:
        _at_least("token retransmit timeout", values["token_retransmit"])
    elif values["token_retransmit"] < MINIMUM_TIMEOUT:
        raise ValueError("Not appropriate token or token_retransmits_before_loss_const value set")
    _at_least("token hold timeout", values["hold"], MINIMUM_HOLD)
    _at_least("join timeout", values["join"])
    _at_least("consensus timeout", values["consensus"])
    if values["consensus"] < values["join"]:
        raise ValueError(
            f"The consensus timeout parameter ({values['consensus']} ms) may not be less than join timeout ({values['join']} ms)."
        )
    _at_least("merge timeout", values["merge"])
    _at_least("downcheck timeout", values["downcheck"])
    if not 0 <= values["token_warning"] <= 100:
        raise ValueError(f"The token warning parameter ({values['token_warning']}%) must be between 0 (disabled) and 100.")
    if not MINIMUM_NETMTU <= values["netmtu"] <= MAXIMUM_NETMTU:
        # Not checked upstream. A smaller frame has no room for a header; a larger one makes an upstream peer abort.
        raise ValueError(
            f"The netmtu parameter ({values['netmtu']} bytes) must be between {MINIMUM_NETMTU} and {MAXIMUM_NETMTU}."
        )
    if not 1 <= values["window_size"] <= MAXIMUM_WINDOW:
        # Not checked upstream. A window larger than the sort queues would block all senders permanently.
        raise ValueError(f"The window_size parameter ({values['window_size']} frames) must be between 1 and {MAXIMUM_WINDOW}.")
    for name, value in values.items():
        if value > LARGEST:
            raise ValueError(f"The {name} parameter ({value}) may not be more than {LARGEST}.")


def _at_least(name: str, value: int, minimum: int = MINIMUM_TIMEOUT) -> None:
    if value < minimum:
        raise ValueError(f"The {name} parameter ({value} ms) may not be less than ({minimum} ms).")


def _parameters(values: Mapping[str, int]) -> TotemConfig:
    heartbeat = 0
    if values["heartbeat_failures_allowed"]:
        heartbeat = values["heartbeat_failures_allowed"] * values["token_retransmit"] + values["max_network_delay"]
        if heartbeat >= values["token"]:
            heartbeat = 0
    return TotemConfig(
        token=values["token"] / 1000,
        token_retransmit=values["token_retransmit"] / 1000,
        token_warning=values["token_warning"] * values["token"] / 100_000,
        hold=values["hold"] / 1000,
        join=values["join"] / 1000,
        send_join=values["send_join"] / 1000,
        consensus=values["consensus"] / 1000,
        merge=values["merge"] / 1000,
        heartbeat=heartbeat / 1000,
        fail_recv_const=values["fail_recv_const"],
        seqno_unchanged_const=values["seqno_unchanged_const"],
        miss_count_const=values["miss_count_const"],
        window_size=values["window_size"],
        max_messages=values["max_messages"],
        cancel_token_hold_on_retransmit=bool(values["cancel_token_hold_on_retransmit"]),
        adaptive_window=bool(values["adaptive_window"]),
        early_gather_wait=bool(values["early_gather_wait"]),
        fast_failover=bool(values["fast_failover"]),
        loss_adaptation=bool(values["loss_adaptation"]),
        nodelist_check=bool(values["nodelist_check"]),
        quarantine=bool(values["quarantine"]),
        quarantine_hold=values["quarantine_hold"] / 1000 if values["quarantine"] else 0.0,
        stall_recovery=bool(values["stall_recovery"]),
        token_pacing=bool(values["token_pacing"]),
        join_flood_limit=bool(values["extensions"]),
        net_mtu=values["netmtu"] - FRAME_OVERHEAD,
        published=MappingProxyType({name: value for name, value in values.items() if name not in UNPUBLISHED}),
    )
