"""``corosyncctl device``: add or remove the cluster's quorum device."""

from __future__ import annotations

import argparse
import re
from collections.abc import Collection
from contextlib import suppress
from dataclasses import replace
from typing import Final

from corosyncctl.agent.session import ClusterSession
from corosyncctl.change import rollout
from corosyncctl.change.command import cluster_session, conclude
from corosyncctl.change.options import add_common_arguments
from corosyncctl.change.plan import plan_edit
from corosyncctl.config_files.editor import Editor, editor
from corosyncctl.config_files.edits import DEVICE, NET, NODES, QUORUM, TOTEM, addresses_of, is_on, name_of
from corosyncctl.device import clients, heuristic, settings
from corosyncctl.device.clients import Clients
from corosyncctl.device.server import Server, ServerState
from corosyncctl.guard.verdict import NO_QUORUM
from corosyncctl.ssh import TargetHost
from corosyncctl.tool import Failed, listed, printable

_NO_DEVICE: Final = "The cluster has no quorum device."


def add_device(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``device`` and its commands."""
    commands = parser.add_subparsers(metavar="COMMAND", required=True)
    text = "set up corosync-qnetd on a host outside the cluster, and corosync-qdevice with TLS on every node"
    add = commands.add_parser("add", help=text, description=f"{text[0].upper()}{text[1:]}.")
    add.add_argument("host", type=_parse_host, metavar="HOST[=ADDRESS]", help="the host, and the address that the nodes use")
    add_algorithm_argument(add)
    add.set_defaults(run=_add)
    text = "stop corosync-qdevice on every node, and remove its configuration and certificate"
    remove = commands.add_parser("remove", help=text, description=f"{text.capitalize()}.")
    text = "if the cluster has two nodes, let either continue alone; without fencing, both do when the network fails"
    remove.add_argument("--two-node", action="store_true", help=text)
    remove.set_defaults(run=_remove)
    for command in (add, remove):
        add_common_arguments(command)


def add_algorithm_argument(parser: argparse.ArgumentParser) -> None:
    """Declare ``--algorithm``."""
    text = (
        "the quorum device's algorithm; lms can leave two partitions quorate (default: the present one, or ffsplit for a new "
        "device and an even number of nodes)"
    )
    parser.add_argument("--algorithm", choices=settings.ALGORITHMS, help=text)


def _parse_host(text: str) -> TargetHost:
    name, _, address = text.partition("=")
    if not re.fullmatch(r"[\w:][\w.:%-]*(=[\w:][\w.:%-]*)?", text, re.ASCII):
        raise argparse.ArgumentTypeError(f"expected HOST or HOST=ADDRESS, got {text!r}; set an ssh user in ~/.ssh/config")
    return TargetHost(name, address=address or name)


def _add(options: argparse.Namespace) -> int:
    host: TargetHost = options.host
    with cluster_session(options) as session:
        hosts = session.begin()
        _refuse_unsuitable(session, host)
        file = session.local.file()
        algorithm = options.algorithm or _default_algorithm(session)
        server = Server(session.agents.ssh, host, file.get(TOTEM, "cluster_name") or "")
        found = server.inspect()
        nodes = Clients(session, host.address, found.port or settings.port_of(file))
        nodes.require_name()
        nodes.inspect(hosts)
        nodes.require_port(hosts, listening=found.port is not None)
        _refuse_namesake(session, nodes, found, host)
        _refuse_mixed_algorithms(session, found, algorithm)
        pinged = nodes.choose_heuristic(hosts, algorithm)

        def configure(file: Editor) -> None:
            settings.add(file, host.address, nodes.port, algorithm)
            heuristic.put(file, pinged)

        plan = plan_edit(session, hosts, configure)
        restart = nodes.must_restart(plan, found.authority)
        change = rollout.validate(session, plan, device_stopped=restart)
        if not options.dry_run:
            started = session.act(server.start, found.differs_from)
            if started.port != nodes.port:
                raise Failed(f"corosync-qnetd on {host.name} has started on port {started.port}, not {nodes.port}")
            if started.admits_plain_clients:
                print(printable(f"corosync-qnetd on {host.name} keeps its options, and so also admits clients without TLS."))
            if found.port is None:
                nodes.inspect(hosts)
                nodes.require_port(hosts)
            if restart:
                clients.stop(session, hosts)
            nodes.certify(hosts, started.authority, server)
            rollout.apply(session, change)
            nodes.start(hosts)
        rollout.summarize(session, change)
    nodes.mention_drawback(algorithm, len(file.sections(NODES)))
    if algorithm == "lms" and is_on(file, "wait_for_all"):
        print("With lms and wait_for_all, a cut-off node keeps the device's vote, so only fencing prevents two quorums.")
    if options.skip and not options.dry_run:
        print(printable(f"Rerun this command when {listed(options.skip)} can be reached, to set up corosync-qdevice there."))
    state = "votes" if any(view.quorate for view in session.views.values()) else "is configured"
    message = f"The quorum device on {host.name} {state}, with the algorithm {algorithm} and TLS."
    return conclude(options, session, message)


def _default_algorithm(session: ClusterSession) -> str:
    """Return the algorithm of an existing device, or the one for a new device. Raises Failed if the user must choose."""
    files = [state.file() for state in session.states.values() if state.files]
    # After an interrupted run, only some files have the device.
    if configured := [file for file in files if file.get(DEVICE, "model")]:
        return settings.algorithm_of(configured[0])
    count = len(session.local.file().sections(NODES))
    if count % 2:
        raise Failed(
            f"{count} nodes cannot split evenly, so they need no quorum device. To add one anyway, choose --algorithm ffsplit, "
            "whose vote tolerates no further failure, or --algorithm lms, which can leave two partitions quorate"
        )
    return settings.DEFAULT_ALGORITHM


def _refuse_unsuitable(session: ClusterSession, host: TargetHost) -> None:
    file = session.local.file()
    nodes = file.sections(NODES)
    if file.get(QUORUM, "provider") != "corosync_votequorum" or len(nodes) < 2:
        raise Failed("a quorum device needs at least two nodes, and 'provider: corosync_votequorum' in the quorum section")
    name = file.get(TOTEM, "cluster_name") or ""
    if not re.fullmatch(r"\w[\w.-]{0,63}", name, re.ASCII):
        raise Failed(f"totem.cluster_name goes into the certificate: expected up to 64 letters, digits and . _ -, got {name!r}")
    for node in nodes:
        if {host.name, host.address} & {name_of(node), *addresses_of(node).values()}:
            raise Failed(f"{host.name} is the node {name_of(node)}; a quorum device must not fail together with a node")
    for own_file in (state.file() for state in session.states.values() if state.files):
        model, address = own_file.get(DEVICE, "model"), own_file.get(NET, "host")
        if model not in (None, "net"):
            raise Failed(f"the cluster already has a quorum device of the model {model}; run corosyncctl device remove first")
        if address not in (None, host.address):
            raise Failed(
                f"the cluster already has the quorum device {address}. If {host.name} is that server, run corosyncctl device add "
                f"{host.name}={address}. To replace the server, run corosyncctl device remove first"
            )
    in_force = {feature for view in session.views.values() if view.votes for feature in view.votes.features}
    if conflicts := [option for option in settings.INCOMPATIBLE if option in in_force or is_on(file, option)]:
        raise Failed(
            f"a quorum device cannot be combined with {listed(conflicts)}, which a reload cannot turn off. Remove that from the "
            "quorum section, and run corosyncctl config sync and restart --all"
        )


def _refuse_namesake(session: ClusterSession, nodes: Clients, server: ServerState, host: TargetHost) -> None:
    """Refuse a server that already serves another cluster of this name. qnetd would treat both as partitions of one cluster."""
    absent = {node.id for node in session.local.hosts()} - {node.id for node in nodes.reports}
    ours = {node.id for node, report in nodes.reports.items() if report.running}
    certified = nodes.holders(server.authority)
    if server.clients - ours - (absent if certified else set()):
        raise Failed(
            f"{host.name} already serves another cluster named '{nodes.cluster}'. Use another host, or change "
            "totem.cluster_name, and run corosyncctl config sync and restart --all"
        )
    if server.signed_before and not certified:
        print(printable(f"Warning: {host.name} has served a cluster named '{nodes.cluster}' before. Names must be unique."))


def _refuse_mixed_algorithms(session: ClusterSession, server: ServerState, algorithm: str) -> None:
    """Refuse a new algorithm while a skipped node is connected with the old one: qnetd would reject the restarted clients."""
    connected = [host.name for host in session.local.hosts() if host.id in server.clients and host not in session.states]
    current = settings.algorithm_of(session.local.file())
    if connected and algorithm != current:
        raise Failed(
            f"{listed(connected)} is still connected to the quorum device with {current}, and all nodes need the same algorithm; "
            f"restore the connection first, or add --algorithm {current}"
        )


def _remove(options: argparse.Namespace) -> int:
    with cluster_session(options) as session:
        hosts = session.begin()
        if not _has_had_device(session, hosts):
            return conclude(options, session, _NO_DEVICE)
        plan = plan_edit(session, hosts, lambda file: settings.remove(file, two_node=options.two_node))
        plan = replace(plan, two_node=options.two_node)
        # The cluster may need the device's vote until the reload lowers the quorum.
        stop_first = not rollout.judge(session, plan, device_stopped=True).predicts(NO_QUORUM)
        change = rollout.validate(session, plan, device_stopped=stop_first)
        if not options.dry_run:
            if stop_first:
                clients.stop(session, hosts)
            rollout.apply(session, change)
            session.inspect(hosts)
            clients.stop(session, hosts, forget=True)
        rollout.summarize(session, change)
    file = session.local.file()
    if len(file.sections(NODES)) == 2 and not options.dry_run:
        if is_on(file, "two_node"):
            print("two_node is set: either node may continue alone, so configure fencing.")
        else:
            print("With two nodes, the loss of either now costs quorum. If you have fencing, rerun this with --two-node.")
    return conclude(
        options, session, "The quorum device was removed. Its server was left as it is." if session.changed else _NO_DEVICE
    )


def _has_had_device(session: ClusterSession, hosts: Collection[TargetHost]) -> bool:
    """Return whether a device is registered or configured. After an interrupted run, only the backups may mention it."""
    for state in (session.states[host] for host in hosts):
        for path, text in (*state.files.items(), *state.previous_files.items()):
            with suppress(Failed):  # A backup file may be invalid.
                if editor(path, text).sections(DEVICE):
                    return True
    return any(view.votes and view.votes.device is not None for view in session.views.values())
