"""Loads a configuration file: its map keys, the local node, its peers and the daemon's settings.

The steps run in Corosync's order (docs/protocol/configuration.md §14), but each reports all of its errors instead of the first.
"""

from __future__ import annotations

import grp
import os
import pwd
import re
import socket
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from corosyncd.config import ineffective, knet, knet_settings, local_node, partial_start, rules, schema, source, udp
from corosyncd.config.addresses import interface_addresses, is_elsewhere
from corosyncd.config.differences import comparable, differences
from corosyncd.config.document import Document, grant, read_document, read_users
from corosyncd.config.nodelist import ip_version, nodes_on_link_0, port_of_link, ring_nodes
from corosyncd.config.packaged_example import is_packaged_example
from corosyncd.config.problems import STATUS_TOTEM, LoadedConfiguration, Place, Problems, RingNode
from corosyncd.config.reader import quoted
from corosyncd.config.redaction import KEY_LENGTH, REDACTED, shown
from corosyncd.config.resolver import Resolver, SystemResolver
from corosyncd.config.ring_parameters import derive
from corosyncd.config.settings import DaemonSettings, KnetSettings, MulticastSettings, default_state_directory
from corosyncd.icmap import runtime_keys, values
from corosyncd.knet.key import erase

USERS_DIRECTORY = "uidgid.d"
_MAY_HOLD_KEY = r"^totem\.(?!cluster_name:)|\bkey\b|^totem\.cluster_name: \S+\s"


@dataclass(frozen=True, slots=True)
class HostFacts:
    """The host queries that validation needs. The defaults use the real host; tests replace them."""

    name: Callable[[], str] = socket.gethostname
    addresses: Callable[[], list[str]] = interface_addresses
    is_elsewhere: Callable[[str], bool] = is_elsewhere
    resolver: Callable[[str], Resolver] = SystemResolver
    user_id: Callable[[str], int] = lambda name: pwd.getpwnam(name).pw_uid
    """Raises KeyError for an unknown name, as does ``group_id``."""
    group_id: Callable[[str], int] = lambda name: grp.getgrnam(name).gr_gid
    state_directory: Callable[[], str] = default_state_directory
    check_libraries: Callable[[Document], None] = knet.check_libraries
    starts_corosync: Callable[[], bool] = lambda: False
    """Whether the file is for Corosync, which has a default for encryption. See ``LoadedConfiguration.unclear_encryption``."""


THIS_HOST = HostFacts()


def load(
    path: str = "", *, strict: bool = False, hint: str = "", host: HostFacts = THIS_HOST, starting: bool = False
) -> LoadedConfiguration:
    """Read, validate and resolve a configuration file. Without a path, ``source.choose`` selects the file.

    ``hint`` selects the local node, overriding ``system.local_node``. With ``starting``, names and addresses that may still
    become available are reported in ``LoadedConfiguration.awaited`` rather than as errors.
    """
    problems = Problems(strict=strict, starting=starting)
    path, other = source.candidates(path)
    tree = source.read(path, problems)
    if problems.errors:
        errors, warnings = problems.finished()
        return LoadedConfiguration([], warnings, errors)
    document = read_document(tree, problems)
    if other and is_packaged_example(other):
        problems.warning(
            Place(other), "", f"ignored in favour of {path}: it is the corosync package's unedited example; remove it"
        )
    elif other:
        _compare(document, path, other)
    elif is_packaged_example(path):
        advice = "on it, this host is a quorate cluster of its own. If the host belongs to a cluster, restore its configuration"
        problems.warning(Place(path), "", f"this is the corosync package's unedited example: {advice}")
    _read_users_directory(document, path)
    grant(document, {"uid": host.user_id, "gid": host.group_id})
    knet.check_secauth(document)
    knet.check_stated(document)
    rules.check(document, nodes_on_link_0(document))
    unclear = [error for error in problems.errors if knet.is_unclear(error)]
    if unclear and host.starts_corosync():
        problems.errors = [error for error in problems.errors if error not in unclear]
    if knet.used(document):
        host.check_libraries(document)
    state_directory = document.text("system.state_dir") or host.state_directory()
    rules.check_files(document, state_directory)
    resolver = host.resolver(ip_version(document))
    resolver.prepare(scalar.text for node in document.nodes for scalar in node.addresses.values())
    nodes = ring_nodes(document, resolver.lookup, lambda name: host.resolver("ipv4").lookup(name))
    groups = udp.groups(document, resolver.lookup)
    local = _find_local(document, nodes, hint, host, resolver)
    unresolved = partial_start.unresolved_links(document, nodes) if problems.awaited else []
    if problems.awaited and not partial_start.is_safe(document, nodes, local, unresolved):
        local = None
    nodes = [node for node in nodes if node.links]
    key = knet.read_key(document) if knet.used(document) else b""
    port = port_of_link(document, next(iter(local.links))) if local else 0
    multicast = udp.settings(document, local.address, port, groups.get(0, "")) if udp.used(document) and local else None
    settings = _settings(document, state_directory, nodes, port, multicast)
    if not problems.errors:
        ineffective.check(document, settings)
    _withhold_key(document)
    errors, warnings = problems.finished()
    if errors:
        erase(key)
    return LoadedConfiguration(
        keys=list(document.values.items()),
        warnings=warnings,
        errors=errors,
        local=local,
        nodes=nodes,
        settings=settings,
        knet_key=key,
        awaited=problems.awaited,
        unresolved=unresolved,
        unclear_encryption=str(unclear[0]) if unclear else "",
    )


