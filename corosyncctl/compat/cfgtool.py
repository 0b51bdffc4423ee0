"""``corosync-cfgtool``: shows the links to other nodes, reloads the configuration, stops nodes.

Source: corosync-cfgtool(8), docs/protocol/tools.md §3.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Sequence
from typing import Final

from coroipc.errors import CorosyncError
from corosyncctl.cluster.node_list import LINKS, configured_nodes, setting
from corosyncctl.compat.conventions import LARGEST_U32, error_name, error_number, failure, parse_options, run, whole_number
from corosyncctl.tool import Failed, retry_while_busy
from corosyncd import DEFAULT_TRANSPORT
from libcfg import Cfg, NodeStatus, ShutdownFlag
from libcmap import Cmap

USAGE: Final = """\
corosync-cfgtool [[-i <interface ip>] [-b] -s] [-R] [-L] [-k nodeid] [-a nodeid] [-h] [-H]

Shows and controls the daemon of this node.
options:
\t-s, --status\tthe state of each link, node by node
\t-b, --brief\twith -s: one character for each node (3 up, 1 down, n this node)
\t-i, --if\twith -s: accepted, has no effect
\t-n, --nodes\tthe reachable nodes, link by link
\t-R, --reload\treload the configuration on every node
\t-L, --reopen\treopen this node's log files after rotation
\t-k, --kill\tkill the daemon on the node with this id
\t-a, --address\tthe addresses of the node with this id
\t-H, --shutdown\tstop this node's daemon, unless a client vetoes it
\t    --force\twith -H: ignore vetoes
"""
LONG_OPTIONS: Final = {
    "if=": "-i",
    "status": "-s",
    "nodes": "-n",
    "brief": "-b",
    "reload": "-R",
    "reopen": "-L",
    "kill=": "-k",
    "address=": "-a",
    "shutdown": "-H",
    "force": "--force",
}
SHUTDOWN_ATTEMPTS: Final = 30


def main(arguments: list[str] | None = None) -> int:
    """Run the command. Return 0, 1 on error, or the daemon's error number if a reload or a log reopen fails."""
    return run(_run, arguments)


def _run(arguments: Sequence[str]) -> int:
    options, _ = parse_options(arguments, "i:snbrRLk:a:hH", tuple(LONG_OPTIONS))
    action, node_id, brief, force = "", 0, False, False
    for name, value in options:
        option = next((short for long, short in LONG_OPTIONS.items() if name == f"--{long.rstrip('=')}"), name)
        if option in ("-k", "-a"):
            number = whole_number(value, 1, LARGEST_U32)
            if number is None:
                raise Failed("The nodeid was not valid, try a positive number")
            node_id = number
        if option == "-b":
            brief = True
        elif option == "--force":
            force = True
        elif option not in ("-i", "-h", "-r"):
            action = option  # If several actions are given, the last one applies.
    match action:
        case "-s" | "-n":
            _show(by_node=action == "-n", brief=brief)
        case "-R":
            _reload()
        case "-L":
            _reopen_logs()
        case "-k":
            _kill(node_id)
        case "-a":
            _addresses(node_id)
        case "-H":
            _shut_down(force=force)
        case _:
            print(USAGE, end="")
    return 0


def connect(shown: Callable[[CorosyncError], object] = error_number) -> Cfg:
    """Connect to the cfg service. Raises Failed, with the error formatted by ``shown``."""
    with failure("Could not initialize corosync configuration API error", shown):
        return Cfg()


def _show(*, by_node: bool, brief: bool) -> None:
    with connect() as cfg:
        with failure("Could not initialize corosync cmap API error", error_number):
            cmap = Cmap()
        with cmap:
            configured = configured_nodes(cmap)
            transport = str(setting(cmap, "totem.transport") or DEFAULT_TRANSPORT)
            knet = transport not in ("udp", "udpu")
            used = {link for node in configured for link in node.addresses} if knet else set()
            kinds = [
                str(setting(cmap, f"totem.interface.{link}.knet_transport") or "udp") if link in used else "" for link in LINKS
            ]
        nodes = [node.id for node in configured]
        if not nodes:
            raise Failed("No nodes found in nodelist")
        local = cfg.local_nodeid()
        print(f"Local node ID {local}, transport {transport}")
        if by_node:
            _show_nodes(cfg, [node for node in nodes if node != local], kinds, "->" if knet else "")
        else:
            _show_links(cfg, nodes, local, kinds, brief=brief)


