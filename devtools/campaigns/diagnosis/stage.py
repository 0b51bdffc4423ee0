"""Stages an incident on real daemons, and collects both the diagnostic views and the daemons' own state."""

from __future__ import annotations

import os
import shlex
import signal
import subprocess
import time
import uuid
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from itertools import combinations
from pathlib import Path
from random import Random
from typing import Any, Final, NamedTuple

import yaml

from coroipc.errors import CorosyncError
from corosynclab import DEADLINE, Lab, LabError, Node
from corosynclab.faults import ActiveFault
from corosynclab.lab import corosync_conf, merged
from corosynclab.overrides import FEW_IDLE_ROTATIONS, NO_REAL_TIME
from devtools.campaigns.compare.build import Build
from devtools.campaigns.compare.generator import DEVICE_SECONDS
from devtools.campaigns.compare.host import OWN_SESSION
from devtools.campaigns.compare.ring import WARM_UP_SECONDS
from devtools.campaigns.diagnosis import views
from devtools.campaigns.diagnosis.causes import CUTS_NETWORK, ENDS_DAEMON, Cause, Mistake, Situation, Trace
from devtools.campaigns.diagnosis.incidents import Incident
from devtools.campaigns.diagnosis.views import Command, View
from devtools.campaigns.plan import Kind
from devtools.campaigns.timeline import Timeline
from devtools.lab.operated import Operated
from devtools.lab.shaping import shape
from libquorum import Quorum, QuorumNotification, Track
from libvotequorum import Info, InfoFlag, Votequorum

STEP_SECONDS: Final = 0.05
POLL_SECONDS: Final = 0.5
STEADY_SECONDS: Final = 2.0
ANSWER_SECONDS: Final = 1.0
ATTEMPTS: Final = 3
"""The views are collected again if a daemon's state changed meanwhile, or a link went down."""
CONFIG_VERSION: Final = 5
UPSTREAM_LOG: Final = {"to_logfile": "yes", "logfile": "/var/log/corosync/corosync.log"}
_PLAIN: Final = {"crypto_cipher": "none", "crypto_hash": "none"}
_RESTARTS_WITH: Final[dict[Kind | Mistake, dict[str, Any]]] = {
    Mistake.CIPHER: {"crypto_cipher": "aes128"},
    Mistake.HASH: {"crypto_hash": "sha512"},
    Mistake.TRANSPORT: {"transport": "udpu", **_PLAIN},
    Mistake.CLUSTER_NAME: {"cluster_name": "other"},
    Mistake.CONFIG_VERSION: {"config_version": CONFIG_VERSION - 1},
    Mistake.TOKEN: {"token": 2600},
}


class State(NamedTuple):
    """The state that a daemon reports to its clients."""

    ring: int
    members: tuple[int, ...]
    quorate: bool
    device_votes: bool


class Observed(NamedTuple):
    """``states`` has the daemons that answered. Unless ``steady``, they changed while the views were collected."""

    views: list[View]
    states: dict[int, State]
    steady: bool
    departed: set[int]
    """The nodes that were ever missing from a membership since the first fault."""
    unreachable: set[int]
    """The nodes that ``explain --ssh`` could not log in to."""
    lag: float
    """The longest that the host has delayed a step, or the daemons' answers while the views were collected."""


