"""A command's session with the hosts of a cluster: it locks and inspects them, runs operations on them, and waits for them."""

from __future__ import annotations

import argparse
import base64
import time
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import replace
from typing import Final, NamedTuple, TypeVar

from corosyncctl import terminal
from corosyncctl.agent import operations
from corosyncctl.agent.client import Agents
from corosyncctl.agent.eligibility import refuse_old_release, refuse_proxmox, refuse_stranger
from corosyncctl.agent.protocol import HostFailure, Operation, Reply, Request
from corosyncctl.agent.state import State, known_hosts
from corosyncctl.cluster.snapshot import Snapshot
from corosyncctl.guard.verdict import Verdict
from corosyncctl.ssh import TargetHost
from corosyncctl.tool import Failed, listed, printable

SETTLE_SECONDS: Final = 90.0
"""How long nodes may take to join, links to come up, or a reload to take effect."""
POLL_SECONDS: Final = 0.5
LONGEST_POLL: Final = 10
"""The factor up to which the pause between polls grows."""
FIRST_EXPLAIN_SECONDS: Final = 10.0
EXPLAIN_SECONDS: Final = 30.0
"""When a wait first prints its reason, and how often it repeats it."""

T = TypeVar("T")


class Leaver(NamedTuple):
    """A node that is being removed from the cluster."""

    host: TargetHost
    failure: str = ""
    """Why it cannot be stopped; empty if it can, or if it has been."""
    state: State | None = None
    """None unless it was locked and inspected."""

    @property
    def states(self) -> dict[TargetHost, State]:
        """Its state by host, in the form of ``ClusterSession.states``; empty if it has none."""
        return {self.host: self.state} if self.state else {}


