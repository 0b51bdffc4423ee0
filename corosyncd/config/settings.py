"""The settings that the daemon needs before it has a configuration map, with defaults applied.

These are typed dictionaries because the helper process sends them as msgpack.
"""

import os
from typing import NotRequired, TypedDict

DEFAULT_STATE_DIRECTORY = "/var/lib/corosync"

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


class EngineProcessSettings(TypedDict):
    """Settings for starting engine processes. A limit of None selects the IPC server's default."""

    run_dir: str
    link_semaphores: str
    sched_rr: str
    client_queue_limit: int | None
    user_connection_limit: int | None


class DaemonSettings(EngineProcessSettings):
    """All settings of one node."""

    file: str
    instance: str
    state_dir: str
    log_dir: str
    socket_dir: str
    priority: str | None
    """The configured nice value, or None to leave the process's nice value unchanged."""
    move_to_root_cgroup: str
    confinement: bool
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
