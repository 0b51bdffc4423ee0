"""Diagnosis rules for the links between members: duplicate addresses, a small path MTU, packet loss, and links that are down.

Most rules judge what one node has observed, which they receive as ``seen``. ``narrow``, ``lossy`` and ``down`` run in that
order, and also receive ``inner``, the findings of the earlier rules. Their ``links`` exclude those that an earlier finding
explains, so that one fault is reported once.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from datetime import timedelta
from itertools import pairwise
from typing import Final

from corosyncctl.cluster.handshakes import Handshake
from corosyncctl.cluster.snapshot import ObservedLink, ObservedNode
from corosyncctl.diagnose.analysis import measured_loss
from corosyncctl.diagnose.history.event import Event, members_changed
from corosyncctl.diagnose.model.findings import Finding, Severity
from corosyncctl.diagnose.model.observations import Links, NodeObservations, Observations, since_start
from corosyncctl.diagnose.model.remedy import Command
from corosyncctl.tool import listed

FLAPS: Final = 2
"""The number of recent outages of a member's links that counts as flapping."""
LARGEST_OVERHEAD: Final = 180
"""Bytes by which knet's payload may fall short of the path MTU: IPv6, UDP, knet's header, encryption and rounding."""
UNDISCOVERED_MTU: Final = 540
"""knet reports at most this payload until path MTU discovery has finished."""
PAUSE_LOG_INTERVAL: Final = timedelta(seconds=60)
"""The daemon's limit on throttled log events. Its module needs structlog, which a portable corosyncctl lacks."""
_SAME_OUTAGE: Final = timedelta(seconds=3)
"""Events that are at most this far apart belong to one outage."""
_MTU_AFTERMATH: Final = timedelta(seconds=30)
"""How long after knet has lowered its payload a first sign of loss is still blamed on the path MTU."""
_MTU_STEP: Final = (
    "Correct the MTU of the switches, tunnels and interfaces on that path. Test it with: ping -M do -s SIZE\n"
    + measured_loss.MOVE_SERVICES
)
_MTU_TEST: Final = "ping -M do -s SIZE, with a large and a small size"
_DOCTOR: Final = Command("corosyncctl doctor")
_NARROW: Final = ("the path MTU is too small", "heavy packet loss, whatever the size")
_PORT: Final = "Allow the link's UDP port (5405 plus the link number) in the firewalls of both nodes."
_BLOCKERS: Final = ("a firewall", "the other node lacks the link, or uses another port or address for it", "heavy packet loss")
_FLAPPING: Final = ("packet loss", "an overloaded host", "a daemon that crashes and restarts")
_DOWN: Final = {
    "refused": ("link-blocked", "down: its packets are refused, although the daemon there is running", _PORT),
    "one way": ("link-blocked", "down in one direction: packets arrive here, but ours are not answered", _PORT),
    "pings": ("link-blocked", "down, although the address answers ping", _PORT),
    "starting": ("link-down", "not up yet: the other node's packets are arriving", "Wait a token timeout, and check again."),
    "silent": ("link-down", "down", "Check the cables, switch ports and firewalls of that network."),
}
"""For each symptom of a link that is down: the finding's id, the words for the link's state, and the remedy."""


def _describe(links: Links) -> str:
    """Name the links, as in ``Link 0 to node2 and node3``."""
    numbers = sorted({link.number for _, link in links})
    return f"{'Links' if len(numbers) > 1 else 'Link'} {listed(map(str, numbers))} to {listed(node.name for node, _ in links)}"


def duplicates(seen: NodeObservations) -> Iterator[Finding]:
    """Report node addresses for which several hosts answer ARP."""
    claimed = seen.network.duplicates or {}
    for node in seen.view.nodes:
        if links := [(node, link) for link in node.links if link.address in claimed]:
            address = links[0][1].address
            summary = f"Duplicate IP address: {address} of {node.name} is claimed by several cards ({listed(claimed[address])})."
            step = f"Unless all belong to {node.name}, another host uses its address or is a clone of it: disconnect that host."
            found = seen.finding("duplicate-address", Severity.FAIL, summary, step, nodes=(node.id,), links=links)
            cards = [] if node.id == seen.view.node else [f"{node.name} has several cards on this segment"]
            yield found.uncertain(f"ip link, on {node.name}", "another host has the address", *cards, "a router has proxy ARP")


