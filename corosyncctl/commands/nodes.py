"""``corosyncctl setup`` and ``corosyncctl node``: create a cluster, and add, remove or readdress its nodes."""

from __future__ import annotations

import argparse
import hashlib
import os
from collections.abc import Iterable
from dataclasses import replace

from corosyncctl.agent.state import State, known_hosts
from corosyncctl.change import cib, pacemaker_files
from corosyncctl.change.command import conclude, rolling_out
from corosyncctl.change.new_key import KEY_BYTES
from corosyncctl.change.options import add_common_arguments, add_outage_argument
from corosyncctl.change.rollout import Rollout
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
from corosyncctl.guard.verdict import Harm
from corosyncctl.guard.vote_change import TWO_NODE
from corosyncctl.host.pacemaker_files import KEY_FILE as PACEMAKER_KEY_FILE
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
    with rolling_out(options) as rollout:
        if fault := new_cluster.fault_of(nodes, options.name):
            raise Failed(fault)
        own = set(interface_addresses())
        hosts = [
            TargetHost(node.name, number, node.addresses[0], node.addresses[0] in own) for number, node in enumerate(nodes, 1)
        ]
        rollout.lock(hosts)
        rollout.inspect(hosts, key_file=KEY_FILE)
        notice, file = _first_configuration(rollout, options)
        for host in hosts:
            _provide(rollout, host, file.name, file.text, options)
        # Reuse the key of an interrupted run, but not that of a joining host, which may belong to another cluster.
        holders = [host for host in hosts if host not in rollout.joiners and rollout.states[host].key_digest]
        holders.sort(key=lambda host: rollout.states[host].daemon != "running")
        _provide_key(rollout, hosts, rollout.fetch_key(holders[0]) if holders else os.urandom(KEY_BYTES), options.force)
        rollout.validate()
        cib.admit(rollout, hosts, is_new=True)
        rollout.apply()
        if not options.dry_run:
            rollout.start(hosts)
            rollout.wait_connected(hosts)
    print(notice)
    _mention_format(rollout, hosts)
    _mention_two_node(rollout)
    message = f"The cluster '{options.name}' is running with {counted(len(hosts), 'node')}, encrypted."
    return conclude(options, rollout, message)


def _first_configuration(rollout: Rollout, options: argparse.Namespace) -> tuple[str, Editor]:
    """Return the notice on a new cluster's timers, and its file. Omitted options keep what an earlier run has written."""

    def generate(timers: Profile, two_node: bool) -> Editor:
        text = new_cluster.configuration(options.node, options.name, two_node=two_node, timers=timers)
        file = editor(source.DEFAULT_FILES[0], text)
        file.put(TOTEM, "config_version", "1")
        return file

    def is_written(timers: Profile, two_node: bool) -> bool:
        file = generate(timers, two_node)
        return any(_has_settings(state, file.name, file.text) for state in rollout.states.values())

    # If the hosts disagree, the longest timers win.
    found = (each for each in reversed(PROFILES.values()) if is_written(each, True) or is_written(each, options.two_node))
    cloud = next((state.cloud for state in rollout.states.values() if state.cloud), "")
    timers, reason = choose_profile(options.timers, next(found, None), cloud)
    return timers.notice(reason), generate(timers, options.two_node or is_written(timers, True))


def _has_settings(state: State, path: str, text: str) -> bool:
    return bool(state.files) and all(shared_settings(*file) == shared_settings(path, text) for file in state.files.items())


def _provide(rollout: Rollout, host: TargetHost, path: str, text: str, options: argparse.Namespace) -> None:
    """Plan the configuration of a joining host. An existing file is kept if it has this cluster's settings."""
    state = rollout.states[host]
    if _has_settings(state, path, text):
        rollout.files[host] = dict(state.files)
        return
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
    rollout.joiners.add(host)
    yaml_path, conf_path = source.DEFAULT_FILES
    targets = existing or [state.default_file]
    if not options.config and state.default_file in source.DEFAULT_FILES:
        if state.default_file == conf_path or _needing_corosync_conf(rollout):
            targets = [conf_path]
            rollout.superseded[host] = [yaml_path]
        elif path == conf_path and not existing:
            targets = [conf_path]
    rollout.files[host] = {target: copy_for(host.name, path, text, target) for target in targets}


