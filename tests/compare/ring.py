"""Runs a scenario on one ring of real daemons."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import time
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

import yaml

from corosynclab import DEADLINE, Lab, LabError, Node
from corosynclab.namespaces import Namespaces, missing_requirements
from corosynclab.shaping import DELAY_LINE, compile_program, shape
from corosynclab.waiting import execute
from tests.chaos.injector import Injector
from tests.chaos.transcripts import Transcript
from tests.compare import deliveries
from tests.compare.metrics import PROBE_SIZE, Figures, measure
from tests.compare.record import Event, NodeRecord, Record
from tests.compare.scenario import Ring, Scenario

STEP_SECONDS: Final = 0.02
LOOK_SECONDS: Final = 0.2
WARM_UP_SECONDS: Final = 2.0
"""For path MTU discovery and the second link."""
SETTLED_SECONDS: Final = 1.5
"""A ring must stay whole for this long."""
RECOVERY_LIMIT_SECONDS: Final = 30.0
TOTEM: Final = {"seqno_unchanged_const": 3}
"""The default of 30 idle rotations after each message would take most of the host's CPU time."""
RELOADED: Final = {"join": 60}
"""What a reload or a restart finds changed."""


@dataclass(frozen=True, slots=True)
class Build:
    """The corosyncd under test, the ``totem`` timers that its ``config new`` writes, and the compiled C programs."""

    packages: Path
    timers: Mapping[str, Any]
    observer: Path
    delay_line: Path

    @classmethod
    def prepare(cls, packages: Path, folder: Path) -> Build:
        """Raises LabError if the host lacks something."""
        missing = missing_requirements() + [
            name for name in ("tc", "corosync-qdevice", "corosync-qnetd") if not shutil.which(name)
        ]
        if missing:
            raise LabError(f"the comparison needs {'; '.join(missing)}")
        if not (packages / "corosyncd").is_dir():
            raise LabError(f"{packages} is not a checkout of corosyncd")
        file = folder / "new.yaml"
        command = ("config", "new", "a=127.0.0.1", "b=127.0.0.2", "c=127.0.0.3", "-o", file, "-k", folder / "new.key")
        execute(sys.executable, "-P", "-m", "corosyncctl", *command, env=os.environ | {"PYTHONPATH": str(packages)})
        totem = yaml.safe_load(file.read_text())["totem"]
        timers = {key: value for key, value in totem.items() if key.startswith(("token", "consensus", "interface"))}
        observer = compile_program(Path(__file__).with_name("observer.c"), folder, "cpg", "quorum", "votequorum")
        return cls(packages, timers, observer, compile_program(DELAY_LINE, folder))

    def new_timers(self, links: int) -> dict[str, Any]:
        """The timers for so many links."""
        interfaces = [first | {"linknumber": link} for first in self.timers.get("interface", [])[:1] for link in range(links)]
        return {**self.timers} | ({"interface": interfaces} if interfaces else {})


class Host:
    """The programs beside one node's daemon: three observers, and corosync-qdevice if the cluster has a device."""

    def __init__(self, node: Node, scenario: Scenario, observer: Path) -> None:
        self._node, self._cluster = node, scenario.cluster
        self._device: subprocess.Popen[str] | None = None
        self._transcripts: dict[str, Transcript] = {}
        self._events: dict[str, list[Event]] = {}
        self._probe_delivered = 0.0
        self._group_size = 0
        load = scenario.load
        size = load.size if node.number in load.senders else 0
        self._observe(observer, "quorum")
        self._observe(observer, "poll")
        self._sender = self._observe(
            observer, "traffic", node.number, load.probe_seconds, size, load.rate, load.window, load.seconds
        )

    def _observe(self, observer: Path, role: str, *arguments: float) -> subprocess.Popen[str]:
        path = self._node.output.with_name(role)
        with path.open("w") as output:
            self._transcripts[role], self._events[role] = Transcript(path), []
            return self._node.popen(observer, role, *map(str, arguments), stdout=output, stderr=subprocess.DEVNULL)

    def start_load(self) -> None:
        assert self._sender.stdin is not None
        print(file=self._sender.stdin, flush=True)

    def attend(self) -> None:
        """Read what the observers have written, and restart corosync-qdevice as its systemd unit would."""
        for role, transcript in self._transcripts.items():
            for words in transcript.more():
                event = Event.parse(words, 0.0)
                self._events[role].append(event)
                if event.name == "got" and (event.values[0], event.values[3]) == (self._node.number, PROBE_SIZE):
                    self._probe_delivered = event.at
                elif role == "traffic" and event.name in ("group", "lost"):
                    self._group_size = event.values[0] if event.values else 0
        if self._cluster.has_device and self._answer() and (self._device is None or self._device.poll() is not None):
            self._node.run("mkdir", "-p", "/run/corosync-qdevice")
            with self._node.output.with_name("qdevice").open("a") as output:
                self._device = self._node.popen("corosync-qdevice", "-f", stdout=output)

    def _answer(self) -> tuple[int, ...]:
        """The poller's latest answer on its present connection."""
        return next((event.values for event in reversed(self._events["poll"]) if event.name != "asked"), ())

    def is_whole(self) -> bool:
        """Whether this node's clients see every node, quorum, and the device's vote."""
        cluster = self._cluster
        views = [event.values for event in self._events["quorum"][-1:] if event.values]
        return (
            [(view[0], sorted(view[1:])) for view in views] == [(1, list(cluster.nodes))]
            and self._answer() == (1, cluster.has_device)
            and self._group_size == len(cluster.nodes)
        )

    def has_delivered(self, since: float) -> bool:
        return self._probe_delivered > since

    def record(self, origin: float, pauses: list[tuple[float, float]]) -> NodeRecord:
        events = {role: [event._replace(at=event.at - origin) for event in seen] for role, seen in self._events.items()}
        return NodeRecord(**events, pauses=[(stopped - origin, continued - origin) for stopped, continued in pauses])


