"""Runs a scenario on one ring of real daemons."""

from __future__ import annotations

import re
import shutil
import subprocess
import time
from datetime import datetime
from itertools import islice
from pathlib import Path
from typing import Any, Final, NamedTuple

from corosynclab import DEADLINE, Lab, LabError
from corosynclab.lab import merged
from corosynclab.namespaces import Namespaces
from corosynclab.overrides import FEW_IDLE_ROTATIONS, NO_REAL_TIME
from devtools.campaigns.compare import deliveries
from devtools.campaigns.compare.build import Build
from devtools.campaigns.compare.host import OWN_SESSION, Host
from devtools.campaigns.compare.metrics import Figures, measure
from devtools.campaigns.compare.record import Record
from devtools.campaigns.compare.scenario import Ring, Scenario, Timers
from devtools.campaigns.compare.staging import Staging
from devtools.campaigns.plan import Kind
from devtools.campaigns.timeline import Timeline
from devtools.lab.shaping import shape

STEP_SECONDS: Final = 0.04
STEPS_PER_LOOK: Final = 5
VIOLATIONS_LIMIT: Final = 5
WARM_UP_SECONDS: Final = 2.0
"""For path MTU discovery and the second link."""
SETTLED_SECONDS: Final = 1.5
"""How long a ring must keep all its members to count as settled."""
RECOVERY_LIMIT_SECONDS: Final = 30.0
"""Or three token timeouts, if that is longer."""
RECONNECT_SECONDS: Final = 9.0
"""Duration of one connection attempt by corosync-qdevice. A random part of it remains when a fault ends."""
FIXED_MTU: Final = {"knet_mtu": 1400}
"""Otherwise path MTU discovery would repair a blackhole for large packets."""
UNENCRYPTED: Final = {"crypto_cipher": "none", "crypto_hash": "none"}
"""Lets a firewall tell the types of frames apart."""
FENCE_SECONDS: Final = 5.0
"""From an eviction to the loss of power. As with a real fence, a return in between does not save the node."""
RELOADED: Final = {"join": 60}
"""The settings that change between the first start and any reload or restart."""


class Outcome(NamedTuple):
    """``figures`` is None if the ring could not run. ``lag`` is the longest that the host has delayed a step of the run."""

    figures: Figures | None
    errors: list[str]
    lag: float
    record: Record | None = None


