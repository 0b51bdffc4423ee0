"""``corosyncctl report``: collects a support bundle from this node, or from all."""

from __future__ import annotations

import argparse
import json
import os
import re
import time

from corosyncctl import terminal
from corosyncctl.change.hosts import Agents
from corosyncctl.change.operations import REPORT, Report
from corosyncctl.change.protocol import HostFailure, Message
from corosyncctl.cluster.snapshot import SCHEMA
from corosyncctl.diagnose.bundle import case_of, collect, write_bundle
from corosyncctl.diagnose.collect.remote import other_hosts
from corosyncctl.ssh import TargetHost
from corosyncctl.tool import Failed, printable


def add_report(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``report``."""
    parser.add_argument("-o", "--output", metavar="FILE", help="default: corosync-report-DATE-TIME.tar.gz")
    parser.add_argument("--ssh", action="store_true", help="include all other nodes, over ssh")
    parser.add_argument("-c", "--config", default="", metavar="FILE", help="configuration file (default: the daemon's)")
    parser.set_defaults(run=_report)


def _report(options: argparse.Namespace) -> int:
    output = options.output or f"corosync-report-{time.strftime('%Y%m%d-%H%M%S')}.tar.gz"
    if os.path.lexists(output):
        raise Failed(f"{output} exists; specify another file with -o")
    own = collect(options.config)
    case = case_of(own)
    nodes, failures = {case.here: own}, {}
    hosts = other_hosts(case) if options.ssh else []
    with terminal.progress("collect", (host.name for host in hosts)) as finished:

        def done(host: TargetHost, reply: Report | HostFailure) -> None:
            if isinstance(reply, HostFailure):
                failures[host.name] = reply.reason
            else:
                nodes[host.id] = dict(reply.files)
            finished(host.name, failures.get(host.name, "done"), host.name not in failures)

        Agents(options.config).ask(REPORT, dict.fromkeys(hosts, Message()), done)
    # Directories are named by node id, and file names are sanitised, to prevent path traversal.
    members = {
        f"node-{node}/{re.sub(r'[^A-Za-z0-9.-]', '_', name)}": text for node in nodes for name, text in nodes[node].items()
    }
    members["manifest.json"] = json.dumps({"schema": SCHEMA, "node": case.here, "ssh": options.ssh, "unreachable": failures})
    write_bundle(output, members)
    print(
        printable(f"{output}  written. It has addresses, names and logs, but no keys. Read it with corosyncctl explain --report.")
    )
    return int(bool(failures))