def run(scenario: Scenario, ring: Ring, build: Build, logs: Path) -> tuple[Figures | None, list[str]]:
    """Return the ring's figures, or None if it could not run, and its errors. The logs are copied to ``logs``."""
    figures, errors = None, []
    upstream = scenario.upstream_nodes(ring)
    try:
        with _lab(scenario, ring, build) as lab:
            try:
                record, injector = _play(lab, scenario, ring, build)
            finally:
                for node in lab:
                    shutil.copytree(node.output.parent, logs / f"node{node.number}", dirs_exist_ok=True)
            (logs / "faults").write_text("\n".join([*injector.notes, *injector.complaints, ""]))
            figures = measure(scenario, ring, record)
            errors += list(deliveries.violations(record, upstream))[:5]
            # A crash of Corosync is no error of ours, but its effects count in the figures.
            excused = tuple(f"node {number} " for number in upstream)
            errors += [complaint for complaint in injector.complaints if not complaint.startswith(excused)]
    except (LabError, subprocess.TimeoutExpired) as error:
        errors.append(str(error))
    return figures, [f"{ring}: {error}" for error in errors]


def _lab(scenario: Scenario, ring: Ring, build: Build) -> Lab:
    cluster = scenario.cluster
    timers = build.new_timers(cluster.links) if cluster.new_timers and ring is not Ring.DEFAULTS else {}
    return Lab(
        len(cluster.nodes) + cluster.has_device,
        namespaces=True,
        links=cluster.links,
        upstream=scenario.upstream_nodes(ring),
        packages=build.packages,
        totem=TOTEM | timers,
        system={"sched_rr": "no"},  # Real-time daemons would starve the other rings.
    )


def _start(lab: Lab, scenario: Scenario, build: Build) -> dict[int, Host]:
    cluster = scenario.cluster
    assert isinstance(lab.network, Namespaces)
    for node in lab:
        shape(lab.network, node.number, scenario.network.cable_of(node.number), build.delay_line)
    arbiter = lab[len(lab.nodes)]
    if cluster.has_device:
        files = "local_socket_file=/run/qnetd.sock,lock_file=/run/qnetd.pid"
        with arbiter.output.open("a") as output:
            arbiter.popen("corosync-qnetd", "-f", "-d", "-s", "off", "-S", files, stdout=output)
    lab.nodelist = [entry | {"quorum_votes": votes} for entry, votes in zip(lab.nodelist, cluster.votes, strict=False)]
    quorum = cluster.quorum_section(arbiter.address)
    for number in cluster.nodes:
        lab.configure(lab[number], quorum=quorum)
        lab[number].start()
    hosts = {number: Host(lab[number], scenario, build.observer) for number in cluster.nodes}
    if _settle(hosts, None, DEADLINE, WARM_UP_SECONDS) is None:
        raise LabError(f"the ring did not form\n{lab.logs()}")
    for number in cluster.nodes:
        lab.configure(lab[number], quorum=quorum, totem=RELOADED)
    return hosts


def _play(lab: Lab, scenario: Scenario, ring: Ring, build: Build) -> tuple[Record, Injector]:
    hosts = _start(lab, scenario, build)
    origin = time.monotonic()
    injector = Injector(lab, [number for number in hosts if not lab[number].upstream], None, origin)
    injector.note(f"the load starts at {origin:.3f} on the observers' clock, {time.strftime('%T')} in the logs")
    injector.schedule(scenario.faults_on(ring))
    for host in hosts.values():
        host.start_load()
    while injector.now < scenario.faults_end:
        _wait(hosts, injector)
    end = _settle(hosts, injector, RECOVERY_LIMIT_SECONDS, SETTLED_SECONDS) or time.monotonic()
    injector.complaints += [f"the fault '{kind}' could not be applied" for kind in injector.left_out]
    nodes = {
        number: host.record(origin, [(stopped, continued) for node, stopped, continued in injector.pauses if node == number])
        for number, host in hosts.items()
    }
    return Record(nodes, end - origin), injector


def _settle(hosts: Mapping[int, Host], injector: Injector | None, limit: float, seconds: float) -> float | None:
    """Wait until the ring has been whole for ``seconds`` and delivers. Return when it began to deliver, or None at the limit."""
    deadline = time.monotonic() + limit
    whole = delivering = None
    while (now := time.monotonic()) < deadline or delivering is not None:
        if all(host.is_whole() for host in hosts.values()) and (injector is None or injector.is_idle()):
            whole = whole or now
            if all(host.has_delivered(whole) for host in hosts.values()):
                delivering = delivering or now
                if now >= whole + seconds:
                    return delivering
        else:
            whole = delivering = None
        _wait(hosts, injector)
    return None


def _wait(hosts: Mapping[int, Host], injector: Injector | None) -> None:
    until = time.monotonic() + LOOK_SECONDS
    while time.monotonic() < until:
        if injector is not None:
            injector.step()
        time.sleep(STEP_SECONDS)
    for host in hosts.values():
        host.attend()
