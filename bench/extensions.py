"""Measures the benefit of each setting in "Differences from Corosync" by simulating a scenario with it on and off.

``python -m bench.extensions`` prints the figures. All but CPU time are in virtual time, and do not depend on the machine.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Final, NamedTuple

from corosyncd.totem.ring import Ring
from corosyncd.totem.wire import encode_memb_join, memb_join
from corosyncsim.cluster import Cluster
from corosyncsim.model.bare import Bare
from corosyncsim.network import Bottleneck, Conditions
from corosyncsim.plan.faults import Load, Plan
from corosyncsim.plan.listing import OWN_ID, Listing, Mistake
from corosyncsim.plan.options import KnetOptions
from devtools.simulator.formed import FormedCluster

LIMIT: Final = 60.0
"""Seconds for which a scenario is observed."""
SETTLED: Final = 12.1
"""Warm-up in seconds: long enough for knet to stop extending a new link's ping timeout, and ending between two knet ticks."""
IDLE: Final = Load(pause=1e6, burst=1, large=0.0, largest=1000, answers=0.0)
KNET: Final = KnetOptions()
QUEUE: Final = 10_000
"""Length of a link's egress queue, in packets."""
MEGABYTE: Final = 1_000_000

Settings = Mapping[str, int]


def _ring(
    settings: Settings, nodes: int = 3, knet: KnetOptions | None = KNET, delay: float = 0.0002, mistakes: tuple[Mistake, ...] = ()
) -> Cluster:
    plan = Plan(1, tuple(range(1, nodes + 1)), dict(settings), Conditions(delay=delay), IDLE, True, (), 0.0)
    cluster = Cluster(replace(plan, knet=knet, mistakes=mistakes))
    for network in cluster.networks:
        network.egress.update({node: Bottleneck(1e9, QUEUE) for node in cluster.nodes})
    cluster.start()
    cluster.run(SETTLED)
    return cluster


def _client(cluster: Cluster, node: int) -> Bare:
    client = cluster.nodes[node].upper
    assert isinstance(client, Bare)
    return client


def _seconds(cluster: Cluster, condition: Callable[[], bool]) -> float:
    began = cluster.kernel.now
    cluster.run_until(condition, LIMIT)
    return cluster.kernel.now - began


def _transfer(cluster: Cluster, size: int, count: int = 1, receiver: int = 2) -> float:
    """Send messages from node 1, and return the seconds until ``receiver`` has delivered them, at most LIMIT."""
    messages = [_client(cluster, 1).submit(size) for _ in range(count)]
    return _seconds(cluster, lambda: messages[-1] in _client(cluster, receiver).delivered)


def _stalled(cluster: Cluster) -> float:
    """Return the seconds, out of LIMIT, that node 1 spends waiting for deliveries that take longer than a second."""
    end, stalled = cluster.kernel.now + LIMIT, 0.0
    while (left := end - cluster.kernel.now) > 0:
        seconds = _transfer(cluster, 100, receiver=1)
        stalled += min(seconds, left) if seconds > 1.0 else 0.0
        cluster.run(0.5)
    return stalled


def _core(cluster: Cluster) -> Ring:
    core = cluster.nodes[1].core
    assert isinstance(core, Ring)
    return core


def _rings(cluster: Cluster) -> int:
    return _core(cluster).statistics.operational_entered


def _lose(cluster: Cluster, share: float) -> None:
    cluster.network.conditions = replace(cluster.network.conditions, loss=share)


def crash(settings: Settings) -> float:
    """Seconds until the others deliver again after a daemon has crashed"""
    cluster = _ring(settings)
    cluster.nodes[3].crash()
    return _transfer(cluster, 100)


def broken_pair(settings: Settings) -> float:
    """Seconds of stalled delivery per minute when two of three nodes cannot reach each other"""
    cluster = _ring(settings)
    cluster.network.cut(1, 3)
    cluster.network.cut(3, 1)
    return _stalled(cluster)


def wrong_node_id(settings: Settings) -> float:
    """Seconds of stalled delivery per minute when one node has the wrong id"""
    cluster = _ring(settings, nodes=2, knet=None, mistakes=(Mistake(3, OWN_ID, 9, Listing({1: 1, 2: 2, 9: 3})),))
    cluster.odd_nodes.nodes[3].start()
    return _stalled(cluster)


