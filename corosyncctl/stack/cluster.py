"""The stacks of all nodes, as a command sees them: it inspects them, waits for them, and describes them."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from typing import Final

from corosyncctl import terminal
from corosyncctl.agent.operations import Inspect
from corosyncctl.agent.protocol import HostFailure
from corosyncctl.agent.session import ClusterSession
from corosyncctl.agent.state import facts_of
from corosyncctl.change.command import Halted
from corosyncctl.guard.facts import Pacemaker
from corosyncctl.guard.judge import judge
from corosyncctl.guard.steps import Step
from corosyncctl.guard.verdict import Verdict
from corosyncctl.ssh import TargetHost
from corosyncctl.stack import operations
from corosyncctl.stack.operations import PACEMAKER, Stack
from corosyncctl.stack.resources import Lost, Resources
from corosyncctl.tool import Failed, listed, printable

SETTLE_TOKENS: Final = 3
"""A wait lasts at least this many token timeouts, from which the links' timers are derived."""
THOROUGH: Final = Inspect(details=True, installed=True)
FOR_GUARD: Final = Inspect(details=True, compare=False)
QUICK: Final = Inspect(compare=False)


class Cluster:
    """The nodes that a command has locked. Methods that contact them raise Failed."""

    def __init__(self, session: ClusterSession, hosts: Iterable[TargetHost]) -> None:
        """Inspect the hosts of a session, after its ``begin``."""
        self.session = session
        self._lost: set[TargetHost] = set()
        self.stacks = session.step("stack", operations.INSPECT, dict.fromkeys(hosts, THOROUGH), _services)
        for host, stack in self.stacks.items():
            if session.states[host].snapshot and not stack.state.snapshot:  # It must not pass for a node that was stopped.
                raise Failed(f"the daemon on {host.name} no longer responds; see corosyncctl explain --ssh")
        self.resources = Resources(self.pacemakers, self.stacks)

    def judge(self, steps: Iterable[Step]) -> Verdict:
        """Ask the guard, with the facts of the last inspection, which must have had details."""
        return judge(facts_of({host: stack.state for host, stack in self.stacks.items()}), steps)

    def require(self, steps: Iterable[Step]) -> None:
        """Raise Failed if the guard objects to these steps. Otherwise print what they will do."""
        self.session.obey(self.judge(steps), force=self.session.force)

    def select(self, names: Collection[str]) -> list[TargetHost]:
        """Return the hosts with these names or ids, or all hosts if there are none."""
        for name in names:
            if not any(name in (host.name, str(host.id)) for host in self.stacks):
                known = sorted(host.name for host in self.stacks)
                raise Failed(f"unknown or skipped node {name}; the nodes are {listed(known, len(known))}")
        return [host for host in sorted(self.stacks) if not names or host.name in names or str(host.id) in names]

    @property
    def running(self) -> list[TargetHost]:
        """The hosts whose daemon is running."""
        return [host for host, stack in self.stacks.items() if stack.state.snapshot]

    def ring(self, *, without: Collection[TargetHost] = ()) -> list[TargetHost]:
        """Return the hosts of the main partition, as the other hosts see it: a quorate one, or else the largest."""
        views = [view for host in self.stacks if host not in without and (view := self.stacks[host].state.snapshot)]
        best = max(views, key=lambda view: (view.quorate, len(view.nodes) - len(view.missing)), default=None)
        members = {node.id for node in best.nodes if node.member} if best else set()
        return [host for host in self.running if host.id in members and host not in without]

    @property
    def pacemakers(self) -> dict[TargetHost, Pacemaker]:
        """The views of the hosts that are online in Pacemaker, those of the main partition first."""
        views = {host: view for host in (*self.ring(), *self.stacks) if (view := self.stacks[host].pacemaker)}
        return {host: view for host, view in views.items() if host.id in view.nodes and view.nodes[host.id].online}

    def refresh(self, hosts: Iterable[TargetHost], request: Inspect = THOROUGH) -> dict[TargetHost, str]:
        """Inspect hosts again. Return why some could not be inspected."""
        failures, essential = {}, self.session.agents.lock.essential
        requests = dict.fromkeys((host for host in hosts if host not in self._lost), request)
        for host, reply in self.session.agents.ask(operations.INSPECT, requests).items():
            if not isinstance(reply, HostFailure):
                self.stacks[host] = reply
            elif essential in (None, host):
                failures[host] = reply.reason
            else:
                self._lost.add(host)
                self._forget(host)
        return failures

    def _forget(self, host: TargetHost) -> None:
        stack = self.stacks[host]
        self.stacks[host] = Stack(replace(stack.state, snapshot=None, dependents=None), record=stack.record)

    @contextmanager
    def recovering(self, host: TargetHost) -> Iterator[None]:
        """Depend on no other host while bringing this one back. If another one fails, its vote is needed all the more."""
        self.session.agents.lock.essential = host
        try:
            yield
        finally:
            self.session.agents.lock.essential = None
            self._lost.clear()

    def reinspect(self, request: Inspect = THOROUGH) -> None:
        """Inspect all hosts again, all of which must reply."""
        for host, reason in self.refresh(self.stacks, request).items():
            raise Failed(f"{host.name}: {reason}")

    def wait(
        self,
        title: str,
        hosts: Collection[TargetHost],
        result: str,
        obstacle: Callable[[TargetHost], str],
        *,
        seconds: float = 0,
        watched: Collection[TargetHost] = (),
        request: Inspect = QUICK,
        just_seen: bool = False,
    ) -> None:
        """Poll the hosts, and also the ``watched`` ones, until ``obstacle`` reports no reason to wait.

        With ``just_seen``, the last inspection serves as the first poll.
        """

        def look(waiting: Collection[TargetHost]) -> Mapping[TargetHost, str]:
            nonlocal just_seen
            failures = {} if just_seen else self.refresh({*waiting, *watched}, request)
            just_seen = False
            unknown = "; ".join(f"{host.name}: {reason}" for host, reason in failures.items())
            return {host: unknown or obstacle(host) for host in waiting}

        tokens = [view.token_timeout_seconds for stack in self.stacks.values() if (view := stack.state.snapshot)]
        self.session.poll(title, hosts, result, look, max(seconds, SETTLE_TOKENS * max(tokens, default=0)))

    @contextmanager
    def shown_on_failure(self) -> Iterator[None]:
        """If the block fails after its checks, print each node's state, and report a fence as the cause."""
        try:
            yield
        except Failed as failure:
            if self.session.has_acted:
                self._show()
                if fenced := self.resources.fenced(self.pacemakers):
                    raise Halted(
                        f"{listed(fenced)} was fenced, or is being fenced, by Pacemaker; see stonith_admin --history '*', and "
                        f"corosyncctl explain {fenced[0]}.\nRemove the cause, such as a resource that fails to stop, before you "
                        "rerun the command."
                    ) from None
                if isinstance(failure, Lost):
                    advice = "Repair that before you rerun the command."
                    if any(view.maintenance for view in self.pacemakers.values()):
                        advice = "Start it by hand and rerun the command, or give up, so that Pacemaker manages it again."
                    raise Halted(f"{failure}.\nNo further node was touched. {advice}") from None
            raise
        self._show_failed_actions()

    def _show_failed_actions(self) -> None:
        for failure in self.resources.new_failures(self.pacemakers):
            print(printable(f"Failed action: {failure.text}"))

    def _show(self) -> None:
        failures = self.refresh(self.stacks)
        for host in failures:
            self._forget(host)
        table = terminal.table("NODE", "PROGRESS", "DAEMON", "SERVICES")
        for host in sorted(self.stacks):
            stack = self.stacks[host]
            progress = "unfinished" if stack.unfinished else "restarted" if stack.record else "-"
            cells = (progress, "unknown", failures[host]) if host in failures else (progress, _daemon(stack), _services(stack))
            table.add_row(*map(terminal.text, (host.name, *cells)))
        print()
        terminal.console().print(table)
        self._show_failed_actions()
        if down := [host.name for host in sorted(self.stacks) if self.stacks[host].unfinished]:
            words = [*down, *(f"--skip {host.name}" for host in failures if host.name not in down)]
            print(printable(f"To give up instead of rerunning the command, run corosyncctl start {' '.join(words)}"))
        print(flush=True)


def _daemon(stack: Stack) -> str:
    view = stack.state.snapshot
    state = stack.state.daemon if view is None else "quorate" if view.quorate else "no quorum"
    return f"{stack.state.version}, {state}"


def _services(stack: Stack) -> str:
    sbd = stack.state.dependents and stack.state.dependents.sbd
    names = list(stack.services)
    if sbd and sbd.running:
        names.append("sbd")
    if stack.pmxcfs:
        names.append("pmxcfs")
    if stack.pacemaker and stack.pacemaker.maintenance:
        names = [f"{name} (in maintenance mode)" if name == PACEMAKER else name for name in names]
    return ", ".join(names) or "no other service"
