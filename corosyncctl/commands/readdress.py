"""``corosyncctl node set``: change a node's addresses, and keep its id, its votes and its attributes in Pacemaker.

A running daemon refuses a new address for a node that it knows. So the node is stopped, the others drop its entry, and then
they get it back with the new address. The expected votes stay the same throughout, and Pacemaker's configuration is not touched.
"""

from __future__ import annotations

import argparse
from collections.abc import Mapping
from dataclasses import replace

from corosyncctl.agent import operations
from corosyncctl.agent.state import known_hosts
from corosyncctl.change import review
from corosyncctl.change.command import conclude, rolling_out
from corosyncctl.change.refusals import refuse_loopback
from corosyncctl.change.rollout import Rollout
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
    with rolling_out(options) as rollout:
        if fault := new_cluster.fault_of([new], new_cluster.DEFAULT_NAME):
            raise Failed(fault)
        rollout.agents.use_own_copy()
        hosts, node = _begin(rollout, new)
        own = rollout.states[node].file()
        entry = _entry(own, new)
        rollout.edit(hosts, lambda file: _enter(file, entry, own))
        final = {host: dict(files) for host, files in rollout.files.items()}
        cluster = Cluster(rollout, hosts)
        preconditions.require_accounted(cluster.stacks)
        preconditions.require_finished(cluster.stacks, but=[node])
        requests = {host: operations.Check(final[host], host.id, False, for_start=True) for host in hosts}
        refuse_loopback(rollout.step("validate", operations.CHECK, requests, "valid"))
        is_in_force = all(final[host] == rollout.states[host].files and not rollout.states[host].pending for host in hosts)
        restart = bool(cluster.stacks[node].unfinished) or (node in cluster.running and not is_in_force)
        if restart:
            preconditions.require_control(cluster.stacks, [node])
            preconditions.require_resources(cluster.stacks, options.allow_outage)
            cluster.require([checks.stop_of(cluster, [node], How.RESTART)])
        # The reloads also apply any pending edits, so judge those before the node is down.
        cluster.require([Reconfigure({host.id: all_keys_of(files) for host, files in final.items()})])
        if options.dry_run:
            review.show_diffs(rollout.states, final)
            return conclude(options, rollout, "")
        with cluster.shown_on_failure():
            if not is_in_force:
                if restart:
                    cycle.take_down(cluster, node, _PURPOSE)
                _replace_entry(rollout, node, final)
            if restart:
                cluster.reinspect()
                cycle.require_startable(cluster, [node])
                cycle.bring_up(cluster, [node])
                checks.verify_resources(cluster)
                cycle.store(cluster, {node: None})
    state = "" if node in cluster.running else f" It is stopped; to start it, run corosyncctl start {new.name}."
    return conclude(options, rollout, f"{new.name} has the address {listed(new.addresses, 8)}.{state}")


def _begin(rollout: Rollout, new: NewNode) -> tuple[list[TargetHost], TargetHost]:
    """Lock and inspect all hosts, and return them and the node. After an interruption, only this node's backup may list it."""
    local = rollout.agents.local_state(details=True)
    candidates = (host for state in (local, replace(local, files=local.previous_files)) for host in known_hosts(state))
    node = next((host for host in candidates if host.name == new.name), None)
    if node is None:
        names = [host.name for host in local.hosts()]
        raise Failed(f"unknown node {new.name}; the nodes are {listed(names, len(names))}")
    if node.local:
        return rollout.begin(), node
    node = node._replace(address=new.addresses[0])
    hosts = rollout.begin(joiner=node)
    rollout.inspect([node])
    state = rollout.states[node]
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
    if (index := _index(file, entry["name"])) is None:
        file.append(NODES, entry)
        for section, key in ((QUORUM, "expected_votes"), (DEVICE, "votes")):
            file.put(section, key, own.get(section, key))
    else:
        for link, address in addresses_of(entry).items():
            file.set(NODES, index, f"ring{link}_addr", address)


def _drop(file: Editor, name: str) -> None:
    """Remove the node's entry, and write down the votes that were derived from the nodelist."""
    if (index := _index(file, name)) is None:
        return
    if file.get(QUORUM, "provider") is not None:
        if votes := votes_of(file):
            file.put(DEVICE, "votes", str(votes))
        if not is_on(file, "expected_votes"):
            file.put(QUORUM, "expected_votes", str(sum(node_votes(file)) + votes))
    file.remove(NODES, index)


def _replace_entry(rollout: Rollout, node: TargetHost, final: Mapping[TargetHost, dict[str, str]]) -> None:
    """Make the running nodes forget the stopped node, and then install the final files."""
    rollout.inspect(final)
    if any(view.find(str(node.id)) for view in rollout.views.values()):
        rollout.files = {}
        rollout.edit([host for host in final if host != node], lambda file: _drop(file, node.name))
        rollout.files[node] = final[node]
        rollout.validate()
        rollout.apply()
        rollout.plan_again(final)
    rollout.files = dict(final)
    newest = max(version_of(*file) for state in rollout.states.values() for file in state.files.items())
    rollout.set_version(newest + 1, bool(newest))
    rollout.validate()
    rollout.apply()
