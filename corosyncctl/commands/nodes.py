"""``corosyncctl setup`` and ``corosyncctl node``: create a cluster, and add, remove or readdress its nodes."""

from __future__ import annotations

import argparse
import hashlib
import os
from collections.abc import Iterable
from dataclasses import replace

from corosyncctl.agent.session import ClusterSession, Leaver
from corosyncctl.agent.state import State, known_hosts
from corosyncctl.change import cib, pacemaker_files, rollout
from corosyncctl.change.command import cluster_session, conclude
from corosyncctl.change.new_key import KEY_BYTES
from corosyncctl.change.options import add_common_arguments, add_outage_argument
from corosyncctl.change.plan import ChangePlan, edited, plan_edit
from corosyncctl.cluster.reload_preview import KEY
from corosyncctl.cluster.timers import PROFILES, Profile, choose_profile
from corosyncctl.commands import new_cluster
from corosyncctl.commands.device import add_algorithm_argument
from corosyncctl.commands.new_cluster import NewNode
from corosyncctl.commands.readdress import readdress
from corosyncctl.compat.conventions import LARGEST_U32
from corosyncctl.config_files import edits
from corosyncctl.config_files.editor import Editor, editor
from corosyncctl.config_files.edits import NODES, QUORUM, TOTEM, addresses_of, copy_for, name_of, settings_of, shared_settings
from corosyncctl.device.clients import Clients
from corosyncctl.guard.verdict import NO_QUORUM
from corosyncctl.guard.vote_change import TWO_NODE
from corosyncctl.pacemaker.host_files import KEY_FILE as PACEMAKER_KEY_FILE
from corosyncctl.ssh import TargetHost
from corosyncctl.stack.removal import Removal
from corosyncctl.tool import Failed, counted, listed, printable
from corosyncd.config import source
from corosyncd.config.addresses import interface_addresses
from corosyncd.config.load import USERS_DIRECTORY
from corosyncd.knet.key import KEY_FILE

_NODE = "NAME=ADDRESS[,ADDRESS…]"
_FORCE = "replace the configuration and key of a host that has different ones; they are kept as FILE.bak"


