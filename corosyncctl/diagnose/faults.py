"""Faults between the current members: a stall, broken or lossy links, duplicate addresses. Nothing here does I/O."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from datetime import datetime, timedelta
from enum import Enum
from itertools import pairwise
from typing import Any, Final, NamedTuple

from corosyncctl.cluster.snapshot import Link, Node, Snapshot
from corosyncctl.diagnose.events import Event
from corosyncctl.tool import listed

RECENT: Final = timedelta(minutes=10)
"""How long recurring trouble is reported after it last occurred."""
FLAPS: Final = 2
"""Separate outages of the links to a member within RECENT that count as flapping."""
REFORMATIONS: Final = 3
"""Rings within RECENT, formed although no node came or went, that count as unstable."""
LARGEST_OVERHEAD: Final = 180
"""Bytes by which knet's payload may fall short of the path MTU: IPv6, UDP, knet's header, encryption and rounding."""
UNDISCOVERED_MTU: Final = 540
"""knet reports at most this payload until path MTU discovery has finished."""
_SAME_OUTAGE: Final = timedelta(seconds=2)
_MTU_STEP: Final = "Correct the MTU of the switches, tunnels and interfaces on that path; test it with ping -M do -s SIZE."
_FAILING: Final = timedelta(seconds=3)
_MTU_AFTERMATH: Final = timedelta(seconds=30)


class Peer(NamedTuple):
    """Another node's address, and its replies to ping."""

    name: str
    address: str
    round_trip: float | None
    """Seconds, the shortest of several; None without a reply, which a firewall may intend."""
    long_passes: bool | None = None
    """Whether packets of the expected MTU arrive unfragmented; None if that is not known."""


class Network(NamedTuple):
    """What was measured independently of the daemon. The defaults mean that nothing was."""

    peers: tuple[Peer, ...] | None = None
    mtus: Mapping[int, int] = {}
    """Of the local interfaces, by link number."""
    duplicates: Mapping[str, tuple[str, ...]] | None = None
    """The MAC addresses of each IP address that several cards claim."""

    def peer(self, link: Link) -> Peer:
        """Return the replies from the far end of a link."""
        return next((each for each in self.peers or () if each.address == link.address), Peer("", link.address, None))

    def answers(self, node: Node) -> bool:
        """Whether any address of a node replies to ping."""
        return any(self.peer(link).round_trip is not None for link in node.links)


class Kind(Enum):
    """What is wrong."""

    DUPLICATE = "duplicate address"
    STALL = "stall"
    MTU = "path MTU"
    BLOCKED = "blocked link"
    LINK = "link down"
    LOSS = "packet loss"
    UNSTABLE = "unstable ring"
    ENGINE = "engine disabled"
    QUARANTINE = "quarantine"
    UNSTABLE_NODE = "unstable node"
    REFUSED = "clients refused"


class Fault(NamedTuple):
    """A fault with its cause and the next step, as sentences. ``links`` are the affected pairs of node and link number."""

    kind: Kind
    cause: str
    next_step: str
    links: tuple[tuple[int, int], ...] = ()
    evidence: tuple[Event, ...] = ()
    nodes: tuple[int, ...] = ()
    """The nodes that are quarantined or unstable."""

    def as_json(self) -> dict[str, Any]:
        """One object for programs."""
        links = [{"node": node, "link": link} for node, link in self.links]
        return {"kind": self.kind.value, "cause": self.cause, "next_step": self.next_step, "links": links}


def find(
    snapshot: Snapshot,
    events: Sequence[Event],
    now: datetime,
    network: Network = Network(),  # noqa: B008  # It is immutable.
    heard: Collection[tuple[int, int]] = (),
) -> list[Fault]:
    """Return one node's faults, root causes first. ``heard`` are the links that are down although packets arrive on them."""
    run = since_start(events)
    lately = [each for each in run if now - each.time <= RECENT]
    peers = [node for node in snapshot.nodes if node.member and node.id != snapshot.node]
    found = [*_duplicates(snapshot, network), *_narrow_paths(snapshot, peers, network, run)]
    explained = {link for fault in found if fault.kind is Kind.DUPLICATE for link in fault.links}
    losses = [] if found else _losses(peers, run, lately)  # Those faults also make links flap and frames late.
    found += losses
    found += _stall(snapshot, lately, bool(found))
    found += _links_down(peers, network, heard, explained, run, now - timedelta(seconds=2 * snapshot.token_timeout_seconds))
    if not found and not any(node.reachable for node in snapshot.missing):  # A node that fails to join also re-forms the ring.
        found += _unstable(lately)
    for name in snapshot.disabled_engines:
        cause = f"The engine {name} is disabled after repeated failures."
        found.append(Fault(Kind.ENGINE, cause, "Check the log, then restart the daemon."))
    if snapshot.cpg_refused and "cpg" not in snapshot.disabled_engines:
        evidence = _last(lately, "client_refused", "clients_not_accepted")
        step = "Check the log: it has the reason, and names the process that holds the most connections."
        found.append(Fault(Kind.REFUSED, "The engine cpg refuses new clients.", step, evidence=evidence))
    return found + of_quarantine(snapshot, run)