def _needing_corosync_conf(rollout: Rollout) -> list[str]:
    """Return the programs installed on any node that need corosync.conf. Such programs manage the files of all nodes."""
    return [name for state in rollout.states.values() for name in state.needing_corosync_conf]


def _mention_format(rollout: Rollout, hosts: Iterable[TargetHost]) -> None:
    if tools := _needing_corosync_conf(rollout):
        paths = [path for host in hosts for path in rollout.files[host]]
        print(printable(new_cluster.format_notice(tools, is_corosync_conf=all(map(source.is_corosync_conf, paths)))))


def _provide_key(rollout: Rollout, hosts: Iterable[TargetHost], key: bytes, force: bool) -> None:
    for host in hosts:
        state = rollout.states[host]
        if state.key_digest != hashlib.sha256(key).hexdigest():
            if state.daemon != "stopped":
                raise Failed(f"{host.name} runs a daemon with a different key; stop it first: systemctl stop corosync")
            if state.key_digest and not force:
                raise Failed(f"{host.name} already has a different {state.key_file}; add --force to replace it")
            rollout.keys[host] = key


def _add(options: argparse.Namespace) -> int:
    new: NewNode = options.node
    with rolling_out(options) as rollout:
        if fault := new_cluster.fault_of([new], new_cluster.DEFAULT_NAME):
            raise Failed(fault)
        hosts = rollout.begin(joiner=TargetHost(new.name, 0, new.addresses[0]))
        local = rollout.local
        joiner, addresses = _identify(rollout, local, new, options.id)
        if joiner.id == local.node:
            raise Failed(f"{new.name} is this node; run the command on another node")
        _require_one_ring(rollout, joiner)
        if device := Clients.configured(rollout):
            device.admit(hosts, joiner)
            if _has_joined(local, joiner):
                # The node has already joined, so an interrupted run can have missed only the update of the quorum device.
                device.follow([*hosts, joiner], options.algorithm)
                return _conclude_addition(options, rollout, joiner, "a member")
        rollout.edit(hosts, lambda file: _enter(file, joiner, addresses, options.two_node))
        rollout.inspect([joiner], key_file=local.key_file)
        path, text = next(iter(rollout.files[hosts[0]].items()))
        _provide(rollout, joiner, path, text, options)
        rollout.added = joiner if joiner in rollout.joiners else None
        rollout.set_version(version := edits.version_of(path, text), bool(version))
        if local.key_digest:
            if KEY in rollout.states[hosts[0]].pending:
                raise Failed("this node's key file is not the one in force; see corosyncctl doctor")
            _provide_key(rollout, [joiner], rollout.fetch_key(hosts[0]), options.force)
        _provide_users(rollout, joiner)
        running = [host for host in rollout.views if host != joiner]
        final = dict(rollout.files[hosts[0]])
        if in_two_steps := _would_cost_lone_node_quorum(rollout):
            print(f"{new.name} gets its vote once it has joined, so that {hosts[0].name} keeps quorum.")
            rollout.files[hosts[0]] = {path: _with_vote(editor(path, text), new.name, 0).text for path, text in final.items()}
        rollout.validate()
        cib.admit(rollout, [joiner])
        pacemaker_files.mention_others(rollout, joiner)
        rollout.apply()
        rollout.files[hosts[0]] = final
        if running and not options.dry_run:
            rollout.start([joiner])
            rollout.wait_connected([*running, joiner])
            if in_two_steps:
                rollout.inspect([*hosts, joiner])
                rollout.joiners, rollout.keys, rollout.users, rollout.added = set(), {}, {}, None
                rollout.validate()
                rollout.apply()
        _mention_format(rollout, [joiner])
        _mention_two_node(rollout)
        if device:
            device.follow([*hosts, joiner], options.algorithm)
    return _conclude_addition(options, rollout, joiner, "a member" if running else "configured")


