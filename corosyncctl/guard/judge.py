"""The guard's entry point."""

from __future__ import annotations

from collections.abc import Iterable

from corosyncctl.guard import dlm, pacemaker, proxmox, quorum, sbd
from corosyncctl.guard.facts import Nodes
from corosyncctl.guard.steps import Step
from corosyncctl.guard.verdict import Verdict


def judge(nodes: Nodes, steps: Iterable[Step]) -> Verdict:
    """Judge each step, taken from the present state, against every party's conditions."""
    verdict = Verdict()
    for step in steps:
        for party in (quorum, sbd, proxmox, dlm, pacemaker):
            party.check(nodes, step, verdict)
    return verdict