class ClusterSession:
    """The hosts that one command has locked, what it has seen on them, and whether it has changed them.

    Call ``begin``, or ``lock`` and ``inspect``, before any step. The methods that contact a host raise Failed.
    """

    def __init__(self, options: argparse.Namespace) -> None:
        """Read the command's options, without contacting any host."""
        self.agents: Final = Agents(options.config)
        self.dry_run: Final[bool] = getattr(options, "dry_run", False)
        self.force: Final[bool] = getattr(options, "force", False)
        self.allowed_outages: Final[list[str]] = getattr(options, "allow_outage", [])
        """The resources that may be down while a node is."""
        self.assumed_down: Final[list[str]] = getattr(options, "assume_down", [])
        """The nodes that the administrator declares to be powered off."""
        self._skipped: Final[list[str]] = [*getattr(options, "skip", []), *self.assumed_down]
        self._may_skip: Final = hasattr(options, "skip")
        self._edits_files = True
        self._states: dict[TargetHost, State] = {}
        self._leaver: Leaver | None = None
        self._effects: list[bool] = []
        self._said: set[str] = set()

    @property
    def states(self) -> Mapping[TargetHost, State]:
        """Each host's state at its last inspection. The leaving node is not among them."""
        return self._states

    @property
    def local(self) -> State:
        """This node's state, as inspected under the lock."""
        return next(state for host, state in self.states.items() if host.local)

    @property
    def views(self) -> dict[TargetHost, Snapshot]:
        """The snapshots of the running nodes."""
        return {host: state.snapshot for host, state in self.states.items() if state.snapshot}

    @property
    def running_version(self) -> int:
        """The highest config_version in force."""
        return max((node.config_version or 0 for view in self.views.values() for node in view.nodes if node.member), default=0)

    @property
    def leaver(self) -> Leaver | None:
        """The leaving node that ``begin`` was given, if this node lists it."""
        return self._leaver

    def unaccounted(self, leaver: Leaver | None = None) -> list[str]:
        """Return the nodes that the command has not reached, and that may be running with an old configuration."""
        names = list(self._skipped)
        if leaver and leaver.failure:
            names.append(leaver.host.name)
        return [name for name in dict.fromkeys(names) if name not in self.assumed_down]

    @property
    def changed(self) -> bool:
        """Whether a host has been changed, or may have been by an action that failed or was interrupted."""
        return any(self._effects)

    @property
    def has_acted(self) -> bool:
        """Whether the command has got past its checks, to an action that can change a host."""
        return bool(self._effects)

    def begin(
        self, *, joiner: TargetHost | None = None, leaver: str = "", check_names: bool = True, edits_files: bool = True
    ) -> list[TargetHost]:
        """Lock and inspect this node's cluster. Return the nodes that stay in it and are not skipped, this node first.

        A ``joiner``, and the ``leaver`` with this name or id, are locked as well, but are not returned. Without ``check_names``,
        the caller must call ``refuse_unknown`` itself. Without ``edits_files``, it may run on Proxmox VE.
        """
        self._edits_files = edits_files
        if self.agents.uses_copy:  # On busy hosts, the first result can take half a minute.
            print("Copying corosyncctl to the nodes, and inspecting them.", flush=True)
        before = self.agents.local_state()
        if edits_files:
            refuse_proxmox(before, "this host")
        configured = before.hosts()
        if not any(host.local for host in configured):
            raise Failed(before.errors[0] if before.errors else "this host is not in its own nodelist; run the command on a node")
        leaving = next((host for host in known_hosts(before) if leaver in (host.name, str(host.id))), None)
        if leaving and leaving.local:
            raise Failed(f"{leaving.name} is this node; run the command on a node that stays")
        apart = [*self._skipped, *(host.name for host in (joiner, leaving) if host)]
        hosts = sorted((host for host in configured if host.local or host.name not in apart), key=lambda host: not host.local)
        joiners = [joiner] if joiner and joiner.name != hosts[0].name else []
        leavers = [leaving] if leaving and leaving.name not in self._skipped else []
        unlocked = self.lock([*hosts, *joiners], optional=leavers, skippable=hosts)
        self.inspect(hosts)
        if known_hosts(self.local) != known_hosts(before):
            raise Failed("another command has just changed the nodes; check the result, and run this one again")
        if check_names:
            self.refuse_unknown()
        if leaving:
            self._leaver = Leaver(leaving, unlocked[leaving]) if leaving in unlocked else self._inspect_leaver(leaving)
        return hosts

    def refuse_unknown(self, *, but: Collection[str] = ()) -> None:
        """Raise Failed if a node to skip is unknown. Nodes listed only in backups are accepted, so that a change can be rerun."""
        backups = [replace(state, files=state.previous_files) for state in self.states.values()]
        known = {host.name for state in (self.local, *backups) for host in known_hosts(state)}.union(but)
        known -= {host.name for host in self.states if host.local}
        for name in self._skipped:
            if name not in known:
                others = listed(host.name for host in self.local.hosts())
                raise Failed(f"cannot skip {name}: expected another node, such as {others}; omit a node that is already removed")

    def lock(
        self, hosts: Collection[TargetHost], *, optional: Collection[TargetHost] = (), skippable: Collection[TargetHost] = ()
    ) -> dict[TargetHost, str]:
        """Take the cluster lock on the hosts, and on the ``optional`` ones. Return why some of the latter are not locked.

        A dry run takes no locks. The error suggests ``--skip`` for those of the ``skippable`` hosts that are down.
        """
        failed = {} if self.dry_run else self.agents.lock.acquire([*hosts, *optional])
        unlocked = {host: failed.pop(host).error for host in optional if host in failed}
        if failed:
            lines = "".join(f"{host.name}: {failed[host].error}\n" for host in sorted(failed))
            hint = _skip_hint(host for host in skippable if host in failed and failed[host].unreachable)
            if any(host.local and "Permission denied" in reply.error for host, reply in failed.items()):
                hint = "; run the command as root"
            raise Failed(f"{lines}The step 'lock' failed on {listed(host.name for host in sorted(failed))}{hint}")
        return unlocked

    def inspect(self, hosts: Iterable[TargetHost], *, key_file: str = "") -> None:
        """Read the state of hosts that must take part."""
        requests = dict.fromkeys(hosts, operations.Inspect(details=True, installed=True, key_file=key_file))
        self._states |= self.step("inspect", operations.INSPECT, requests, lambda state: f"{state.version}, {state.daemon}")
        for host, state in self.states.items():
            refuse_old_release(state, host.name)
            if self._edits_files:
                refuse_proxmox(state, host.name)
            if state.daemon == "hung":
                raise Failed(f"the daemon on {host.name} does not respond; see corosyncctl explain --ssh")

    def assume(self, states: Mapping[TargetHost, State]) -> None:
        """Use these states instead of ``inspect``, for a command that also works on hosts without an agent."""
        self._states |= states

    def _inspect_leaver(self, host: TargetHost) -> Leaver:
        if host.name in self._skipped:
            return Leaver(host, "it is skipped")
        state = self.agents.states([host], compare=False, installed=True, dependents=True)[host]
        if isinstance(state, str):
            return Leaver(host, state)
        refuse_old_release(state, host.name)
        refuse_proxmox(state, host.name)
        refuse_stranger(state, self.local, host)
        return Leaver(host, state=state)

    def recall_leaver(self, host: TargetHost) -> Leaver:
        """Return a node that an earlier run has removed, with a failure unless its daemon is seen to be stopped."""
        if host.name in self._skipped:
            return Leaver(host, "it is skipped")
        state = self.agents.states([host], compare=False)[host]
        if isinstance(state, str):
            return Leaver(host, state)
        return Leaver(host, "" if state.daemon == "stopped" else "it is running")

    def obey(self, verdict: Verdict, *, force: bool = False) -> None:
        """Raise Failed if the guard objects. Otherwise print whatever it has not said before."""
        verdict.enforce(force=force)
        for line in verdict.lines():
            if line not in self._said:
                self._said.add(line)
                print(printable(line), flush=True)

    def act(self, action: Callable[[], T], is_change: Callable[[T], bool]) -> T:
        """Run an action that can change a host, and return its result. It counts as a change until ``is_change`` denies that."""
        self._effects.append(True)
        result = action()
        self._effects[-1] = is_change(result)
        return result

    def ask(
        self,
        operation: Operation[Request, Reply],
        requests: Mapping[TargetHost, Request],
        done: Callable[[TargetHost, Reply | HostFailure], None] | None = None,
    ) -> dict[TargetHost, Reply | HostFailure]:
        """Run an operation on these hosts in parallel, and record whether it has changed any. ``done`` gets each reply."""
        if not (operation.needs_lock and requests):
            return self.agents.ask(operation, requests, done)
        return self.act(
            lambda: self.agents.ask(operation, requests, done),
            lambda replies: any(isinstance(reply, HostFailure) or reply.changed for reply in replies.values()),
        )

    def step(
        self,
        title: str,
        operation: Operation[Request, Reply],
        requests: Mapping[TargetHost, Request],
        result: str | Callable[[Reply], str],
    ) -> dict[TargetHost, Reply]:
        """Run an operation and print a line per node. It fails if any host fails or reports a problem."""
        self.agents.lock.verify()
        with terminal.progress(title, (host.name for host in requests)) as finished:

            def done(host: TargetHost, reply: Reply | HostFailure) -> None:
                if isinstance(reply, HostFailure):
                    finished(host.name, reply.reason, False)
                elif reply.problems:
                    finished(host.name, "; ".join(reply.problems[:3]), False)
                else:
                    finished(host.name, result if isinstance(result, str) else result(reply), True)

            replies = self.ask(operation, requests, done)
        good = {host: reply for host, reply in replies.items() if not isinstance(reply, HostFailure) and not reply.problems}
        failed = [host.name for host in replies if host not in good]
        if failed:
            down = [host for host, reply in replies.items() if isinstance(reply, HostFailure) and reply.unreachable]
            hint = _skip_hint(down) if self._may_skip and not self.states else ""
            raise Failed(f"the step '{title}' failed on {listed(failed)}{hint}")
        return good

    def wait(
        self, title: str, hosts: Iterable[TargetHost], result: str, obstacle: Callable[[State], object], *, compare: bool = False
    ) -> None:
        """Poll each host until ``obstacle`` reports no reason to keep waiting for it."""

        def problem(state: State | str) -> str:
            if isinstance(state, str):
                return state
            return str(obstacle(state) or "") if state.snapshot else f"the daemon is {state.daemon}"

        def look(waiting: Collection[TargetHost]) -> dict[TargetHost, str]:
            return {host: problem(state) for host, state in self.agents.states(waiting, compare=compare).items()}

        self.poll(title, hosts, result, look)

    def poll(
        self,
        title: str,
        hosts: Iterable[TargetHost],
        result: str,
        look: Callable[[Collection[TargetHost]], Mapping[TargetHost, str]],
        seconds: float = 0,
    ) -> None:
        """Call ``look`` with the remaining hosts until it has reported no problem for each.

        The limit is ``seconds``, but at least SETTLE_SECONDS. A long wait prints its reason.
        """
        waiting, seconds = list(hosts), max(seconds, SETTLE_SECONDS)
        began = time.monotonic()
        explain_at = began + FIRST_EXPLAIN_SECONDS
        with terminal.progress(title, (host.name for host in waiting)) as finished:
            while waiting:
                self.agents.lock.verify()
                asked = time.monotonic()
                late = asked > began + seconds
                problems = look(waiting)
                for host, problem in problems.items():
                    if late or not problem:
                        finished(host.name, problem or result, not problem)
                waiting = [host for host, problem in problems.items() if problem]
                if waiting and late:
                    raise Failed(f"the step '{title}' did not finish within {seconds:g} s; see corosyncctl explain --ssh")
                if waiting and time.monotonic() > explain_at:
                    explain_at = time.monotonic() + EXPLAIN_SECONDS
                    print(printable(f"{'waiting':9} {waiting[0].name}  {problems[waiting[0]]}"), flush=True)
                if waiting:  # Each poll starts an agent, so pause longer in a long wait, and if the hosts are slow to reply.
                    factor = 1 + (asked - began) / 5 + 2 * (time.monotonic() - asked)
                    time.sleep(POLL_SECONDS * min(factor, LONGEST_POLL))

    def wait_connected(self, hosts: Collection[TargetHost]) -> None:
        """Wait until these hosts are members of one ring, with all links between them up."""
        ids = {host.id for host in hosts}

        def obstacle(state: State) -> str:
            assert state.snapshot is not None
            nodes = [node for node in state.snapshot.nodes if node.id in ids]
            if absent := [node.name for node in nodes if not node.member]:
                return f"not in a ring with {listed(absent)}"
            return listed(
                f"link {link.number} to {node.name} is down" for node in nodes for link in node.links if not link.connected
            )

        self.wait("connect", hosts, "a member, with all links up", obstacle)

    def fetch_key(self, host: TargetHost) -> bytes:
        """Return a host's key file."""
        reply = self.agents.ask(operations.KEY, {host: operations.KeyFile(self.states[host].key_file)})[host]
        if isinstance(reply, HostFailure):
            raise Failed(f"{host.name}: {reply.reason}")
        return base64.b64decode(reply.data)


def _skip_hint(hosts: Iterable[TargetHost]) -> str:
    flags = " ".join(f"--skip {host.name}" for host in hosts if not host.local)
    return flags and f"; to skip the nodes that are down, add {flags}"
