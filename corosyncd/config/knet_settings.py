"""knet's effective settings, derived from the ``totem.`` keys of a file or of the running map.

Corosync accepts values with which no link can work. They are replaced here by usable ones; ``ineffective`` warns about it.
Source: corosync.conf(5); docs/protocol/configuration.md §3 and §4.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from corosyncd.config.defaults import default_number, default_text, text_or_default
from corosyncd.config.ring_parameters import default_consensus
from corosyncd.config.settings import KnetSettings
from corosyncd.icmap.values import Value, integer_of, text_of

MINIMUM_MTU: Final = 448
"""The smallest usable MTU in bytes. A 64 KiB frame must fit into 255 fragments, even with IPv6 and the longest hash."""
MAXIMUM_MTU: Final = 65535
MAXIMUM_PONG_COUNT: Final = 20
MAXIMUM_LINK_UP_MS: Final = 20_000
"""The longest time that a link may take to come up, which is ``knet_pong_count`` ping intervals."""
PING_TICK_MS: Final = 200
"""The shortest interval between pings in milliseconds. A link with a shorter timeout would flap."""
COMPRESSION_LEVELS: Final = {
    "zlib": range(-1, 10),
    "lz4": range(65538),
    "lz4hc": range(13),
    "lzma": range(10),
    "bzip2": range(10),
    "zstd": range(-131072, 23),
}
"""The valid compression levels of each model. Level 0 selects the model's default."""
_INT32: Final = range(-(1 << 31), 1 << 31)
_LARGEST: Final = 0xFFFFFFFF


def derive(keys: Mapping[str, Value], ports: Mapping[int, int], token_ms: int) -> KnetSettings:
    """Return all settings except encryption, for the links in ``ports`` (link number to port). Link timers are milliseconds."""
    model = text_of(keys.get("totem.knet_compression_model")) or "none"
    level = integer_of(keys.get("totem.knet_compression_level"), 0)
    mtu = _number(keys, "totem.knet_mtu", maximum=MAXIMUM_MTU)
    return {
        "links": {link: {"mcastport": port} | _link(keys, link, token_ms) for link, port in ports.items()},
        "mode": text_or_default(keys.get, "totem.link_mode"),
        "mtu": mtu and max(mtu, MINIMUM_MTU),
        "pmtud_interval": _number(keys, "totem.knet_pmtud_interval"),
        "compression": model,
        "compression_threshold": _number(keys, "totem.knet_compression_threshold", 0),  # As libknet gets it.
        "compression_level": level if level in COMPRESSION_LEVELS.get(model, _INT32) else 0,
        "fast_ping": _is_on(keys.get("totem.knet_fast_ping", keys.get("totem.extensions"))),
        "eviction_ms": token_ms + _number(keys, "totem.consensus", default_consensus(token_ms)),
    }


def _link(keys: Mapping[str, Value], link: int, token_ms: int) -> dict[str, int]:
    prefix = f"totem.interface.{link}.knet_"
    pongs = _number(keys, prefix + "pong_count", maximum=MAXIMUM_PONG_COUNT)
    timeout = max(_number(keys, prefix + "ping_timeout", token_ms // pongs), PING_TICK_MS + 50)
    interval = _number(keys, prefix + "ping_interval", token_ms // (pongs * 2), MAXIMUM_LINK_UP_MS // pongs)
    return {
        "knet_link_priority": _number(keys, prefix + "link_priority"),
        # Keep the interval below the timeout, or a healthy link would time out between two pings.
        "knet_ping_interval": interval if interval < timeout else timeout // 2,
        "knet_ping_timeout": timeout,
        "knet_ping_precision": _number(keys, prefix + "ping_precision"),
        "knet_pong_count": pongs,
    }


def _number(keys: Mapping[str, Value], name: str, derived: int | None = None, maximum: int = _LARGEST) -> int:
    """Return an integer key's value, capped at ``maximum``. As in Corosync, 0 selects the default.

    The default is the schema's, unless a ``derived`` one is given.
    """
    default = default_number(name) if derived is None else derived
    return min(max(integer_of(keys.get(name), 0), 0) or default, maximum)


def _is_on(flag: Value | None) -> bool:
    """A client may set a flag to a number, as it may the ring's flags."""
    value = default_text("totem.extensions") if flag is None else flag.python()
    return value not in ("no", 0)
