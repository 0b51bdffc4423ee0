"""Renders a reading as Prometheus metrics. Counters that the daemon lacks are omitted rather than reported as 0."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from prometheus_client import CollectorRegistry, generate_latest
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric

from corosyncctl.cluster.snapshot import ObservedNode
from corosyncctl.cluster.verdict import expected_votes
from corosyncctl.diagnose.analysis import failover
from corosyncctl.diagnose.analysis.diagnosis import diagnose
from corosyncctl.diagnose.model.findings import exit_status
from corosyncctl.diagnose.model.observations import Files, Observations
from corosyncctl.monitor.readings import Reading
from corosyncctl.tool import printable

CONTENT_TYPE: Final = "text/plain; version=0.0.4; charset=utf-8"
_LINK: Final = ("peer", "peer_id", "link")
METRICS: Final[dict[str, tuple[str, Sequence[str]]]] = {
    "info": ("The local node and its daemon.", ("node_name", "node_id", "daemon")),
    "finding": ("Findings of the diagnosis.", ("id", "severity")),
    "health": ("0 healthy, 1 degraded, 2 critical, like the exit status of corosyncctl status.", ()),
    "failover_ready": ("Whether the cluster would survive the loss of a node: 1 ready, 0 not, -1 unknown.", ("peer", "peer_id")),
    "failover_obstacles": ("Obstacles to a failover, by rule, and by whether they are findings.", ("id", "is_failure")),
    "resource_down": ("Whether a resource that should run does not.", ("resource",)),
    "quorate": ("Whether this partition has quorum.", ()),
    "votes": ("Votes in this partition.", ()),
    "votes_needed": ("Votes needed for quorum.", ()),
    "votes_expected": ("Expected votes.", ()),
    "votes_largest": ("Votes of the member that has the most.", ()),
    "node_member": ("Whether a configured node is a member of this partition.", ("peer", "peer_id")),
    "node_quarantined": ("Whether a node is kept out of the ring.", ("peer", "peer_id")),
    "node_recent_faults": ("How often a node has disrupted the ring recently.", ("peer", "peer_id")),
    "quarantine_info": ("The cause of a node's quarantine.", ("peer", "peer_id", "cause")),
    "quarantine_remaining_seconds": ("Time until readmission; reported while the node passes the test.", ("peer", "peer_id")),
    "qdevice_configured": ("Whether the configuration has a quorum device.", ()),
    "qdevice_registered": ("Whether a quorum device is registered.", ()),
    "qdevice_votes": ("Votes that the quorum device casts for this partition.", ()),
    "membership_changes_total": ("Rings formed.", ()),
    "token_timeout_seconds": ("The token timeout in force.", ()),
    "token_rotation_seconds": ("Mean time between two token visits, including idle holds.", ()),
    "token_age_seconds": ("Time since the last token visit.", ()),
    "token_losses_total": ("Token timeouts on an operational ring.", ()),
    "frames_sent_total": ("Frames that this node sent.", ()),
    "frames_retransmitted_total": ("Frames that this node retransmitted for others.", ()),
    "ring_stalled": ("Whether a test message is overdue.", ()),
    "ring_stalls_total": ("Stalls since the exporter started.", ()),
    "broken_pairs": ("Pairs of nodes that cannot reach each other.", ()),
    "pauses_total": ("Scheduling pauses longer than a fifth of the token timeout.", ()),
    "last_long_pause_timestamp_seconds": ("The last pause longer than 80 % of the token timeout; 0 if none.", ()),
    "link_up": ("Whether a link to another node is connected.", _LINK),
    "link_latency_seconds": ("knet's average latency of a connected link.", _LINK),
    "link_loss_ratio": ("Share of a connected link's heartbeats that are being lost at random; only on corosyncd.", _LINK),
    "link_mtu_bytes": ("Payload per packet on a connected link.", _LINK),
    "link_down_total": ("Times that a link went down; it starts at 1.", _LINK),
    "link_pings_total": ("Heartbeats sent; reported while the link is connected.", _LINK),
    "link_pongs_total": ("Heartbeats answered; reported while the link is connected.", _LINK),
    "engine_restarts_total": ("Deaths of a service engine.", ("engine",)),
    "engine_disabled": ("Whether a service engine is disabled after a failure.", ("engine",)),
    "config_version": ("The config_version in force.", ()),
    "config_in_force": ("Whether the configuration file is valid and in force.", ()),
    "key_in_force": ("Whether the key file is the one in force.", ()),
    "reload_refused": ("Whether this node refused the last reload.", ()),
}
"""The help text and the labels other than ``cluster_name``, by metric name without ``corosync_``."""
_READINESS: Final = {"ready": 1, "not ready": 0, "unknown": -1}
Value = tuple[str, float | None, Sequence[str]]


class _Collector:
    def __init__(self, families: Iterable[Metric]) -> None:
        self._families = families

    def collect(self) -> Iterable[Metric]:
        return self._families


def render(reading: Reading | None, files: Files | None, found: Iterable[Value] = (), stalls: int | None = None) -> bytes:
    """Return the text exposition format. Without a reading there is only ``corosync_up 0``.

    ``found`` is the result of ``diagnosed``.
    """
    families: dict[str, GaugeMetricFamily | CounterMetricFamily] = {
        "up": GaugeMetricFamily("corosync_up", "Whether the daemon is running and responds.", int(reading is not None))
    }
    for name, value, labels in (*_values(reading, files, stalls), *found) if reading else ():
        if value is not None and reading:
            if name not in families:
                kind = CounterMetricFamily if name.endswith("_total") else GaugeMetricFamily
                families[name] = kind(f"corosync_{name}", METRICS[name][0], labels=["cluster_name", *METRICS[name][1]])
            families[name].add_metric([reading.snapshot.cluster, *map(printable, labels)], float(value))
    registry = CollectorRegistry()
    registry.register(_Collector(families.values()))
    return generate_latest(registry)


def diagnosed(observed: Observations) -> list[Value]:
    """Return the metrics of the diagnosis, the failover and the resources."""
    found, losses, workload = diagnose(observed).findings, failover.losses(observed), observed.workload
    findings = Counter((each.id, each.severity.name.lower()) for each in found)
    obstacles = Counter((each.id, str(each.is_failure).lower()) for each in failover.obstacles(losses))
    down = dict.fromkeys(workload.running, 0) | dict.fromkeys(workload.down, 1) if workload else {}
    return [
        ("health", exit_status(found), ()),
        *(("finding", count, labels) for labels, count in findings.items()),
        *(("failover_ready", _READINESS[loss.verdict], (loss.name, str(loss.id))) for loss in losses),
        *(("failover_obstacles", count, labels) for labels, count in obstacles.items()),
        *(("resource_down", value, (name,)) for name, value in down.items()),
    ]


def _values(reading: Reading, files: Files | None, stalls: int | None) -> Iterator[Value]:
    snapshot, votes, counter = reading.snapshot, reading.snapshot.votes, reading.counters.get

    def seconds(key: str) -> float | None:
        return None if (milliseconds := counter(key)) is None else milliseconds / 1000

    yield "info", 1, (snapshot.name(snapshot.node), str(snapshot.node), "corosyncd" if snapshot.corosyncd else "Corosync")
    plain = {
        "quorate": snapshot.quorate,
        "qdevice_configured": snapshot.device_host is not None,
        "membership_changes_total": counter("srp.operational_entered"),
        "token_timeout_seconds": snapshot.token_timeout_seconds,
        "token_rotation_seconds": seconds("srp.mtt_rx_token"),
        "token_age_seconds": seconds("srp.time_since_token_last_received"),
        "token_losses_total": counter("srp.operational_token_lost"),
        "frames_sent_total": snapshot.frames_sent,
        "frames_retransmitted_total": snapshot.frames_resent,
        "ring_stalled": snapshot.stalled,
        "ring_stalls_total": stalls,
        "broken_pairs": counter("totem.broken_pairs"),
        "pauses_total": counter("totem.pauses"),
        "last_long_pause_timestamp_seconds": seconds("schedmiss.0.timestamp") or 0,
        "config_version": next(node.config_version for node in snapshot.nodes if node.id == snapshot.node),
        "config_in_force": not (files.errors or files.pending or files.needs_restart or files.refused) if files else None,
        "key_in_force": files.key_in_force if files else None,
        "reload_refused": reading.reload_refused if snapshot.corosyncd or reading.reload_refused else None,
    }
    if votes is not None:
        plain |= {"votes": votes.total, "votes_needed": votes.needed, "votes_expected": expected_votes(snapshot, votes)}
        plain |= {"qdevice_registered": votes.device is not None, "qdevice_votes": votes.device_votes}
        plain["votes_largest"] = max((node.votes or 0 for node in snapshot.nodes if node.member), default=0)
    yield from ((name, value, ()) for name, value in plain.items())
    for node in snapshot.nodes:
        yield "node_member", node.member, (node.name, str(node.id))
        yield from _quarantine(node) if snapshot.corosyncd else ()
        for link in node.links if node.id != snapshot.node else ():
            labels = (node.name, str(node.id), str(link.number))
            pings, pongs = reading.pings.get((node.id, link.number), (None, None))
            values = {"up": link.connected, "latency_seconds": link.latency_seconds, "mtu_bytes": link.mtu}
            values |= {"loss_ratio": link.loss, "down_total": link.down_count, "pings_total": pings, "pongs_total": pongs}
            yield from ((f"link_{name}", value, labels) for name, value in values.items())
    for engine, deaths in reading.engine_deaths.items():
        yield "engine_restarts_total", deaths, (engine,)
        yield "engine_disabled", engine in snapshot.disabled_engines, (engine,)


def _quarantine(node: ObservedNode) -> Iterator[Value]:
    entry, labels = node.quarantine, (node.name, str(node.id))
    yield "node_quarantined", node.held, labels
    yield "node_recent_faults", entry.faults if entry else 0, labels
    if entry and entry.held:
        yield "quarantine_info", 1, (*labels, entry.cause)
        yield "quarantine_remaining_seconds", entry.left if entry.passing else None, labels
