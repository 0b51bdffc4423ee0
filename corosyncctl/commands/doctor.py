"""``corosyncctl doctor``: checks the cluster for problems and recommends fixes. It changes nothing."""

from __future__ import annotations

import argparse
import json
from collections.abc import Collection, Sequence
from concurrent.futures import ThreadPoolExecutor

from corosyncctl.cluster.snapshot import SCHEMA
from corosyncctl.commands.services import loss_as_json
from corosyncctl.diagnose.checks import all_nodes, readiness, shared_files
from corosyncctl.diagnose.checks.catalog import RULES
from corosyncctl.diagnose.checks.measurements import HostMeasurements, gather
from corosyncctl.diagnose.checks.report import as_json, examine, reasoning, report
from corosyncctl.diagnose.checks.result import Result
from corosyncctl.diagnose.collect.observe import thoroughly
from corosyncctl.diagnose.collect.remote import other_hosts
from corosyncctl.diagnose.model import findings
from corosyncctl.guard.verdict import NodeLoss
from corosyncctl.ssh import TargetHost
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
    return _show(options, measured, rows, [as_json(name, result) for name, result in rows], readiness.losses(measured))


def _on_all_nodes(options: argparse.Namespace) -> int:
    observed = thoroughly(options.config)
    peers = [] if observed.here in observed.unconfigured else other_hosts(observed)  # An example's nodelist names no peers.
    here = TargetHost(observed.name(observed.here), observed.here, local=True)
    members = [here, *(peer for peer in peers if peer.id not in observed.absent)]
    with ThreadPoolExecutor(2) as pool:
        asked = pool.submit(all_nodes.ask, peers, options.config)
        files = pool.submit(shared_files.ask, members if observed.workload or observed.pacemakers else [], options.config)
        measured = gather(options.config, observed)
    reports = {here.name: all_nodes.NodeReport(examine(measured), measured.at_boot, readiness.losses(measured))} | asked.result()
    compared, losses = shared_files.check(files.result(), all_nodes.cluster_losses(measured.losses, reports))
    combined = all_nodes.combine(reports, losses) + [all_nodes.SharedResult("software", it, list(reports)) for it in compared]
    rules = [shared.rule for shared in combined]
    combined.sort(key=lambda shared: rules.index(shared.rule))
    rows = [(shared.rule, all_nodes.labelled(shared, len(reports))) for shared in combined]
    checks = [{**as_json(shared.rule, shared.result), "nodes": shared.nodes} for shared in combined]
    return _show(options, measured, rows, checks, losses)


def _show(
    options: argparse.Namespace,
    measured: HostMeasurements,
    rows: Collection[tuple[str, Result]],
    checks: Sequence[object],
    losses: Sequence[NodeLoss],
) -> int:
    """Print the results, which ``checks`` has in their JSON form, and return the exit status."""
    if options.json:
        diagnosis = findings.as_json(measured.findings)
        fields = {"findings": checks, "at_boot": measured.at_boot, "failover": list(map(loss_as_json, losses))}
        print(json.dumps({"schema": SCHEMA} | fields | diagnosis))
    else:
        print(report(rows))
    return UNREACHABLE if measured.snapshot is None else max(0, *(result.severity for _, result in rows))
