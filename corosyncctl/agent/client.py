"""Runs ``corosyncctl agent`` on the nodes: locally as a child process, elsewhere over ssh."""

from __future__ import annotations

import json
import os
import sys
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager
from typing import Any, Final

from corosyncctl import ssh
from corosyncctl.agent import portable
from corosyncctl.agent.lock import ClusterLock
from corosyncctl.agent.operations import INSPECT, Inspect
from corosyncctl.agent.protocol import PROTOCOL, Envelope, HostFailure, Operation, Reply, Request
from corosyncctl.agent.state import State
from corosyncctl.cluster.codec import Malformed, decode, encode
from corosyncctl.ssh import TargetHost
from corosyncctl.tool import Failed, printable

THIS_HOST: Final = TargetHost("this host", local=True)


class Agents:
    """A client for the ``corosyncctl agent`` commands on a cluster's hosts."""

    def __init__(self, config: str = "") -> None:
        """Set the path of the configuration on every host. By default, each host uses its own."""
        self._options = [f"--config={config}"] if config else []
        self.ssh = ssh.Ssh()
        self.lock = ClusterLock(self.ssh, config)
        self.uses_copy = portable.is_copy()
        """Whether each host gets a copy of this corosyncctl before its first operation."""
        self._needing_copy: Collection[TargetHost] = ()
        self._copies: dict[TargetHost, list[str]] = {}

    def use_own_copy(self) -> None:
        """From now on, run a copy of this corosyncctl on the hosts instead of the installed one. Raises Failed."""
        if os.environ.get("COROSYNC_INSTANCE"):
            raise Failed("this command controls the hosts' services, so it cannot be used with a named instance")
        self.uses_copy = True

    @contextmanager
    def own_copy_on(self, hosts: Collection[TargetHost]) -> Iterator[None]:
        """Within the block, run a copy of this corosyncctl on these hosts, whose own is too old for an operation."""
        self._needing_copy = hosts
        try:
            yield
        finally:
            self._needing_copy = ()

    def ask(
        self,
        operation: Operation[Request, Reply],
        requests: Mapping[TargetHost, Request],
        done: Callable[[TargetHost, Reply | HostFailure], None] | None = None,
    ) -> dict[TargetHost, Reply | HostFailure]:
        """Run an operation on these hosts in parallel, and call ``done`` as each finishes."""
        replies: dict[TargetHost, Reply | HostFailure] = {}

        def finished(host: TargetHost, reply: Reply | HostFailure) -> None:
            replies[host] = reply
            if done:
                done(host, reply)

        commands = {}
        for host, program in self._programs(requests).items():
            if isinstance(program, HostFailure):
                finished(host, program)
            else:
                commands[host] = [*program, "agent", operation.name, *self._options]
        inputs = {
            host: json.dumps(encode(Envelope(PROTOCOL, self.lock.proof(host))) | encode(request)).encode()
            for host, request in requests.items()
        }
        self.ssh.run(commands, inputs, operation.seconds, lambda host, reply: finished(host, _parse(operation.reply, reply)))
        return {host: replies[host] for host in requests}

    def _programs(self, hosts: Collection[TargetHost]) -> Mapping[TargetHost, list[str] | HostFailure]:
        """Return the command that runs corosyncctl on each host."""
        installed = {host: [sys.executable, "-P", "-m", "corosyncctl"] if host.local else ["corosyncctl"] for host in hosts}
        copied = [host for host in hosts if self.uses_copy or host in self._needing_copy]
        lacking = [host for host in copied if host not in self._copies]
        deployed = portable.deploy(self.ssh, lacking) if lacking else {}
        self._copies |= {host: words for host, words in deployed.items() if not isinstance(words, HostFailure)}
        return {**installed, **{host: deployed.get(host) or self._copies[host] for host in copied}}

    def states(self, hosts: Iterable[TargetHost], *, workload: bool = False, **options: Any) -> dict[TargetHost, State | str]:
        """Return each host's state, or why it is not known. The options are those of ``Inspect``.

        Only the other hosts are asked for their ``workload``, which is slow to read and which the caller has for this one.
        """
        replies = self.ask(INSPECT, {host: Inspect(workload=workload and not host.local, **options) for host in hosts})
        return {host: reply.reason if isinstance(reply, HostFailure) else reply for host, reply in replies.items()}

    def states_from_own_copy(self, hosts: Collection[TargetHost]) -> dict[TargetHost, State]:
        """Return the states, with their dependents, of hosts whose corosyncctl is too old to report something. Raises Failed."""
        found = {}
        with self.own_copy_on(hosts):
            for host, state in self.states(hosts, compare=False, dependents=True).items() if hosts else ():
                if isinstance(state, str):
                    raise Failed(f"cannot look for Pacemaker's files on {host.name}: {state}")
                found[host] = state
        return found

    def local_state(self, *, details: bool = False) -> State:
        """Return this host's state, without comparing its file with its daemon. Raises Failed."""
        state = self.states([THIS_HOST], compare=False, details=details)[THIS_HOST]
        if isinstance(state, str):
            raise Failed(state)
        return state


def _parse(kind: type[Reply], reply: ssh.Reply) -> Reply | HostFailure:
    if reply.error:
        return HostFailure(reply.error.removeprefix("corosyncctl: "), reply.unreachable)
    try:
        return decode(kind, json.loads(reply.output))
    except Malformed as error:
        return HostFailure(printable(f"unexpected reply: {error}"))
    except (ValueError, RecursionError):
        return HostFailure(f"unexpected reply {printable(reply.output[-80:])!r}")
