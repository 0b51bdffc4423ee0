"""Removes a node from Pacemaker, which would otherwise wait to fence it at its next start, and block every resource."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from corosyncctl.agent.protocol import HostFailure
from corosyncctl.agent.session import ClusterSession
from corosyncctl.change.command import Halted
from corosyncctl.ssh import TargetHost
from corosyncctl.stack import operations
from corosyncctl.stack.cluster import QUICK, Cluster
from corosyncctl.tool import listed


class Removal:
    """The removal of one node from the Pacemaker cluster on the other hosts, if they have one. Each method raises Failed."""

    def __init__(self, session: ClusterSession, hosts: Collection[TargetHost], leaver: TargetHost) -> None:
        """Inspect Pacemaker on the ``hosts`` that stay."""
        self._leaver = leaver
        self._request = operations.Forget(leaver.id, leaver.name)
        self._cluster = None
        self._unedited: list[str] = []
        states = [session.states[host] for host in hosts]
        cibs = [state.cib for state in states if state.cib and state.cib.exists and not state.cib.is_blank]
        self._is_in_use = bool(cibs)
        if any(state.has_pacemaker for state in states) or any(cib.names_any([leaver.name]) for cib in cibs):
            session.agents.use_own_copy()
            self._cluster = Cluster(session, hosts)

    def finish(self) -> None:
        """Remove the node, which is no longer in the nodelist, and verify that on every host."""
        cluster = self._cluster
        if cluster is None:
            return
        if cluster.session.dry_run:
            print("The node would then be removed from Pacemaker.")
            return
        cluster.reinspect()
        if running := [host for host, stack in cluster.stacks.items() if stack.pacemaker]:
            self._remove_online(cluster, running)  # The stopped nodes adopt the newer CIB when they start.
        else:
            requests = dict.fromkeys(cluster.stacks, self._request)
            cluster.session.step("pacemaker", operations.FORGET, requests, lambda reply: reply.how)
            if self._is_in_use:
                self._unedited = [name for name in cluster.session.unaccounted() if name != self._leaver.name]

    def require_complete(self) -> None:
        """Raise Halted if ``finish`` has had to edit the CIB files, and has missed a node's. That one may be the latest."""
        if self._unedited:
            leaver, skipped = self._leaver.name, listed(self._unedited)
            raise Halted(
                f"the CIB on {skipped} was not edited, so Pacemaker could fence {leaver}. Before Pacemaker starts there, run "
                f"corosyncctl config sync, and then corosyncctl node remove {leaver} again"
            )

    def _remove_online(self, cluster: Cluster, running: Collection[TargetHost]) -> None:
        """Repeat the removal until no node knows the leaver twice in a row: a controller that still does writes it back."""
        clean_before = False

        def look(waiting: Collection[TargetHost]) -> Mapping[TargetHost, str]:
            nonlocal clean_before
            failures = cluster.refresh(running, QUICK)
            holders = [host for host in running if host in failures or self._is_known(cluster, host)]
            problem = "" if clean_before and not holders else f"Pacemaker still lists {self._leaver.name}; see crm_node --list"
            clean_before = not holders
            replies = cluster.session.ask(operations.FORGET, dict.fromkeys(holders, self._request))
            failures |= {host: reply.reason for host, reply in replies.items() if isinstance(reply, HostFailure)}
            return {host: failures.get(host, problem) for host in waiting}

        cluster.session.poll("pacemaker", running, f"no longer knows {self._leaver.name}", look)

    def _is_known(self, cluster: Cluster, host: TargetHost) -> bool:
        view = cluster.stacks[host].pacemaker
        return view is None or not view.nodes or view.cache_unknown or self._leaver.id in (*view.nodes, *view.remembered)
