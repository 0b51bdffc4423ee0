"""Predicts what a reload of the configuration file would do on this node."""

from __future__ import annotations

import socket
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import closing, suppress
from ipaddress import ip_address
from typing import Any, Final, NamedTuple

from coroipc.errors import CorosyncError
from coroipc.map_values import ValueType
from corosyncctl.cluster.encryption import fingerprint_in_force, fingerprint_of
from corosyncctl.cluster.node_list import ConfiguredNode, configured_nodes
from corosyncctl.cluster.prediction import Partition
from corosyncctl.cluster.restart_scope import needing_all_stopped
from corosyncctl.cluster.snapshot import Reader
from corosyncctl.tool import printable
from corosyncd.config.addresses import is_numeric
from corosyncd.config.problems import LoadedConfiguration
from corosyncd.config.ring_parameters import derive
from corosyncd.config.schema import setting_of
from corosyncd.config.setting import OnReload
from corosyncd.engines.votequorum import configuration as votes
from corosyncd.executive.reload_plan import Links, compared_keys, plan, refusals, transport_of
from corosyncd.icmap.runtime_keys import RESOLVED
from corosyncd.icmap.values import Value, integer_of, text_of
from corosyncd.transport.datagrams import bind
from libcfg import Cfg
from libcmap import Cmap
from libcmap.values import pack_value

KEY: Final = "encryption key"
"""Name of the ``Change`` for a key file that is not in force."""
SECRET: Final = "totem.key"
"""Corosync exposes the encryption key under this map key if the file contains it inline."""
DETECTION_TIME: Final = "a lost host is found"
"""The name of the ``Change`` for the failure detection time. Scripts match it in the JSON output."""
PREDICT_SECONDS: Final = 30.0
"""The time limit for reading the map, which takes about a thousand requests on Corosync."""
_NODE: Final = "nodelist.node."


class Change(NamedTuple):
    """The old and new value of a setting or a derived quantity. An unset value is ""."""

    name: str
    before: str
    after: str

    @property
    def label(self) -> str:
        """The name to display."""
        return "failure detection" if self.name == DETECTION_TIME else self.name

    def __str__(self) -> str:
        """Format the change. An added or removed node is shown with + or -."""
        if self.name == "nodelist":
            return f"+ {self.after}" if self.after else f"- {self.before}"
        return f"{self.before or 'unset'} → {self.after or 'unset'}"


class DryRun(NamedTuple):
    """The predicted effect of a reload on this node."""

    refused: tuple[str, ...] = ()
    """The reasons why the daemon would reject the file and keep its current settings."""
    at_once: tuple[Change, ...] = ()
    after_restart: tuple[Change, ...] = ()
    """Changes that take effect only after every node has been restarted."""
    consequences: tuple[Change, ...] = ()
    warnings: tuple[str, ...] = ()
    """Changed settings without effect, and changes that endanger the membership."""
    all_stopped: tuple[str, ...] = ()
    """The names of the changes in ``after_restart`` that need all nodes stopped."""

    def as_json(self) -> dict[str, Any]:
        """Return the JSON form."""
        changes = {
            name: [change._asdict() for change in getattr(self, name)] for name in ("at_once", "after_restart", "consequences")
        }
        lists = {"warnings": list(self.warnings), "all_stopped": list(self.all_stopped)}
        return {"schema": 1, "refused": list(self.refused), **changes, **lists}

    def report(self) -> str:
        """Return the human-readable form."""
        if self.refused:
            return "\n".join((*map(printable, self.refused), "A reload would be refused: this node would keep its settings."))
        titles: dict[str, Sequence[Change]] = {
            "Takes effect immediately": self.at_once,
            "Needs a restart of every node": [each for each in self.after_restart if each.name not in self.all_stopped],
            "Needs all nodes stopped: a node that restarts alone would be isolated": [
                each for each in self.after_restart if each.name in self.all_stopped
            ],
            "Consequences": self.consequences,
        }
        width = max((len(change.label) for changes in titles.values() for change in changes), default=0)
        lines = []
        for title, changes in titles.items():
            if changes:
                lines += [title, *(f"  {change.label:{width}}  {change}" for change in changes)]
        lines += [f"Warning: {warning}" for warning in self.warnings]
        return "\n".join(
            [*map(printable, lines), "Nothing was changed." if lines else "A reload would change nothing on this node."]
        )