def add_setup(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``setup``."""
    parser.add_argument("node", nargs="+", type=new_cluster.parse_node, metavar=_NODE, help="a node and its address on each link")
    parser.add_argument("--name", default=new_cluster.DEFAULT_NAME, help="the cluster's name (default: %(default)s)")
    parser.add_argument("--force", action="store_true", help=_FORCE)
    new_cluster.add_two_node_argument(parser)
    new_cluster.add_timers_argument(parser)
    add_common_arguments(parser, skip=False)
    parser.set_defaults(run=_setup)


def add_node(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``node`` and its commands."""
    commands = parser.add_subparsers(metavar="COMMAND", required=True)
    text = "add an installed host to every node's configuration, give it the key, and start it"
    add = commands.add_parser("add", help=text, description=f"{text.capitalize()}.")
    add.add_argument("node", type=new_cluster.parse_node, metavar=_NODE, help="the node and its address on each link")
    add.add_argument("--id", type=int, metavar="N", help="its node id (default: one above the highest)")
    add.add_argument("--force", action="store_true", help=_FORCE)
    add.set_defaults(run=_add)
    text = "stop and disable another node, delete its key, and remove it from every node's configuration and from Pacemaker"
    remove = commands.add_parser("remove", help=text, description=f"{text[0].upper()}{text[1:]}.")
    remove.add_argument("node", help="name or id")
    remove.set_defaults(run=_remove)
    for command in (add, remove):
        new_cluster.add_two_node_argument(command)
        add_algorithm_argument(command)
        add_common_arguments(command)
    text = "restart a node with new addresses, keeping its id, its votes and its attributes in Pacemaker"
    change = commands.add_parser("set", help=text, description=f"{text[0].upper()}{text[1:]}.")
    change.add_argument("node", type=new_cluster.parse_node, metavar=_NODE, help="the node and its new address on each link")
    change.add_argument("--force", action="store_true", help="as for restart: even if the other nodes lose quorum meanwhile")
    add_outage_argument(change)
    add_common_arguments(change)
    change.set_defaults(run=readdress)


def _setup(options: argparse.Namespace) -> int:
    nodes: list[NewNode] = options.node
    with cluster_session(options) as session:
        if fault := new_cluster.fault_of(nodes, options.name):
            raise Failed(fault)
        own = set(interface_addresses())
        hosts = [
            TargetHost(node.name, number, node.addresses[0], node.addresses[0] in own) for number, node in enumerate(nodes, 1)
        ]
        session.lock(hosts)
        session.inspect(hosts, key_file=KEY_FILE)
        notice, file = _first_configuration(session, options)
        plan = ChangePlan(two_node=options.two_node)
        for host in hosts:
            plan = _with_configuration(session, plan, host, file, options)
        # Reuse the key of an interrupted run, but not that of a joining host, which may belong to another cluster.
        holders = [host for host in hosts if host not in plan.joiners and session.states[host].key_digest]
        holders.sort(key=lambda host: session.states[host].daemon != "running")
        plan = _with_key(session, plan, hosts, session.fetch_key(holders[0]) if holders else os.urandom(KEY_BYTES))
        change = rollout.validate(session, plan)
        cib.admit(session, change.plan, hosts, is_new=True)
        rollout.apply(session, change)
        if not options.dry_run:
            rollout.start(session, hosts)
            session.wait_connected(hosts)
        rollout.summarize(session, change)
    print(notice)
    _mention_format(session, plan, hosts)
    _mention_two_node(plan)
    message = f"The cluster '{options.name}' is running with {counted(len(hosts), 'node')}, encrypted."
    return conclude(options, session, message)


def _first_configuration(session: ClusterSession, options: argparse.Namespace) -> tuple[str, Editor]:
    """Return the notice on a new cluster's timers, and its file. Omitted options keep what an earlier run has written."""

    def generate(timers: Profile, two_node: bool) -> Editor:
        text = new_cluster.configuration(options.node, options.name, two_node=two_node, timers=timers)
        file = editor(source.DEFAULT_FILES[0], text)
        file.put(TOTEM, "config_version", "1")
        return file

    def is_written(timers: Profile, two_node: bool) -> bool:
        file = generate(timers, two_node)
        return any(_has_settings(state, file.name, file.text) for state in session.states.values())

    # If the hosts disagree, the longest timers win.
    found = (
        profile for profile in reversed(PROFILES.values()) if is_written(profile, True) or is_written(profile, options.two_node)
    )
    cloud = next((state.cloud for state in session.states.values() if state.cloud), "")
    timers, reason = choose_profile(options.timers, next(found, None), cloud)
    return timers.notice(reason), generate(timers, options.two_node or is_written(timers, True))


def _has_settings(state: State, path: str, text: str) -> bool:
    return bool(state.files) and all(shared_settings(*file) == shared_settings(path, text) for file in state.files.items())


def _with_configuration(
    session: ClusterSession, plan: ChangePlan, host: TargetHost, file: Editor, options: argparse.Namespace
) -> ChangePlan:
    """Return the plan with a copy of ``file`` for a joining host. The host keeps a file that has this cluster's settings."""
    state, path, text = session.states[host], file.name, file.text
    if _has_settings(state, path, text):
        return plan.with_files(host, state.files)
    if state.snapshot and sum(node.member for node in state.snapshot.nodes) > 1:
        raise Failed(
            f"{host.name} runs a daemon with a different configuration, as a member of a cluster. To change that cluster, "
            f"use corosyncctl config set or node add; to reuse the host, remove it from that cluster first"
        )
    if state.daemon != "stopped":
        raise Failed(f"{host.name} runs a daemon with a different configuration; stop it first: systemctl stop corosync")
    existing = [] if state.has_only_example else list(state.files)
    if existing and not options.force:
        raise Failed(f"{host.name} already has a different {existing[0]}; add --force to replace it")
    plan = replace(plan, joiners=plan.joiners | {host})
    yaml_path, conf_path = source.DEFAULT_FILES
    targets = existing or [state.default_file]
    if not options.config and state.default_file in source.DEFAULT_FILES:
        if state.default_file == conf_path or _needing_corosync_conf(session):
            targets = [conf_path]
            plan = replace(plan, superseded={**plan.superseded, host: [yaml_path]})
        elif path == conf_path and not existing:
            targets = [conf_path]
    return plan.with_files(host, {target: copy_for(host.name, path, text, target) for target in targets})


def _needing_corosync_conf(session: ClusterSession) -> list[str]:
    """Return the programs installed on any node that need corosync.conf. Such programs manage the files of all nodes."""
    return [name for state in session.states.values() for name in state.needing_corosync_conf]


def _mention_format(session: ClusterSession, plan: ChangePlan, hosts: Iterable[TargetHost]) -> None:
    if tools := _needing_corosync_conf(session):
        paths = [path for host in hosts for path in plan.files[host]]
        print(printable(new_cluster.format_notice(tools, is_corosync_conf=all(map(source.is_corosync_conf, paths)))))


def _with_key(session: ClusterSession, plan: ChangePlan, hosts: Iterable[TargetHost], key: bytes) -> ChangePlan:
    """Return the plan with this key for those of the hosts that lack it."""
    keys = {}
    for host in hosts:
        state = session.states[host]
        if state.key_digest != hashlib.sha256(key).hexdigest():
            if state.daemon != "stopped":
                raise Failed(f"{host.name} runs a daemon with a different key; stop it first: systemctl stop corosync")
            if state.key_digest and not session.force:
                raise Failed(f"{host.name} already has a different {state.key_file}; add --force to replace it")
            keys[host] = key
    return replace(plan, keys=keys)


def _add(options: argparse.Namespace) -> int:
    new: NewNode = options.node
    with cluster_session(options) as session:
        if fault := new_cluster.fault_of([new], new_cluster.DEFAULT_NAME):
            raise Failed(fault)
        hosts = session.begin(joiner=TargetHost(new.name, 0, new.addresses[0]))
        local = session.local
        joiner, addresses = _identify(session, local, new, options.id)
        if joiner.id == local.node:
            raise Failed(f"{new.name} is this node; run the command on another node")
        _require_one_ring(session, joiner)
        device = Clients.configured(session)
        if device:
            device.admit(hosts, joiner)
            if _has_joined(local, joiner):
                # The node has already joined, so an interrupted run can have missed only the update of the quorum device.
                no_change = rollout.Validated(ChangePlan(two_node=options.two_node))
                rollout.summarize(session, device.follow([*hosts, joiner], options.algorithm, no_change))
                return _conclude_addition(options, session, joiner, "a member")
        plan = _plan_addition(session, hosts, joiner, addresses, options)
        running = [host for host in session.views if host != joiner]
        change = _join(session, plan, joiner, running)
        _mention_format(session, plan, [joiner])
        _mention_two_node(plan)
        if device:
            change = device.follow([*hosts, joiner], options.algorithm, change)
        rollout.summarize(session, change)
    return _conclude_addition(options, session, joiner, "a member" if running else "configured")


def _plan_addition(
    session: ClusterSession, hosts: list[TargetHost], joiner: TargetHost, addresses: dict[int, str], options: argparse.Namespace
) -> ChangePlan:
    """Return the plan that enters a node into the hosts' files, and gives it the first host's file, key and users."""
    local = session.local
    plan = plan_edit(session, hosts, lambda file: _enter(file, joiner, addresses, options.two_node))
    session.inspect([joiner], key_file=local.key_file)
    file = plan.first_file
    plan = _with_configuration(session, plan, joiner, file, options)
    plan = replace(plan, two_node=options.two_node, added=joiner if joiner in plan.joiners else None)
    if version := edits.version_of(file.name, file.text):
        plan = plan.with_version(version)
    if local.key_digest:
        if KEY in local.pending:
            raise Failed("this node's key file is not the one in force; see corosyncctl doctor")
        plan = _with_key(session, plan, [joiner], session.fetch_key(hosts[0]))
    return _with_users(session, plan, joiner)


def _join(session: ClusterSession, plan: ChangePlan, joiner: TargetHost, running: list[TargetHost]) -> rollout.Validated:
    """Roll an addition out, and start the new node if any other is ``running``. Return the last change, with the final files."""
    first_step = plan
    in_two_steps = _would_cost_lone_node_quorum(session, plan)
    if in_two_steps:
        lone = next(iter(plan.files))
        print(f"{joiner.name} gets its vote once it has joined, so that {lone.name} keeps quorum.")
        first_step = plan.with_files(lone, edited(plan.files[lone], lambda file: _set_vote(file, joiner.name, 0)))
    change = rollout.validate(session, first_step)
    cib.admit(session, change.plan, [joiner])
    pacemaker_files.mention_others(session, joiner)
    rollout.apply(session, change)
    if running and not session.dry_run:
        rollout.start(session, [joiner])
        session.wait_connected([*running, joiner])
        if in_two_steps:
            session.inspect(plan.files)
            change = rollout.validate(session, replace(plan, joiners=frozenset(), keys={}, users={}, added=None))
            rollout.apply(session, change)
    return change._replace(plan=plan)


def _conclude_addition(options: argparse.Namespace, session: ClusterSession, joiner: TargetHost, state: str) -> int:
    """Pacemaker is left to ``start``: it would place resources on a node that no fence device may know yet."""
    message = f"{joiner.name} is {state}, with node id {joiner.id}."
    if _is_outside_pacemaker(session, joiner):
        message += (
            " It has not joined Pacemaker. Once it can be fenced, and has the resources' software and files, "
            f"run corosyncctl start {joiner.name}"
        )
    return conclude(options, session, message)


def _is_outside_pacemaker(session: ClusterSession, joiner: TargetHost) -> bool:
    others = {host: state for host, state in session.states.items() if host.id != joiner.id}
    for state in others.values():
        if state.dependents and (view := state.dependents.pacemaker):
            return joiner.id not in view.nodes or not view.nodes[joiner.id].online
    return any(state.has_pacemaker and not (state.cib and state.cib.is_blank) for state in others.values())


def _require_one_ring(session: ClusterSession, joiner: TargetHost) -> None:
    """Refuse to add a node to a partitioned cluster: it could join either side, and would disrupt both."""
    views = {host: view for host, view in session.views.items() if host.id != joiner.id}
    for host, view in views.items():
        members = {node.id for node in view.nodes if node.member}
        if apart := [other.name for other in views if other.id not in members]:
            raise Failed(f"{host.name} and {apart[0]} are running but are not in one ring; restore the connection first")


def _enter(file: Editor, joiner: TargetHost, addresses: dict[int, str], two_node: bool) -> None:
    edits.add_node(file, joiner.name, joiner.id, addresses, two_node=two_node)
    nodes = file.sections(NODES)
    if len(nodes) == 2 and any(name_of(node) == joiner.name and node.get("quorum_votes") == "0" for node in nodes):
        _set_vote(file, joiner.name, 1)  # Complete an interrupted run that added the node without its vote.


def _set_vote(file: Editor, name: str, vote: int) -> None:
    """Set a node's vote to 0 or 1, and adjust the expected votes to match."""
    index = list(map(name_of, file.sections(NODES))).index(name)
    if expected := int(settings_of(file.name, file.text).get("quorum.expected_votes", 0)):
        file.put(QUORUM, "expected_votes", str(expected + (1 if vote else -1)))
    if vote:
        file.delete(NODES, index, "quorum_votes")
    else:
        file.set(NODES, index, "quorum_votes", "0")


def _would_cost_lone_node_quorum(session: ClusterSession, plan: ChangePlan) -> bool:
    """Return whether a one-node cluster would lose quorum between the reload and the second node's arrival."""
    nodes = {host.id for host in (*session.local.hosts(), *plan.files)}
    return len(nodes) == 2 and rollout.judge(session, plan).predicts(NO_QUORUM)


def _has_joined(local: State, joiner: TargetHost) -> bool:
    node = local.snapshot and local.snapshot.find(str(joiner.id))
    return bool(node and node.member) and any((host.name, host.id) == (joiner.name, joiner.id) for host in local.hosts())


def _with_users(session: ClusterSession, plan: ChangePlan, joiner: TargetHost) -> ChangePlan:
    """Return the plan with this node's files in uidgid.d for the joining host. Files that exist only on that host are kept."""
    present = session.states[joiner].users
    users = {name: text for name, text in session.local.users.items() if present.get(name) != text}
    different = sorted(users.keys() & present.keys())
    if different and not session.force:
        raise Failed(f"{joiner.name} already has a different {USERS_DIRECTORY}/{different[0]}; add --force to replace it")
    return replace(plan, users={joiner: users}) if users else plan


def _identify(session: ClusterSession, local: State, new: NewNode, wanted_id: int | None) -> tuple[TargetHost, dict[int, str]]:
    """Return the new node's id and addresses. After an interrupted run, some files may already list it."""
    links = list(addresses_of(local.file().sections(NODES)[0]))
    if len(new.addresses) != len(links):
        raise Failed(f"the cluster has {counted(len(links), 'link')}; give {new.name} one address on each, separated by commas")
    addresses = dict(zip(links, new.addresses, strict=True))
    known = [node for state in session.states.values() if state.files for node in state.file().sections(NODES)]
    ids = {int(node["nodeid"]): name_of(node) for node in known if node.get("nodeid", "").isdecimal()}
    own = next((node for node, name in ids.items() if name == new.name), None)
    node_id = wanted_id if wanted_id is not None else own or max(ids) + 1
    if own not in (None, node_id) or any(name_of(node) == new.name and addresses_of(node) != addresses for node in known):
        raise Failed(f"{new.name} is already configured with a different id or address; see corosyncctl node set")
    if not 0 < node_id <= LARGEST_U32 or ids.get(node_id, new.name) != new.name:
        raise Failed(f"the node id {node_id} is in use or out of range; choose another with --id")
    return TargetHost(new.name, node_id, new.addresses[0]), addresses


def _remove(options: argparse.Namespace) -> int:
    with cluster_session(options) as session:
        hosts = session.begin(leaver=options.node)
        device = Clients.configured(session)
        leaver = session.leaver
        if leaver is None:
            # After an interrupted run, only other nodes may still list the node. It was stopped before any file was written.
            listed_elsewhere = _find(options.node, session.states.values())
            if listed_elsewhere is None:
                return _repeat_removal(session, hosts, device, options)
            leaver = Leaver(listed_elsewhere, "this node no longer lists it")
        name = leaver.host.name
        plan = plan_edit(session, hosts, lambda file: edits.remove_node(file, name, two_node=options.two_node))
        plan = replace(plan, leaver=leaver, two_node=options.two_node)
        pacemaker = Removal(session, hosts, leaver.host)
        change = rollout.validate(session, plan)
        leavers_cib, leavers_key = cib.LeaversCib(session, leaver, hosts), pacemaker_files.LeaversKey(session, leaver, hosts)
        has_key = True
        if options.dry_run:
            leavers_cib.announce()
            leavers_key.announce()
        elif not leaver.failure:
            has_key = rollout.retire(session, change).has_key
            leavers_cib.delete()
            leavers_key.delete()
        rollout.apply(session, change)
        pacemaker.finish()
        _mention_two_node(plan)
        if device:
            change = device.follow(hosts, options.algorithm, change)
        rollout.summarize(session, change)
    if leaver.failure:
        steps = "disable its daemon and remove its configuration"
        if any(session.states[host].has_pacemaker for host in hosts):
            steps = "disable its daemon and Pacemaker, and remove their configurations and keys"
        print(printable(f"{name} was not reached: before it starts again, {steps}."))
    if has_key:
        key = "It still has the cluster's key; see corosyncctl key rotate."
    elif leavers_key.is_kept:
        key = f"It keeps only {PACEMAKER_KEY_FILE}, which no remaining node has."
    else:
        key = "No key is left on it."
    status = conclude(options, session, f"{name} was removed. {key}")
    pacemaker.require_complete()
    return status


def _repeat_removal(session: ClusterSession, hosts: list[TargetHost], device: Clients | None, options: argparse.Namespace) -> int:
    """Do what may be left of the removal of a node that only the backups still list. Raises Failed if they do not."""
    former = _find(options.node, (replace(state, files=state.previous_files) for state in session.states.values()))
    if former is None:
        names = [host.name for host in session.local.hosts()]
        raise Failed(f"unknown node {options.node}; the nodes are {listed(names, len(names))}")
    plan = ChangePlan(leaver=session.recall_leaver(former), two_node=options.two_node)
    session.obey(rollout.judge(session, plan))
    pacemaker = Removal(session, hosts, former)
    pacemaker.finish()
    if device:
        rollout.summarize(session, device.follow(hosts, options.algorithm, rollout.Validated(plan)))
    pacemaker.require_complete()
    return conclude(options, session, f"{options.node} has already been removed.")


def _find(name: str, states: Iterable[State]) -> TargetHost | None:
    return next((host for state in states for host in known_hosts(state) if name in (host.name, str(host.id))), None)


def _mention_two_node(plan: ChangePlan) -> None:
    file = plan.first_file
    settings = settings_of(file.name, file.text)
    has_arbiter = "quorum.device.model" in settings or settings.get("quorum.auto_tie_breaker", "0") != "0"
    if settings.get(TWO_NODE, "0") != "0":
        print(new_cluster.TWO_NODE_SET)
    elif len(file.sections(NODES)) == 2 and TWO_NODE not in settings and not has_arbiter:
        print(new_cluster.TWO_NODE_UNSET)
