"""``corosyncctl node set``: change a node's addresses, and keep its id, its votes and its attributes in Pacemaker.

A running daemon refuses a new address for a node that it knows. So the node is stopped, the others drop its entry, and then
they get it back with the new address. The expected votes stay the same throughout, and Pacemaker's configuration is not touched.
"""

from __future__ import annotations

import argparse
from collections.abc import Mapping
from dataclasses import replace

from corosyncctl.agent import operations
from corosyncctl.agent.session import ClusterSession
from corosyncctl.agent.state import known_hosts
from corosyncctl.change import review, rollout
from corosyncctl.change.command import cluster_session, conclude
from corosyncctl.change.plan import ChangePlan, plan_edit
from corosyncctl.change.refusals import refuse_loopback
from corosyncctl.commands import new_cluster
from corosyncctl.commands.new_cluster import NewNode
from corosyncctl.config_files.editor import Editor
from corosyncctl.config_files.edits import DEVICE, NODES, QUORUM, addresses_of, is_on, name_of, node_votes, version_of
from corosyncctl.config_files.file_keys import all_keys_of
from corosyncctl.device.settings import votes_of
from corosyncctl.guard.steps import How, Reconfigure
from corosyncctl.ssh import TargetHost
from corosyncctl.stack import checks, cycle, preconditions
from corosyncctl.stack.cluster import Cluster
from corosyncctl.tool import Failed, counted, listed

_PURPOSE = "node set"


def readdress(options: argparse.Namespace) -> int:
    """Give a node new addresses, which its host must already have. Raises Failed."""
    new: NewNode = options.node
    with cluster_session(options) as session:
        if fault := new_cluster.fault_of([new], new_cluster.DEFAULT_NAME):
            raise Failed(fault)
        session.agents.use_own_copy()
        hosts, node = _begin(session, new)
        own = session.states[node].file()
        entry = _entry(own, new)
        plan = plan_edit(session, hosts, lambda file: _enter(file, entry, own))
        final = plan.files
        cluster = Cluster(session, hosts)
        preconditions.require_accounted(cluster.stacks)
        preconditions.require_finished(cluster.stacks, but=[node])
        requests = {host: operations.Check(final[host], host.id, False, for_start=True) for host in hosts}
        refuse_loopback(session.step("validate", operations.CHECK, requests, "valid"))
        is_in_force = all(final[host] == session.states[host].files and not session.states[host].pending for host in hosts)
        restart = bool(cluster.stacks[node].unfinished) or (node in cluster.running and not is_in_force)
        if restart:
            preconditions.require_control(cluster.stacks, [node])
            preconditions.require_resources(cluster.stacks, options.allow_outage)
            cluster.require([checks.stop_of(cluster, [node], How.RESTART)])
        # The reloads also apply any pending edits, so judge those before the node is down.
        cluster.require([Reconfigure({host.id: all_keys_of(files) for host, files in final.items()})])
        if options.dry_run:
            review.show_diffs(session.states, final)
            status = conclude(options, session, "")
            review.show_end_state(session.states, final)
            return status
        change = None
        with cluster.shown_on_failure():
            if not is_in_force:
                if restart:
                    cycle.take_down(cluster, node, _PURPOSE)
                change = _replace_entry(session, node, plan)
            if restart:
                cluster.reinspect()
                cycle.require_startable(cluster, [node])
                cycle.bring_up(cluster, [node])
                checks.verify_resources(cluster)
                cycle.store(cluster, {node: None})
        if change:
            rollout.summarize(session, change)
    state = "" if node in cluster.running else f" It is stopped; to start it, run corosyncctl start {new.name}."
    return conclude(options, session, f"{new.name} has the address {listed(new.addresses, 8)}.{state}")


def _begin(session: ClusterSession, new: NewNode) -> tuple[list[TargetHost], TargetHost]:
    """Lock and inspect all hosts, and return them and the node. After an interruption, only this node's backup may list it."""
    local = session.agents.local_state(details=True)
    candidates = (host for state in (local, replace(local, files=local.previous_files)) for host in known_hosts(state))
    node = next((host for host in candidates if host.name == new.name), None)
    if node is None:
        names = [host.name for host in local.hosts()]
        raise Failed(f"unknown node {new.name}; the nodes are {listed(names, len(names))}")
    if node.local:
        return session.begin(), node
    node = node._replace(address=new.addresses[0])
    hosts = session.begin(joiner=node)
    session.inspect([node])
    state = session.states[node]
    if state.node not in (None, node.id) or not state.files or _index(state.file(), node.name) is None:
        raise Failed(f"the host that ssh reaches as {new.name} is not configured as that node; see corosyncctl node add")
    return [*hosts, node], node


def _entry(own: Editor, new: NewNode) -> dict[str, str]:
    """Return the node's entry in its own file, with the new addresses."""
    entry = next(node for node in own.sections(NODES) if name_of(node) == new.name)
    if "name" not in entry:
        raise Failed(f"{new.name} has no name, so Pacemaker knows it by its address; give every node a name first")
    links = list(addresses_of(entry))
    if len(new.addresses) != len(links):
        raise Failed(f"the cluster has {counted(len(links), 'link')}; give {new.name} one address on each, separated by commas")
    return entry | {f"ring{link}_addr": address for link, address in zip(links, new.addresses, strict=True)}


def _index(file: Editor, name: str) -> int | None:
    return next((index for index, node in enumerate(file.sections(NODES)) if name_of(node) == name), None)


def _enter(file: Editor, entry: Mapping[str, str], own: Editor) -> None:
    """Set the node's addresses. If an interrupted run has dropped the entry, restore it from the node's ``own`` file."""
    index = _index(file, entry["name"])
    if index is None:
        file.append(NODES, entry)
        for section, key in ((QUORUM, "expected_votes"), (DEVICE, "votes")):
            file.put(section, key, own.get(section, key))
    else:
        for link, address in addresses_of(entry).items():
            file.set(NODES, index, f"ring{link}_addr", address)


def _drop(file: Editor, name: str) -> None:
    """Remove the node's entry, and write down the votes that were derived from the nodelist."""
    index = _index(file, name)
    if index is None:
        return
    if file.get(QUORUM, "provider") is not None:
        if votes := votes_of(file):
            file.put(DEVICE, "votes", str(votes))
        if not is_on(file, "expected_votes"):
            file.put(QUORUM, "expected_votes", str(sum(node_votes(file)) + votes))
    file.remove(NODES, index)


def _replace_entry(session: ClusterSession, node: TargetHost, final: ChangePlan) -> rollout.Validated:
    """Make the running nodes forget the stopped node, and then install the final files. Return that last change."""
    session.inspect(final.files)
    if any(view.find(str(node.id)) for view in session.views.values()):
        others = [host for host in final.files if host != node]
        without_node = plan_edit(session, others, lambda file: _drop(file, node.name)).with_files(node, final.files[node])
        rollout.apply(session, rollout.validate(session, replace(without_node, edited=final.edited)))
        session.inspect(final.files)
        final = replace(final, backup=False)
    newest = max(version_of(*file) for state in session.states.values() for file in state.files.items())
    change = rollout.validate(session, final.with_version(newest + 1) if newest else final)
    rollout.apply(session, change)
    return change