def _withhold_key(document: Document) -> None:
    """Keep the key out of the map, which clients can read, even if a typo has given it another name or section."""
    document.values.pop("totem.key", None)
    for name in list(document.values):
        section, dot, _ = name.partition(".")
        if dot and section not in schema.TOP and not document.problems.errors:
            continue  # An application reads its own section from the map.
        value = document.text(name)
        if len(name) >= KEY_LENGTH and name.startswith(("totem.", "key")):
            del document.values[name]
        elif len(value) >= KEY_LENGTH and re.search(_MAY_HOLD_KEY, f"{name}: {value}") and not os.path.exists(value):
            document.values[name] = values.text(shown(name, value))


def _compare(document: Document, path: str, other: str) -> None:
    """Report an error if the other default file differs, since edits to the unused one would silently have no effect."""
    problems = Problems()
    second = read_document(source.read(other, problems), problems)
    found = differences(comparable(document), comparable(second))
    if not found:
        return
    key = found[0].key
    is_own = schema.setting_of(key) is not None  # A heuristic or an application's key may hold a password.
    here, there = (shown(key, value) if is_own else value and REDACTED for value in found[0].values)
    message = f"{quoted(here)} here, but {quoted(there)} in {other}; remove the unused file, or select one with -c"
    document.problems.error(Place(path), key, message, found=here, allowed=there)


def _read_users_directory(document: Document, path: str) -> None:
    """Read the ``uidgid.d`` directory next to the file.

    Its files can be in either format, but may contain only uidgid sections.
    """
    directory = Path(path).absolute().parent / USERS_DIRECTORY
    problems = document.problems
    try:
        files = sorted(entry for entry in directory.iterdir() if entry.is_file())
    except OSError:
        return
    for file in files:
        if not os.access(file, os.R_OK):
            problems.warning(Place(str(file)), "", "this file is skipped: it is not readable by this user")
            continue
        for key, node in source.read(str(file), problems).entries:
            if key.text == "uidgid":
                read_users(document, node)
            else:
                message = "only a uidgid section may appear in this file; move everything else to the main file"
                problems.error(key.place, key.text, message, found=key.text, allowed="uidgid")


def _find_local(document: Document, nodes: list[RingNode], hint: str, host: HostFacts, resolver: Resolver) -> RingNode | None:
    """Identify the local node, and store the map keys that describe it."""
    if not any(entry.addresses for entry in document.nodes):
        return None
    running = bool(hint)
    hint = hint or document.text("system.local_node")
    if hint:
        position = _find_hinted(document, nodes, hint)
        missing = f'no node has the name, address or node id "{hint}" that selects the local node'
        # The hint may refer to a node whose id is derived from a name that is still unresolved.
        temporary = f'the node "{hint}"' if document.problems.awaited and len(nodes) < len(document.nodes) else ""
    else:
        entries = [
            (entry.name, entry.addresses[min(entry.addresses)].text if entry.addresses else "") for entry in document.nodes
        ]
        position = local_node.find(entries, host.name(), host.addresses(), resolver)
        missing = f'no node matches this host, "{host.name()}": neither its name nor one of its addresses is in the nodelist'
        temporary = f'this host, "{host.name()}", to get a name or an address that is in the nodelist'
    if position is None:
        if any(problem.key.endswith("_addr") for problem in document.problems.errors):
            return None  # The local address may be one that was already rejected.
        place = document.place("system.local_node" if "system.local_node" in document.values else "nodelist")
        message = f"{missing}; add it, or select a node with system.local_node"
        document.problems.error(
            place, "nodelist", message, found=hint or host.name(), allowed="a node of the nodelist", temporary=temporary
        )
        return None
    node = next((node for node in nodes if node.position == position), None)
    if node is None:
        if not document.nodes[position].addresses:
            place = document.nodes[position].fields.place
            message = "this node is the local one, and it has no address; add its ring0_addr"
            document.problems.error(place, f"nodelist.node.{position}.ring0_addr", message)
        return None  # Its address or node id was already rejected.
    if not running:  # On a reload the node is already known, and an interface that is down is not an error.
        _check_own_addresses(document, node, nodes, hint, host)
    written = {link: address.text for link, address in sorted(document.nodes[position].addresses.items())}
    for name, value in runtime_keys.local_node(position, written):
        document.store(name, value, document.nodes[position].fields.place)
    return node


