"""The steps that manage corosync-qdevice on the nodes.

corosync-qdevice reads its settings, except the heuristics, only at startup, and qnetd rejects a node whose algorithm differs from
the others'. A device that votes while the nodes disagree on its votes could also make two partitions quorate. To change its
settings, a command therefore stops it on all nodes, reloads the configuration, and starts it again.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from dataclasses import replace
from typing import Final

from corosyncctl.agent.protocol import Message
from corosyncctl.agent.session import ClusterSession
from corosyncctl.agent.state import State, with_old_agent
from corosyncctl.change import rollout
from corosyncctl.change.plan import ChangePlan, edited, file_of, plan_edit
from corosyncctl.config_files.editor import Editor
from corosyncctl.config_files.edits import DEVICE, NET, NODES, TOTEM
from corosyncctl.config_files.file_keys import keys_of
from corosyncctl.device import heuristic, operations, settings
from corosyncctl.device.drawbacks import drawback
from corosyncctl.device.server import Server
from corosyncctl.ssh import TargetHost
from corosyncctl.tool import Failed, counted, listed, printable

_PREFIX: Final = "quorum.device."


class Clients:
    """The corosync-qdevice services on the nodes, which are clients of one qnetd server. Each method raises Failed."""

    def __init__(self, session: ClusterSession, address: str, port: int) -> None:
        """Bind the clients to a ``session`` on which ``begin`` has been called."""
        self.address = address
        self.port = port
        self.cluster = session.local.file().get(TOTEM, "cluster_name") or ""
        self.reports: dict[TargetHost, operations.Client] = {}
        self._session = session

    @classmethod
    def configured(cls, session: ClusterSession) -> Clients | None:
        """Return the clients of the server in this node's file, if it has one."""
        file = session.local.file()
        address = file.get(NET, "host")
        return cls(session, address, settings.port_of(file)) if address and file.get(DEVICE, "model") == "net" else None

    def inspect(self, hosts: Iterable[TargetHost]) -> None:
        """Record the state of corosync-qdevice on these hosts, and verify that it is installed."""
        requests = dict.fromkeys(hosts, operations.Endpoint(self.address, self.port))
        self.reports |= self._session.step(
            "qdevice", operations.INSPECT, requests, lambda report: "running" if report.running else "not running"
        )
        for host in requests:
            if missing := self.reports[host].missing:
                raise Failed(f"{host.name} lacks {listed(missing)}; install the package corosync-qdevice there")

    def require_name(self) -> None:
        """Verify that the daemons use the file's cluster name.

        qnetd rejects a client whose certificate is for a different name.
        """
        if stale := [host.name for host, state in self._session.states.items() if "totem.cluster_name" in state.needs_restart]:
            raise Failed(
                f"the new totem.cluster_name is not yet in force on {listed(stale)}, and the quorum device knows the cluster by "
                "its name; run corosyncctl config sync and restart --all"
            )

    def require_port(self, hosts: Iterable[TargetHost], *, listening: bool = True) -> None:
        """Verify that these inspected hosts can reach the server's port.

        If ``listening`` is false, a refused connection is accepted as proof.
        """
        for host in hosts:
            report = self.reports[host]
            if report.unreachable_because and (listening or not report.refused):
                raise Failed(
                    f"{host.name} cannot reach {self.address} on TCP port {self.port}: {report.unreachable_because}; "
                    "check the address, the firewalls, and that corosync-qnetd is running"
                )

    def _reach_server(self, hosts: Iterable[TargetHost]) -> bool:
        return not any(self.reports[host].unreachable_because for host in hosts)

    def choose_heuristic(self, hosts: Collection[TargetHost], algorithm: str) -> str:
        """Try the heuristic on these inspected hosts, and return the address that it is to ping.

        The result is empty if the device is to go without it. If a node is the reason, that is printed.
        """
        file = self._session.local.file()
        if not heuristic.suits(file, algorithm):
            return ""
        present = heuristic.address_in(file)
        address, obstacle = self._probe(hosts)
        rerun = f"run corosyncctl device add {self.address}"
        if not self._may_change_heuristic(hosts):
            if not present:
                print(printable(f"To add the ping heuristic, {rerun} when both nodes are members."))
            elif obstacle:
                print(printable(f"Warning: the ping heuristic fails ({obstacle}). When both nodes are members, {rerun}"))
            return present
        if obstacle:
            print(printable(f"The quorum device goes without the ping heuristic ({obstacle})."))
            print(printable(f"In a tie, it may vote for a node with a bad network. To add the heuristic later, {rerun}"))
        return address

    def _probe(self, hosts: Collection[TargetHost]) -> tuple[str, str]:
        """Return either the address with which the heuristic passes on all of these hosts, or why there is none."""
        requests = dict.fromkeys(hosts, operations.Endpoint(self.address, self.port, probe=True))
        reports = self._session.step(
            "ping",
            operations.INSPECT,
            requests,
            lambda report: "passes the heuristic" if report.probed_address else "does not pass",
        )
        for host in hosts:
            if not reports[host].probed_address:
                return "", f"{host.name}: {reports[host].probe_obstacle}"
        first, *others = sorted({report.probed_address for report in reports.values()})
        return ("", f"the nodes reach {self.address} at {listed([first, *others])}") if others else (first, "")

    def _may_change_heuristic(self, hosts: Collection[TargetHost]) -> bool:
        """Return whether both nodes take part, and no running corosync-qdevice would be left with an outdated result.

        A reload does not run the heuristic. A node that returns with a better result would take the vote from the survivor.
        """
        session = self._session
        if len(hosts) < len(session.local.file().sections(NODES)):
            return False
        is_whole = all(host in session.views and not session.views[host].missing for host in hosts)
        return is_whole or not any(self.reports[host].running for host in hosts)

    def holders(self, authority: str | None = None) -> list[TargetHost]:
        """Return the hosts that have a valid certificate for the cluster, issued by ``authority`` if that is given."""
        certified = {host: report for host, report in self.reports.items() if report.subject and report.subject == self.cluster}
        return [host for host, report in certified.items() if authority in (None, report.authority)]

    def must_restart(self, plan: ChangePlan, authority: str | None = None) -> bool:
        """Return whether corosync-qdevice must be stopped to apply the planned files or a certificate from ``authority``."""
        for host, files in plan.files.items():
            state, report = self._session.states[host], self.reports[host]
            planned = {key: value.python() for key, value in keys_of(files).items() if key.startswith(_PREFIX)}
            in_force = {key: value for key, value in (state.voting or {}).items() if key.startswith(_PREFIX)}
            if state.snapshot and _essential(planned) != _essential(in_force):
                return True
            if report.running and report.algorithm != settings.algorithm_of(file_of(files)):
                return True
            if report.running and authority is not None and host not in self.holders(authority):
                return True
        return False

    def certify(self, hosts: Collection[TargetHost], authority: str, server: Server | None = None) -> None:
        """Install the cluster's certificate on these hosts.

        If no host has a certificate from ``authority``, ``server`` issues one.
        """
        holders = self.holders(authority)
        if not (lacking := [host for host in hosts if host not in holders]):
            return
        step = self._session.step
        if holders:
            credentials = step("certify", operations.EXPORT, {holders[0]: Message()}, "exported the certificate")[holders[0]]
        else:
            assert server is not None
            first = lacking.pop(0)
            new_key = operations.NewKey(authority, self.cluster)
            request = step("certify", operations.REQUEST, {first: new_key}, "generated a key")[first]
            signed = operations.Signed(server.sign(request.request))
            credentials = step("certify", operations.ACCEPT, {first: signed}, "has the certificate")[first]
        step("certify", operations.IMPORT, dict.fromkeys(lacking, credentials), "has the certificate")

    def start(self, hosts: Collection[TargetHost], outdated: Collection[str] = ()) -> None:
        """Enable corosync-qdevice, start it where the daemon runs, and wait for its vote there.

        ``outdated`` names nodes that may be connected to the server with another nodelist.
        """
        session = self._session
        running = [host for host in hosts if host in session.views]
        requests = {host: operations.Enable(host in running) for host in hosts}
        with session.agents.own_copy_on(with_old_agent(session.states)):
            session.step("start", operations.START, requests, "corosync-qdevice")
        if not self._reach_server(hosts):
            print(printable(f"Warning: the quorum device {self.address} is unreachable, so its vote was not verified."))
            return
        if outdated and settings.algorithm_of(session.local.file()) == "ffsplit":
            print(printable(f"Warning: the quorum device does not vote while {listed(outdated)} runs with the old nodelist."))
            return
        # Wait only on the quorate nodes, because the server votes for a single partition.
        quorate = [host for host in running if session.views[host].quorate]
        silent = "the quorum device does not vote; see journalctl -u corosync-qdevice there"
        session.wait("vote", quorate, "has the quorum device's vote", lambda state: "" if _has_vote(state) else silent)

    def admit(self, hosts: Collection[TargetHost], joiner: TargetHost) -> None:
        """Verify, before anything changes, that a new node can use the device."""
        self.require_name()
        self.inspect([*hosts, joiner])
        if self._reach_server(hosts):
            self.require_port([joiner])

    def follow(self, hosts: Collection[TargetHost], algorithm: str | None, earlier: rollout.Validated) -> rollout.Validated:
        """Adapt the device to a changed nodelist: give a new node the certificate, and add or remove the heuristic.

        ``earlier`` is the change of the nodelist, which has no files if an earlier run made it. Return the command's last
        change. The algorithm stays, unless another one is given and changing it is safe.
        """
        session, plan = self._session, earlier.plan
        count = len((plan.first_file if plan.files else session.local.file()).sections(NODES))
        current = settings.algorithm_of(session.local.file())
        wanted = algorithm or current
        outdated = session.unaccounted(plan.leaver)
        is_complete = not outdated and len(hosts) >= count
        if session.dry_run:
            if wanted != current and is_complete:
                print(f"The quorum device would then change from {current} to {wanted}, for {counted(count, 'node')}.")
                retuned = {host: edited(files, lambda file: settings.retune(file, wanted)) for host, files in plan.files.items()}
                plan = replace(plan, files=retuned)
            self.mention_drawback(wanted, count)
            return earlier._replace(plan=plan)
        session.inspect(hosts)
        self.inspect(hosts)
        if holders := self.holders():  # If no node has a certificate, the cluster does not use certificates.
            self.certify(hosts, self.reports[holders[0]].authority)
        change, obstacle = self._retune(hosts, wanted, earlier) if is_complete else (earlier, "some nodes are left out")
        file = session.local.file()
        if obstacle and wanted != current:
            print(printable(f"The quorum device keeps {current}, since {obstacle}."))
            print(printable(f"To change it later, run corosyncctl device add {self.address} --algorithm {wanted}"))
        elif obstacle and (heuristic.suits(file, current) or heuristic.address_in(file)):
            print(printable(f"The ping heuristic was not adapted to the new nodelist, since {obstacle}."))
            print(printable(f"To do that later, run corosyncctl device add {self.address}"))
        self.start(hosts, outdated)
        self.mention_drawback(current if obstacle else wanted, count)
        if count == 1 and current == "ffsplit":
            print("The only node now needs the quorum device's vote, until another node is added.")
        return change

    def mention_drawback(self, algorithm: str, nodes: int) -> None:
        """Print what speaks against the device in a cluster of this size, if anything."""
        if found := drawback(algorithm, nodes, self.address):
            print(f"{'Warning' if found.is_unsafe else 'Note'}: {found.problem}.")
            print(printable(found.remedy))

    def _retune(self, hosts: Collection[TargetHost], algorithm: str, earlier: rollout.Validated) -> tuple[rollout.Validated, str]:
        """Change the algorithm and its heuristic. Return the last change, and the reason if this one is not safe now."""
        session = self._session
        if not self._reach_server(hosts):
            return earlier, "its server is unreachable"
        address = self.choose_heuristic(hosts, algorithm)

        def retune(file: Editor) -> None:
            settings.retune(file, algorithm)
            heuristic.put(file, address)

        plan = replace(plan_edit(session, hosts, retune), two_node=earlier.plan.two_node, backup=False)
        restart = self.must_restart(plan)
        if not restart and all(plan.files[host] == session.states[host].files for host in hosts):
            return earlier, ""
        if obstacles := rollout.judge(session, plan, device_stopped=restart).obstacles:
            return earlier, obstacles[0].text
        change = rollout.validate(session, plan, device_stopped=restart)
        if restart:
            stop(session, hosts)
        rollout.apply(session, change)
        return change, ""


def stop(session: ClusterSession, hosts: Collection[TargetHost], *, forget: bool = False) -> None:
    """Stop and disable corosync-qdevice, and wait until its vote is gone. ``forget`` also deletes the certificate."""
    result = "corosync-qdevice, and deleted its certificate" if forget else "corosync-qdevice"
    with session.agents.own_copy_on(with_old_agent(session.states)):
        session.step("stop", operations.STOP, dict.fromkeys(hosts, operations.Disable(forget)), result)
    voters = [host for host in hosts if host in session.views and _has_vote(session.states[host])]
    session.wait("stop", voters, "no longer has the device's vote", lambda state: _has_vote(state) and "the device still votes")


def _has_vote(state: State) -> bool:
    return bool(state.snapshot and state.snapshot.votes and state.snapshot.votes.device_votes)


def _essential(values: Mapping[str, object]) -> dict[str, str]:
    """Return the device settings that these commands can change."""
    names = ("model", "votes", "net.host", "net.port", "net.tls", "net.algorithm")
    return {name: str(values[_PREFIX + name]) for name in names if _PREFIX + name in values}
