"""``corosyncctl status``: the cluster on one screen, with what is wrong and what to do about it."""

from __future__ import annotations

import argparse
import os
import sys
from collections.abc import Sequence
from datetime import datetime
from typing import Final

from corosyncctl.cluster.flight_record import state_directory
from corosyncctl.cluster.snapshot import Node, Snapshot, take_probed
from corosyncctl.cluster.verdict import CRITICAL, WARNING, verdict, way_back
from corosyncctl.diagnose import faults
from corosyncctl.diagnose.events import recent
from corosyncctl.diagnose.faults import Fault, Kind

RED: Final = "\x1b[31m{}\x1b[0m"
PROBED_NODES: Final = 4
"""With more missing nodes, ``status`` leaves it to ``explain quorum`` to find out whether they still answer."""


def add_status(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``status``."""
    parser.add_argument("--json", action="store_true", help="print JSON (with --watch, one object per change)")
    parser.add_argument("--ssh", action="store_true", help="show every node's view, version, configuration and links, over ssh")
    parser.add_argument("--watch", action="store_true", help="keep updating until interrupted")
    parser.add_argument("-c", "--config", default="", metavar="FILE", help="configuration file for --ssh and --watch")
    parser.set_defaults(run=status)


def status(options: argparse.Namespace) -> int:
    """Show the cluster; 0 where all is well, 1 where it is degraded, 2 without quorum."""
    if getattr(options, "ssh", False) or getattr(options, "watch", False):
        from corosyncctl.commands import views  # Loads rich.

        return views.show(options)
    snapshot = take_probed()
    running: list[Node] | None = None
    events = recent(state_directory()) if snapshot.corosyncd else []
    if not snapshot.quorate and not options.json and len(snapshot.missing) <= PROBED_NODES:
        from corosyncctl.diagnose.case import answering
        from corosyncctl.diagnose.network import examine

        snapshot, heard, network = examine(snapshot)
        running = answering(snapshot, events, heard, network)
    found = faults.find(snapshot, events, datetime.now().astimezone())
    if options.json:
        import json  # Here, since people wait for the other form.

        print(json.dumps(snapshot.as_json() | {"faults": [each.as_json() for each in found]}))
    else:
        show(snapshot, found, running)
    return exit_status(snapshot, found)


def exit_status(snapshot: Snapshot, found: Sequence[Fault] = ()) -> int:
    """The Nagios status of a node's view."""
    return CRITICAL if not snapshot.quorate else WARNING if found or snapshot.problems() else 0


def show(snapshot: Snapshot, found: Sequence[Fault] = (), running: Sequence[Node] | None = ()) -> None:
    """Print the verdict, the nodes with their links, the faults, and how to regain quorum; see ``way_back``."""
    members = [node for node in snapshot.nodes if node.member]
    print(
        f"{snapshot.cluster} · {len(members)} of {len(snapshot.nodes)} nodes · {verdict(snapshot)} · "
        f"ring {snapshot.representative:x}.{snapshot.sequence:x}\n"
    )
    numbers = sorted({link.number for node in snapshot.nodes for link in node.links})
    rows = [("  NODE", "VOTES", *(f"LINK {number}" for number in numbers))]
    for node in snapshot.nodes:
        name = f"{node.name} (here)" if node.id == snapshot.node else node.name
        name += " (quarantined)" if node.held else ""
        votes = str(node.votes) if node.member and node.votes is not None else "-"
        links = {link.number: _link(snapshot, node, link.address, link.connected) for link in node.links}
        rows.append((f"{'●' if node.member else '○'} {name}", votes, *(links.get(number, "") for number in numbers)))
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    coloured = sys.stdout.isatty() and not os.environ.get("NO_COLOR")
    for row, present in zip(rows, (True, *(node.member for node in snapshot.nodes)), strict=True):
        name, votes, *texts = (cell.ljust(width) for cell, width in zip(row, widths, strict=True))
        line = "  ".join((name, votes.strip().rjust(widths[1]), *texts)).rstrip()
        print(line if present or not coloured else RED.format(line))
    if snapshot.frames_sent is not None and snapshot.frames_resent is not None:
        print(f"\nRetransmits: {snapshot.frames_resent:,} of {snapshot.frames_sent:,}.")
    for fault in found:
        if fault.kind is not Kind.LINK:
            print(f"\n{fault.cause} {fault.next_step}")
    if len(snapshot.problems()) > len(snapshot.disabled_engines):
        print("\ncorosyncctl explain shows why.")
    if not snapshot.quorate:
        print(f"\n{way_back(snapshot, running)}")


def _link(snapshot: Snapshot, node: Node, address: str, connected: bool) -> str:
    return address if node.id == snapshot.node else f"{address}  {'up' if connected else 'down'}"