def _find_hinted(document: Document, nodes: list[RingNode], hint: str) -> int | None:
    """Return the position of the node that ``hint`` refers to, matching by name, then configured address, then node id."""
    made_ids = {node.position: node.node_id for node in nodes}
    names = [[entry.name] for entry in document.nodes]
    addresses = [[scalar.text for scalar in entry.addresses.values()] for entry in document.nodes]
    ids = [[str(made_ids.get(entry.position, entry.node_id) or "")] for entry in document.nodes]
    return next((position for words in (names, addresses, ids) for position, known in enumerate(words) if hint in known), None)


def _check_own_addresses(document: Document, node: RingNode, nodes: list[RingNode], hint: str, host: HostFacts) -> None:
    """Warn about local addresses that this host does not have yet. It is an error if it has another node's address instead."""
    missing = [link for link, address in node.links.items() if host.is_elsewhere(address)]
    if not missing:
        return
    own = set(host.addresses())
    others = [each for each in nodes if each is not node and own & set(each.links.values())]
    for link in missing:
        written = document.nodes[node.position].addresses[link]
        key = f"nodelist.node.{node.position}.ring{link}_addr"
        if others:
            message = local_node.other_host(node.node_id, node.links[link], others[0].node_id, host.name(), hint)
            document.problems.error(
                written.place, key, message, found=written.text, allowed="an address of this host", status=STATUS_TOTEM
            )
            return
        address, waits = node.links[link], partial_start.needs_own_address(document)
        effect = "the daemon waits for it" if waits else f"link {link} will come up once it does"
        message = f"this host does not have the address {address} yet; {effect}"
        if waits and document.problems.starting:
            document.error(key, message, "an address of this host", temporary=f"this host to get the address {address}")
            continue
        document.problems.warning(written.place, key, message, found=written.text, allowed="an address of this host")


def _settings(
    document: Document, state_directory: str, nodes: list[RingNode], port: int, multicast: MulticastSettings | None
) -> DaemonSettings:
    """Return the settings that the daemon needs before the map exists, with defaults applied."""
    text, number = document.text, document.number
    node_count = nodes_on_link_0(document)
    system = _system_section(document) | {"state_dir": state_directory}
    return {
        "file": document.whole.file,
        "instance": text("system.instance"),
        "run_dir": system["run_dir"],
        "state_dir": state_directory,
        "log_dir": system["log_dir"],
        "socket_dir": text("system.socket_dir"),
        "system": system,
        "quorum_provider": text("quorum.provider"),
        "transport": document.text_or_default("totem.transport"),
        "ip_version": ip_version(document),
        "ip_dscp": number("totem.ip_dscp"),
        "totem": rules.totem_settings(document),
        "node_count": node_count,
        "knet": _knet_settings(document, nodes, node_count),
        "port": port,
        "udp": multicast,
        "engines": document.engines,
    }


def _system_section(document: Document) -> dict[str, Any]:
    """Return every key of the system section, with its default if the file omits it."""
    section: dict[str, Any] = {}
    for name, setting in schema.System.settings().items():
        key = f"system.{name}"
        if isinstance(setting.default, int):
            section[name] = document.number(key, setting.default)
        else:
            section[name] = document.text(key) or setting.default
    return section


def _knet_settings(document: Document, nodes: list[RingNode], node_count: int) -> KnetSettings | None:
    """Return the knet settings, or None for another transport or an invalid configuration."""
    if not knet.used(document) or not nodes or document.problems.errors:
        return None
    ports = {link: port_of_link(document, link) for link in sorted(document.nodes[nodes[0].position].addresses)}
    token = derive(rules.totem_settings(document), node_count).published["token"]
    cipher, digest = knet.encryption(document)
    return knet_settings.derive(document.values, ports, token) | {"cipher": cipher, "hash": digest}
