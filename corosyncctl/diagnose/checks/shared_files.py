"""The part of ``doctor --ssh`` that compares the files that the resources need. No digest is printed."""

from __future__ import annotations

import secrets
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Final

from corosyncctl.agent.client import Agents
from corosyncctl.agent.operations import RESOURCE_FILES, Salt
from corosyncctl.agent.protocol import HostFailure
from corosyncctl.diagnose.checks.result import Result
from corosyncctl.diagnose.model.findings import Severity
from corosyncctl.guard.verdict import NodeLoss, Obstacle
from corosyncctl.pacemaker.named_files import Comparison, HostFiles, compare
from corosyncctl.pacemaker.software import with_faults
from corosyncctl.ssh import TargetHost
from corosyncctl.tool import listed

OTHER_KEY: Final = Obstacle(
    "pacemaker-key",
    "the nodes have different keys for Pacemaker Remote, so a healthy remote node is fenced when its connection moves",
    "Copy /etc/pacemaker/authkey from a node that holds such a connection to the others.",
)


def ask(hosts: Sequence[TargetHost], config: str) -> dict[str, HostFiles | None]:
    """Return each host's files by its name; None for one that did not reply."""
    replies = Agents(config).ask(RESOURCE_FILES, dict.fromkeys(hosts, Salt(secrets.token_hex())))
    return {host.name: None if isinstance(reply, HostFailure) else reply.files for host, reply in replies.items()}


def check(replies: dict[str, HostFiles | None], losses: Sequence[NodeLoss]) -> tuple[list[Result], list[NodeLoss]]:
    """Return what there is to say about the files, and the losses with the obstacles that follow."""
    needed: dict[str, list[str]] = {}
    for resource, nodes in (move for loss in losses for move in loss.moves.items()):
        needed.setdefault(resource, []).extend(nodes)
    found, losses = compare([files for files in replies.values() if files], needed), list(losses)
    for host, faults in found.missing.items():
        losses = with_faults(losses, host, faults)
    if not found.has_one_key:
        losses = [replace(loss, obstacles=[*loss.obstacles, OTHER_KEY]) if loss.id else loss for loss in losses]
    return list(_results(found, [name for name, files in replies.items() if files is None])), losses


def _results(found: Comparison, silent: Sequence[str]) -> Iterator[Result]:
    if faults := [
        f"{text} on {host}, where {name} needs it" for host, own in found.missing.items() for name, text in own.items()
    ]:
        yield Result(Severity.FAIL, "\n".join(faults), "Copy it from a node that has it.")
    if not found.has_one_key:
        yield Result(Severity.FAIL, OTHER_KEY.reason, OTHER_KEY.remedy)
    if found.different:
        yield Result(Severity.PASS, f"the nodes have different versions of {listed(found.different, 10)}, which may be intended")
    if silent:
        yield Result(Severity.SKIP, f"the resources' files on {listed(silent)} were not compared")