def down(seen: NodeObservations, links: Links, inner: Sequence[Finding]) -> Iterator[Finding]:
    """Report links that are down, grouped by symptom. Brief outages that packet loss explains are left out."""
    losing = {
        end for finding in inner if finding.id == "packet-loss" for node, _ in finding.links for end in (node, finding.observer)
    }
    last = seen.outages()
    groups: dict[str, list[tuple[ObservedNode, ObservedLink]]] = defaultdict(list)
    for node, link in links:
        went_down = last.get((node.id, link.number))
        if not link.connected and not (_is_fresh(seen, went_down) and losing & {node.id, seen.view.node}):
            groups[_symptom(seen, node, link, went_down)].append((node, link))
    for symptom, group in groups.items():
        name, state, step = _DOWN[symptom]
        summary = f"{_describe(group)} {'are' if len({link.number for _, link in group}) > 1 else 'is'} {state}."
        if symptom == "silent" and len(group) > 1 and len(group) == sum(link.number == group[0][1].number for _, link in links):
            step = f"Check the cable, switch port and firewall of {seen.name} itself first, then the switch."
        evidence = [last[key] for node, link in group if (key := (node.id, link.number)) in last]
        found = seen.finding(name, Severity.WARN, summary, step, evidence, links=group)
        causes = _BLOCKERS if seen.view.corosyncd else (*_BLOCKERS, "the link is still coming up")
        command = seen.over_ssh("links", otherwise="nft list ruleset and corosyncctl doctor, at both ends")
        yield found.uncertain(command, *causes) if name == "link-blocked" else found


def down_by_record(observed: Observations) -> Iterator[Finding]:
    """Report links that are down according to the recorded events of members whose current state was not queried.

    These findings are marked as uncertain, because a record may be outdated.
    """
    members = {node.id for node in observed.snapshot.nodes if node.member} if observed.snapshot else set()
    for witness in sorted((members & observed.history.keys()) - observed.by_node.keys()):
        last: dict[tuple[int, int], Event] = {}
        for record in since_start(observed.history[witness]):
            if record.name in ("link_down", "link_up"):
                last[record.fields["node"], record.fields["link"]] = record
            elif joined := members_changed(record)[0]:  # Older flight records lack link_up events.
                last = {key: event for key, event in last.items() if key[0] not in joined}
        for (node, link), latest in last.items():
            if latest.name == "link_down" and node in members:
                name, step = observed.name(witness), _DOWN["silent"][2]
                summary = f"{name} has been unable to reach {observed.name(node)} on link {link} since {latest.time:%H:%M:%S}."
                command = f"corosyncctl status, on {name}" if observed.asked else Command("corosyncctl explain links --ssh")
                doubt = ("the link is still down", "the record is outdated"), command
                yield Finding(
                    "link-down", Severity.WARN, summary, step, (), ((node, link),), ((witness, latest),), *doubt, witness
                )


def _is_fresh(seen: NodeObservations, went_down: Event | None) -> bool:
    """Return whether the link went down within the last two token timeouts."""
    return went_down is not None and abs(seen.now - went_down.time).total_seconds() < 2 * seen.view.token_timeout_seconds


def _has_joined_since(seen: NodeObservations, node: ObservedNode, went_down: Event) -> bool:
    """Return whether a node has joined since its link went down. A restart closes the ports of all its links."""
    return any(event.time > went_down.time and node.id in members_changed(event)[0] for event in seen.run)


def _symptom(seen: NodeObservations, node: ObservedNode, link: ObservedLink, went_down: Event | None) -> str:
    """Classify a link that is down by its handshake, its last outage and the ping test. Return a key of ``_DOWN``."""
    if link.handshake in (Handshake.HEARD, Handshake.ANSWERED):
        return "starting"
    if _is_fresh(seen, went_down):
        return "silent"  # The link may only be flapping, so do not blame a firewall yet.
    if went_down and "port is closed" in went_down.text and node.reachable and not _has_joined_since(seen, node, went_down):
        return "refused"
    if link.handshake == Handshake.UNANSWERED:
        return "one way"
    return "pings" if seen.network.answers(link) else "silent"