def of_quarantine(snapshot: Snapshot, events: Sequence[Event] = ()) -> list[Fault]:
    """Return a fault for each node that is quarantined or unstable."""
    found = []
    for node in snapshot.nodes:
        if (entry := node.quarantine) and entry.is_problem:
            cause = entry.why(f"{node.name} (this node)" if node.id == snapshot.node else node.name, snapshot.name)
            kind, cause = (Kind.QUARANTINE, f"{cause} {entry.until()}") if entry.held else (Kind.UNSTABLE_NODE, cause)
            evidence = tuple(quarantine_history(events, node.id)[-3:])
            found.append(Fault(kind, cause, entry.advice(node.id), evidence=evidence, nodes=(node.id,)))
    return found


def quarantine_history(events: Sequence[Event], node: int) -> list[Event]:
    """Return the events that quarantined or readmitted a node."""
    return [each for each in events if each.kind in ("quarantined", "readmitted") and each.fields.get("node") == node]


def since_start(events: Sequence[Event]) -> Sequence[Event]:
    """Return the events of the daemon's latest run."""
    return events[next((place for place in reversed(range(len(events))) if events[place].kind == "start"), 0) :]


def _describe(links: Sequence[tuple[Node, Link]]) -> str:
    """``Link 0 to node2 and node3``."""
    numbers = sorted({link.number for _, link in links})
    return f"{'Links' if len(numbers) > 1 else 'Link'} {listed(map(str, numbers))} to {listed(node.name for node, _ in links)}"


def _keys(links: Sequence[tuple[Node, Link]]) -> tuple[tuple[int, int], ...]:
    return tuple((node.id, link.number) for node, link in links)


def _last(events: Sequence[Event], *names: str) -> tuple[Event, ...]:
    return tuple(each for each in events if each.name in names)[-1:]


def _duplicates(snapshot: Snapshot, network: Network) -> Iterator[Fault]:
    for node in snapshot.nodes:
        if links := [(node, link) for link in node.links if link.address in (network.duplicates or {})]:
            address = links[0][1].address
            macs = listed((network.duplicates or {})[address])
            yield Fault(
                Kind.DUPLICATE,
                f"Duplicate IP address: {address} of {node.name} is claimed by several network cards ({macs}).",
                f"Unless all belong to {node.name}, another host uses its address or is a clone of it: disconnect that host.",
                _keys(links),
            )


def is_narrow(snapshot: Snapshot, link: Link, network: Network) -> bool:
    """Whether knet has measured a path MTU well below that of the local interface."""
    if snapshot.fixed_mtu or link.mtu is None or link.number not in network.mtus:
        return False
    return UNDISCOVERED_MTU < link.mtu < network.mtus[link.number] - LARGEST_OVERHEAD


def _narrow_paths(snapshot: Snapshot, peers: list[Node], network: Network, run: Sequence[Event]) -> Iterator[Fault]:
    links = [(node, link) for node in peers for link in node.links if link.connected]
    if narrow := [(node, link) for node, link in links if is_narrow(snapshot, link, network)]:
        link = narrow[0][1]
        cause = (
            f"{_describe(narrow)}: the path MTU is below the interface's {network.mtus[link.number]} bytes. "
            f"knet has lowered its payload to {link.mtu} bytes."
        )
        yield Fault(Kind.MTU, cause, _MTU_STEP, _keys(narrow), _last(run, "link_mtu_low"))
    holes = [each for each in links if network.peer(each[1]).long_passes is False and each not in narrow]
    if holes and not snapshot.fixed_mtu:
        cause = f"{_describe(holes)}: small pings are answered, but those of the interface's MTU are lost (MTU black hole)."
        yield Fault(Kind.MTU, cause, _MTU_STEP, _keys(holes))


def _stall(snapshot: Snapshot, lately: Sequence[Event], explained: bool) -> Iterator[Fault]:
    if snapshot.stalled:
        step = (
            "Fix the fault above."
            if explained
            else "If it persists, run corosyncctl doctor: look for lost large packets (MTU), packet loss or a hung node."
        )
        evidence = _last(lately, "frames_missing", "ring_stalled", "ring_not_delivering", "sync_overdue", "token_lost")
        yield Fault(Kind.STALL, "The ring is stalled: a test message was not delivered in time.", step, evidence=evidence)


