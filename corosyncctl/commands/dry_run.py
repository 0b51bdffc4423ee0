"""``corosyncctl reload --dry-run``: what this node's daemon would make of its configuration file if it read it now."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, Final, NamedTuple

from coroipc.errors import CorosyncError
from coroipc.map_values import ValueType
from corosyncctl.cluster.in_force import in_force, quorum_contradiction
from corosyncd.config.load import load
from corosyncd.config.problems import Outcome
from corosyncd.executive.reload import FIXED, PRUNED, plan, refusals
from corosyncd.icmap.values import Value
from libcfg import Cfg
from libcmap import Cmap
from libcmap.values import pack_value
from libvotequorum import Votequorum

SECRET: Final = "totem.key"
"""Corosync has the key in its map, where the file has it."""
_NODE: Final = "nodelist.node."


class Change(NamedTuple):
    """A setting or a consequence, before and after; "" where there is none."""

    name: str
    before: str
    after: str

    def __str__(self) -> str:
        """Nodes that come and go have a line for themselves."""
        if self.name == "nodelist":
            return f"+ {self.after}" if self.after else f"- {self.before}"
        return f"{self.before or 'unset'} → {self.after or 'unset'}"


class DryRun(NamedTuple):
    """What a reload would do on this node."""

    refused: tuple[str, ...] = ()
    """Why the daemon would not take the file over. It would keep all its settings."""
    at_once: tuple[Change, ...] = ()
    after_restart: tuple[Change, ...] = ()
    """These stay as they are until every node was restarted."""
    consequences: tuple[Change, ...] = ()

    def as_json(self) -> dict[str, Any]:
        """One object for programs."""
        changes = {name: [change._asdict() for change in getattr(self, name)] for name in self._fields[1:]}
        return {"schema": 1, "refused": list(self.refused), **changes}

    def report(self) -> str:
        """For people."""
        if self.refused:
            return "\n".join((*self.refused, "A reload would be refused: this node would keep its settings."))
        titles = {
            "Takes effect at once": self.at_once,
            "Needs a restart of every node": self.after_restart,
            "Consequences": self.consequences,
        }
        width = max((len(change.name) for changes in titles.values() for change in changes), default=0)
        lines = []
        for title, changes in titles.items():
            if changes:
                lines += [title, *(f"  {change.name:{width}}  {change}" for change in changes)]
        return "\n".join([*lines, "Nothing was changed." if lines else "A reload would change nothing on this node."])


def dry_run(path: str = "") -> DryRun:
    """Compare a file (default: the one that a daemon without ``-c`` reads) with the running daemon. Raises CorosyncError."""
    with Cmap() as cmap, Cfg() as cfg:
        running = {key: value.value for key, value in cmap.items()}
        current = {
            key: Value(value.kind, pack_value(value.value, value.kind) + b"\0" * (value.kind == ValueType.STRING))
            for key, value in cmap.items()
            if key != SECRET
        }
        loaded = load(path, hint=str(cfg.local_nodeid()))
        known = dict(_addresses(cfg, running))
    members = [node for node in known if running.get(f"runtime.members.{node}.status") == "joined"]
    if refused := refusals(loaded, known, members, str(running.get("totem.transport", "knet"))):
        return DryRun(refused=tuple(refused))

    wanted = dict(loaded.keys)
    changes = plan(current, wanted)
    after = {key: value for key, value in current.items() if key not in changes.removed} | dict(changes.changed)
    # What the file lacks and only a start could forget, plan leaves alone without a word.
    fixed = {*changes.refused, *(key for key in current if key in FIXED and key.startswith(PRUNED) and key not in wanted)}
    now, then = ({key: text for key, text in _texts(keys).items() if key in fixed} for keys in (current, wanted))
    return DryRun(
        at_once=tuple(differences(_texts(current), _texts(after))),
        after_restart=tuple(_compare("", now, then)),
        consequences=tuple(_consequences(running, loaded)),
    )


def _addresses(cfg: Cfg, running: Mapping[str, object]) -> Iterator[tuple[int, str]]:
    """The address in force of each configured node. A name that was not resolved yet has none."""
    for key, node in running.items():
        if key.startswith(_NODE) and key.endswith(".nodeid") and isinstance(node, int):
            try:
                yield node, cfg.node_addresses(node)[0]
            except (CorosyncError, IndexError):
                continue


def differences(before: Mapping[str, str], after: Mapping[str, str]) -> list[Change]:
    """The keys whose values differ. Nodes go by their names, since their positions change when one is taken out of the list."""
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
    """The nodes by their names, or else their ids, with their keys; and all other keys."""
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


def _consequences(running: Mapping[str, object], loaded: Outcome) -> Iterator[Change]:
    """What the changes mean for the cluster, as far as it differs from now."""
    contradiction = quorum_contradiction(loaded)
    if contradiction:
        yield Change("quorum", "", f"the present settings stay: {contradiction}")
        return
    settings = {key: value for key, (value, _written) in in_force(loaded).items()}
    names = [f"totem.{name}" for name in ("token", "consensus")]
    now, then = (
        sum(int(str(keys.get(prefix + name, 0))) for name in names)
        for prefix, keys in (("runtime.config.", running), ("", settings))
    )
    if now != then:
        yield Change("a lost host is found", f"{now / 1000:.1f} s", f"{then / 1000:.1f} s")
    if running.get("quorum.provider") == "corosync_votequorum" and "quorum.expected_votes" in settings:
        with Votequorum() as votequorum:
            needed = votequorum.getinfo().quorum
        expected = int(settings["quorum.expected_votes"])
        wanted = 1 if settings["quorum.two_node"] == "1" else expected // 2 + 1
        if wanted != needed:
            yield Change("votes needed", str(needed), str(wanted))
