"""Works out which host has which node id. A log names its host, but Corosync's messages have only ids."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import timedelta
from typing import Final, NamedTuple

from corosyncctl.diagnose.history.event import Event, members_changed, members_listed

_REACTION: Final = {"lost": timedelta(seconds=2), "unknown": timedelta(seconds=20)}
"""How soon after a ring Pacemaker and Proxmox HA report these states of the node that left."""
_NAMED: Final = re.compile(r"\bnode (\d{1,10}) \(([A-Za-z][\w.-]*)[),]")


class Identities(NamedTuple):
    """The id of each host, and of each other name that the logs use. An id is negative if it is unknown."""

    ids: dict[str, int]
    assumed: list[str]
    """The hosts that were given one of several ids which fit equally, and which lead to the same answers."""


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


def identify(logs: Mapping[str, Sequence[Event]], configured: Mapping[str, int]) -> Identities:
    """Match hosts and ids. All names must be ``short``."""
    own = {host: _constraints(events) for host, events in logs.items()}
    listing = (host for host in logs if len(own[host][0]) == 1 and any(map(members_listed, logs[host])))
    certain = {host: min(own[host][0]) for host in listing}
    ids = _unanimous(pair for events in logs.values() for pair in _stated(events)) | dict(configured) | certain
    everyone = mentioned(logs.values())
    choices = {
        host: (within or everyone) - peers
        for host, (within, peers) in own.items()
        if host not in ids and (within or any(each.ring for each in logs[host]))
    }
    assumed: list[str] = []
    while choices:
        taken = {ids[host] for host in logs if host in ids and "/" not in host}
        host = min(choices, key=lambda host: (len(choices[host] - taken), host))
        free = choices.pop(host) - taken
        if len(free) == 1 and own[host][0]:
            assumed += [host] * any(ids[other] in own[host][0] - own[host][1] for other in assumed)
            ids[host] = min(free)
        elif free and _interchangeable(free, logs.values()):
            ids[host] = min((node in ids.values(), not host.endswith(str(node)), node) for node in free)[2]
            assumed.append(host)
    targets = [short(each.fields["target"]) for events in logs.values() for each in events if each.is_about_fencing_of_peer]
    ids |= {name: int(name) for name in targets if name.isdecimal()}  # DLM asks by node id.
    ids = _unanimous(pair for events in logs.values() for pair in _fenced(events, ids)) | ids
    unknown = [name for name in dict.fromkeys((*logs, *targets)) if name not in ids]
    return Identities(ids | {name: -place for place, name in enumerate(unknown, 1)}, assumed)


def _constraints(events: Sequence[Event]) -> tuple[set[int], set[int]]:
    """Return the ids among which a host's own must be, if the log lists any, and the ids of its peers."""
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
    return set.intersection(*lists) if lists else set(), peers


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
