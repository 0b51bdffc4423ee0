"""The guard's entry point."""

from __future__ import annotations

from collections.abc import Iterable

from corosyncctl.guard import dlm, pacemaker, proxmox, quorum, sbd
from corosyncctl.guard.facts import Nodes
from corosyncctl.guard.steps import Step
from corosyncctl.guard.verdict import Verdict


def judge(nodes: Nodes, steps: Iterable[Step]) -> Verdict:
    """Judge each step, taken from the present state, against every party's conditions.

    The order matters in two ways. A ``Reconfigure`` must precede the ``Stop`` of the node that it removes: ``quorum`` sets
    ``Verdict.stand_alone`` for the first, and ``sbd`` reads it for the second. And a refusal shows only the first obstacle, so
    the parties that can cost quorum or reset a host come before Pacemaker's resources.
    """
    verdict = Verdict()
    for step in steps:
        for party in (quorum, sbd, proxmox, dlm, pacemaker):
            party.check(nodes, step, verdict)
    return verdict
