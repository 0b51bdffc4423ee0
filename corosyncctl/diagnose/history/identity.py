"""Works out which host has which node id. A log names its host, but Corosync's messages have only ids."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import timedelta
from typing import Final, NamedTuple

from corosyncctl.diagnose.history.event import Event, members_changed, members_listed
from corosyncctl.diagnose.history.failures import NOTICED
from corosyncctl.diagnose.history.host_log import is_reset, last_logged
from corosyncctl.diagnose.history.records import during
from corosyncctl.logs.times import JITTER

Logs = Mapping[str, Sequence[Event]]
"""The events of each host."""
_REACTION: Final = {"lost": timedelta(seconds=2), "unknown": timedelta(seconds=20)}
"""How soon after a ring Pacemaker and Proxmox HA report these states of the node that left."""
_NAMED: Final = re.compile(r"\bnode (\d{1,10}) \(([A-Za-z][\w.-]*)[),]")


class Identities(NamedTuple):
    """The id of each host, and of each other name that the logs use. An id is negative if it is unknown."""

    ids: dict[str, int]
    assumed: list[str]
    """The hosts that were given one of several ids which lead to the same answers, or an id that only the timing suggests."""


class _Constraints(NamedTuple):
    """What a host's own log shows about its id."""

    within: set[int]
    """The ids among which it must be; empty if the log lists none."""
    peers: set[int]


def short(name: str) -> str:
    """Return the form in which host names are compared."""
    return name if re.fullmatch(r"[\d.]+|.*[:/].*", name) else name.lower().partition(".")[0]


def mentioned(logs: Iterable[Sequence[Event]]) -> set[int]:
    """Return the ids of all nodes that were members of a ring."""
    found = set[int]()
    for each in (each for events in logs for each in events if each.ring or "embers[" in each.text):
        found.update(members_listed(each))
        if each.ring:
            found.update(*members_changed(each))
            if representative := re.fullmatch(r"([0-9a-f]{1,8})\.[0-9a-f]+", each.ring):
                found.add(int(representative[1], 16))
    return found


def identify(logs: Logs, configured: Mapping[str, int]) -> Identities:
    """Match hosts and ids. All names must be ``short``."""
    own = {host: _constraints(events) for host, events in logs.items()}
    ids = _unanimous(pair for events in logs.values() for pair in _stated(events))
    ids.update(configured)
    ids.update(_by_member_lists(logs, own))
    assumed = _assign_by_elimination(logs, own, ids)
    targets = _fence_targets(logs)
    ids = _with_targets(logs, targets, ids)
    timed = _unanimous(_by_timing(logs, ids))
    ids.update(timed)
    assumed.extend(timed)
    return Identities(ids | _placeholders((*logs, *targets), ids), assumed)


def _by_member_lists(logs: Logs, own: Mapping[str, _Constraints]) -> Iterator[tuple[str, int]]:
    """The only id in all of a host's member lists is its own, even if a configuration file says otherwise."""
    for host, events in logs.items():
        if len(own[host].within) == 1 and any(map(members_listed, events)):
            yield host, min(own[host].within)


def _choices(logs: Logs, own: Mapping[str, _Constraints], ids: Mapping[str, int]) -> dict[str, set[int]]:
    """Return the possible ids of each unidentified host that was in a ring."""
    everyone = mentioned(logs.values())
    choices = {}
    for host, (within, peers) in own.items():
        was_member = within or any(each.ring for each in logs[host])
        if was_member and host not in ids:
            choices[host] = (within or everyone) - peers
    return choices


def _assign_by_elimination(logs: Logs, own: Mapping[str, _Constraints], ids: dict[str, int]) -> list[str]:
    """Add hosts to ``ids``, those with the fewest choices first. Return the hosts whose ids rest on an assumption."""
    choices = _choices(logs, own, ids)
    assumed: list[str] = []
    while choices:
        taken = _taken(logs, ids)
        host = min(choices, key=lambda host: (len(choices[host] - taken), host))
        possible = choices.pop(host)
        free = possible - taken
        if len(free) == 1 and own[host].within:
            ids[host] = min(free)
            if any(ids[other] in possible for other in assumed):
                assumed.append(host)
        elif free and _interchangeable(free, logs.values()):
            ids[host] = _most_natural(host, free, ids)
            assumed.append(host)
    return assumed


def _taken(logs: Logs, ids: Mapping[str, int]) -> set[int]:
    """Return the ids of the named hosts. A file without host names may be a second log of any node."""
    return {ids[host] for host in logs if host in ids and "/" not in host}


def _most_natural(host: str, free: set[int], ids: Mapping[str, int]) -> int:
    """Prefer an id that no other name has, and then the one with which the host's name ends."""
    return min(free, key=lambda node: (node in ids.values(), not host.endswith(str(node)), node))


def _fence_targets(logs: Logs) -> list[str]:
    return [short(each.fields["target"]) for events in logs.values() for each in events if each.is_about_fencing_of_peer]