def narrow(seen: NodeObservations, links: Links, inner: Sequence[Finding]) -> Iterator[Finding]:
    """Report connected links whose path MTU is below the interface's MTU, as measured by knet or ping.

    Nothing is reported if the MTU is fixed in the configuration, or for a link with a lossy end.
    """
    mtus = {**seen.network.mtus, **{interface.link: interface.mtu for interface in seen.view.interfaces}}
    links = [(node, link) for node, link in links if link.connected and not (seen.view.fixed_mtu or _is_lossy(seen, node))]
    severity = Severity.FAIL if seen.view.stalled else Severity.WARN
    low = [
        (node, link) for node, link in links if UNDISCOVERED_MTU < (link.mtu or 0) < mtus.get(link.number, 0) - LARGEST_OVERHEAD
    ]
    narrow_paths = {peer.address for peer in seen.network.peers or () if peer.long_passes is False}
    if low:
        link = low[0][1]
        summary = (
            f"{_describe(low)}: knet has lowered its payload to {link.mtu} bytes, "
            f"although the interface's MTU is {mtus[link.number]}."
        )
        found = seen.finding("path-mtu", severity, summary, _MTU_STEP, seen.last("link_mtu_low"), links=low)
        yield found.uncertain(_MTU_TEST, *_NARROW)  # Random loss also makes a few probes fail.
    holes = [(node, link) for node, link in links if (node, link) not in low and link.address in narrow_paths]
    if holes:
        summary = f"{_describe(holes)}: small pings are answered, but those of the interface's MTU are lost (MTU black hole)."
        found = seen.finding("path-mtu", severity, summary, _MTU_STEP, links=holes)
        yield found.uncertain(_MTU_TEST, *_NARROW, "a firewall drops only large pings")


def lossy(seen: NodeObservations, links: Links, inner: Sequence[Finding]) -> Iterator[Finding]:
    """Report measured and logged packet loss, and links that flap while their node stays a member."""
    crashing = {node for finding in inner if finding.id == "crash-loop" for node in finding.nodes}
    open_links = {(node.id, link.number) for node, link in links if node.id not in crashing}
    peers = [node for node in seen.view.nodes if node.links and all((node.id, link.number) in open_links for link in node.links)]
    measured = measured_loss.losing([(node, link) for node, link in links if node.id not in crashing])
    yield from measured_loss.findings(seen, measured)
    explained = {node.id for node, _ in measured}
    signs = {node.name: own for node in peers if node.id not in explained and (own := _signs_of_loss(seen, node.id))}
    if not signs:
        return
    events = sorted((event for own in signs.values() for event in own), key=lambda event: event.time)
    links = [(node, link) for node, link in links if _concerns(signs.get(node.name, []), link)]
    yield _own_pauses(seen, links, events) or _loss(seen, links, list(signs), events)


def _own_pauses(seen: NodeObservations, links: Links, events: Sequence[Event]) -> Finding | None:
    """Return a finding for this node's pauses, if the events are outages that those can explain.

    A short pause can take a link down too, but the daemon logs only the first in each PAUSE_LOG_INTERVAL.
    """
    pauses = [event for event in seen.run if event.name == "process_paused" and event.fields.get("long") is False]

    def pauses_before(outage: Event) -> list[Event]:
        return [pause for pause in pauses if timedelta() <= outage.time - pause.time <= PAUSE_LOG_INTERVAL + _SAME_OUTAGE]

    if not all(event.name == "link_down" and pauses_before(event) for event in events):
        return None
    evidence = [*pauses_before(events[-1])[-1:], *events[-2:]]
    summary = (
        f"{seen.name} has logged scheduling pauses, which can take its links down. "
        f"A link to {listed(node.name for node, _ in links)} last went down at {events[-1].time:%H:%M:%S}."
    )
    step = f"Look for overload on {seen.name}, or raise totem.token."
    found = seen.finding("node-paused", Severity.WARN, summary, step, evidence, nodes=(seen.view.node,), links=links)
    return found.uncertain(_DOCTOR, "these pauses", "packet loss", "pauses of the other node")


