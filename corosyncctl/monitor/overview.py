"""What the live views show: a reading with its diagnosis, and the history."""

from __future__ import annotations

from typing import Any, NamedTuple

from corosyncctl.cluster.snapshot import Snapshot
from corosyncctl.cluster.verdict import verdict, way_back
from corosyncctl.diagnose.case import Case
from corosyncctl.diagnose.events import recent
from corosyncctl.diagnose.faults import Network
from corosyncctl.diagnose.network import interface_mtus, interfaces
from corosyncctl.diagnose.wording import absences
from corosyncctl.monitor.readings import Reading
from corosyncctl.monitor.sampler import BACKGROUND_SECONDS, HISTORY_SECONDS, LATENCIES_KEPT, Sampler
from corosyncctl.tool import counted


class Problem(NamedTuple):
    """Something that is wrong, as sentences, and the nodes and links that it concerns."""

    cause: str
    next_step: str
    nodes: tuple[int, ...] = ()
    links: tuple[tuple[int, int], ...] = ()


def problems(sampler: Sampler, reading: Reading) -> list[Problem]:
    """Diagnose a reading, without sending anything over the network."""
    snapshot = reading.snapshot
    events = recent(sampler.state_directory) if sampler.state_directory else []
    names = {node.id: node.name for node in snapshot.nodes}
    network = Network(mtus=interface_mtus(interfaces(snapshot)))
    case = Case(snapshot.node, names, snapshot, {snapshot.node: events} if events else {}, heard=sampler.heard, network=network)
    found = []
    if not snapshot.quorate:
        found.append(Problem("This partition has no quorum.", way_back(snapshot, None)))
    found += [Problem(each.cause, each.next_step, each.nodes) for each in absences(case)]
    found += [Problem(each.cause, each.next_step, each.nodes, each.links) for _, each in case.faults()]
    if reading.device_configured and snapshot.votes and not snapshot.votes.device_votes:
        found.append(Problem("The quorum device is not voting.", "Run corosync-qdevice-tool -s on this node."))
    if sampler.in_force.key is False:
        found.append(Problem("The key file is not the one in force.", "Run corosyncctl doctor before restarting this node."))
    if sampler.in_force.configuration is False:
        found.append(Problem("The configuration file is not in force.", "Run corosyncctl reload --dry-run."))
    return found


def margin(snapshot: Snapshot) -> str:
    """How far the partition is from losing or gaining quorum."""
    votes = snapshot.votes
    if votes is None:
        return "votes are not counted"
    spare = votes.total - votes.needed
    if not snapshot.quorate:
        return f"{counted(-spare, 'vote')} short" if spare < 0 else "waiting for all nodes"
    return f"can lose {counted(spare, 'vote')}" if spare > 0 else "the next failure loses quorum"


def as_json(sampler: Sampler, reading: Reading) -> dict[str, Any]:
    """Return the page's data."""
    snapshot = reading.snapshot
    memberships, history = sampler.past()
    latencies: dict[str, list[tuple[int, float | None]]] = {}
    for each in (*history, reading):
        for node in each.snapshot.nodes:
            for link in node.links:
                latencies.setdefault(f"{node.id}/{link.number}", []).append((round(each.time), link.latency_seconds))
    return {
        "time": reading.time,
        "snapshot": snapshot.as_json(),
        "daemon": "corosyncd" if snapshot.corosyncd else "Corosync",
        "verdict": verdict(snapshot).partition(": ")[2],
        "margin": margin(snapshot),
        "problems": [each._asdict() for each in problems(sampler, reading)],
        "latencies": latencies,
        "latency_seconds": BACKGROUND_SECONDS * LATENCIES_KEPT,
        "memberships": [(each.time, None if each.members is None else sorted(each.members)) for each in memberships],
        "history_seconds": HISTORY_SECONDS,
    }
