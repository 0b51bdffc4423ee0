"""Computes the effective settings of a configuration, and finds conflicts in its quorum section."""

from __future__ import annotations

from corosyncd.config.problems import LoadedConfiguration
from corosyncd.config.rules import FLAGS
from corosyncd.engines.votequorum.configuration import Reading, StaticKeys, conflict, read
from corosyncd.log.settings import from_keys
from corosyncd.totem.config import derive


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
    settings = loaded.settings
    found = dict(written)
    found |= {f"totem.{name}": settings[name] for name in ("transport", "ip_version")}
    found |= {f"totem.{name}": str(value) for name, value in derive(settings["totem"], settings["node_count"]).published.items()}
    for name in FLAGS:
        found[f"totem.{name}"] = "yes" if settings["totem"][name] else "no"
    knet = settings["knet"]
    if knet is not None:
        found |= {"totem.link_mode": knet["mode"], "totem.crypto_cipher": knet["cipher"], "totem.crypto_hash": knet["hash"]}
        found["totem.knet_fast_ping"] = "yes" if knet["fast_ping"] else "no"
        found["totem.knet_pmtud_interval"] = str(knet["pmtud_interval"])
        found |= {key: str(knet[name]) for name in ("mtu", "compression_level") if (key := f"totem.knet_{name}") in written}
        for link, values in knet["links"].items():
            found |= {f"totem.interface.{link}.{name}": str(value) for name, value in values.items()}
    for node in loaded.nodes:
        found |= {f"nodelist.node.{node.position}.ring{link}_addr": address for link, address in node.links.items()}
    log, _complaints = from_keys(loaded.keys, settings["log_dir"])
    for name in ("to_stderr", "to_syslog"):
        found.setdefault(f"logging.{name}", "yes" if getattr(log, name) else "no")
    found |= {"logging.timestamp": log.timestamp, "logging.format": log.format}
    shown = ("state_dir", "run_dir", "log_dir", "sched_rr", "move_to_root_cgroup")
    found |= {f"system.{name}": str(value) for name, value in settings.items() if name in shown}
    votes = _votes(loaded)
    if votes is not None:
        rules = votes.settings.rules
        found |= {"quorum.expected_votes": str(votes.settings.expected_votes)}
        for name in ("two_node", "wait_for_all", "last_man_standing"):
            found[f"quorum.{name}"] = str(int(getattr(rules, name)))
    return {name: (value, written.get(name)) for name, value in sorted(found.items())}