def missing_frame(settings: Settings) -> float:
    """Seconds to send 12 MB after a frame that is too large to reach a third node (udpu, 2 ms of delay)"""
    cluster = _ring(settings, knet=None, delay=0.002)
    for node in cluster.nodes:
        FormedCluster(cluster).ring(node).set_majority(dict.fromkeys(cluster.nodes, 1), 2, cluster.kernel.now)
    for sender in (1, 2):
        cluster.network.limit_size(sender, 3, 1400)
    _transfer(cluster, 1390)
    return _transfer(cluster, 1300, 9000)  # More frames than the members retain for retransmission.


def slow_link(settings: Settings) -> float:
    """New rings while one node sends 8 MB at 10 Mbit/s with ``token: 1800``"""
    cluster = _ring({"token": 1800, "token_coefficient": 0, **settings})
    for node in cluster.nodes:
        cluster.network.egress[node] = Bottleneck(10e6, QUEUE)
    before = _rings(cluster)
    _transfer(cluster, MEGABYTE, 8)
    return _rings(cluster) - before


def lone_sender(settings: Settings) -> float:
    """Seconds for one node to send 2 MB over links with 5 ms of delay (udpu)"""
    return _transfer(_ring(settings, knet=None, delay=0.005), MEGABYTE, 2)


def light_loss(settings: Settings) -> float:
    """Seconds of latency for the slowest of 50 small messages at 1 % packet loss"""
    cluster = _ring(settings)
    _lose(cluster, 0.01)
    slowest = 0.0
    for _ in range(50):
        slowest = max(slowest, _transfer(cluster, 100))
        cluster.run(0.1)
    return slowest


def heavy_loss(settings: Settings) -> float:
    """Seconds to send 2 MB at 5 % packet loss"""
    cluster = _ring(settings)
    _lose(cluster, 0.05)
    return _transfer(cluster, 100_000, 20)


def lossy_link(settings: Settings) -> float:
    """Seconds to send 2 MB when the first of two links loses 20 %"""
    cluster = _ring(settings, knet=KnetOptions(links=2))
    _lose(cluster, 0.2)
    return _transfer(cluster, 100_000, 20)


def smaller_mtu(settings: Settings) -> float:
    """Seconds for a 20 KB message after the path MTU has shrunk from 9000 to 1500"""
    cluster = _ring(settings, knet=KnetOptions(interface_mtu=9000))
    cluster.network.limit_size(1, 2, 1472)
    cluster.network.limit_size(3, 2, 1472)
    return _transfer(cluster, 20_000)


def outage(settings: Settings) -> float:
    """Evictions in ten outages of 6 s"""
    cluster, evictions = _ring(settings), 0
    for turn in range(10):
        cluster.partition([2])
        cluster.run(6.0)
        cluster.heal()
        evictions += cluster.run_until(lambda: len(_core(cluster).members) < 3, SETTLED + turn / 10)
        cluster.run(SETTLED)
    return evictions


def repeated_join(settings: Settings) -> float:
    """Microseconds of CPU time per join while a member repeats it 50,000 times in a second"""
    cluster, count = _ring(settings, knet=None), 50_000
    core, now = _core(cluster), cluster.nodes[1].now()
    join = encode_memb_join(memb_join(sender=2, ring_seq=0, proc=(1, 2, 3)))
    began = time.process_time()
    for index in range(count):
        core.receive(join, 0, now + index / count)
    return (time.process_time() - began) / count * 1e6


class Experiment(NamedTuple):
    """A setting, and a measurement that it should reduce."""

    setting: str
    measure: Callable[[Settings], float]

    def run(self) -> tuple[float, float]:
        """Return the results with the setting on and off."""
        return self.measure({self.setting: 1}), self.measure({self.setting: 0})


EXPERIMENTS: Final = (
    Experiment("fast_failover", crash),
    Experiment("early_gather_wait", crash),
    Experiment("quarantine", broken_pair),
    Experiment("nodelist_check", wrong_node_id),
    Experiment("stall_recovery", missing_frame),
    Experiment("adaptive_window", slow_link),
    Experiment("adaptive_window", lone_sender),
    Experiment("loss_adaptation", light_loss),
    Experiment("loss_adaptation", heavy_loss),
    Experiment("loss_adaptation", lossy_link),
    Experiment("loss_adaptation", smaller_mtu),
    Experiment("knet_fast_ping", outage),
    Experiment("extensions", repeated_join),
)


def main() -> None:
    """Print a line for each experiment."""
    print(f"{'setting':18}{'on':>7}{'off':>7}")
    for experiment in EXPERIMENTS:
        on, off = experiment.run()
        print(f"{experiment.setting:18}{on:7.2f}{off:7.2f}  {experiment.measure.__doc__}", flush=True)


if __name__ == "__main__":
    main()