def _links_down(
    peers: list[Node],
    network: Network,
    heard: Collection[tuple[int, int]],
    explained: Collection[tuple[int, int]],
    run: Sequence[Event],
    settled: datetime,
) -> Iterator[Fault]:
    """A link that went down after ``settled`` may only be flapping, so no firewall is blamed for it yet."""
    last = {(each.fields["node"], each.fields["link"]): each for each in run if each.name == "link_down"}
    groups: dict[tuple[Kind, str, str], list[tuple[Node, Link]]] = defaultdict(list)
    for node, link in [(peer, each) for peer in peers for each in peer.links if not each.connected]:
        key = (node.id, link.number)
        if key in explained:
            continue
        lasting = key not in last or last[key].time < settled
        if lasting and key in last and "port is closed" in last[key].text and node.reachable:
            verdict = Kind.BLOCKED, "down: its packets are refused, although the daemon there is running"
            step = "Look for a rejecting firewall rule, or another host with that address (corosyncctl doctor)."
        elif lasting and key in heard:
            verdict = Kind.BLOCKED, "down in one direction: packets arrive here, but ours do not arrive there"
            step = "Allow the link's UDP port (5405 plus the link number) in the firewall there."
        elif lasting and network.peer(link).round_trip is not None:
            verdict = Kind.BLOCKED, "down, although the address answers ping"
            step = "Allow the link's UDP port (5405 plus the link number) in the firewalls of both nodes."
        else:
            verdict, step = (Kind.LINK, "down"), "Check the cables, switch ports and firewalls of that network."
        groups[*verdict, step].append((node, link))
    for (kind, state, step), links in groups.items():
        evidence = tuple(last[key] for key in _keys(links) if key in last)[:3]
        yield Fault(kind, f"{_describe(links)} {'are' if len(links) > 1 else 'is'} {state}.", step, _keys(links), evidence)


def _losses(peers: list[Node], run: Sequence[Event], lately: Sequence[Event]) -> list[Fault]:
    """Loss that knet has measured, links that flap while their node stays a member, or frames that only retransmits bring."""
    outages: dict[int, list[Event]] = defaultdict(list)
    measured: dict[tuple[int, int | None], Event] = {}
    for each in run:
        node = each.fields.get("node", 0)
        if each.name == "link_lossy" or (each.name == "frames_retransmitted" and lately and each.time >= lately[0].time):
            if not (outages[node] and each.time - outages[node][-1].time < _SAME_OUTAGE and each.name != "link_lossy"):
                measured[node, each.fields.get("link")] = each
        elif each.name == "link_clean":
            measured.pop((node, each.fields["link"]), None)
        elif each.name == "link_down":  # What was lost while a link was failing is not packet loss.
            outages[node].append(each)
            measured = {key: sign for key, sign in measured.items() if key[0] != node or each.time - sign.time > _FAILING}
            measured.pop((node, each.fields["link"]), None)
        elif each.name == "membership_formed":
            back = set(each.fields["joined"]) - set(each.fields["left"])  # Their absence explains what came before.
            outages = defaultdict(list, {key: downs for key, downs in outages.items() if key not in back})
            measured = {key: sign for key, sign in measured.items() if key[0] not in back}
    signs: dict[int, list[Event]] = defaultdict(list)
    for (node, _), each in measured.items():
        signs[node].append(each)
    for node, all_downs in outages.items():
        downs = [each for each in all_downs if lately and each.time >= lately[0].time]
        if 1 + sum(later.time - earlier.time > _SAME_OUTAGE for earlier, later in pairwise(downs)) >= FLAPS:
            signs[node] += downs
    nodes = [node for node in peers if signs.get(node.id)]
    if not nodes:
        return []
    evidence = sorted((each for node in nodes for each in signs[node.id]), key=lambda each: each.time)
    shrunk = [each for each in _last(lately, "link_mtu_low") if each.time >= evidence[0].time - _MTU_AFTERMATH]
    if shrunk or any(each.fields.get("mtu_suspected") for each in evidence):
        names = listed(node.name for node in nodes)
        cause = f"Large packets were lost on the way to {names} (path MTU), last logged at {evidence[-1].time:%H:%M:%S}."
        return [Fault(Kind.MTU, cause, _MTU_STEP, evidence=(*evidence[-2:], *shrunk))]
    flapping = all(each.name == "link_down" for each in evidence)
    what = "Flapping links (packet loss, or an overloaded host)" if flapping else "Packet loss"
    return [
        Fault(
            Kind.LOSS,
            f"{what} on the way to {listed(node.name for node in nodes)}, last logged at {evidence[-1].time:%H:%M:%S}.",
            "Test the path MTU with corosyncctl doctor; then check both ends for errors and drops (ip -s link), and their load.",
            tuple(dict.fromkeys((each.fields["node"], each.fields["link"]) for each in evidence if "link" in each.fields)),
            tuple(evidence[-3:]),
        )
    ]


def _unstable(lately: Sequence[Event]) -> list[Fault]:
    rings: list[Event] = []
    for each in lately:
        if each.name == "membership_formed":
            rings = [*rings, each] if set(each.fields["joined"]) == set(each.fields["left"]) else []
        elif each.name in ("engine_died", "config_reloaded"):  # These re-form the ring on purpose.
            rings = []
    if len(rings) < REFORMATIONS:
        return []
    cause = f"The ring has re-formed {len(rings)} times since {rings[0].time:%H:%M:%S}, although no node came or went."
    step = "Run corosyncctl doctor on each node: look for packet loss, pauses, or a second host with a node's address (a clone)."
    return [Fault(Kind.UNSTABLE, cause, step, evidence=tuple(rings[-2:]))]