def _conclude_addition(options: argparse.Namespace, rollout: Rollout, joiner: TargetHost, state: str) -> int:
    """Pacemaker is left to ``start``: it would place resources on a node that no fence device may know yet."""
    message = f"{joiner.name} is {state}, with node id {joiner.id}."
    if _is_outside_pacemaker(rollout, joiner):
        message += (
            " It has not joined Pacemaker. Once it can be fenced, and has the resources' software and files, "
            f"run corosyncctl start {joiner.name}"
        )
    return conclude(options, rollout, message)


def _is_outside_pacemaker(rollout: Rollout, joiner: TargetHost) -> bool:
    others = {host: state for host, state in rollout.states.items() if host.id != joiner.id}
    for state in others.values():
        if state.dependents and (view := state.dependents.pacemaker):
            return joiner.id not in view.nodes or not view.nodes[joiner.id].online
    return any(state.has_pacemaker and not (state.cib and state.cib.is_blank) for state in others.values())


def _require_one_ring(rollout: Rollout, joiner: TargetHost) -> None:
    """Refuse to add a node to a partitioned cluster: it could join either side, and would disrupt both."""
    views = {host: view for host, view in rollout.views.items() if host.id != joiner.id}
    for host, view in views.items():
        members = {node.id for node in view.nodes if node.member}
        if apart := [other.name for other in views if other.id not in members]:
            raise Failed(f"{host.name} and {apart[0]} are running but are not in one ring; restore the connection first")


def _enter(file: Editor, joiner: TargetHost, addresses: dict[int, str], two_node: bool) -> None:
    edits.add_node(file, joiner.name, joiner.id, addresses, two_node=two_node)
    nodes = file.sections(NODES)
    if len(nodes) == 2 and any(name_of(node) == joiner.name and node.get("quorum_votes") == "0" for node in nodes):
        _with_vote(file, joiner.name, 1)  # Complete an interrupted run that added the node without its vote.


def _with_vote(file: Editor, name: str, vote: int) -> Editor:
    """Set a node's vote to 0 or 1, and adjust the expected votes to match."""
    index = list(map(name_of, file.sections(NODES))).index(name)
    if expected := int(settings_of(file.name, file.text).get("quorum.expected_votes", 0)):
        file.put(QUORUM, "expected_votes", str(expected + (1 if vote else -1)))
    if vote:
        file.delete(NODES, index, "quorum_votes")
    else:
        file.set(NODES, index, "quorum_votes", "0")
    return file


def _would_cost_lone_node_quorum(rollout: Rollout) -> bool:
    """Return whether a one-node cluster would lose quorum between the reload and the second node's arrival."""
    return len({host.id for host in (*rollout.local.hosts(), *rollout.files)}) == 2 and rollout.judge().predicts(Harm.QUORUM)


def _has_joined(local: State, joiner: TargetHost) -> bool:
    node = local.snapshot and local.snapshot.find(str(joiner.id))
    return bool(node and node.member) and any((host.name, host.id) == (joiner.name, joiner.id) for host in local.hosts())


def _provide_users(rollout: Rollout, joiner: TargetHost) -> None:
    """Plan copying the files in uidgid.d to the joining host. Files that exist only on that host are kept."""
    present = rollout.states[joiner].users
    users = {name: text for name, text in rollout.local.users.items() if present.get(name) != text}
    if (different := sorted(users.keys() & present.keys())) and not rollout.force:
        raise Failed(f"{joiner.name} already has a different {USERS_DIRECTORY}/{different[0]}; add --force to replace it")
    if users:
        rollout.users[joiner] = users


