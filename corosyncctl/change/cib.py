"""Keeps each CIB in its own cluster, when hosts join and leave. Later is too late: a boot starts Pacemaker without any check.

Another cluster's CIB can replace this cluster's resources. It also has the other cluster's nodes fenced, since they never appear.
A joining host's CIB is therefore set aside, and a removed host's is deleted, unless that is the cluster's only current copy.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from itertools import combinations, permutations
from typing import NamedTuple

from corosyncctl.agent import operations
from corosyncctl.agent.protocol import Message
from corosyncctl.agent.session import ClusterSession, Leaver
from corosyncctl.agent.state import State, known_hosts
from corosyncctl.change import pacemaker_files
from corosyncctl.change.plan import ChangePlan
from corosyncctl.config_files.edits import NODES, name_of
from corosyncctl.pacemaker.stored_cib import FILE, StoredCib
from corosyncctl.ssh import TargetHost
from corosyncctl.tool import Failed, listed, printable

Cibs = Mapping[TargetHost, StoredCib]


class Destination(NamedTuple):
    """The cluster that some hosts join."""

    nodes: Collection[str]
    """The names of all its nodes, including the joining ones."""
    cibs: Cibs
    """The CIBs of the nodes that it already has."""
    returning: Collection[TargetHost] = ()
    """The joining hosts that its files already list."""
    has_unseen_node: bool = False


def foreign_to_new(cibs: Cibs, cluster: Destination) -> list[TargetHost]:
    """Return the hosts whose CIB a cluster that is being set up must not use. Raises Failed if it would have to choose.

    A cluster that is set up again on its own hosts keeps its CIB, even under another name.
    """
    fitting = {host: cib for host, cib in cibs.items() if cib.names_only(cluster.nodes)}
    in_use = {host: cib for host, cib in cluster.cibs.items() if cib.has_resources}
    if not in_use:
        in_use = {host: cib for host, cib in fitting.items() if cib.has_resources}
        for one, other in combinations(sorted(in_use), 2):
            if not in_use[one].is_related_to(in_use[other]):
                raise Failed(
                    f"{one.name} and {other.name} have the Pacemaker resources of different clusters, and only one would "
                    "survive. Set up the hosts of the one to keep, and add the others with corosyncctl node add"
                )

    def conflicts(host: TargetHost) -> bool:
        return any(other != host and not cibs[host].is_related_to(cib) for other, cib in in_use.items())

    return [host for host in cibs if host not in fitting or conflicts(host)]


def foreign_to_existing(cibs: Cibs, cluster: Destination) -> list[TargetHost]:
    """Return the hosts whose CIB an existing cluster must not use: all, unless it may be the last copy of the cluster's own."""
    own = [cib for cib in cluster.cibs.values() if not cib.is_blank]
    if cluster.has_unseen_node or any(cib.has_resources for cib in own):
        return list(cibs)

    def is_last_copy(host: TargetHost, cib: StoredCib) -> bool:
        names_peer = cib.names_any([name for name in cluster.nodes if name != host.name])
        is_better = (cib.has_resources and names_peer) if own else (names_peer or host in cluster.returning)
        return is_better and _may_have_run_on(host, cib) and cib.names_only(cluster.nodes)

    return [host for host, cib in cibs.items() if not is_last_copy(host, cib)]


def admit(session: ClusterSession, plan: ChangePlan, hosts: Collection[TargetHost], *, is_new: bool = False) -> None:
    """Set aside the CIBs that these hosts must not bring along, and give Pacemaker's key to those that need it.

    Call it with the validated plan, before that is applied. ``is_new`` says that the command sets the cluster up. Raises Failed.
    """
    cibs = _read({host: session.states[host] for host in hosts})
    foreign = _set_aside_foreign(session, plan, cibs, is_new)
    established = [host for host, cib in cibs.items() if cib.has_resources and host not in foreign]
    stopped = [host for host in hosts if session.states[host].snapshot is None]  # The others have joined already.
    pacemaker_files.provide_key(session, stopped, established)


def _set_aside_foreign(session: ClusterSession, plan: ChangePlan, stored: Cibs, is_new: bool) -> list[TargetHost]:
    nodes = [name_of(node) for node in plan.first_file.sections(NODES)]
    cibs = {host: cib for host, cib in stored.items() if not _is_at_home(session, plan, host, cib, nodes)}
    if not cibs:
        return []
    members = {host: state for host, state in session.states.items() if host not in cibs and host not in plan.joiners}
    returning = [host for host in cibs if _is_listed(session, plan, host)]
    cluster = Destination(nodes, _read(members), returning, bool(session.unaccounted()))
    if is_new and not any(members[host].snapshot for host in cluster.cibs):
        foreign = sorted(foreign_to_new(cibs, cluster))
        _refuse_to_drop_resources({**cluster.cibs, **cibs}, foreign, session.states, nodes)
    else:
        foreign = sorted(foreign_to_existing(cibs, cluster))
        if not any(map(_runs_pacemaker, members.values())):
            _refuse_to_drop_latest({host: cibs[host] for host in foreign if host in returning}, cluster)
    if running := [host.name for host in foreign if _runs_pacemaker(session.states[host])]:
        raise Failed(f"Pacemaker is running on {listed(running)} for another cluster; stop it first: systemctl stop pacemaker")
    if foreign and session.dry_run:
        print(printable(f"The former Pacemaker configuration of {listed(host.name for host in foreign)} would be set aside."))
    elif foreign:
        session.step("cib", operations.SET_CIB_ASIDE, dict.fromkeys(foreign, Message()), lambda reply: reply.how)
    return foreign


