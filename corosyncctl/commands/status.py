"""``corosyncctl status``: the cluster on one screen, with what is wrong and what to do about it."""

from __future__ import annotations

import argparse
import os
import sys
from itertools import combinations
from typing import Final

from corosyncctl.cluster.snapshot import Node, Snapshot, take
from corosyncctl.tool import counted

WARNING: Final = 1
CRITICAL: Final = 2
RED: Final = "\x1b[31m{}\x1b[0m"


def add_status(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``status``."""
    parser.add_argument("--json", action="store_true", help="print JSON")
    parser.set_defaults(run=status)


def status(options: argparse.Namespace) -> int:
    """Show the cluster; 0 where all is well, 1 where something is missing, 2 without quorum."""
    snapshot = take()
    if options.json:
        import json  # Here, since people wait for the other form.

        print(json.dumps(snapshot.as_json()))
    else:
        show(snapshot)
    return CRITICAL if not snapshot.quorate else WARNING if snapshot.problems() else 0


def show(snapshot: Snapshot) -> None:
    """Print the verdict, the nodes with their links, and the next step where there is one."""
    members = [node for node in snapshot.nodes if node.member]
    print(
        f"{snapshot.cluster} · {len(members)} of {len(snapshot.nodes)} nodes · {verdict(snapshot)} · "
        f"ring {snapshot.representative:x}.{snapshot.sequence:x}\n"
    )
    numbers = sorted({link.number for node in snapshot.nodes for link in node.links})
    rows = [("  NODE", "VOTES", *(f"LINK {number}" for number in numbers))]
    for node in snapshot.nodes:
        name = f"{node.name} (here)" if node.id == snapshot.node else node.name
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
    for name in snapshot.disabled_engines:
        print(f"\nThe engine {name} is disabled after repeated failures. Check the log, then restart the daemon.")
    if len(snapshot.problems()) > len(snapshot.disabled_engines):
        print("\ncorosyncctl explain shows why.")
    if not snapshot.quorate:
        print(f"\n{way_back(snapshot)}")


def _link(snapshot: Snapshot, node: Node, address: str, connected: bool) -> str:
    return address if node.id == snapshot.node else f"{address}  {'up' if connected else 'down'}"


def verdict(snapshot: Snapshot) -> str:
    """The quorum decision with its numbers."""
    votes = snapshot.votes
    if votes is None:
        return "quorate" if snapshot.quorate else "NO QUORUM"
    numbers = f"{counted(votes.total, 'vote')} of {max(votes.expected, votes.total)}, {votes.needed} needed"
    return f"quorate: {numbers}" if snapshot.quorate else f"NO QUORUM: {numbers}"


def way_back(snapshot: Snapshot) -> str:
    """Which nodes would bring quorum back, and what to do if they never return."""
    absent = [node for node in snapshot.nodes if not node.member]
    votes = snapshot.votes
    if votes is None or not absent:
        return "Quorum returns when the quorum device or more nodes vote."
    if votes.total >= votes.needed:
        return "There are enough votes, but all nodes must first be seen together (wait_for_all): start the missing ones."
    missing = votes.needed - votes.total
    for count in range(1, len(absent) + 1):
        enough = [some for some in combinations(absent, count) if sum(node.votes or 1 for node in some) >= missing]
        if enough:
            break
    else:
        return "All configured nodes together have too few votes: compare quorum.expected_votes with the nodes' votes."
    ways = " or with ".join(" and ".join(node.name for node in some) for some in enough[:3])
    either = "it is" if len(absent) == 1 else "they are"
    return (
        f"Quorum returns with {ways}. Only if you have confirmed that {either} powered off (risk of split brain):\n"
        f"  corosyncctl quorum expect {sum(node.votes or 0 for node in snapshot.nodes if node.member) or 1}"
    )