class Stage:
    """Runs one scenario on a lab."""

    def __init__(self, lab: Lab, scenario: Scenario, ring: Ring) -> None:
        self._lab, self._scenario, self._ring = lab, scenario, ring
        self._hosts: dict[int, Host] = {}
        """Those that have power."""
        self._fenced: dict[int, Host] = {}
        self._fencing = False
        self._corosyncd = [number for number in scenario.cluster.nodes if not lab[number].upstream]
        self.timeline = Timeline(lab, self._corosyncd, time.monotonic())
        """Until the scenario starts, the timeline only restarts daemons that crash."""
        self.lag = 0.0

    def start(self, build: Build) -> None:
        """Shape the network, start everything, and wait for the ring. Raises LabError."""
        lab, cluster = self._lab, self._scenario.cluster
        assert isinstance(lab.network, Namespaces)
        for node in lab:
            shape(lab.network, node.number, self._scenario.network.cable_of(node.number), build.delay_line)
        if self._scenario.name:
            lab.disable_offload()
        arbiter = lab[len(lab.nodes)]
        if cluster.has_device:
            files = "local_socket_file=/run/qnetd.sock,lock_file=/run/qnetd.pid"
            with arbiter.output.open("a") as output:
                arbiter.popen(OWN_SESSION, "corosync-qnetd", "-f", "-d", "-s", "off", "-S", files, stdout=output)
        lab.nodelist = [entry | {"quorum_votes": votes} for entry, votes in zip(lab.nodelist, cluster.votes, strict=False)]
        lab.sections = merged(lab.sections, {"quorum": cluster.quorum_section(arbiter.address)})
        for number in cluster.nodes:
            lab.configure(lab[number])
            lab[number].start()
        self._hosts = {number: Host(lab[number], self._scenario, build.observer) for number in cluster.nodes}
        self._staging = Staging(lab, self._scenario.faults, build.observer)
        if self._settle(DEADLINE, WARM_UP_SECONDS) is None:
            raise LabError("the ring did not form")
        for number in cluster.nodes:
            lab.configure(lab[number], totem=RELOADED)

    def play(self) -> Record:
        """Run the load and the faults, and wait until the ring has recovered."""
        origin, self.lag = time.monotonic(), 0.0
        complaints = self.timeline.complaints
        timeline = self.timeline = Timeline(self._lab, self._corosyncd, origin, self._staging.apply)
        timeline.complaints += complaints
        timeline.note(f"the load starts at {origin:.3f} in the transcripts, {datetime.now():%T.%f} in the logs")
        timeline.schedule(self._scenario.faults_on(self._ring))
        for host in self._hosts.values():
            host.start_load()
        self._fencing = self._scenario.fencing
        while timeline.now < self._scenario.faults_end:
            self._wait()
        limit = max(RECOVERY_LIMIT_SECONDS, 3 * self._scenario.cluster.token_seconds)
        end = self._settle(limit, SETTLED_SECONDS) or time.monotonic()
        timeline.complaints += [f"the fault '{kind}' could not be applied" for kind in timeline.left_out]
        nodes = {number: host.record(origin, timeline) for number, host in sorted((self._hosts | self._fenced).items())}
        logged = "".join(self._lab[number].written() for number in self._corosyncd)
        return Record(nodes, end - origin, frozenset(map(int, re.findall(r"Node (\d+) is quarantined", logged))))

    def _settle(self, limit: float, seconds: float) -> float | None:
        """Wait until the ring has been whole for ``seconds``. Return when it began to deliver, or None at the limit."""
        hosts = self._hosts.values()
        deadline = time.monotonic() + limit
        whole = delivering = voting = None
        while (now := time.monotonic()) < deadline or (delivering and voting):
            voting = (voting or now) if all(host.has_votes() for host in hosts) else None
            if self.timeline.is_idle() and not self._pending_fences() and all(host.is_whole(self._hosts) for host in hosts):
                whole = whole or now
                if all(host.has_delivered(whole) for host in hosts):
                    delivering = delivering or now
                    if voting and now >= max(whole, voting) + seconds:
                        return max(delivering, voting - RECONNECT_SECONDS)
            else:
                whole = delivering = None
            self._wait()
        return None

    def _wait(self) -> None:
        for _ in range(STEPS_PER_LOOK):
            self.timeline.step()
            due = time.monotonic() + STEP_SECONDS
            time.sleep(STEP_SECONDS)
            self.lag = max(self.lag, time.monotonic() - due)
        for host in self._hosts.values():
            host.attend()
        for number, due in self._pending_fences():
            if due <= time.monotonic() and self._lab[number].process:
                self._fenced[number] = self._hosts.pop(number)
                self._fenced[number].power_off()
                self.timeline.note(f"node {number} is fenced")

    def _pending_fences(self) -> list[tuple[int, float]]:
        """Return the nodes that are about to lose power, and when."""
        hosts = (self._hosts | self._fenced).values() if self._fencing else ()
        return [(number, at + FENCE_SECONDS) for host in hosts for number, at in host.dropped.items() if number in self._hosts]


def settings(scenario: Scenario, ring: Ring, build: Build) -> dict[str, Any]:
    """Return the ring's departures from the default settings, by section."""
    cluster, kinds = scenario.cluster, {fault.kind for fault in scenario.faults}
    totem = build.totem(Timers.DEFAULT if ring is Ring.DEFAULTS else cluster.timers, cluster.links)
    totem |= FIXED_MTU if Kind.BLACKHOLE in kinds and not scenario.name else {}
    totem |= UNENCRYPTED if Kind.MUTE_FRAMES in kinds else {}
    return {"totem": totem | FEW_IDLE_ROTATIONS, "system": NO_REAL_TIME} if scenario.overrides else {"totem": totem}


def run(scenario: Scenario, ring: Ring, build: Build, logs: Path) -> Outcome:
    """Play the scenario on one ring, and copy the logs and transcripts to ``logs``."""
    cluster, upstream = scenario.cluster, scenario.upstream_nodes(ring)
    figures, lag, record = None, 0.0, None
    errors: list[str] = []
    logs.mkdir(parents=True)
    try:
        with Lab(
            len(scenario.hosts) + cluster.has_device,
            namespaces=True,
            links=cluster.links,
            upstream=upstream,
            packages=build.packages,
            **settings(scenario, ring, build),
        ) as lab:
            stage = Stage(lab, scenario, ring)
            try:
                stage.start(build)
                record = stage.play()
            finally:
                stage.timeline.abandon()  # The cgroup of an overload would outlive the lab.
                for node in lab:
                    shutil.copytree(node.output.parent, logs / f"node{node.number}")
                (logs / "faults").write_text("\n".join([*stage.timeline.notes, *stage.timeline.complaints, ""]))
            figures, lag = measure(scenario, ring, record), stage.lag
            errors += islice(deliveries.violations(record, upstream), VIOLATIONS_LIMIT)
            # A Corosync crash does not fail the run, but its effects count in the metrics.
            excused = tuple(f"node {number} " for number in upstream)
            errors += [complaint for complaint in stage.timeline.complaints if not complaint.startswith(excused)]
    except (LabError, subprocess.TimeoutExpired) as error:
        errors.append(str(error).splitlines()[0])
    return Outcome(figures, [f"{ring}: {error}" for error in errors], lag, record)
