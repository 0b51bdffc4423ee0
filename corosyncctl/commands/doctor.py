"""``corosyncctl doctor``: checks the cluster for problems and recommends fixes. It changes nothing."""

from __future__ import annotations

import argparse
import json
from collections.abc import Collection, Sequence

from corosyncctl.cluster.snapshot import SCHEMA
from corosyncctl.diagnose.checks import all_nodes
from corosyncctl.diagnose.checks.catalog import RULES
from corosyncctl.diagnose.checks.measurements import HostMeasurements, gather
from corosyncctl.diagnose.checks.report import as_json, examine, reasoning, report
from corosyncctl.diagnose.checks.result import Result
from corosyncctl.diagnose.collect.observe import thoroughly
from corosyncctl.diagnose.collect.remote import other_hosts
from corosyncctl.diagnose.model import findings
from corosyncctl.tool import UNREACHABLE


def add_doctor(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``doctor``."""
    parser.add_argument("rule", nargs="?", choices=RULES, metavar="RULE", help=f"explain one rule: {', '.join(RULES)}")
    parser.add_argument(
        "-c", "--config", default="", metavar="FILE", help="the configuration (default: the daemon's default file)"
    )
    parser.add_argument("--json", action="store_true", help="print JSON")
    parser.add_argument("--ssh", action="store_true", help="check all nodes, over ssh, and print each result once")
    parser.set_defaults(run=doctor)


def doctor(options: argparse.Namespace) -> int:
    """Run all checks. Return 0 if they pass, 1 for a warning, 2 for a problem, and 3 if no daemon responds."""
    if options.rule:
        print(reasoning(options.rule))
        return 0
    if getattr(options, "ssh", False):
        return _on_all_nodes(options)
    measured = gather(options.config)
    rows = examine(measured).items()
    return _show(options, measured, rows, [as_json(name, result) for name, result in rows])


def _on_all_nodes(options: argparse.Namespace) -> int:
    observed = thoroughly(options.config)
    measured = gather(options.config, observed)
    peers = [] if observed.here in observed.unconfigured else other_hosts(observed)  # An example's nodelist names no peers.
    reports = {observed.name(observed.here): all_nodes.NodeReport(examine(measured), measured.at_boot)}
    reports |= all_nodes.ask(peers, options.config)
    combined = all_nodes.combine(reports)
    rows = [(shared.rule, all_nodes.labelled(shared, len(reports))) for shared in combined]
    checks = [{**as_json(shared.rule, shared.result), "nodes": shared.nodes} for shared in combined]
    return _show(options, measured, rows, checks)


def _show(
    options: argparse.Namespace, measured: HostMeasurements, rows: Collection[tuple[str, Result]], checks: Sequence[object]
) -> int:
    """Print the results, which ``checks`` has in their JSON form, and return the exit status."""
    if options.json:
        diagnosis = findings.as_json(measured.findings)
        print(json.dumps({"schema": SCHEMA, "findings": checks, "at_boot": measured.at_boot} | diagnosis))
    else:
        print(report(rows))
    return UNREACHABLE if measured.snapshot is None else max(0, *(result.severity for _, result in rows))
