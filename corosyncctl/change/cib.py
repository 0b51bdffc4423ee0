"""Keeps each CIB in its own cluster, when hosts join and leave. Later is too late: a boot starts Pacemaker without any check.

Another cluster's CIB can replace this cluster's resources. It also has the other cluster's nodes fenced, since they never appear.
A joining host's CIB is therefore set aside, and a removed host's is deleted, unless that is the cluster's only current copy.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from itertools import combinations
from typing import NamedTuple

from corosyncctl.change import operations
from corosyncctl.change.editor import editor
from corosyncctl.change.edits import NODES, TOTEM, name_of
from corosyncctl.change.protocol import Message
from corosyncctl.change.rollout import Rollout
from corosyncctl.change.state import State, known_hosts
from corosyncctl.host.stored_cib import StoredCib
from corosyncctl.ssh import TargetHost
from corosyncctl.tool import Failed, listed, printable

Cibs = Mapping[TargetHost, StoredCib]


class Destination(NamedTuple):
    """The cluster that some hosts join."""

    name: str
    nodes: Collection[str]
    """The names of all its nodes, including the joining ones."""
    cibs: Cibs
    """The CIBs of the nodes that it already has."""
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
    return [host for host, cib in cibs.items() if host not in fitting or not all(map(cib.is_related_to, in_use.values()))]


def foreign_to_existing(cibs: Cibs, cluster: Destination) -> list[TargetHost]:
    """Return the hosts whose CIB an existing cluster must not use: all, unless it may be the last copy of the cluster's own."""
    own = [cib for cib in cluster.cibs.values() if cib.has_resources or cib.may_be_named(cluster.name)]
    if cluster.has_unseen_node or any(cib.has_resources for cib in own):
        return list(cibs)

    def is_last_copy(cib: StoredCib) -> bool:
        is_better = not own or (cib.has_resources and cib.names_any([host.name for host in cluster.cibs]))
        return is_better and _may_belong_to(cib, cluster.name, cluster.nodes) and cib.names_only(cluster.nodes)

    return [host for host, cib in cibs.items() if not is_last_copy(cib)]


def set_aside_foreign(rollout: Rollout, hosts: Collection[TargetHost], *, is_new: bool = False) -> None:
    """Set aside the CIBs that these hosts must not bring into the cluster. Call it between ``validate`` and ``apply``.

    ``is_new`` says that the command sets the cluster up. Raises Failed.
    """
    file = editor(*next(iter(next(iter(rollout.files.values())).items())))
    name, nodes = file.get(TOTEM, "cluster_name") or "", [name_of(node) for node in file.sections(NODES)]
    cibs = _read(rollout, {host: rollout.states[host] for host in hosts})
    cibs = {host: cib for host, cib in cibs.items() if not _is_at_home(rollout, host, cib, name, nodes)}
    if not cibs:
        return
    members = {host: state for host, state in rollout.states.items() if host not in cibs and host not in rollout.joiners}
    cluster = Destination(name, nodes, _read(rollout, members), bool(rollout.unaccounted))
    is_new = is_new and not any(members[host].snapshot for host in cluster.cibs)
    foreign = sorted((foreign_to_new if is_new else foreign_to_existing)(cibs, cluster))
    if running := [host.name for host in foreign if _runs_pacemaker(rollout.states[host])]:
        raise Failed(f"Pacemaker is running on {listed(running)} for another cluster; stop it first: systemctl stop pacemaker")
    if foreign and rollout.dry_run:
        print(printable(f"The former Pacemaker configuration of {listed(host.name for host in foreign)} would be set aside."))
    elif foreign:
        rollout.begun = True
        with rollout.agents.own_copy_on(_outdated(rollout.states)):
            rollout.step("cib", operations.SET_CIB_ASIDE, dict.fromkeys(foreign, Message()), lambda reply: reply.how)


def _is_at_home(rollout: Rollout, host: TargetHost, cib: StoredCib, cluster: str, nodes: Collection[str]) -> bool:
    """Return whether a host is a node of the cluster already, and has used this CIB there. It may still list a former node."""
    own = rollout.states[host]
    members = [state for each, state in rollout.states.items() if each not in rollout.joiners]
    has_damaged_file = bool(own.files) and not known_hosts(own)
    if host in rollout.joiners and not (has_damaged_file and members):
        return False
    if own.snapshot and _runs_pacemaker(own):
        return True
    is_listed = all(host.name in (each.name for each in known_hosts(state)) for state in members)
    return is_listed and _may_belong_to(cib, cluster, nodes) and cib.names_any([name for name in nodes if name != host.name])


def _may_belong_to(cib: StoredCib, cluster: str, nodes: Collection[str]) -> bool:
    return cib.is_related_to(StoredCib(cluster=cluster, nodes=[name.lower() for name in nodes]))


def _runs_pacemaker(state: State) -> bool:
    return state.dependents is not None and state.dependents.runs_pacemaker


class LeaversCib:
    """The CIB of a node that is being removed. Each method raises Failed."""

    def __init__(self, rollout: Rollout, hosts: Collection[TargetHost]) -> None:
        """Look at the leaving node, if it was reached, and at the ``hosts`` that stay."""
        self._rollout = rollout
        self._cibs = _read(rollout, rollout.leaver_states)
        states = {host: rollout.states[host] for host in hosts}
        is_used = rollout.leaver_states and (self._cibs or any(state.has_pacemaker for state in states.values()))
        self._copies = list(_read(rollout, states).values()) if is_used else []

    def announce(self) -> None:
        """Say what ``delete`` would do, for a dry run."""
        for host, cib in self._cibs.items():
            if any(map(cib.is_superseded_by, self._copies)):
                print(printable(f"The Pacemaker configuration of {host.name} would be deleted."))
            else:
                print(printable(f"{host.name} would keep its Pacemaker configuration: no remaining node has that version."))

    def delete(self) -> None:
        """Have the stopped node delete its CIB, which it does only if another node has a copy that is as recent."""
        rollout = self._rollout
        if self._cibs or self._copies:
            requests = dict.fromkeys(rollout.leaver_states, operations.DeleteCib(self._copies))
            with rollout.agents.own_copy_on(_outdated(rollout.leaver_states)):
                rollout.step("cib", operations.DELETE_CIB, requests, lambda reply: reply.how)


def _outdated(states: Mapping[TargetHost, State]) -> list[TargetHost]:
    """Return the hosts whose corosyncctl is too old to deal with a CIB."""
    return [host for host, state in states.items() if state.cib is None]


def _read(rollout: Rollout, states: Mapping[TargetHost, State]) -> dict[TargetHost, StoredCib]:
    """Return the CIBs of those hosts that have one."""
    cibs = {host: state.cib for host, state in states.items()}
    if outdated := _outdated(states):
        with rollout.agents.own_copy_on(outdated):
            for host, state in rollout.agents.states(outdated, compare=False, dependents=True).items():
                if isinstance(state, str):
                    raise Failed(f"cannot look for a Pacemaker configuration on {host.name}: {state}")
                cibs[host] = state.cib
    return {host: cib for host, cib in cibs.items() if cib and cib.exists}
