"""``corosyncctl groups``: lists the cluster's process groups and their members."""

from __future__ import annotations

import argparse
import json
import re
from typing import Any

from corosyncctl.cluster.node_list import configured_nodes
from corosyncctl.cluster.probe import GROUP_PREFIX
from corosyncctl.tool import as_text, counted, printable
from libcmap import Cmap, Map
from libcpg import Cpg


def add_groups(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``groups``."""
    parser.add_argument("--json", action="store_true", help="print JSON")
    parser.set_defaults(run=groups)


def groups(options: argparse.Namespace) -> int:
    """Show every group with its members."""
    with Cmap() as cmap, Cmap(Map.STATS) as statistics, Cpg() as cpg:
        names = {node.id: node.name for node in configured_nodes(cmap)}
        here = cpg.local_nodeid()
        # Process names are known only for local clients: stats.ipcs.service2.PID.POINTER.procname.
        programs = {
            int(match[1]): str(value.value)
            for key, value in statistics.items("stats.ipcs.")
            if (match := re.fullmatch(r"stats\.ipcs\.service\d+\.(\d+)\..*\.procname", key))
        }
        found: dict[bytes, list[dict[str, Any]]] = {}
        for entry in cpg.iterate():
            if entry.group.startswith(GROUP_PREFIX):
                continue
            program = programs.get(entry.pid) if entry.nodeid == here else None
            member = {"node": names.get(entry.nodeid) or f"node {entry.nodeid}", "pid": entry.pid, "program": program}
            found.setdefault(entry.group, []).append(member)
    if options.json:
        entries = [{"name": as_text(name), "members": members} for name, members in sorted(found.items())]
        print(json.dumps({"schema": 1, "groups": entries}))
        return 0
    if not found:
        print("No client has joined a group.")
    for name, members in sorted(found.items()):
        text = name.removesuffix(b"\0").decode(errors="backslashreplace")  # C clients include the NUL in the name.
        print(f"{printable(text)}  {counted(len(members), 'member')}")
        width = max(len(member["node"]) for member in members)
        for member in members:
            print(printable(f"  {member['node']:{width}}  {member['pid']:>8}  {member['program'] or ''}".rstrip()))
    return 0