def _identify(rollout: Rollout, local: State, new: NewNode, wanted_id: int | None) -> tuple[TargetHost, dict[int, str]]:
    """Return the new node's id and addresses. After an interrupted run, some files may already list it."""
    links = list(addresses_of(local.file().sections(NODES)[0]))
    if len(new.addresses) != len(links):
        raise Failed(f"the cluster has {counted(len(links), 'link')}; give {new.name} one address on each, separated by commas")
    addresses = dict(zip(links, new.addresses, strict=True))
    known = [node for state in rollout.states.values() if state.files for node in state.file().sections(NODES)]
    ids = {int(node["nodeid"]): name_of(node) for node in known if node.get("nodeid", "").isdecimal()}
    own = next((node for node, name in ids.items() if name == new.name), None)
    node_id = wanted_id if wanted_id is not None else own or max(ids) + 1
    if own not in (None, node_id) or any(name_of(node) == new.name and addresses_of(node) != addresses for node in known):
        raise Failed(f"{new.name} is already configured with a different id or address; see corosyncctl node set")
    if not 0 < node_id <= LARGEST_U32 or ids.get(node_id, new.name) != new.name:
        raise Failed(f"the node id {node_id} is in use or out of range; choose another with --id")
    return TargetHost(new.name, node_id, new.addresses[0]), addresses


def _remove(options: argparse.Namespace) -> int:
    with rolling_out(options) as rollout:
        hosts = rollout.begin(leaver=options.node)
        device = Clients.configured(rollout)
        if rollout.leaver is None:
            # After an interrupted run, only other nodes may still list the node. It was stopped before any file was written.
            rollout.leaver, rollout.leaver_failure = _find(options.node, rollout.states.values()), "this node no longer lists it"
        if (leaver := rollout.leaver) is None:
            if former := _find(options.node, (replace(each, files=each.previous_files) for each in rollout.states.values())):
                rollout.recall_leaver(former)
                rollout.obey(rollout.judge())
                pacemaker = Removal(rollout, hosts, former)
                pacemaker.finish()
                if device:
                    device.follow(hosts, options.algorithm)
                pacemaker.require_complete()
                return conclude(options, rollout, f"{options.node} has already been removed.")
            names = [host.name for host in rollout.local.hosts()]
            raise Failed(f"unknown node {options.node}; the nodes are {listed(names, len(names))}")
        rollout.edit(hosts, lambda file: edits.remove_node(file, leaver.name, two_node=options.two_node))
        pacemaker = Removal(rollout, hosts, leaver)
        rollout.validate()
        leavers_cib, leavers_key = cib.LeaversCib(rollout, hosts), pacemaker_files.LeaversKey(rollout, hosts)
        if options.dry_run:
            leavers_cib.announce()
            leavers_key.announce()
        rollout.apply(leavers_cib.delete, leavers_key.delete)
        pacemaker.finish()
        _mention_two_node(rollout)
        if device:
            device.follow(hosts, options.algorithm)
    if rollout.leaver_failure:
        steps = "disable its daemon and remove its configuration"
        if any(rollout.states[host].has_pacemaker for host in hosts):
            steps = "disable its daemon and Pacemaker, and remove their configurations and keys"
        print(printable(f"{leaver.name} was not reached: before it starts again, {steps}."))
    if rollout.leaver_has_key:
        key = "It still has the cluster's key; see corosyncctl key rotate."
    elif leavers_key.is_kept:
        key = f"It keeps only {PACEMAKER_KEY_FILE}, which no remaining node has."
    else:
        key = "No key is left on it."
    status = conclude(options, rollout, f"{leaver.name} was removed. {key}")
    pacemaker.require_complete()
    return status


def _find(name: str, states: Iterable[State]) -> TargetHost | None:
    return next((host for state in states for host in known_hosts(state) if name in (host.name, str(host.id))), None)


def _mention_two_node(rollout: Rollout) -> None:
    path, text = next(iter(next(iter(rollout.files.values())).items()))
    settings = settings_of(path, text)
    has_arbiter = "quorum.device.model" in settings or settings.get("quorum.auto_tie_breaker", "0") != "0"
    if settings.get(TWO_NODE, "0") != "0":
        print(new_cluster.TWO_NODE_SET)
    elif len(editor(path, text).sections(NODES)) == 2 and TWO_NODE not in settings and not has_arbiter:
        print(new_cluster.TWO_NODE_UNSET)