class Stage:
    """Runs one incident on a lab."""

    def __init__(self, lab: Lab, incident: Incident, build: Build, cleanup: ExitStack) -> None:
        self.lab, self.incident, self._build, self._cleanup = lab, incident, build, cleanup
        self._cluster = cluster = incident.cluster
        self._nodes = [lab[number] for number in cluster.nodes]
        self._operated = Operated(lab)
        self._timeline = Timeline(lab, [], time.monotonic())
        self._devices: dict[int, subprocess.Popen[str]] = {}
        self._arbiter: subprocess.Popen[str] | None = None
        self._paused: set[int] = set()
        self._departed: set[int] = set()
        self._lag = 0.0
        self._ids = dict(zip(incident.layout.ids or cluster.nodes, cluster.nodes, strict=True))

    # The healthy cluster

    def start(self) -> None:
        """Start everything, and wait until the cluster is whole. Raises LabError."""
        lab, cluster, layout = self.lab, self._cluster, self.incident.layout
        for node in lab:
            shape(lab.network, node.number, self.incident.network.cable_of(node.number), self._build.delay_line)
        lab.disable_offload()
        lab.nodelist = [self._entry(lab[number], nodeid) for nodeid, number in self._ids.items()]
        if cluster.has_device:
            files = "local_socket_file=/run/qnetd.sock,lock_file=/run/qnetd.pid"
            self._arbiter = self._background(lab[len(lab.nodes)], "corosync-qnetd", "-f", "-s", "off", "-S", files)
        for node in self._nodes:
            if node.number in layout.conf:
                node.file.unlink()
                node.file = node.file.with_name("corosync.conf")
            self._configure(node)
            node.start()
        self._await(self._is_whole, "the ring")
        for node in self._nodes:
            self._cleanup.callback(Command(node, "serve", self._operated.path).end)
            self._start_device(node)
        self._await(self._is_whole_with_votes, "the device's vote")
        if len(self._nodes) > 1:
            self._await(self._has_links, "all links")
        self._pass(WARM_UP_SECONDS)
        self._departed.clear()
        self._lag = 0.0

    def _entry(self, node: Node, nodeid: int) -> dict[str, Any]:
        layout, addresses = self.incident.layout, self.lab.network.addresses(node.number)
        if layout.ipv6:
            addresses = [f"fd82:{link}::{node.number}" for link in range(1, len(addresses) + 1)]
            for address in addresses:
                node.run("ip", "address", "add", f"{address}/64", "dev", "eth0", "nodad")
        links = zip(layout.link_numbers or range(len(addresses)), addresses, strict=True)
        entry = {f"ring{link}_addr": address for link, address in links} | (
            {"name": f"node{node.number}"} if layout.named else {}
        )
        return entry | {"nodeid": nodeid, "quorum_votes": self._cluster.votes[node.number - 1]}

    def _configure(self, node: Node, **changes: Any) -> None:
        cluster, layout = self._cluster, self.incident.layout
        totem = FEW_IDLE_ROTATIONS | {"config_version": CONFIG_VERSION, "ip_version": "ipv6" if layout.ipv6 else "ipv4"}
        totem |= self._build.totem(cluster.timers, cluster.links)
        for interface, link in zip(totem.get("interface", []), layout.link_numbers, strict=False):
            interface["linknumber"] = link
        sections = {
            "totem": totem | layout.totem,
            "quorum": cluster.quorum_section(self.lab[len(self.lab.nodes)].address),
            "logging": UPSTREAM_LOG if cluster.upstream else {},
        }
        configuration = self.lab.configuration(node, **merged(sections, changes))
        # As on real hosts, the files are alike, so that one can replace another. The directories are mounted per node.
        configuration["system"] = dict(NO_REAL_TIME)
        is_conf = node.file.suffix == ".conf"
        node.file.write_text(corosync_conf(configuration) if is_conf else yaml.safe_dump(configuration, sort_keys=False))

    def _background(self, node: Node, *command: str) -> subprocess.Popen[str]:
        with node.output.with_name(command[0]).open("a") as output:
            return node.popen(OWN_SESSION, *command, stdout=output)

    def _start_device(self, node: Node) -> None:
        if self._cluster.has_device:
            node.run("mkdir", "-p", "/run/corosync-qdevice")
            self._devices[node.number] = self._background(node, "corosync-qdevice", "-f")

    # Daemon state

    def _states(self) -> dict[int, State]:
        states = {}
        for node in self._nodes:
            if node.process is None or node.number in self._paused:
                continue
            with suppress(CorosyncError, StopIteration), node.network():
                with Quorum(timeout=ANSWER_SECONDS) as quorum:
                    quorum.trackstart(Track.CURRENT)
                    ring = next(each for each in quorum.events(ANSWER_SECONDS) if isinstance(each, QuorumNotification))
                flags = 0
                if self._cluster.has_device:
                    with Votequorum(timeout=ANSWER_SECONDS) as votequorum:
                        flags = votequorum.getinfo().flags
                members = tuple(sorted(self._ids[nodeid] for nodeid in ring.members))
                voting = InfoFlag.QDEVICE_ALIVE | InfoFlag.QDEVICE_CAST_VOTE
                states[node.number] = State(ring.ring_sequence, members, bool(ring.quorate), flags & voting == voting)
                self._departed |= set(self._cluster.nodes).difference(members)
        return states

    def _is_whole(self, states: dict[int, State]) -> bool:
        return [state.members for state in states.values()] == [tuple(self._cluster.nodes)] * len(self._nodes)

    def _is_whole_with_votes(self, states: dict[int, State]) -> bool:
        voting = all(state.quorate and state.device_votes == self._cluster.has_device for state in states.values())
        return self._is_whole(states) and voting

    def _has_links(self, _states: dict[int, State]) -> bool:
        return not any("disconnected" in node.run("corosync-cfgtool", "-s", check=False).stdout for node in self._nodes)

    def _has_reacted(self, states: dict[int, State]) -> bool:
        """Whether every running daemon answers, and no membership spans a fault."""
        running = {node.number for node in self._nodes if node.process is not None} - self._paused
        return states.keys() == running and not any(
            cause.lies_between(*pair)
            for cause in self.incident.causes
            if cause.trace is Trace.MEMBERSHIP
            for state in states.values()
            for pair in combinations(state.members, 2)
        )

    # Time

    def _pass(self, seconds: float) -> None:
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            self._timeline.step()
            due = time.monotonic() + STEP_SECONDS
            time.sleep(STEP_SECONDS)
            self._lag = max(self._lag, time.monotonic() - due)

    def _poll(self) -> dict[int, State]:
        """Also restarts corosync-qdevice after its daemon's restart, as systemd would."""
        self._pass(POLL_SECONDS)
        states = self._states()
        for number in [number for number, device in self._devices.items() if number in states and device.poll() is not None]:
            self._start_device(self.lab[number])
        return states

    def _await(self, holds: Callable[[dict[int, State]], bool], what: str) -> None:
        deadline = time.monotonic() + DEADLINE + 2 * self._cluster.eviction_seconds
        while not holds(self._poll()):
            if time.monotonic() > deadline:
                raise LabError(f"timed out waiting for {what}")

    def _settle(self, holds: Callable[[dict[int, State]], bool], least: float, most: float) -> None:
        """Wait for a stable state that satisfies ``holds``, giving up silently after ``most`` seconds."""
        began = changed = time.monotonic()
        last = None
        while (now := time.monotonic()) < began + most:
            if (states := self._poll()) != last:
                last, changed = states, now
            elif holds(states) and now >= max(began + least, changed + STEADY_SECONDS):
                return

    # The incident

    def play(self) -> None:
        """Make the mistakes, let the faults strike, and wait until the cluster has reacted. Raises LabError."""
        incident, cluster = self.incident, self._cluster
        if not incident.mistakes and not incident.faults:
            return
        for mistake in incident.mistakes:
            self._make(mistake.kind, self.lab[mistake.nodes[0]])
        if incident.mistakes and incident.mistakes[0].kind is Situation.STARTING:
            return
        if incident.mistakes and incident.faults:
            self._settle(lambda states: len(states) == sum(node.process is not None for node in self._nodes), 0, 10)
        self._timeline = timeline = Timeline(self.lab, [], time.monotonic())
        timeline.schedule(incident.faults)
        for fault in incident.faults:
            if fault.kind is Kind.PAUSE_NODE:  # Asking a stopped daemon would delay the other faults.
                self._paused.add(fault.nodes[0])
        end = max((fault.at + fault.seconds * incident.healed for fault in incident.faults), default=0)
        while timeline.now <= end + POLL_SECONDS or (incident.healed and not timeline.is_idle() and timeline.now < DEADLINE):
            self._poll()
        patience = 2 * cluster.eviction_seconds + DEVICE_SECONDS * cluster.has_device + STEADY_SECONDS
        if incident.healed:
            self._paused.clear()
            self._settle(self._is_whole_with_votes, cluster.token_seconds, patience)
        else:
            # A link takes up to a token timeout to go down, and for two more it may only be flapping.
            of_links = any(fault.kind in (Kind.CUT_LINK, Kind.ONE_WAY) for fault in incident.faults)
            self._settle(self._has_reacted, cluster.token_seconds * (3 if of_links else 1) + 1, patience)
        if complaints := [*timeline.complaints, *(f"'{kind}' could not be applied" for kind in timeline.left_out)]:
            raise LabError("; ".join(complaints))

    def _make(self, kind: Kind | Mistake | Situation, node: Node) -> None:
        match kind:
            case Situation():
                self._stage(kind, node)
            case Mistake.TYPO:
                node.file.write_text(node.file.read_text().replace("seqno_unchanged_const: 3", "seqno_unchanged_const: 3o"))
            case Mistake.NOT_RELOADED:
                self._configure(node, totem={"token": 5000})
            case Mistake.KEY_REPLACED:
                node.key_file.write_bytes(os.urandom(256))
            case Mistake.CLOSED_PORTS:
                node.faults.rule("udp dport 5405-5412 drop")
            case Mistake.SMALL_MTU:
                node.faults.rule('iifname "eth0" meta length > 1100 drop')
            case Mistake.ADDRESS_LOST:
                node.run("ip", "address", "flush", "dev", "eth0")
            case Mistake.POWER_OFF:
                node.faults.unplug()
                node.kill()
            case Mistake.CRASH_LOOP:
                for _ in range(2):
                    node.faults.crash().revert()
                    self._await(lambda states: node.number in states, "the restart")
                    self._settle(self._is_whole, 0, self._cluster.eviction_seconds)
            case Mistake.DEVICE_STOPPED | Mistake.ARBITER_STOPPED:
                program = self._devices.pop(node.number) if kind is Mistake.DEVICE_STOPPED else self._arbiter
                program.terminate()
                program.wait(DEADLINE)
            case _:
                self._restart(kind, node)

    def _stage(self, kind: Situation, node: Node) -> None:
        healed = self.incident.healed
        match kind:
            case Situation.FENCED:
                with self._isolation([node]):
                    self._await(lambda states: self._is_alone(node, states), "the isolation")
                    self._pass(STEADY_SECONDS)  # Fencing takes this long at least, in which the record reaches the disk.
                    self._reset([node])
                if healed:
                    node.start()
            case Situation.SWITCH_OUTAGE:
                outage = self._isolation(self._nodes)
                if healed:
                    self._await(lambda states: all(self._is_alone(each, states) for each in self._nodes), "the isolation")
                    outage.revert()
            case Situation.FIREWALL_ROLLOUT:
                for each in self._nodes:
                    self._make(Mistake.CLOSED_PORTS, each)
            case Situation.POWER_OUTAGE:
                with self._isolation(self._nodes):
                    self._reset(self._nodes)
                self._departed |= set(self._cluster.nodes)
                for each in self._nodes:
                    each.start()
            case Situation.STARTING:
                node.stop()
                self._settle(lambda states: all(node.number not in each.members for each in states.values()), 0, DEADLINE)
                node.start()
                self._await(lambda states: node.number in states, "the restart")

    @staticmethod
    def _isolation(nodes: list[Node]) -> ActiveFault:
        """Drop all packets of these nodes, which keep their carrier. Incoming packets come first, so all fall silent together."""
        rules = (('iifname "eth0" drop', "input"), ('oifname "eth0" drop', "output"))
        return ActiveFault.of(*(node.faults.rule(rule, hook) for rule, hook in rules for node in nodes))

    def _is_alone(self, node: Node, states: dict[int, State]) -> bool:
        company = [state.members for number, state in states.items() if number != node.number and node.number in state.members]
        return len(states) == len(self._nodes) and states[node.number].members == (node.number,) and not company

    def _reset(self, nodes: list[Node]) -> None:
        """Kill the daemons without warning, and give their hosts new boot ids."""
        for node in nodes:
            node.faults.pause()
        for node in nodes:
            node.kill()
            (boot := node.folder / "boot_id").write_text(f"{uuid.uuid4()}\n")
            node.run("mount", "--bind", boot, "/proc/sys/kernel/random/boot_id")

    def _restart(self, kind: Kind | Mistake, node: Node) -> None:
        node.stop()
        changes: dict[str, Any] = {"totem": _RESTARTS_WITH.get(kind, {})}
        if kind is Mistake.WRONG_KEY:
            node.key_file.write_bytes(os.urandom(256))
        elif kind is Mistake.MISSING_KEY:
            node.key_file.unlink()
        elif kind is Mistake.PORT:
            timers = self._build.totem(self._cluster.timers, self._cluster.links)
            interfaces = timers.get("interface") or [{"linknumber": link} for link in range(self._cluster.links)]
            changes["totem"] = {"interface": [each | {"mcastport": 5500 + each["linknumber"]} for each in interfaces]}
        elif kind is Mistake.NODE_LIST:
            addresses = {f"ring{link}_addr": address for link, address in enumerate(self.lab.network.addresses(99))}
            changes["nodelist"] = {"node": [*self.lab.nodelist, addresses | {"name": "node99", "nodeid": 99}]}
        self._configure(node, **changes)
        node.start()
        if kind in ENDS_DAEMON:
            node.wait_end()
        else:
            self._await(lambda states: node.number in states, "the restart")

    # The views

    def observe(self) -> Observed:
        """Collect every view from every host that is up, and ``explain --ssh`` from one of them."""
        causes = [cause for cause in self.incident.causes if not cause.healed]
        off = {cause.nodes[0] for cause in causes if cause.kind is Mistake.POWER_OFF}
        hosts = [node for node in self._nodes if node.number not in off]
        asker = Random(self.incident.name).choice(hosts)
        cuts = [cause for cause in causes if cause.kind in CUTS_NETWORK and not self.incident.management_network]
        unreachable = off | {
            node.number for node in hosts if node is not asker and any(_cuts(each, asker, node) for each in cuts)
        }
        self._install_ssh(unreachable)
        links_may_flap = any(cause.nature.restless for cause in causes)
        for _ in range(ATTEMPTS):
            before, outages = self._states(), self._link_outages()
            collected = self._collect(hosts, asker)
            steady = self._states() == before
            if self._is_starting or (steady and (links_may_flap or self._link_outages() == outages)):
                break
        return Observed(collected, before, steady, self._departed, unreachable, self._lag)

    def _link_outages(self) -> int:
        """Count the links that have gone down. Slight loss can take one down for a moment, which some views then rightly show."""
        return sum(node.logged("is down") for node in self._nodes)

    @property
    def _is_starting(self) -> bool:
        return any(cause.kind is Situation.STARTING for cause in self.incident.causes)

    def _install_ssh(self, unreachable: set[int]) -> None:
        """Stand in for ssh with a script that enters the node of that name or address."""
        cases = ""
        for number, entry in enumerate(self.lab.nodelist, 1):
            if number not in unreachable:
                shell = shlex.join(self.lab.network.enter(number, ["sh", "-c"], Path("/")))
                cases += f'node{number}|{entry["ring0_addr"]}) exec {shell} "$3";;\n'
        failure = 'echo "ssh: connect to host $2 port 22: No route to host" >&2; exit 255'
        self._operated.install("ssh", f'while [ "$1" != -- ]; do shift; done\ncase $2 in\n{cases}esac\n{failure}')

    def _collect(self, hosts: list[Node], asker: Node) -> list[View]:
        """Run each node's commands one at a time, so that they do not starve its daemon; concurrently if it is paused."""
        waiting = [(asker, name) for name in views.FROM_ONE_NODE] + [(node, name) for node in hosts for name in views.FROM_ALL]
        if self.incident.healed:  # Every node must give the same account of the past.
            waiting += [(node, views.EXPLAIN) for node in hosts if node is not asker]
        elif self._is_starting:
            waiting.sort(key=lambda command: command[1] != "status")
        running: dict[tuple[Node, str], Command] = {}
        collected = []
        polled = time.monotonic()
        while waiting or running:
            for node, name in list(waiting):
                if node.number in self._paused or not any(node is other for other, _ in running):
                    waiting.remove((node, name))
                    running[node, name] = Command(node, name, self._operated.path)
                    self._cleanup.callback(running[node, name].end)
            self._pass(STEP_SECONDS)
            collected += [running.pop(key).view() for key, command in list(running.items()) if command.is_over()]
            if (now := time.monotonic()) > polled + STEADY_SECONDS:
                if states := self._states():  # Slow replies reveal a starved daemon even if this process runs on time.
                    self._lag = max(self._lag, (time.monotonic() - now) / len(states))
                polled = time.monotonic()
        return collected + [view for node in hosts for view in views.served(node)]

    # The advice

    def run(self, number: int, command: str) -> str:
        """Run an advised command as an operator would, standing in for the init system. Return why it failed, if it did."""
        node = self.lab[number]
        match command.split():
            case ["systemctl", "stop", "corosync"]:
                node.stop()
            case ["systemctl", "start", "corosync", *others] if others in ([], ["corosync-qdevice"]):
                if node.process is None:
                    node.start()
                if others and number not in self._devices:  # One that has exited is restarted anyway.
                    self._start_device(node)
            case ["systemctl", "start", "corosync-qdevice"]:
                self._start_device(node)
            case ["corosyncctl", *words]:
                if words[:2] == ["device", "remove"]:
                    self._devices.clear()
                done = node.run(*self._operated.command(shlex.join(words)), check=False, timeout=2 * DEADLINE)
                return f"exit status {done.returncode}: {done.stderr.strip()[-400:]}" if done.returncode else ""
            case _:
                return "the campaign does not know this command"
        return ""

    def reaches(self, holds: Callable[[dict[int, State]], bool]) -> bool:
        """Return whether the daemons' state comes to satisfy ``holds``."""
        with suppress(LabError):
            self._await(holds, "the promised result")
            return True
        return False

    def info(self, number: int) -> Info:
        with self.lab[number].network(), Votequorum(timeout=DEADLINE) as votequorum:
            return votequorum.getinfo()

    def end(self) -> None:
        """Kill the daemons. A clean shutdown under a fault is slow, and is not under test here."""
        for node in self.lab:
            node.end_programs()
            if node.process is not None:
                node.signal(signal.SIGKILL)
            node.discard()


def _cuts(cause: Cause, one: Node, other: Node) -> bool:
    if cause.kind is Kind.ONE_WAY:
        return {one.number, other.number} == set(cause.nodes)
    return cause.lies_between(one.number, other.number)


@contextmanager
def staged(incident: Incident, build: Build) -> Iterator[Stage]:
    """Yield the stage of an incident, with no daemon started yet."""
    cluster = incident.cluster
    hosts = len(cluster.nodes) + cluster.has_device
    with (
        Lab(hosts, namespaces=True, links=cluster.links, upstream=cluster.upstream, system=NO_REAL_TIME) as lab,
        ExitStack() as cleanup,
    ):
        stage = Stage(lab, incident, build, cleanup)
        cleanup.callback(stage.end)
        yield stage
