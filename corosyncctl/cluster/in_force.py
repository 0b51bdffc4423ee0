"""Computes the effective settings of a configuration, and finds conflicts in its quorum section."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

from corosyncd.config import schema
from corosyncd.config.problems import LoadedConfiguration
from corosyncd.config.ring_parameters import DEFAULTS, DEVICE_KEY, derive
from corosyncd.config.rules import FLAGS
from corosyncd.engines.votequorum.configuration import Reading, StaticKeys, conflict, read
from corosyncd.engines.votequorum.votes import TieBreaker
from corosyncd.knet import DEFAULT_COMPRESSION_THRESHOLD

_RENAMED: Final = {"logging.to_file": "logging.to_logfile", "logging.syslog_level": "logging.syslog_priority"}
"""The present name of each setting that still applies under its former one."""


def _votes(loaded: LoadedConfiguration) -> Reading | None:
    """Return votequorum's settings, or None if it is not the quorum provider. Raises ConfigurationError."""
    if loaded.settings["quorum_provider"] != "corosync_votequorum" or loaded.local is None:
        return None
    return read(StaticKeys(dict(loaded.keys)), loaded.local.node_id, 0)


def quorum_contradiction(loaded: LoadedConfiguration) -> str:
    """Return why the quorum service would refuse to start, or "" if it would start."""
    return conflict(dict(loaded.keys), loaded.local.node_id) if loaded.local else ""


def in_force(loaded: LoadedConfiguration) -> dict[str, tuple[str, str | None]]:
    """Return each key's effective value and its value in the file, if any. The configuration must be free of errors."""
    written = {name: str(value.python()) for name, value in loaded.keys}
    renamed = {name: written[former] for former, name in _RENAMED.items() if former in written}
    written = renamed | written
    found = _constant_defaults(loaded, written) | written | _ring(loaded) | _links(loaded) | _quorum(loaded)
    found["system.state_dir"] = loaded.settings["state_dir"]
    if found["system.sched_rr"] == "auto":
        found["system.sched_rr"] = "yes"
    return {name: (value, written.get(name)) for name, value in sorted(found.items())}


def _constant_defaults(loaded: LoadedConfiguration, written: Mapping[str, str]) -> dict[str, str]:
    """Return the schema's defaults for the sections in use, without those of other transports."""
    found = {}
    for path, section in _sections_in_use(loaded, written):
        for name, setting in section.settings().items():
            if setting.default is not None and loaded.settings["transport"] in setting.transports:
                found[f"{path}.{name}"] = str(setting.default)
    # The link's number is part of its path, and not a key of the map.
    return {key: value for key, value in found.items() if not key.endswith(".linknumber")}


def _sections_in_use(loaded: LoadedConfiguration, written: Mapping[str, str]) -> Iterator[tuple[str, type[schema.Section]]]:
    """Yield the path in the map and the declaration of each section whose defaults apply."""
    paths = ["totem", "logging", "system", "resources", "resources.system.memory_used", "resources.system.load_15min"]
    if loaded.settings["quorum_provider"]:
        paths.append("quorum")
        if written.get(DEVICE_KEY):
            paths.append("quorum.device")
    for path in paths:
        yield path, schema.SECTIONS[path]
    for link in loaded.local.links if loaded.local else ():
        yield f"totem.interface.{link}", schema.Interface
    for node in loaded.nodes:
        yield f"nodelist.node.{node.position}", schema.NodeSection
    for position in range(len(loaded.settings["engines"])):
        yield f"system.engines.{position}", schema.LoadableEngine


def _ring(loaded: LoadedConfiguration) -> dict[str, str]:
    """Return the ring's timers and flags as the daemon derives them."""
    settings = loaded.settings
    totem = settings["totem"]
    values = {"ip_version": settings["ip_version"], **derive(totem, settings["node_count"]).published}
    values["netmtu"] = totem.get("netmtu") or DEFAULTS["netmtu"]
    values |= {name: "yes" if totem[name] else "no" for name in FLAGS}
    return {f"totem.{name}": str(value) for name, value in values.items()}


def _links(loaded: LoadedConfiguration) -> dict[str, str]:
    """Return the resolved addresses, and the transport's settings after any substitution of a usable value."""
    found: dict[str, object] = {}
    for node in loaded.nodes:
        found[f"nodelist.node.{node.position}.nodeid"] = node.node_id
        found |= {f"nodelist.node.{node.position}.ring{link}_addr": address for link, address in node.links.items()}
    knet = loaded.settings["knet"]
    if knet is not None:
        found |= {
            "totem.crypto_cipher": knet["cipher"],
            "totem.crypto_hash": knet["hash"],
            "totem.knet_fast_ping": "yes" if knet["fast_ping"] else "no",
            "totem.knet_pmtud_interval": knet["pmtud_interval"],
            "totem.knet_mtu": knet["mtu"],
            "totem.knet_compression_model": knet["compression"],
            "totem.knet_compression_threshold": knet["compression_threshold"] or DEFAULT_COMPRESSION_THRESHOLD,
        }
        if "totem.knet_compression_level" in dict(loaded.keys):
            found["totem.knet_compression_level"] = knet["compression_level"]
        for link, values in knet["links"].items():
            found |= {f"totem.interface.{link}.{name}": value for name, value in values.items()}
    elif loaded.local is not None:
        found[f"totem.interface.{next(iter(loaded.local.links))}.mcastport"] = loaded.settings["port"]
    return {key: str(value) for key, value in found.items()}


def _quorum(loaded: LoadedConfiguration) -> dict[str, str]:
    """Return the votes and rules as votequorum reads them, which disables options that conflict."""
    reading = _votes(loaded)
    if reading is None:
        return {}
    votes, rules = reading.settings, reading.settings.rules
    found = {
        "expected_votes": votes.expected_votes,
        "two_node": rules.two_node,
        "wait_for_all": rules.wait_for_all,
        "last_man_standing": rules.last_man_standing,
        "auto_tie_breaker": rules.tie_breaker is not TieBreaker.NONE,
        "expected_votes_tracking": rules.expected_votes_tracking,
    }
    if votes.device_configured:
        found["device.votes"] = votes.device_votes
    return {f"quorum.{name}": str(int(value)) for name, value in found.items()}
