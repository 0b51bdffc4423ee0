"""The configuration edits of the cluster commands. They are idempotent, so a command can be rerun."""

from __future__ import annotations

import re
import tempfile
from collections.abc import Mapping
from functools import lru_cache
from pathlib import Path
from typing import Final

from corosyncctl.cluster.timers import LINK_TIMERS
from corosyncctl.config_files.conversion import convert
from corosyncctl.config_files.editor import Editor, editor
from corosyncctl.tool import Failed
from corosyncd.config import source
from corosyncd.config.differences import comparable
from corosyncd.config.document import read_document
from corosyncd.config.problems import Problems
from corosyncd.config.redaction import redacted

NODES: Final = ("nodelist", "node")
TOTEM: Final = ("totem",)
QUORUM: Final = ("quorum",)
DEVICE: Final = ("quorum", "device")
NET: Final = ("quorum", "device", "net")
INTERFACES: Final = ("totem", "interface")
_SHARED: Final = re.compile(r"(?!totem\.(keyfile|nodeid|config_version|interface\.\d+\.bindnetaddr)$)(totem|nodelist|quorum)\.")


def name_of(node: Mapping[str, str]) -> str:
    """Return the name of a nodelist entry, or its first address if it has no name."""
    return node.get("name") or next(iter(addresses_of(node).values()), "")


def addresses_of(node: Mapping[str, str]) -> dict[int, str]:
    """Return the addresses of a nodelist entry by link number."""
    return {link: node[key] for link in range(8) if (key := f"ring{link}_addr") in node}


def add_node(file: Editor, name: str, node_id: int, addresses: Mapping[int, str], *, two_node: bool = True) -> None:
    """Add a node with one vote. ``two_node`` permits turning on quorum.two_node."""
    nodes = file.sections(NODES)
    if name not in map(name_of, nodes):
        values = {"name": name, "nodeid": str(node_id)} | {f"ring{link}_addr": address for link, address in addresses.items()}
        file.append(NODES, values)
        _adjust_quorum(file, 1, two_node)


def remove_node(file: Editor, name: str, *, two_node: bool = True) -> None:
    """Remove a node. ``two_node`` permits turning on quorum.two_node."""
    for index, node in enumerate(file.sections(NODES)):
        if name_of(node) == name:
            file.remove(NODES, index)
            _adjust_quorum(file, -_number(node.get("quorum_votes", "1")), two_node)
            return


def _adjust_quorum(file: Editor, votes: int, two_node: bool) -> None:
    """Adapt the quorum section to a nodelist that has just gained ``votes``, which is negative after a removal."""
    if file.get(QUORUM, "provider") is None:
        return
    total = sum(node_votes(file))
    if file.get(NET, "algorithm") == "lms" and file.get(DEVICE, "votes") == str(total - votes - 1) and total:
        # With these votes, the device and any one node have quorum, but the device alone does not.
        file.put(DEVICE, "votes", str(total - 1))
        votes *= 2
    if expected := _number(file.get(QUORUM, "expected_votes") or "0"):
        # Expected votes above the listed total are reserved for future nodes, so a new node uses those first.
        limit = max(expected, total + _number(file.get(DEVICE, "votes") or "0"))
        file.put(QUORUM, "expected_votes", str(max(1, min(expected + votes, limit))))
    has_arbiter = file.get(DEVICE, "model") or is_on(file, "auto_tie_breaker")
    # The administrator has explicitly turned two_node off.
    if file.get(QUORUM, "two_node") is not None and not is_on(file, "two_node"):
        return
    if node_votes(file) != [1, 1]:
        file.put(QUORUM, "two_node", None)
    elif two_node and not has_arbiter:
        file.put(QUORUM, "two_node", "1")


def node_votes(file: Editor) -> list[int]:
    """Return the votes of each node."""
    return [_number(node.get("quorum_votes", "1")) for node in file.sections(NODES)]


def is_on(file: Editor, option: str) -> bool:
    """Return whether a flag of the quorum section is set. A value that the daemon rejects does not count."""
    value = file.get(QUORUM, option) or "0"
    return value.isdecimal() and value != "0"


def add_link(file: Editor, link: int, addresses: Mapping[str, str]) -> None:
    """Add a link, given each node's address by name. The link gets the fast profile's timers if another link has them."""
    timers = {key: str(value) for key, value in LINK_TIMERS.items()}
    sections = file.sections(INTERFACES)
    if any(timers.items() <= each.items() for each in sections) and str(link) not in map(_link_number, sections):
        file.append(INTERFACES, {"linknumber": str(link)} | timers)
    key, nodes = f"ring{link}_addr", enumerate(file.sections(NODES))
    file.update(
        NODES, key, {index: addresses[name_of(node)] for index, node in nodes if key not in node and name_of(node) in addresses}
    )


def remove_link(file: Editor, link: int) -> None:
    """Remove a link's addresses and settings."""
    file.put(NODES, f"ring{link}_addr", None)
    for index, section in reversed(list(enumerate(file.sections(INTERFACES)))):
        if _link_number(section) == str(link):
            file.remove(INTERFACES, index)


def _link_number(section: Mapping[str, str]) -> str:
    return section.get("linknumber", "0")


def version_of(name: str, text: str) -> int:
    """Return a file's config_version, or 0."""
    return _number(editor(name, text).get(TOTEM, "config_version") or "0")


def _number(text: str) -> int:
    if not text.isdecimal():
        raise Failed(f"expected a number in the configuration, got {redacted(text)!r}")
    return int(text)


@lru_cache(maxsize=16)  # Cached, because most nodes have identical files.
def settings_of(name: str, text: str) -> dict[str, str]:
    """Return a file's keys in a form that is independent of its format and order. The result is empty if parsing fails."""
    problems, data = Problems(), text.encode(errors="surrogateescape")
    tree = source.parse(name, data, problems)
    return {} if problems.errors else comparable(read_document(tree, problems))


def cluster_name_of(files: Mapping[str, str]) -> str | None:
    """Return the cluster's name in the first of a host's files, which is the one that the daemon reads."""
    return next((settings_of(*file).get("totem.cluster_name") for file in files.items()), None)


def shared_settings(name: str, text: str, *, version: bool = False) -> dict[str, str]:
    """Return the settings on which all nodes must agree, including config_version only if ``version`` is true."""
    settings = settings_of(name, text)
    return {key: value for key, value in settings.items() if _SHARED.match(key) or (version and key == "totem.config_version")}


def copy_for(node: str, name: str, text: str, target: str) -> str:
    """Adapt a file for another node.

    Convert it to the format of that node's file ``target``, and set system.local_node to ``node`` if the key is present.
    """
    if source.is_corosync_conf(name) != source.is_corosync_conf(target):
        with tempfile.TemporaryDirectory() as folder:
            copy = Path(folder, Path(name).name)
            copy.write_bytes(text.encode(errors="surrogateescape"))
            converted = convert(str(copy), on_this_host=False)
        if converted.errors:
            raise Failed(f"{name} cannot be converted for {node}: {converted.errors[0].message}")
        text = converted.text
    file = editor(target, text)
    if file.get(("system",), "local_node") is not None:
        file.put(("system",), "local_node", node)
    return file.text
