"""Simulates full nodes under a single known fault, and produces their flight records."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Callable
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from random import Random
from typing import Final

from corosyncctl.diagnose.history.event import Event, event, members_changed
from corosyncd.knet.crypto import Crypto
from corosyncd.knet.knet import Knet
from corosyncsim.cluster import Cluster
from corosyncsim.injection.injector import Injector
from corosyncsim.model.knet import encryption, salts
from corosyncsim.model.node import Power
from corosyncsim.network import Conditions
from corosyncsim.plan import faults
from corosyncsim.plan.faults import Fault, Load, Plan
from corosyncsim.plan.options import KnetOptions, Options
from corosyncsim.services.population import Population
from libcfg import messages as cfg
from libcpg.messages import decode_event

KILL: Final = "kill"
OTHER_KEY: Final = "other key"
BEGINNING: Final = datetime(2026, 1, 1, tzinfo=UTC)
CLOCKS_APART: Final = 30.0
"""Maximum clock offset of a host, in seconds."""
RECORDED: Final = ("emerg", "alert", "crit", "error", "warning", "notice")
_LINE: Final = re.compile(r" *([\d.]+) (\d+)\.(\d+)(?:/(\S+))? +(.*)")
_LOGGED: Final = re.compile(r"(?:(\w+) )?(\w+): (.*)")
_EXIT: Final = re.compile(r"exits with status (\d+): (.*)")


@dataclass(frozen=True)
class Run:
    """The result of a run."""

    cluster: Cluster
    struck: tuple[int, ...]
    """The nodes that the fault targeted."""
    node: int
    """The node that left the ring."""
    witness: int
    """A node that the fault did not target."""
    records: dict[int, list[Event]]


class FlightRecorders:
    """Turns the trace of a run into each node's flight record, with the lines that the daemon adds around the ring."""

    def __init__(self, random: Random) -> None:
        self.records: dict[int, list[Event]] = defaultdict(list)
        self._boots: dict[int, int] = defaultdict(int)
        self._ahead = defaultdict(lambda: random.uniform(-CLOCKS_APART, CLOCKS_APART))

    def take(self, line: str) -> None:
        """Process one line of the trace."""
        match = _LINE.match(line)
        if match is None:
            return
        seconds, node, _life, engine, what = match.groups()
        if what == "goes down with its machine":
            self._boots[int(node)] += 1
        elif what == "starts":
            self._record(node, seconds, "MAIN", "notice", "Corosync Cluster Engine 3.1.7 starting up")
        elif ended := _EXIT.match(what):
            how = "normally" if ended[1] == "0" else f"with status {ended[1]}: {ended[2]}"
            self._record(node, seconds, "MAIN", "notice", f"Corosync Cluster Engine exiting {how}")
        elif (logged := _LOGGED.match(what)) and logged[2] in RECORDED:
            self._record(node, seconds, logged[1] or (engine or "TOTEM").upper(), logged[2], logged[3])

    def _record(self, node: str, seconds: str, subsystem: str, level: str, text: str) -> None:
        number = int(node)
        moment = BEGINNING + timedelta(seconds=float(seconds) + self._ahead[number])
        self.records[number].append(event(moment, subsystem, level, text, f"boot {self._boots[number]}"))


def formed(random: Random, seed: int, knet: KnetOptions | None) -> tuple[Cluster, FlightRecorders]:
    """Return a settled cluster of three to five full nodes, and its flight recorders."""
    nodes = tuple(sorted(random.sample(range(1, 20), random.randint(3, 5))))
    token = {"token": random.choice((1000, 3000))}
    load = Load(1.0, 1, 0.0, 0, 0.0)
    options = Options(restart_delay=random.uniform(0.5, 30.0))
    plan = Plan(seed, nodes, token, Conditions(delay=random.uniform(0.0001, 0.001)), load, False, (), 0.0, options, knet=knet)
    recorders = FlightRecorders(random)
    cluster = Cluster(plan, recorders.take, frames=False)
    cluster.start()
    assert cluster.run_until(lambda: not cluster.still_apart(), 30.0)
    cluster.run(random.uniform(1.0, 5.0))
    return cluster, recorders


def run(kind: str, seed: int) -> Run:
    """Apply one fault until a node leaves, then run until the cluster has converged again, if it can."""
    random = Random(seed)
    cluster, recorders = formed(random, seed, KnetOptions(encrypted=True) if kind == OTHER_KEY else None)
    round_seconds = cluster.parameters.token + cluster.parameters.consensus
    length = round_seconds * random.uniform(1.5, 4.0) + 1.0
    count = 2 if kind in (faults.NOT_TRANSITIVE, KILL) else 1
    struck = tuple(random.sample(tuple(cluster.nodes), count))
    if kind == faults.NOT_TRANSITIVE:  # On an idle ring, only the links between token neighbours are used.
        ring = sorted(cluster.nodes)
        struck = (struck[0], ring[(ring.index(struck[0]) + 1) % len(ring)])
    if kind == faults.NOT_TRANSITIVE:
        length += 4 * round_seconds
    node = struck[-1]
    witness = next(each for each in cluster.nodes if each not in struck)
    if kind == KILL:
        kill(cluster, *struck)
    elif kind == OTHER_KEY:
        cluster.link_defects[node] = lambda knet: _give_key(knet, encryption(seed + 1).crypto(salts(seed + 1, f"node {node}")))
        Injector(cluster).inject(Fault(cluster.kernel.now, faults.LEAVE, length, struck))
        cluster.run(length + 2 * round_seconds)
        return Run(cluster, struck, node, witness, dict(recorders.records))
    else:
        Injector(cluster).inject(Fault(cluster.kernel.now, kind, length, struck))
    cluster.run(length)
    assert cluster.run_until(lambda: all(node.power is not Power.DOWN for node in cluster.nodes.values()), 40.0)
    assert cluster.run_until(lambda: not cluster.still_apart(), 60.0)
    if kind == faults.NOT_TRANSITIVE:  # The ring has excluded one of the two.
        node = next(each for each in struck if any(each in members_changed(event)[1] for event in recorders.records[witness]))
    return Run(cluster, struck, node, witness, dict(recorders.records))


def _give_key(knet: Knet, other: Crypto | None) -> None:
    """Replace the node's key, so that it differs from its peers'."""
    knet.use_key(knet.add_key(other), knet.next_timer)
    knet.drop_keys()


def kill(cluster: Cluster, by: int, node: int) -> None:
    """Have node ``by`` kill the daemon of ``node`` through cfg."""

    def script() -> Callable[..., object]:
        from coroipc.library import call

        yield from call(cfg.KillNodeRequest(node, "it is sick"))

    assert isinstance(cluster.programs, Population)
    cluster.programs.services.program(by, "cfg", lambda _journal: (decode_event, script()))
