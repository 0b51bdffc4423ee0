"""Plans a reload: whether to reject the file, which keys to change, and which to keep until a restart.

The daemon, ``reload --dry-run`` and ``doctor`` share this module, which follows the declarations in ``config.schema``.
Source: docs/protocol/configuration.md §15. Unlike upstream, a refused file changes nothing.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from typing import Final, NamedTuple, TypeVar

from corosyncd.config.defaults import default_number, text_or_default
from corosyncd.config.problems import LoadedConfiguration
from corosyncd.config.schema import DEFAULT_PORT, setting_of
from corosyncd.config.setting import OnReload
from corosyncd.engines.votequorum import configuration as votequorum
from corosyncd.icmap.runtime_keys import FILE_RESOURCES
from corosyncd.icmap.values import Value, integer_of, text_of, uint32, uint64
from corosyncd.totem.protections.node_list import contradictions

PRUNED: Final = ("logging.", "totem.", "nodelist.", "quorum.", "uidgid.config.", "nozzle.", "system.")
"""Keys under these prefixes are deleted when the new file lacks them."""
SUMMARY_LENGTH: Final = 400
"""Maximum length of the list of keys in a summary. A log line holds 512 bytes."""
_RESOURCE_DEFAULTS: Final = {
    key: stored(default_number(key))
    for key, stored in (
        ("resources.watchdog_timeout", uint32),
        ("resources.system.memory_used.poll_period", uint64),
        ("resources.system.load_15min.poll_period", uint64),
    )
}
"""Values to which a reload resets these keys if the file omits them, since the engines keep a deleted key's last value."""
_ADDRESS: Final = re.compile(r"nodelist\.node\.\d+\.ring(\d)_addr")
_PORT: Final = re.compile(r"totem\.interface\.(\d)\.mcastport")

V = TypeVar("V")
Links = Mapping[int, Mapping[int, str]]
"""Numeric addresses by node id and link number."""


class Plan(NamedTuple):
    """The changes that a reload makes to the map."""

    removed: list[str]
    changed: list[tuple[str, Value]]
    after_restart: list[str]
    """Keys that differ in the file, but keep their running value until a restart."""

    def applied_to(self, current: Mapping[str, Value]) -> dict[str, Value]:
        """Return the map after the reload."""
        removed = set(self.removed)
        return {name: value for name, value in current.items() if name not in removed} | dict(self.changed)

    def summary(self) -> str:
        """List as many changes as fit on a log line. String values are omitted because some are secret."""
        values = [(name, value.python()) for name, value in self.changed]
        entries = [f"{name} needs a restart" for name in self.after_restart]
        entries += [f"{name} = {value}" if isinstance(value, int | float) else name for name, value in values]
        entries += [f"{name} removed" for name in self.removed]
        if not entries:
            return "nothing has changed"
        listed, length = 0, 0
        while listed < len(entries) and length + len(entries[listed]) <= SUMMARY_LENGTH:
            length += len(entries[listed]) + len(", ")
            listed += 1
        more = len(entries) - listed
        return ", ".join([*entries[:listed], *([f"and {more} more"] if more else [])])


def compared_keys(items: Callable[[str], Iterable[tuple[str, V]]], wanted: Iterable[str]) -> dict[str, V]:
    """Read the part of the running map that a reload to the ``wanted`` keys depends on. ``items`` lists a prefix.

    Applications can add tens of thousands of other keys.
    """
    sections = {"".join(name.partition(".")[:2]) for name in (*PRUNED, "resources.", "runtime.", *wanted)}
    return {name: value for section in sorted(sections) for name, value in items(section)}


def plan(current: Mapping[str, Value], wanted: Mapping[str, Value]) -> Plan:
    """Compare the running map with the keys of a file that has no ``refusals``."""
    from_file = text_of(current.get(FILE_RESOURCES)).split()
    wanted = {name: value for name, value in _RESOURCE_DEFAULTS.items() if name in from_file} | dict(wanted)
    gone = [name for name in current if name not in wanted and (name.startswith(PRUNED) or name in from_file)]
    differing = [name for name, value in wanted.items() if current.get(name) != value]
    staying_links = _links(current) & _links(wanted)

    def needs_restart(name: str) -> bool:
        if port := _PORT.fullmatch(name):
            link = int(port[1])
            before, after = (integer_of(keys.get(name), 0) or DEFAULT_PORT + link for keys in (current, wanted))
            if link not in staying_links or before == after:
                return False
        setting = setting_of(name)
        return setting is not None and setting.on_reload is OnReload.RESTART and transport_of(current) in setting.transports

    kept = set(filter(needs_restart, (*gone, *differing)))
    return Plan(
        removed=[name for name in gone if name not in kept and name != "nodelist.local_node_pos"],
        changed=[(name, wanted[name]) for name in differing if name not in kept],
        after_restart=sorted(kept),
    )


def transport_of(keys: Mapping[str, Value]) -> str:
    """Return the transport of a running node's map."""
    return text_or_default(keys.get, "totem.transport")


def _links(keys: Mapping[str, Value]) -> set[int]:
    return {int(match[1]) for name in keys if (match := _ADDRESS.fullmatch(name))}


def refusals(outcome: LoadedConfiguration, current: Mapping[str, Value], known: Links, members: Collection[int]) -> list[str]:
    """Return the reasons why a node with the map ``current`` and the addresses ``known`` must reject a configuration.

    Node changes come first, because a changed id may be why the file has no entry for the local node.
    """
    transport = transport_of(current)
    problems = [*_node_changes(known, outcome.links, members, transport), *map(str, outcome.errors)]
    if outcome.errors:
        return problems
    if (new := outcome.settings["transport"]) != transport:
        problems.append(f"a running node cannot change its transport from {transport} to {new}; stop all nodes, then start them")
    assert outcome.local is not None
    wanted = dict(outcome.keys)
    if conflict := votequorum.conflict(wanted, outcome.local.node_id):
        problems.append(conflict)
    elif conflict := votequorum.conflict(plan(current, wanted).applied_to(current), outcome.local.node_id):
        problems.append(f"{conflict} (the running quorum options stay in force until a restart)")
    return problems


def _node_changes(known: Links, wanted: Links, members: Collection[int], transport: str) -> Iterator[str]:
    before, after = ({link for links in nodes.values() for link in links} for nodes in (known, wanted))
    if transport != "knet" and before and after and not before & after:
        yield f"a running node cannot replace the only link of the {transport} transport; stop all nodes, then start them"
    for link in sorted(before & after):
        old, new = ({node: links[link] for node, links in nodes.items() if link in links} for nodes in (known, wanted))
        yield from contradictions(old, new, members, link)
