"""The guard, for the commands that use no ssh. They assume that the other members are set up like this node."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterable

from corosyncctl.cluster.prediction import Keys, keys_from, voting_values
from corosyncctl.cluster.snapshot import ANSWER_SECONDS, Snapshot, take, time_limit
from corosyncctl.guard.facts import Nodes, assumed_alike
from corosyncctl.guard.judge import judge
from corosyncctl.guard.steps import Reconfigure
from corosyncctl.guard.verdict import Verdict
from corosyncctl.host import dependents
from corosyncctl.tool import printable
from libcmap import Cmap


def keys_in_force() -> Keys:
    """Return the local daemon's quorum settings and timers. Raises CorosyncError, Failed."""
    with time_limit(ANSWER_SECONDS), Cmap() as cmap:
        return keys_from(voting_values(cmap))


def members(snapshot: Snapshot) -> Nodes:
    """Return the guard's facts about this node's partition."""
    return assumed_alike(snapshot, keys_in_force(), {snapshot.node: dependents.read()})


def judge_settings(planned: Callable[[], Keys], *, everywhere: bool) -> Verdict:
    """Judge new settings for this node, or for all members. ``planned`` returns no keys if nothing would change."""
    snapshot = take()
    nodes, keys = members(snapshot), planned()
    changed: Iterable[int] = nodes if everywhere else [snapshot.node]
    return judge(nodes, [Reconfigure(dict.fromkeys(changed, keys), keeps_sbd_rules=True)] if keys else [])


def permits(verdict: Verdict, *, force: bool) -> bool:
    """Report a verdict on standard error, and return whether to proceed. Here, ``force`` overrides every obstacle."""
    refused = bool(verdict.obstacles) and not force
    for line in [f"Refused: {verdict.obstacles[0].text}."] if refused else verdict.lines():
        print(printable(line), file=sys.stderr)
    return not refused