def _show_nodes(cfg: Cfg, nodes: list[int], kinds: list[str], arrow: str) -> None:
    for node in nodes:
        try:
            status = cfg.node_status(node)
        except CorosyncError:
            continue
        if not status.reachable:
            continue
        words = [f"nodeid: {node} reachable", *(["remote"] if status.remote else []), *(["external"] if status.external else [])]
        versions = (status.onwire_minimum, status.onwire_maximum, status.onwire_version)
        # The on-wire versions are reported only with libknet 1.26 or later, and older tools do not print them.
        print(" ".join(words) + ("   onwire (min/max/cur): {}, {}, {}".format(*versions) if any(versions) else ""))
        for number, link in enumerate(status.links):
            if link.enabled:
                state = "enabled connected" if link.connected else "enabled"
                if link.dynamically_connected:
                    state += " dynconnected"
                path = f"{link.source}{arrow}{link.destination}"
                print(f"   LINK: {number} {kinds[number]} ({path}) {state} mtu: {link.mtu}")
        print()


def _show_links(cfg: Cfg, nodes: list[int], local: int, kinds: list[str], *, brief: bool) -> None:
    statuses = []
    for node in nodes:
        try:
            statuses.append(cfg.node_status(node))
        except CorosyncError as error:
            print(f"Could not get the node status for nodeid {node}, the error is: {error_number(error)}", file=sys.stderr)
            statuses.append(NodeStatus())
    # The local node always reports a single link to itself, so take the set of links from the last remote node.
    others = [status for node, status in zip(nodes, statuses, strict=True) if node != local]
    for number, link in enumerate((others or statuses)[-1].links):
        if not link.enabled:
            continue
        print(f"LINK ID {number} {kinds[number]}\n\taddr\t= {link.source}")
        states = [(node, status.nodeid, status.links[number]) for node, status in zip(nodes, statuses, strict=True)]
        if brief:
            shown = ("n" if node == local else str(each.enabled + 2 * each.connected) for node, _, each in states)
            print(f"\tstatus\t= {''.join(shown)}")
            continue
        print("\tstatus:")
        for node, node_id, each in states:
            word = "localhost" if node == local else "connected" if each.connected else "disconnected"
            print(f"\t\tnodeid: {node_id:10}:\t{word}")


def _reload() -> None:
    print("Reloading corosync.conf...", flush=True)
    with connect(error_name) as cfg, failure("Could not reload configuration. Error", own_status=True):
        cfg.reload_configuration()
    print("Done")


def _reopen_logs() -> None:
    with connect(error_name) as cfg, failure("Could not reopen corosync logging files. Error", own_status=True):
        cfg.reopen_log_files()


def _kill(node_id: int) -> None:
    print(f"Killing node {node_id}", flush=True)
    with connect() as cfg:
        try:
            cfg.kill_node(node_id, "Killed by corosync-cfgtool")
        except CorosyncError as error:
            raise Failed(f"Could not kill node (error = {error_name(error)})") from None


def _addresses(node_id: int) -> None:
    with connect() as cfg:
        try:
            print(" ".join(cfg.node_addresses(node_id)))
        except CorosyncError:
            raise Failed(f"Could not get node address for nodeid {node_id}") from None


def _shut_down(*, force: bool) -> None:
    """Request a shutdown. As with upstream, the exit status is 0 even if the request fails."""
    with connect() as cfg:
        print("Shutting down corosync", flush=True)
        flag = ShutdownFlag.REGARDLESS if force else ShutdownFlag.REQUEST
        try:
            retry_while_busy(lambda: cfg.try_shutdown(flag), SHUTDOWN_ATTEMPTS)
        except CorosyncError as error:
            raise Failed(f"Could not shutdown (error = {error_number(error)})", 0) from None


if __name__ == "__main__":
    sys.exit(main())
