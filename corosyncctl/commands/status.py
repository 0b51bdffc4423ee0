"""``corosyncctl status``: the cluster on one screen, with what is wrong and what to do about it."""

from __future__ import annotations

import argparse
import os
import sys
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Final

from corosyncctl.cluster.snapshot import SCHEMA, VOTING, ObservedLink, ObservedNode, Snapshot, retransmit_share
from corosyncctl.cluster.verdict import verdict
from corosyncctl.commands.services import alarm, service_lines, services_as_json
from corosyncctl.diagnose.analysis.diagnosis import diagnose
from corosyncctl.diagnose.collect import observe
from corosyncctl.diagnose.model import findings
from corosyncctl.diagnose.model.findings import Finding
from corosyncctl.tool import aligned

if TYPE_CHECKING:
    from corosyncctl.pacemaker.workload import Workload

Row = tuple[str, ...]
RED: Final = "\x1b[31m{}\x1b[0m"


def add_status(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``status``."""
    parser.add_argument("--json", action="store_true", help="print JSON (with --watch, one object per change)")
    parser.add_argument("--ssh", action="store_true", help="show every node's view, version, configuration and links, over ssh")
    parser.add_argument("--watch", action="store_true", help="keep updating until interrupted")
    parser.add_argument("-c", "--config", default="", metavar="FILE", help="configuration file (default: the daemon's)")
    parser.set_defaults(run=status)


def status(options: argparse.Namespace) -> int:
    """Show the cluster. Return 0 if it is healthy, 1 if it is degraded, and 2 for no quorum, a split brain or an outage."""
    if getattr(options, "ssh", False) or getattr(options, "watch", False):
        from corosyncctl.commands import views  # Imported lazily, because it loads rich, which is slow.

        return views.show(options)
    observed = observe.quickly(getattr(options, "config", ""))
    found = diagnose(observed).findings
    if options.json:
        import json  # Imported lazily to keep the text output fast.

        state = observed.snapshot.as_json() if observed.snapshot else {"schema": SCHEMA, "error": "the daemon is not responding"}
        print(json.dumps(state | services_as_json(observed) | findings.as_json(found)))
    if observed.snapshot is None:
        observe.fail_without_daemon(observed)
    if not options.json:
        show(observed.snapshot, observed.workload, service_lines(observed))
        show_findings(found)
    return findings.exit_status(found)


def show_findings(found: Sequence[Finding]) -> None:
    """Print each finding after an empty line."""
    for each in found:
        print("", *each.lines(), sep="\n")


def show(snapshot: Snapshot, workload: Workload | None = None, services: Sequence[str] = ()) -> None:
    """Print the verdict, the lines on the services, and a row for each voter with its links."""
    members = [node for node in snapshot.nodes if node.member]
    print(
        f"{snapshot.cluster} · {alarm(workload)}{len(members)} of {len(snapshot.nodes)} nodes · {verdict(snapshot)} · "
        f"ring {snapshot.representative:x}.{snapshot.sequence:x}",
        *services,
        "",
        sep="\n",
    )
    coloured = sys.stdout.isatty() and not os.environ.get("NO_COLOR")
    for line in _aligned(_rows(snapshot)):
        print(RED.format(line) if coloured and line.startswith("○") else line)
    if snapshot.frames_sent is not None and snapshot.frames_resent is not None:
        print(f"\nRetransmits: {retransmit_share(snapshot.frames_resent, snapshot.frames_sent)}.")


def _rows(snapshot: Snapshot) -> list[Row]:
    numbers = sorted({link.number for node in snapshot.nodes for link in node.links})
    heading = ("  NODE", "VOTES", *(f"LINK {number}" for number in numbers))
    rows = [heading, *(_node_row(snapshot, node, numbers) for node in snapshot.nodes)]
    if device := _device_row(snapshot):
        rows.append((*device, *[""] * len(numbers))[: len(heading)])
    return rows


def _node_row(snapshot: Snapshot, node: ObservedNode, numbers: Sequence[int]) -> Row:
    name = node.name + (" (here)" if node.id == snapshot.node else "") + (" (quarantined)" if node.held else "")
    votes = str(node.votes) if node.member and node.votes is not None else "-"
    links = {link.number: _link(snapshot, node, link) for link in node.links}
    return f"{'●' if node.member else '○'} {name}", votes, *(links.get(number, "") for number in numbers)


def _device_row(snapshot: Snapshot) -> Row:
    own = next((node.device for node in snapshot.nodes if node.id == snapshot.node), None)
    if not own or not snapshot.votes:
        return ()
    state = f"{snapshot.device_host or ''}  {own}".strip()
    return ("● quorum device", str(snapshot.votes.device_votes), state) if own == VOTING else ("○ quorum device", "-", state)


def _aligned(rows: Sequence[Row]) -> Iterator[str]:
    return ("  ".join(row).rstrip() for row in aligned(rows, right=[1]))


def _link(snapshot: Snapshot, node: ObservedNode, link: ObservedLink) -> str:
    if node.id != snapshot.node:
        return f"{link.address}  {'up' if link.connected else 'down'}  {link.loss_text}".rstrip()
    faulty = next((each for each in snapshot.interfaces if each.link == link.number and not each.carrier), None)
    return f"{link.address}  {'no carrier' if faulty.name else 'missing'}" if faulty else link.address
