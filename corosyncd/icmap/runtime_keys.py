"""The keys that the daemon itself creates at its start and at membership changes.

Every function returns (name, value) pairs for the caller to set. Source: docs/protocol/configuration.md §17.3 and §17.4.
"""

from __future__ import annotations

from collections.abc import Mapping

from corosyncd.icmap.values import Value, int32, text, uint8, uint32

RELEASE_KEY = "runtime.release_quarantine"
"""Writing a node id releases that node from quarantine."""

Keys = list[tuple[str, Value]]

RELOAD_ERROR = "config.reload_error_message"
RELOAD_REPORTS = "runtime.reload."
"""Prefix of ``<nodeid>.status`` and ``<nodeid>.detail``: each member's result of the latest reload."""
RELOAD_SUMMARY = RELOAD_REPORTS + "summary"
"""What this node's last successful reload changed."""
FILE_RESOURCES = "runtime.config.resources"
"""The ``resources.`` keys that came from the file. A reload may delete only these; the others belong to clients and engines."""
CLUSTER_MANAGER = "runtime.engines.cfg.cluster_manager"
"""1 while a cfg client tracks shutdown, as Pacemaker does, or is expected back after an engine's death."""
RESOLVED = "runtime.config.nodelist."
"""Prefix of ``<nodeid>.ring<link>_addr``: the address in force, if the nodelist gives a host name."""


def totem_parameters(parameters: Mapping[str, int]) -> Keys:
    """``runtime.config.totem.*``: the values in force, and knet's defaults, which upstream shows with every transport."""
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
    """Name of the count of an engine's deaths since the node's start; the key appears with the first."""
    return f"runtime.engines.{name}.deaths"


def triggers() -> Keys:
    """Keys that clients set to make the daemon act: dump the flight recorder, dump state, form the ring anew."""
    idle = text("no")
    return [("runtime.blackbox.dump_flight_data", idle), ("runtime.blackbox.dump_state", idle), ("runtime.force_gather", idle)]


def local_node(position: int, link_addresses: Mapping[int, str]) -> Keys:
    """Where this node stands in the nodelist, and the address it binds on each link."""
    keys = [("nodelist.local_node_pos", uint32(position))]
    keys += [(f"totem.interface.{link}.bindnetaddr", text(address)) for link, address in link_addresses.items()]
    return keys


def reload_progress(totem_reading: bool, reloading: bool) -> Keys:
    """The two flags that listeners watch while a reload runs."""
    return [
        ("config.totemconfig_reload_in_progress", uint8(totem_reading)),
        ("config.reload_in_progress", uint8(reloading)),
    ]