def _refuse_to_drop_resources(
    cibs: Cibs, foreign: Collection[TargetHost], states: Mapping[TargetHost, State], nodes: Collection[str]
) -> None:
    """Raise Failed if the hosts come from one cluster, and none would keep the latest version of its resources.

    Two related CIBs show that they do. If only one host has resources, as after the loss of its only peer, its nodelist does.
    """
    in_use = {host: cib for host, cib in sorted(cibs.items()) if cib.has_resources}
    kept = [cib for host, cib in in_use.items() if host not in foreign]
    attested = {one for one, other in permutations(in_use, 2) if in_use[one].is_related_to(in_use[other])}
    for host, cib in in_use.items():
        if host in foreign and not any(map(cib.is_superseded_by, kept)):
            former_nodes = [] if states[host].has_only_example else [node.name for node in known_hosts(states[host])]
            if host in attested or (len(in_use) == 1 and cib.names_any(former_nodes)):
                raise Failed(dropped_resources(host.name, cib, nodes))


def dropped_resources(host: str, cib: StoredCib, nodes: Collection[str]) -> str:
    """Return why a host's CIB cannot be used with this new nodelist, and what to do."""
    absent = [name for name in cib.nodes if name not in map(str.lower, nodes)]
    owner = f"a cluster with {listed(absent)}" if absent else "another cluster"
    return (
        f"{host} has the Pacemaker resources of {owner}, and the new nodelist would lose them. To keep them, change the nodes "
        f"with corosyncctl node remove and node add. To start without them, first empty {FILE.parent} on each host"
    )


def _refuse_to_drop_latest(cibs: Cibs, cluster: Destination) -> None:
    """Raise Failed if a returning host may have run Pacemaker last. One from a cluster with the same nodes looks the same."""
    copies = [cib for cib in cluster.cibs.values() if cib.has_resources]
    for host, cib in cibs.items():
        is_own = cib.has_resources and cib.names_only(cluster.nodes) and any(map(cib.is_related_to, copies))
        if is_own and not any(map(cib.is_superseded_by, copies)):
            raise Failed(
                f"{host.name} has a later Pacemaker configuration than the other nodes. If that is this cluster's, first copy "
                f"this node's Corosync configuration there; otherwise empty {FILE.parent} there"
            )


def _is_at_home(session: ClusterSession, plan: ChangePlan, host: TargetHost, cib: StoredCib, nodes: Collection[str]) -> bool:
    """Return whether a host is a node of the cluster already, and has used this CIB there. It may still list a former node."""
    own = session.states[host]
    has_damaged_file = bool(own.files) and not known_hosts(own)
    if host in plan.joiners and not (has_damaged_file and session.states.keys() - plan.joiners):
        return False
    if own.snapshot and _runs_pacemaker(own):
        return True
    names_peer = cib.names_any([name for name in nodes if name != host.name])
    return _is_listed(session, plan, host) and names_peer and _may_have_run_on(host, cib)


def _may_have_run_on(host: TargetHost, cib: StoredCib) -> bool:
    """Return whether the host can have used this CIB under its present name. In Debian's example, every host is node1."""
    return not cib.nodes or cib.names_any([host.name])


def _is_listed(session: ClusterSession, plan: ChangePlan, host: TargetHost) -> bool:
    """Return whether every node that the cluster already has lists this host."""
    members = (state for member, state in session.states.items() if member not in plan.joiners)
    return all(host.name in (node.name for node in known_hosts(state)) for state in members)


def _runs_pacemaker(state: State) -> bool:
    return state.dependents is not None and state.dependents.runs_pacemaker


class LeaversCib:
    """The CIB of a node that is being removed. Each method raises Failed."""

    def __init__(self, session: ClusterSession, leaver: Leaver, hosts: Collection[TargetHost]) -> None:
        """Look at the leaving node, if it was reached, and at the ``hosts`` that stay."""
        self._session = session
        self._leaver = leaver
        self._cibs = _read(leaver.states)
        states = {host: session.states[host] for host in hosts}
        is_used = leaver.state and (self._cibs or any(state.has_pacemaker for state in states.values()))
        self._copies = list(_read(states).values()) if is_used else []

    def announce(self) -> None:
        """Say what ``delete`` would do, for a dry run."""
        for host, cib in self._cibs.items():
            if any(map(cib.is_superseded_by, self._copies)):
                print(printable(f"The Pacemaker configuration of {host.name} would be deleted."))
            else:
                print(printable(f"{host.name} would keep its Pacemaker configuration: no remaining node has that version."))

    def delete(self) -> None:
        """Have the stopped node delete its CIB, which it does only if another node has a copy that is as recent."""
        if self._cibs or self._copies:
            requests = dict.fromkeys(self._leaver.states, operations.DeleteCib(self._copies))
            self._session.step("cib", operations.DELETE_CIB, requests, lambda reply: reply.how)


def _read(states: Mapping[TargetHost, State]) -> dict[TargetHost, StoredCib]:
    """Return the CIBs of those hosts that have one."""
    return {host: state.cib for host, state in states.items() if state.cib and state.cib.exists}