def predict(loaded: LoadedConfiguration, *, try_ports: bool = True, count_votes: bool = True) -> DryRun:
    """Compare a loaded configuration with the running daemon. Raises CorosyncError.

    ``try_ports`` binds the ports of new links for a moment, which could make a concurrent reload fail.
    Without ``count_votes``, the consequences omit the quorum, which takes a snapshot of the cluster.
    """
    wanted = dict(loaded.keys)
    with Cmap() as cmap, Cfg() as cfg:
        current = {
            key: Value(value.kind, pack_value(value.value, value.kind) + (b"\0" if value.kind == ValueType.STRING else b""))
            for key, value in compared_keys(cmap.items, wanted).items()
            if key != SECRET
        }
        nodes = configured_nodes(cmap)
        known = {node.id: _addresses(cfg, current, node) for node in nodes}
        members = [node for node in known if text_of(current.get(f"runtime.members.{node}.status")) == "joined"]
        if refused := refusals(loaded, current, known, members) or list(_occupied_ports(loaded, known) if try_ports else ()):
            return DryRun(refused=tuple(refused))
        hazards = list(_hazards(cfg, loaded, members))
    changes = plan(current, wanted)
    after = changes.applied_to(current)
    now, then = ({key: text for key, text in _texts(keys).items() if key in changes.after_restart} for keys in (current, wanted))
    warnings = [each for each in loaded.warnings if each.key in wanted and wanted[each.key] != current.get(each.key)]
    live = [change for change in differences(_texts(current), _texts(after)) if has_effect(change.name, transport_of(current))]
    return DryRun(
        at_once=(*live, *_key_change(loaded)),
        after_restart=tuple(_compare("", now, then)),
        consequences=(*_timeouts(current, loaded), *(_votes(current, after, nodes, loaded) if count_votes else ())),
        warnings=(*map(str, warnings), *hazards),
        all_stopped=tuple(needing_all_stopped(changes.after_restart, _texts(wanted))),
    )


def _addresses(cfg: Cfg, current: Mapping[str, Value], node: ConfiguredNode) -> dict[int, str]:
    """Return a node's numeric addresses in force, by link."""
    found = {link: text_of(current.get(f"{RESOLVED}{node.id}.ring{link}_addr")) or text for link, text in node.addresses.items()}
    if all(map(is_numeric, found.values())):
        return {link: address if "%" in address else str(ip_address(address)) for link, address in found.items()}
    try:  # Ask cfg, because Corosync's map does not show the addresses that names resolved to.
        return dict(zip(found, cfg.node_addresses(node.id), strict=True))
    except (CorosyncError, ValueError):
        return {}


def _occupied_ports(loaded: LoadedConfiguration, known: Links) -> Iterator[str]:
    """Try to bind the links that the reload would add."""
    assert loaded.local is not None
    present = known.get(loaded.local.node_id)
    for link, address in loaded.local.links.items():
        if present and link not in present:
            port = loaded.knet["links"][link]["mcastport"]
            try:
                with socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, socket.SOCK_DGRAM) as sock:
                    bind(sock, address, port)
            except PermissionError:
                continue  # The daemon may have privileges that this user lacks.
            except OSError as error:
                yield f"cannot bind UDP {address} port {port} for link {link}: {error.strerror}"


def _hazards(cfg: Cfg, loaded: LoadedConfiguration, members: Collection[int]) -> Iterator[str]:
    assert loaded.local is not None
    links = loaded.links
    for member in members:
        if member not in links:
            yield f"node {member} is removed but still running; stop it first, or it continues with the old nodelist"
        elif member != loaded.local.node_id and loaded.settings["knet"] is not None:
            connected = {number for number, link in enumerate(cfg.node_status(member).links) if link.connected}
            if connected and connected.isdisjoint(links[member]):
                yield f"every connected link to node {member} is removed; add the new link first, and wait until it is up"


