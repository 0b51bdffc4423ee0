"""Ring parameters: the settings of the totem section, the values derived from them, and upstream's limits.

Source: docs/protocol/totem.md §3.1, docs/protocol/configuration.md §3 and §3.2 (error messages); corosync.conf(5).
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from types import MappingProxyType
from typing import Final

from corosyncd.config.schema import Totem
from corosyncd.totem.config import FRAME_OVERHEAD, TotemConfig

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

FLAG_VALUES: Final = {"yes": 1, "no": 0}
CONSENSUS_FACTOR: Final = 1.2
"""The default consensus timeout, in token timeouts."""

_WITH_DEFAULT: Final = (
    *("token", "token_coefficient", "token_retransmits_before_loss_const", "token_warning", "join", "send_join", "merge"),
    *("downcheck", "fail_recv_const", "seqno_unchanged_const", "miss_count_const", "window_size", "max_messages"),
    *("heartbeat_failures_allowed", "max_network_delay", "cancel_token_hold_on_retransmit", "netmtu", "quarantine_hold"),
    "extensions",
)


def _default(name: str) -> int:
    default = Totem.settings()[name].default
    return default if isinstance(default, int) else FLAG_VALUES[str(default)]


DEFAULTS: Final[Mapping[str, int]] = MappingProxyType({name: _default(name) for name in _WITH_DEFAULT})
"""The schema's defaults for the ring, as milliseconds, counts, percentages, or 0 and 1."""
DEVICE_KEY: Final = "quorum.device.model"
"""If set, ``fast_failover`` is off by default. corosync-qdevice.service restarts a crashed daemon, which then rejoins before the
timeouts expire; an exit notice would have the node fenced instead."""
ZERO_IS_A_VALUE: Final = ("token_warning", "token_coefficient", "extensions")
"""Numbers for which 0 is taken literally. For all others, 0 selects the default."""
UNPUBLISHED: Final = ("token_coefficient", "netmtu", "quarantine_hold", "extensions", *EXTENSIONS)
"""Settings that are not published, because Corosync has no ``runtime.config.totem`` key for them."""


def default_consensus(token_ms: int) -> int:
    """Return the consensus timeout in milliseconds that applies if none is set."""
    return int(CONSENSUS_FACTOR * token_ms)


def extension_flags(settings: Mapping[str, int]) -> dict[str, int]:
    """Return the flag of each extension. One that is not set follows ``extensions``.

    Fast failover is an early gather, so it is on only with that gather's wait, and asking for it asks for the wait too.
    """
    default = settings.get("extensions", DEFAULTS["extensions"])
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
    values["consensus"] = settings.get("consensus", 0) or default_consensus(token)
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