def _loss(seen: NodeObservations, links: Links, names: Sequence[str], events: list[Event]) -> Finding:
    """Return the finding for logged signs of loss on the paths to the nodes in ``names``.

    It blames the path MTU if knet lowered its payload around then or the daemon suspected the MTU, unless an end is known to be
    lossy. Otherwise it reports flapping links if all the events are outages, and packet loss if they are not.
    """
    where = f"on the path to {listed(names)}, last logged at {events[-1].time:%H:%M:%S}."
    shrunk = [event for event in seen.last("link_mtu_low") if event.time >= events[0].time - _MTU_AFTERMATH]
    if (shrunk or any(event.fields.get("mtu_suspected") for event in events)) and not any(
        _is_lossy(seen, end) for end, _ in links
    ):
        up = [(node, link) for node, link in links if link.connected]  # A path MTU problem does not explain a link that is down.
        found = seen.finding("path-mtu", Severity.WARN, f"Large packets were lost {where}", _MTU_STEP, events + shrunk, links=up)
        return found.uncertain(_MTU_TEST, *_NARROW)
    what, causes = ("Flapping links", _FLAPPING) if all(event.name == "link_down" for event in events) else ("Packet loss", ())
    step = f"Check both ends for errors and drops (ip -s link), and their load. To test the path MTU: {_DOCTOR}"
    found = seen.finding("packet-loss", Severity.WARN, f"{what} {where}", step, events, links=links).offering(_DOCTOR)
    return found.uncertain(seen.over_ssh(names[0], otherwise="ip -s link and journalctl -k, at both ends"), *causes)


def _is_lossy(seen: NodeObservations, peer: ObservedNode) -> bool:
    """Return whether the daemon reports the peer or the observing node as losing packets.

    Such a node loses packets of any size, so a lost MTU probe is no evidence of a small path MTU.
    """
    return any(end.quarantine and end.quarantine.is_lossy for end in seen.view.nodes if end.id in (peer.id, seen.view.node))


def _concerns(signs: Sequence[Event], link: ObservedLink) -> bool:
    """Return whether any of these events applies to the link. An event that names no link applies to all."""
    return any(event.fields.get("link", link.number) == link.number for event in signs)


def _signs_of_loss(seen: NodeObservations, node: int) -> list[Event]:
    """Return the logged events that show packet loss on the path to a node.

    These are ``link_lossy`` events that still hold, the latest recent report of retransmits, and recent link outages if there
    were at least FLAPS separate ones. Events from before the node last joined are left out, because its absence explains them.
    """
    events: list[Event] = []
    for event in seen.run:
        if event.kind == "ring":
            joined, left = members_changed(event)
            events = [] if node in joined - left else events
        elif event.fields.get("node") == node:
            events.append(event)
    lately = [event for event in events if seen.lately and event.time >= seen.lately[0].time]
    lately = [event for event in lately if not measured_loss.explains(seen, node, event)]
    outages = [event.time for event in events if event.name == "link_down"]
    states = {event.fields["link"]: event for event in events if event.name in ("link_lossy", "link_clean", "link_down")}
    measured = [event for event in states.values() if event.name == "link_lossy"]
    measured += [event for event in lately if event.name == "frames_retransmitted"][-1:]
    downs = [event for event in lately if event.name == "link_down" and not _is_due_to_pause(event, seen, node)]
    flaps = 1 + sum(later.time - earlier.time > _SAME_OUTAGE for earlier, later in pairwise(downs))
    # Packets lost around a link outage do not count as packet loss.
    signs = [event for event in measured if all(abs(event.time - at) > _SAME_OUTAGE for at in outages)]
    return signs + downs if flaps >= FLAPS else signs


def _is_due_to_pause(outage: Event, seen: NodeObservations, node: int) -> bool:
    """Return whether a link went down during a pause of the daemon at either end, or within ``_SAME_OUTAGE`` of one."""
    pauses = [event for end in (seen.view.node, node) for event in seen.history.get(end, []) if event.name == "process_paused"]
    spans = ((event.time - timedelta(milliseconds=event.fields["pause_ms"]), event.time) for event in pauses)
    return any(began - _SAME_OUTAGE <= outage.time <= ended + _SAME_OUTAGE for began, ended in spans)
