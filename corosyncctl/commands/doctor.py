"""``corosyncctl doctor``: checks the cluster for problems and recommends fixes. It changes nothing."""

from __future__ import annotations

import argparse
import json

from corosyncctl.cluster.snapshot import SCHEMA
from corosyncctl.diagnose.checks.catalog import RULES
from corosyncctl.diagnose.checks.measurements import gather
from corosyncctl.diagnose.checks.report import as_json, examine, reasoning, report
from corosyncctl.tool import UNREACHABLE


def add_doctor(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``doctor``."""
    parser.add_argument("rule", nargs="?", choices=RULES, metavar="RULE", help=f"explain one rule: {', '.join(RULES)}")
    parser.add_argument(
        "-c", "--config", default="", metavar="FILE", help="the configuration (default: the daemon's default file)"
    )
    parser.add_argument("--json", action="store_true", help="print JSON")
    parser.set_defaults(run=doctor)


def doctor(options: argparse.Namespace) -> int:
    """Run all checks. Return 0 if they pass, 1 for a warning, 2 for a problem, and 3 if no daemon responds."""
    if options.rule:
        print(reasoning(options.rule))
        return 0
    facts = gather(options.config)
    found = examine(facts)
    if options.json:
        checks = [as_json(name, result) for name, result in found.items()]
        print(json.dumps({"schema": SCHEMA, "findings": checks, "diagnosis": [each.as_json() for each in facts.findings]}))
    else:
        print(report(found))
    return UNREACHABLE if facts.snapshot is None else max(0, *(finding.severity for finding in found.values()))
