"""The keys that the daemon creates itself, at startup and on membership changes.

The functions that return ``Keys`` leave it to the caller to set them.

Source: docs/protocol/configuration.md §17.3 and §17.4.
"""

from __future__ import annotations

from collections.abc import Mapping

from corosyncd.icmap.values import Value, int32, text, uint8, uint32

RELEASE_KEY = "runtime.release_quarantine"
"""Writing a node id releases that node from quarantine."""

VERSION_KEY = "runtime.daemon.version"
"""The version of the running daemon, which an upgrade of its files does not change."""
FILE_KEY = "runtime.daemon.config_file"
"""The configuration file that the daemon was told to read; empty if it looks for the default files."""
REALTIME_KEY = "stats.daemon.realtime"
MEMORY_LOCKED_KEY = "stats.daemon.memory_locked"
HANDSHAKES = "stats.daemon.handshake."
"""Prefix of ``node<nodeid>.link<link>``."""

Keys = list[tuple[str, Value]]

RELOAD_ERROR = "config.reload_error_message"
RELOAD_REPORTS = "runtime.reload."
"""Prefix of ``<nodeid>.status`` and ``<nodeid>.detail``: each member's result of the latest reload."""
RELOAD_SUMMARY = RELOAD_REPORTS + "summary"
"""A summary of the changes that this node's last successful reload made."""
FILE_RESOURCES = "runtime.config.resources"
"""The ``resources.`` keys that came from the file. A reload may delete only these; the others belong to clients and engines."""
CLUSTER_MANAGER = "runtime.engines.cfg.cluster_manager"
"""1 while a cfg client tracks shutdown, as Pacemaker does, or is expected back after an engine's death."""
RESOLVED = "runtime.config.nodelist."
"""Prefix of ``<nodeid>.ring<link>_addr``: the address in force, if the nodelist gives a host name."""


def totem_parameters(parameters: Mapping[str, int]) -> Keys:
    """Return the effective ``runtime.config.totem.*`` keys, with the knet defaults that Corosync shows for every transport."""
    token = parameters["token"]
    values = {name: uint32(parameters[name]) for name in sorted(parameters)} | {
        "interface.0.knet_ping_interval": uint32(token // 4),
        "interface.0.knet_ping_timeout": uint32(token // 2),
        "knet_compression_level": int32(0),
        "knet_compression_model": text("none"),
        "knet_compression_threshold": uint32(0),
        "knet_mtu": uint32(0),
        "knet_pmtud_interval": uint32(30),
    }
    return [(f"runtime.config.totem.{name}", value) for name, value in values.items()]


def engine_deaths(name: str) -> str:
    """Return the name of the key that counts an engine's deaths since node startup. It exists only after the first death."""
    return f"runtime.engines.{name}.deaths"


def triggers() -> Keys:
    """Return the keys that clients set to dump the flight recorder, dump the state or force the ring to re-form."""
    idle = text("no")
    return [("runtime.blackbox.dump_flight_data", idle), ("runtime.blackbox.dump_state", idle), ("runtime.force_gather", idle)]


def local_node(position: int, link_addresses: Mapping[int, str]) -> Keys:
    """Return the keys for the local node's nodelist position and its bind address on each link."""
    keys = [("nodelist.local_node_pos", uint32(position))]
    keys += [(f"totem.interface.{link}.bindnetaddr", text(address)) for link, address in link_addresses.items()]
    return keys


def reload_progress(totem_reading: bool, reloading: bool) -> Keys:
    """Return the two flags that show trackers that a reload is in progress."""
    return [
        ("config.totemconfig_reload_in_progress", uint8(totem_reading)),
        ("config.reload_in_progress", uint8(reloading)),
    ]
