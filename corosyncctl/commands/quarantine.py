"""``corosyncctl quarantine``: list the nodes that are kept out of the ring or had recent faults, or release one."""

from __future__ import annotations

import argparse
import json
from contextlib import suppress
from typing import Final

from coroipc.errors import TryAgain
from corosyncctl.cluster.quarantine import read
from corosyncctl.cluster.snapshot import ANSWER_SECONDS, SCHEMA, ObservedNode, Snapshot, take, time_limit
from corosyncctl.cluster.verdict import WARNING
from corosyncctl.diagnose.analysis.ring import quarantines
from corosyncctl.diagnose.collect.observe import of_snapshot
from corosyncctl.tool import Failed, listed, polling
from corosyncd.icmap.runtime_keys import RELEASE_KEY
from libcmap import Cmap, Map

RELEASE_SECONDS: Final = 5.0
POLL_SECONDS: Final = 0.05


def add_quarantine(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``quarantine`` and its command."""
    parser.add_argument("--json", action="store_true", help="print the list as JSON")
    parser.set_defaults(run=_list)
    text = "readmit a quarantined node without waiting for the health check or a hold-down"
    release = parser.add_subparsers(metavar="COMMAND").add_parser("release", help=text, description=f"{text.capitalize()}.")
    release.add_argument("node", metavar="NODE", help="name or id")
    release.set_defaults(run=_release)


def _snapshot() -> Snapshot:
    snapshot = take()
    if not snapshot.corosyncd:
        raise Failed("this node runs Corosync, which has no quarantine; run the command on a node that runs corosyncd")
    return snapshot


def _list(options: argparse.Namespace) -> int:
    """Print every entry; return 1 if a node is quarantined or unstable."""
    snapshot = _snapshot()
    entries = [(node, node.quarantine) for node in snapshot.nodes if node.quarantine]
    found = list(quarantines(of_snapshot(snapshot, []).by_node[snapshot.node]))
    if options.json:
        nodes = [{"id": node.id, "name": node.name, **entry._asdict()} for node, entry in entries]
        print(json.dumps({"schema": SCHEMA, "nodes": nodes}))
    else:
        parts = [] if snapshot.quarantined else ["No node is quarantined."]
        parts += [f"{each.summary}\n{each.next_step}" for each in found]
        parts += [entry.why(node.name, snapshot.name) for node, entry in entries if not entry.is_problem]
        print("\n\n".join(parts))
    return WARNING if found else 0


def _release(options: argparse.Namespace) -> int:
    if options.json:
        raise Failed("--json applies only to the list")
    snapshot = _snapshot()
    (node,) = snapshot.named([options.node])
    if not node.held:
        held = listed(each.name for each in snapshot.quarantined)
        raise Failed(f"{node.name} is not quarantined" + (f"; quarantined: {held}" if held else ""))
    with time_limit(ANSWER_SECONDS + RELEASE_SECONDS), Cmap() as cmap, Cmap(Map.STATS) as statistics:
        cmap.set(RELEASE_KEY, node.id)
        _wait_released(statistics, node)
    print(f"{node.name} is released, and rejoins as soon as it is reachable.")
    return 0


def _wait_released(statistics: Cmap, node: ObservedNode) -> None:
    for _ in polling(RELEASE_SECONDS, POLL_SECONDS):
        with suppress(TryAgain):  # The node is joining. Retrying the whole command would report that it is not quarantined.
            entry = read(statistics, node.id)
            if entry is None or not entry.held:
                return
    raise Failed(f"{node.name} is still quarantined after {RELEASE_SECONDS:g} s; see corosyncctl events")
