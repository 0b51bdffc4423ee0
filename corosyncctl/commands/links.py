"""``corosyncctl link``: adds a link to a running cluster, or removes one."""

from __future__ import annotations

import argparse

from corosyncctl.agent.session import ClusterSession
from corosyncctl.agent.state import State
from corosyncctl.change import rollout
from corosyncctl.change.command import cluster_session, conclude
from corosyncctl.change.options import add_common_arguments
from corosyncctl.change.plan import plan_edit
from corosyncctl.cluster.node_list import LINKS
from corosyncctl.commands import new_cluster
from corosyncctl.commands.new_cluster import NewNode
from corosyncctl.config_files import edits
from corosyncctl.config_files.edits import NODES, TOTEM, addresses_of, name_of
from corosyncctl.tool import Failed, listed


def add_link(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``link`` and its commands."""
    commands = parser.add_subparsers(metavar="COMMAND", required=True)
    text = "add a link on every node, and wait until it is up"
    add = commands.add_parser("add", help=text, description=f"{text.capitalize()}.")
    add.add_argument(
        "node", nargs="+", type=new_cluster.parse_node, metavar="NAME=ADDRESS", help="every node's address on the link"
    )
    add.add_argument("--link", type=int, choices=LINKS, metavar="N", help="its number, 0 to 7 (default: the lowest free one)")
    add.set_defaults(run=_add)
    text = "remove a link on every node, unless two members depend on it"
    remove = commands.add_parser("remove", help=text, description=f"{text.capitalize()}.")
    remove.add_argument("link", type=int, choices=LINKS, metavar="N", help="its number")
    remove.set_defaults(run=_remove)
    for command in (add, remove):
        add_common_arguments(command)


def _add(options: argparse.Namespace) -> int:
    nodes: list[NewNode] = options.node
    with cluster_session(options) as session:
        if fault := new_cluster.fault_of(nodes, new_cluster.DEFAULT_NAME):
            raise Failed(fault)
        hosts = session.begin()
        local = session.local
        addresses = {node.name: node.addresses[0] for node in nodes}
        names = [host.name for host in local.hosts()]
        if sorted(addresses) != sorted(names) or len(nodes[0].addresses) != 1:
            raise Failed(f"expected one address for each of {listed(names, len(names))}")
        if local.file().get(TOTEM, "transport") in ("udp", "udpu"):
            raise Failed("only the transport knet has several links")
        link = _number(session, addresses, options.link)
        plan = plan_edit(session, hosts, lambda file: edits.add_link(file, link, addresses))
        change = rollout.validate(session, plan)
        rollout.apply(session, change)
        if not options.dry_run:
            session.wait("connect", session.views, f"link {link} is up", lambda state: _down(state, link))
        rollout.summarize(session, change)
    return conclude(options, session, f"Link {link} was added." if session.changed else f"Link {link} exists.")


def _number(session: ClusterSession, addresses: dict[str, str], wanted: int | None) -> int:
    """Choose the link number, reusing that of an interrupted run if any file already has these addresses."""
    used: dict[int, dict[str, str]] = {}
    for state in session.states.values():
        for node in state.file().sections(NODES):
            for link, address in addresses_of(node).items():
                used.setdefault(link, {})[name_of(node)] = address
    candidates = [link for link in used if used[link] == addresses] + [link for link in LINKS if link not in used]
    if wanted is not None and wanted not in candidates:
        raise Failed(f"link {wanted} exists with other addresses; remove it first, or choose another number")
    if not candidates:
        raise Failed(f"all {len(LINKS)} links are in use")
    return candidates[0] if wanted is None else wanted


def _down(state: State, number: int) -> str:
    members = [node for node in state.snapshot.nodes if node.member] if state.snapshot else []
    down = listed(node.name for node in members if not any(link.number == number and link.connected for link in node.links))
    return down and f"link {number} to {down} is down: check that network, and UDP port {5405 + number} (by default)"


def _remove(options: argparse.Namespace) -> int:
    with cluster_session(options) as session:
        hosts = session.begin()
        local = session.local
        if any(addresses_of(node).keys() == {options.link} for node in local.file().sections(NODES)):
            raise Failed(f"link {options.link} is the only link; add another one first")
        plan = plan_edit(session, hosts, lambda file: edits.remove_link(file, options.link))
        change = rollout.validate(session, plan)
        rollout.apply(session, change)
        rollout.summarize(session, change)
    message = f"Link {options.link} was removed." if session.changed else f"There is no link {options.link}."
    return conclude(options, session, message)
