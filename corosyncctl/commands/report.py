"""``corosyncctl report``: collects a support bundle from this node, or from all."""

from __future__ import annotations

import argparse
import json
import os
import re
import time
from collections.abc import Mapping

from corosyncctl import terminal
from corosyncctl.agent.client import Agents
from corosyncctl.agent.operations import REPORT, Report
from corosyncctl.agent.protocol import HostFailure, Message
from corosyncctl.cluster.snapshot import SCHEMA
from corosyncctl.diagnose import privacy
from corosyncctl.diagnose.bundle import collect, logs_without_agent, observations_of, secrets_in, write_bundle
from corosyncctl.diagnose.collect import stored_survey
from corosyncctl.diagnose.collect.remote import other_hosts, with_survey
from corosyncctl.diagnose.model.observations import Observations
from corosyncctl.ssh import TargetHost
from corosyncctl.tool import Failed, printable


def add_report(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``report``."""
    parser.add_argument("-o", "--output", metavar="FILE", help="default: corosync-report-DATE-TIME.tar.gz")
    parser.add_argument("--ssh", action="store_true", help="include all other nodes, over ssh")
    parser.add_argument("-c", "--config", default="", metavar="FILE", help="configuration file (default: the daemon's)")
    parser.set_defaults(run=_report)


def _of_this_node(config: str) -> dict[str, str]:
    own = collect(config)
    here = observations_of(own).here
    return _members({here: own}) | _manifest(here, {}, ssh=False)


def _of_cluster(config: str) -> tuple[dict[str, str], dict[str, str]]:
    """Return the files of all nodes, and why each of the missing nodes has not reported."""
    agents, own = Agents(config), dict[str, str]()

    def observe() -> Observations:
        own.update(collect(config))
        return observations_of(own)

    observed, states = with_survey(config, agents, observe)
    nodes, failures, without_agent, hosts = {observed.here: own}, {}, [], other_hosts(observed)
    with terminal.progress("collect", (host.name for host in hosts)) as finished:

        def done(host: TargetHost, reply: Report | HostFailure) -> None:
            if isinstance(reply, HostFailure):
                failures[host.name] = reply.reason
                without_agent.extend([] if reply.unreachable else [host.id])
            else:
                nodes[host.id] = dict(reply.files)
            finished(host.name, failures.get(host.name, "done"), host.name not in failures)

        agents.ask(REPORT, dict.fromkeys(hosts, Message()), done)
    added = _members(logs_without_agent(observed, without_agent, agents.ssh) if without_agent else {})
    added[stored_survey.FILE] = stored_survey.stored(observed, privacy.comparable(observed.files))
    secrets = secrets_in(text for state in states for text in state.files.values())
    added = {name: secrets.removed_from(text) for name, text in added.items()}
    return _members(nodes) | added | _manifest(observed.here, failures, ssh=True), failures


def _members(nodes: Mapping[int, Mapping[str, str]]) -> dict[str, str]:
    """Name the directories by node id, and sanitise the file names, to prevent path traversal."""
    return {f"node-{node}/{re.sub(r'[^A-Za-z0-9.-]', '_', name)}": text for node in nodes for name, text in nodes[node].items()}


def _manifest(here: int, failures: Mapping[str, str], *, ssh: bool) -> dict[str, str]:
    return {"manifest.json": json.dumps({"schema": SCHEMA, "node": here, "ssh": ssh, "unreachable": failures})}


def _report(options: argparse.Namespace) -> int:
    output = options.output or f"corosync-report-{time.strftime('%Y%m%d-%H%M%S')}.tar.gz"
    if os.path.lexists(output):
        raise Failed(f"{output} exists; specify another file with -o")
    members, failures = _of_cluster(options.config) if options.ssh else (_of_this_node(options.config), {})
    write_bundle(output, members)
    print(
        printable(f"{output}  written. It has addresses, names and logs, but no keys. Read it with corosyncctl explain --report.")
    )
    return int(bool(failures))
