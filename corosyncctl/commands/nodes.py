"""``corosyncctl setup`` and ``corosyncctl node``: create a cluster, and add or remove its nodes."""

from __future__ import annotations

import argparse
import hashlib
import os
from collections.abc import Iterable

from corosyncctl.change import edits
from corosyncctl.change.editor import editor
from corosyncctl.change.edits import NODES, QUORUM, TOTEM, addresses_of, copy_for, name_of, shared_settings
from corosyncctl.change.hosts import Host, State
from corosyncctl.change.options import add_common_arguments
from corosyncctl.change.rollout import Rollout, conclude, participants, refuse_proxmox, rolling_out
from corosyncctl.commands import new_cluster
from corosyncctl.commands.administration import cost
from corosyncctl.commands.dry_run import KEY
from corosyncctl.commands.key import KEY_BYTES
from corosyncctl.commands.new_cluster import NewNode
from corosyncctl.tool import LARGEST_U32, Failed, counted, listed, printable
from corosyncd.config import source
from corosyncd.config.addresses import interface_addresses
from corosyncd.knet.key import KEY_FILE

_NODE = "NAME=ADDRESS[,ADDRESS…]"
_FORCE = "replace the configuration and key of a host that has different ones; they are kept as FILE.bak"


def add_setup(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``setup``."""
    parser.add_argument("node", nargs="+", type=new_cluster.parse_node, metavar=_NODE, help="a node and its address on each link")
    parser.add_argument("--name", default=new_cluster.DEFAULT_NAME, help="the cluster's name (default: %(default)s)")
    parser.add_argument("--force", action="store_true", help=_FORCE)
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
    text = "stop another node, disable it, and remove it from every node's configuration"
    remove = commands.add_parser("remove", help=text, description=f"{text.capitalize()}.")
    remove.add_argument("node", help="name or id")
    remove.set_defaults(run=_remove)
    for command in (add, remove):
        add_common_arguments(command)


def _setup(options: argparse.Namespace) -> int:
    nodes: list[NewNode] = options.node
    with rolling_out(options) as rollout:
        if fault := new_cluster.fault_of(nodes, options.name):
            raise Failed(fault)
        own = set(interface_addresses())
        hosts = [Host(node.name, number, node.addresses[0], node.addresses[0] in own) for number, node in enumerate(nodes, 1)]
        rollout.inspect(hosts, key_file=KEY_FILE)
        file = editor(source.DEFAULT_FILES[0], new_cluster.configuration(nodes, options.name))
        file.put(TOTEM, "config_version", "1")
        for host in hosts:
            _provide(rollout, host, file.name, file.text, options)
        # A key that exists already is kept: an interrupted run may have started nodes with it.
        holders = sorted(hosts, key=lambda host: (rollout.states[host].daemon != "running", not rollout.states[host].key_digest))
        key = rollout.fetch_key(holders[0]) if rollout.states[holders[0]].key_digest else os.urandom(KEY_BYTES)
        _provide_key(rollout, hosts, key, options.force)
        rollout.validate()
        if not options.dry_run:
            rollout.write()
            rollout.start(hosts)
            rollout.wait_connected(hosts)
    _mention_format(rollout, hosts)
    _mention_two_node(rollout)
    return conclude(options, f"The cluster '{options.name}' is running with {counted(len(hosts), 'node')}, encrypted.")


def _provide(rollout: Rollout, host: Host, path: str, text: str, options: argparse.Namespace) -> None:
    """Plan the configuration of a joining host. One that it has already is kept if it is the same cluster's."""
    state = rollout.states[host]
    if state.files and all(shared_settings(*file) == shared_settings(path, text) for file in state.files.items()):
        rollout.files[host] = dict(state.files)
        return
    if state.daemon != "stopped":
        raise Failed(f"{host.name} runs a daemon with a different configuration; stop it first: systemctl stop corosync")
    if state.files and not options.force:
        raise Failed(f"{host.name} already has a different {next(iter(state.files))}; add --force to replace it")
    yaml_path, conf_path = source.DEFAULT_FILES
    targets = list(state.files or [state.default_file])
    if not options.config and state.default_file in source.DEFAULT_FILES:
        if _needing_corosync_conf(rollout):
            targets = [conf_path]
            rollout.superseded[host] = [yaml_path]
        elif path == conf_path and not state.files:
            targets = [conf_path]
    rollout.files[host] = {target: copy_for(host.name, path, text, target) for target in targets}


def _needing_corosync_conf(rollout: Rollout) -> list[str]:
    """Such programs on one node manage the files of all."""
    return [name for state in rollout.states.values() for name in state.needing_corosync_conf]


def _mention_format(rollout: Rollout, hosts: Iterable[Host]) -> None:
    if tools := _needing_corosync_conf(rollout):
        paths = [path for host in hosts for path in rollout.files[host]]
        print(printable(new_cluster.format_notice(tools, is_corosync_conf=all(map(source.is_corosync_conf, paths)))))


def _provide_key(rollout: Rollout, hosts: Iterable[Host], key: bytes, force: bool) -> None:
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
        local = rollout.agents.local_state()
        hosts = [host for host in participants(local, options.skip) if host.name != new.name or host.local]
        rollout.inspect(hosts)
        _require_quorum(rollout)
        joiner, addresses = _identify(rollout, local, new, options.id)
        if joiner.id == local.node:
            raise Failed(f"{new.name} is this node; run the command on another node")
        rollout.edit(hosts, lambda file: edits.add_node(file, new.name, joiner.id, addresses))
        rollout.inspect([joiner], key_file=local.key_file)
        path, text = next(iter(rollout.files[hosts[0]].items()))
        _provide(rollout, joiner, path, text, options)
        rollout.set_version(version := edits.version_of(path, text), bool(version))
        if local.key_digest:
            if KEY in rollout.states[hosts[0]].pending:
                raise Failed("this node's key file is not the one in force; see corosyncctl doctor")
            _provide_key(rollout, [joiner], rollout.fetch_key(hosts[0]), options.force)
        rollout.validate()
        running = [host for host in rollout.views if host != joiner]
        if not options.dry_run:
            rollout.write()
            rollout.reload()
            if running:
                rollout.start([joiner])
                rollout.wait_connected([*running, joiner])
    _mention_format(rollout, [joiner])
    _mention_two_node(rollout)
    if local.file().sections((*QUORUM, "device")):
        print(f"Set up corosync-qdevice and its certificate on {new.name}, and restart it on the other nodes.")
    return conclude(options, f"{new.name} is {'a member' if running else 'configured'}, with node id {joiner.id}.")


def _identify(rollout: Rollout, local: State, new: NewNode, wanted_id: int | None) -> tuple[Host, dict[int, str]]:
    """The new node's id and addresses. An interrupted run may have put it into some of the files."""
    links = list(addresses_of(local.file().sections(NODES)[0]))
    if len(new.addresses) != len(links):
        raise Failed(f"the cluster has {counted(len(links), 'link')}; give {new.name} one address on each, separated by commas")
    addresses = dict(zip(links, new.addresses, strict=True))
    known = [node for state in rollout.states.values() if state.files for node in state.file().sections(NODES)]
    ids = {int(node["nodeid"]): name_of(node) for node in known if node.get("nodeid", "").isdecimal()}
    own = next((node for node, name in ids.items() if name == new.name), None)
    node_id = wanted_id if wanted_id is not None else own or max(ids) + 1
    if own not in (None, node_id) or any(name_of(node) == new.name and addresses_of(node) != addresses for node in known):
        raise Failed(f"{new.name} is already configured with a different id or address; remove it first")
    if not 0 < node_id <= LARGEST_U32 or ids.get(node_id, new.name) != new.name:
        raise Failed(f"the node id {node_id} is in use or out of range; choose another with --id")
    return Host(new.name, node_id, new.addresses[0]), addresses


def _remove(options: argparse.Namespace) -> int:
    with rolling_out(options) as rollout:
        local = rollout.agents.local_state()
        configured = participants(local, options.skip)
        leaver = next((host for host in local.hosts() if options.node in (host.name, str(host.id))), None)
        if leaver is not None and leaver.local:
            raise Failed(f"{leaver.name} is this node; run the command on a node that stays")
        hosts = [host for host in configured if host != leaver]
        rollout.inspect(hosts)
        _require_quorum(rollout)
        # After an interruption it may be left only in other nodes' files, or only in the running configuration.
        listings = [host for state in rollout.states.values() if state.files for host in state.hosts()]
        listings += [Host(node.name, node.id) for view in rollout.views.values() for node in view.nodes]
        target = leaver or next((host for host in listings if options.node in (host.name, str(host.id))), None)
        if target is None:
            return conclude(
                options, f"{options.node} is not in the cluster; its nodes are {listed(host.name for host in hosts)}."
            )
        reachable = _inspect_leaver(rollout, target) if leaver or _is_member(rollout, target) else True
        rollout.edit(hosts, lambda file: edits.remove_node(file, target.name))
        rollout.validate(leaving=[target.id])
        if not options.dry_run:
            if reachable and (leaver or _is_member(rollout, target)):
                rollout.begun = True
                rollout.step("stop", "retire", {target: {}}, lambda _: "stopped and disabled; its file is now FILE.removed")
                rollout.wait(
                    "leave", rollout.views, f"continues without {target.name}", lambda state: _still_member(state, target)
                )
            rollout.write()
            rollout.reload()
    _mention_two_node(rollout)
    if not reachable:
        print(f"{target.name} could not be reached: before it starts again, disable its daemon and remove its configuration.")
    return conclude(options, f"{target.name} was removed. It still has the cluster's key; see corosyncctl key rotate.")


def _is_member(rollout: Rollout, host: Host) -> bool:
    return any(node.member and node.id == host.id for view in rollout.views.values() for node in view.nodes)


def _still_member(state: State, host: Host) -> str:
    nodes = state.snapshot.nodes if state.snapshot else ()
    return f"{host.name} is still a member" if any(node.member and node.id == host.id for node in nodes) else ""


def _inspect_leaver(rollout: Rollout, leaver: Host) -> bool:
    """Return whether it can be reached. Raises Failed if it runs but cannot be stopped safely."""
    state = rollout.agents.states([leaver])[leaver]
    for view in rollout.views.values():
        node = view.find(str(leaver.id))
        if node and node.member and cost(view, leaver.id):
            raise Failed(
                f"the cluster would lose quorum when {leaver.name} stops; see corosyncctl quorum --without {leaver.name}"
            )
        if node and isinstance(state, str) and (node.member or node.reachable):
            raise Failed(f"{leaver.name} is running but cannot be reached over ssh ({state}); stop its daemon first")
    if isinstance(state, str):
        return False
    refuse_proxmox(state, leaver.name)
    cluster = {each.file().get(TOTEM, "cluster_name") for each in (state, *rollout.states.values()) if each.files}
    if state.node not in (None, leaver.id) or len(cluster) > 1:
        raise Failed(f"the host that ssh reaches as {leaver.name} is another node, or belongs to another cluster")
    return True


def _require_quorum(rollout: Rollout) -> None:
    """A nodelist that changes without quorum could make two partitions quorate."""
    if rollout.views and not any(view.quorate for view in rollout.views.values()):
        raise Failed("the cluster has no quorum; see corosyncctl explain quorum")


def _mention_two_node(rollout: Rollout) -> None:
    files = next(iter(rollout.files.values()))
    if editor(*next(iter(files.items()))).get(QUORUM, "two_node") == "1":
        print("two_node is set: either node may continue alone, so configure fencing or add a quorum device.")