def has_effect(key: str, transport: str) -> bool:
    """Return whether a key of the file affects a daemon that uses this transport."""
    setting = setting_of(key)
    if setting is None:
        return key != votes.CANCEL_WAITING_KEY
    return setting.on_reload is not OnReload.IGNORED and transport in setting.transports


def _key_change(loaded: LoadedConfiguration) -> Iterator[Change]:
    running, written = fingerprint_in_force(), fingerprint_of(loaded)
    if running is not None and running != written:
        yield Change(KEY, *(f"fingerprint {each:012x}" if each else "" for each in (running, written)))


def differences(before: Mapping[str, str], after: Mapping[str, str]) -> list[Change]:
    """Return the keys whose values differ. Nodes are matched by name, since removing one shifts the others' positions."""
    (nodes_before, others_before), (nodes_after, others_after) = _nodes(before), _nodes(after)
    found = _compare("", others_before, others_after)
    for name in dict.fromkeys((*nodes_before, *nodes_after)):
        if name in nodes_before and name in nodes_after:
            found += _compare(f"{_NODE}{name}.", nodes_before[name], nodes_after[name])
        else:
            texts = (_described(name, nodes[name]) if name in nodes else "" for nodes in (nodes_before, nodes_after))
            found.append(Change("nodelist", *texts))
    return found


def _nodes(keys: Mapping[str, str]) -> tuple[dict[str, dict[str, str]], dict[str, str]]:
    """Split the keys into those of each node, indexed by its name or id, and all others."""
    nodes: dict[str, dict[str, str]] = {}
    others = {}
    for key, value in keys.items():
        position, _, rest = key.removeprefix(_NODE).partition(".")
        if key.startswith(_NODE):
            nodes.setdefault(position, {})[rest] = value
        elif key != "nodelist.local_node_pos":
            others[key] = value
    return {node.get("name") or f"node {node.get('nodeid', position)}": node for position, node in nodes.items()}, others


def _described(name: str, node: Mapping[str, str]) -> str:
    addresses = [value for key, value in sorted(node.items()) if key.endswith("_addr")]
    details = ", ".join((f"id {node.get('nodeid')}", *addresses))
    return f"{name} ({details})"


def _compare(prefix: str, before: Mapping[str, str], after: Mapping[str, str]) -> list[Change]:
    keys = sorted({*before, *after})
    return [Change(prefix + key, before.get(key, ""), after.get(key, "")) for key in keys if before.get(key) != after.get(key)]


def _texts(keys: Mapping[str, Value]) -> dict[str, str]:
    return {key: str(value.python()) for key, value in keys.items()}


def _timeouts(current: Mapping[str, Value], loaded: LoadedConfiguration) -> Iterator[Change]:
    published = derive(loaded.settings["totem"], loaded.settings["node_count"]).published
    now = sum(integer_of(current.get(f"runtime.config.totem.{name}"), 0) for name in ("token", "consensus"))
    then = published["token"] + published["consensus"]
    if now != then:
        yield Change(DETECTION_TIME, f"{now / 1000:.1f} s", f"{then / 1000:.1f} s")


def _votes(
    current: Mapping[str, Value], after: Mapping[str, Value], nodes: list[ConfiguredNode], loaded: LoadedConfiguration
) -> Iterator[Change]:
    """Predict the quorum once removed nodes have left and all members have applied the file."""
    with closing(Reader()) as reader:
        view = reader.snapshot(nodes)
    if view.votes is not None:
        removed = [node.id for node in view.nodes if loaded.links and node.id not in loaded.links]
        partition = Partition.of(view, current).without(removed)
        with suppress(votes.Conflict):  # On a conflict the engine would keep its current settings, so nothing would change.
            needed = partition.reloaded(dict.fromkeys(partition.votes.members, after)).needed
            if needed != view.votes.needed:
                yield Change("votes needed", str(view.votes.needed), str(needed))
