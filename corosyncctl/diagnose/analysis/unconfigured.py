"""The diagnosis rule for hosts that lack the cluster's configuration. Its finding replaces those about their absence."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from corosyncctl.cluster.unconfigured import REJOIN
from corosyncctl.diagnose.model.findings import Finding, Severity
from corosyncctl.diagnose.model.observations import Observations
from corosyncctl.tool import printable

ID: Final = "node-unconfigured"


def findings(observed: Observations) -> Iterator[Finding]:
    """Report each host that has no configuration, or only an example."""
    for node, host in observed.unconfigured.items():
        name = observed.name(node)
        if node != observed.here:
            known = observed.snapshot.find(str(node)) if observed.snapshot else None
            addresses = [link.address for link in known.links] if known else [observed.addresses.get(node, "")]
            summary = printable(f"{host.problem(name)} This node's file is not at fault.")
            yield Finding(ID, Severity.FAIL, summary, host.advice(name, addresses), (node,), observer=observed.here)
        else:
            summary = f"This host {host.predicate}."
            steps = [f"If it is to join a cluster or replace one of its nodes, {REJOIN}."]
            if host.may_run:
                summary = f"This host {host.predicate}, and runs it as a cluster of its own."
                steps.append("Before that, stop Pacemaker and the daemon here.")
            steps.append("To create a new cluster, use corosyncctl setup.")
            yield Finding(ID, Severity.WARN if host.may_run else Severity.FAIL, summary, "\n".join(steps), observer=node)