def _with_targets(logs: Logs, targets: Iterable[str], ids: dict[str, int]) -> dict[str, int]:
    """Add the targets of fencing, whose own logs may be missing."""
    ids = ids | {name: int(name) for name in targets if name.isdecimal()}  # DLM asks by node id.
    return _unanimous(pair for events in logs.values() for pair in _fenced(events, ids)) | ids


def _by_timing(logs: Logs, ids: Mapping[str, int]) -> Iterator[tuple[str, int]]:
    """Pair an unidentified host with the nameless nodes that left just as it failed or stopped. It may have logged no ring."""
    lines = sorted((each for events in logs.values() for each in events if each.name), key=lambda each: each.time)
    for host in sorted(logs.keys() - ids.keys()):
        taken = {node for name, node in ids.items() if "/" not in host or name in logs}  # A nameless log fits any name.
        for each in logs[host]:
            yield from ((host, node) for node in _left_after(each, lines) - taken)


def _left_after(end: Event, lines: Sequence[Event]) -> set[int]:
    """Return the nodes that left when and how this event would have made its host leave."""
    if end.name == "shutdown_signal":
        return {node for each in during(lines, end.time - JITTER, end.time + JITTER) for node in members_changed(each)[1]}
    if end.name in ("daemon_died", "self_fence") or (end.kind == "stop" and end.fields["status"]):
        lines = during(lines, end.time - JITTER, end.time + NOTICED)
    elif is_reset(end):
        lines = during(lines, last_logged(end) - NOTICED, end.time)
    else:
        return set()
    return {node for each in lines if each.name == "leave_not_received" for node in each.fields["nodes"]}


def _placeholders(names: Iterable[str], ids: Mapping[str, int]) -> dict[str, int]:
    unknown = [name for name in dict.fromkeys(names) if name not in ids]
    return {name: -place for place, name in enumerate(unknown, 1)}


def _constraints(events: Sequence[Event]) -> _Constraints:
    """A node is in every membership that it lists, and never reports its own departure or a link to itself."""
    lists, firsts, peers = [], [], set[int]()
    previous: Event | None = None
    for each in events:
        if listed := members_listed(each):
            lists.append(listed)
        elif each.ring:
            joined, left = members_changed(each)
            peers |= left
            is_first = previous and previous.name == "daemon_starting" and each.time - previous.time <= timedelta(seconds=2)
            if is_first and joined and not left:
                firsts.append(joined)
        elif each.name in ("link_down", "link_up"):
            peers.add(each.fields["node"])
        previous = each if each.kind in ("start", "ring") else previous
    lists = lists or firsts  # A daemon joins its own first ring, but an excerpt may omit that one.
    return _Constraints(set.intersection(*lists) if lists else set(), peers)


def _stated(events: Sequence[Event]) -> Iterator[tuple[str, int]]:
    """Yield the names that a line gives with an id, or that are reported lost just as a single node leaves."""
    ring = None
    for each in events:
        if each.ring and members_changed(each)[1]:
            ring = each
        elif each.name == "peer_state" and "id" in each.fields:
            if node := int(each.fields["id"]):
                yield short(each.fields["target"]), node
        elif each.name == "peer_state" and ring and each.fields["state"] in _REACTION:
            if len(left := members_changed(ring)[1]) == 1 and abs(each.time - ring.time) <= _REACTION[each.fields["state"]]:
                yield short(each.fields["target"]), min(left)
        elif each.name and "(" in each.text and not each.is_remark:
            yield from ((short(name), int(node)) for node, name in _NAMED.findall(each.text))


def _fenced(events: Sequence[Event], ids: Mapping[str, int]) -> Iterator[tuple[str, int]]:
    """Pair the only unidentified target of fencing with the nameless nodes that left at about that time."""
    fences = {short(each.fields["target"]): each.time for each in reversed(events) if each.is_about_fencing_of_peer}
    if len(unknown := fences.keys() - ids.keys()) == 1:
        name, named = unknown.pop(), {node for host, node in ids.items() if "/" not in host and not host.isdecimal()}
        for each in events:
            if each.ring and abs(each.time - fences[name]) < timedelta(seconds=90):
                yield from ((name, node) for node in members_changed(each)[1] if node not in named)


def _unanimous(pairs: Iterable[tuple[str, int]]) -> dict[str, int]:
    ids, names = defaultdict(set), defaultdict(set)
    for name, node in pairs:
        ids[name].add(node)
        names[node].add(name)
    return {name: min(nodes) for name, nodes in ids.items() if len(nodes) == 1 == len(names[min(nodes)])}


def _interchangeable(nodes: set[int], logs: Iterable[Sequence[Event]]) -> bool:
    """Return whether these nodes only ever left together, and none is singled out as a culprit."""
    for each in (each for events in logs for each in events if each.name):
        named = members_changed(each)[1]
        if each.name in ("node_killed", "kill_requested", "pair_unreachable"):
            named = {each.fields[key] for key in ("by", "node", "peer") if isinstance(each.fields.get(key), int)}
        if nodes & named and nodes - named:
            return False
    return True
