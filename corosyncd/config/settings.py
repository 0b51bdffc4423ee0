"""The settings that the daemon needs before it has a configuration map, with defaults applied.

These are typed dictionaries because the helper process sends them as msgpack.
"""

import os
from typing import Any, NotRequired, TypedDict

from corosyncd import DEFAULT_STATE_DIRECTORY

EngineSettings = TypedDict("EngineSettings", {"name": str, "import": str, "id": int, "crash_policy": str, "confinement": bool})


class MulticastSettings(TypedDict):
    """Settings of the udp transport."""

    address: str
    ttl: int
    interface_check: float
    """The interval between checks of the network interface, in seconds."""


class KnetSettings(TypedDict):
    """Settings of the knet transport. Those derived from the running map have no ``cipher`` and ``hash``."""

    links: dict[int, dict[str, int]]
    """Per-link settings, by link number and then by ``totem.interface`` key."""
    mode: str
    mtu: int
    pmtud_interval: int
    compression: str
    compression_threshold: int
    compression_level: int
    fast_ping: bool
    eviction_ms: int
    cipher: NotRequired[str]
    hash: NotRequired[str]


class DaemonSettings(TypedDict):
    """All settings of one node."""

    file: str
    instance: str
    run_dir: str
    state_dir: str
    log_dir: str
    socket_dir: str
    system: dict[str, Any]
    """Every key of the ``system`` section, with its default if the file omits it, or None if it has no default."""
    quorum_provider: str
    transport: str
    ip_version: str
    ip_dscp: int
    port: int
    """The UDP port of the first link."""
    totem: dict[str, int]
    """The numeric ``totem`` settings, by key."""
    node_count: int
    knet: KnetSettings | None
    """The knet settings; None with another transport, or if the configuration has errors."""
    udp: MulticastSettings | None
    engines: list[EngineSettings]


def default_state_directory() -> str:
    """Return the default of ``system.state_dir``."""
    return os.environ.get("STATE_DIRECTORY", "").split(":")[0] or DEFAULT_STATE_DIRECTORY
