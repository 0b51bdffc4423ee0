"""``corosyncctl quorum``: shows the votes, predicts the effect of losing nodes, and sets the expected votes."""

from __future__ import annotations

import argparse
import json
import sys
from collections.abc import Iterable
from typing import Any, Final

from coroipc.errors import InvalidParameter
from corosyncctl.cluster.prediction import Partition
from corosyncctl.cluster.snapshot import VOTING, ObservedNode, Snapshot, take
from corosyncctl.commands import local_guard
from corosyncctl.commands.status import show_findings
from corosyncctl.diagnose.analysis.diagnosis import diagnose
from corosyncctl.diagnose.analysis.vote_advice import why_expected_votes_stay
from corosyncctl.diagnose.collect import observe
from corosyncctl.guard.judge import judge
from corosyncctl.guard.steps import Expect
from corosyncctl.tool import FAILURE, Failed, counted, listed, polling
from libvotequorum import Votequorum

ESTIMATES: Final = {
    "last_man_standing": "with last_man_standing the cluster needs fewer votes some time after a loss",
    "allow_downscale": "with allow_downscale the cluster needs fewer votes after a node has left cleanly",
}
"""The settings that make a prediction only an estimate, because they may preserve quorum if nodes leave gradually."""
DECISION_SECONDS: Final = 2.0
"""The longest wait for quorum after the expected votes change. With wait_for_all, quorum may never be reached."""
POLL_SECONDS: Final = 0.05
_NO_VOTES: Final = "votequorum is not the quorum provider here, so nodes have no votes"


def add_quorum(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``quorum``."""
    parser.add_argument(
        "action",
        nargs="?",
        choices=["expect"],
        help="expect N: set the expected votes; if the missing nodes are running, both sides can then have quorum",
    )
    parser.add_argument("votes", nargs="?", type=int, metavar="N")
    parser.add_argument("--without", nargs="+", default=[], metavar="NODE", help="show the effect of losing these nodes")
    parser.add_argument("--dry-run", action="store_true", help="with expect: show the result, but change nothing")
    parser.add_argument("--json", action="store_true", help="print JSON")
    parser.set_defaults(run=quorum)


def quorum(options: argparse.Namespace) -> int:
    """Show the votes, optionally without some nodes. Return 0 if the cluster is or would stay quorate, and 2 otherwise."""
    if options.action == "expect":
        if options.votes is None or options.votes < 1:
            raise Failed("specify the expected votes, for example: corosyncctl quorum expect 2")
        before = take()
        if not local_guard.permits(judge(local_guard.members(before), [Expect(options.votes)]), force=False):
            return FAILURE
        if getattr(options, "dry_run", False):
            return _preview(before, options)
        with Votequorum() as votequorum:
            try:
                votequorum.setexpected(options.votes)
            except InvalidParameter:
                raise _invalid(options.votes, votequorum.getinfo().total_votes) from None
        decided()
    observed = observe.quickly()
    if (snapshot := observed.snapshot) is None:
        observe.fail_without_daemon(observed)
    if snapshot.votes is None:
        raise Failed(_NO_VOTES)
    if options.action == "expect" and snapshot.votes.expected != options.votes:
        reason = why_expected_votes_stay(snapshot.votes)
        print(f"corosyncctl: the expected votes are {snapshot.votes.expected}, not {options.votes}: {reason}", file=sys.stderr)
    partition = partition_of(snapshot)
    cases = [count(partition, [])]
    if options.without:
        cases.append(count(partition, snapshot.members_named(options.without)))
    found = diagnose(observed).findings
    if options.json:
        print(json.dumps({"schema": 1, "cases": cases, "diagnosis": [each.as_json() for each in found]}))
    else:
        show(snapshot, cases)
        show_findings(found)
    return 0 if cases[-1]["quorate"] else 2


def _invalid(votes: int, present: int) -> Failed:
    return Failed(f"{votes} is not valid with the {counted(present, 'vote')} present; expect {present} to {2 * present - 1}")


def _preview(snapshot: Snapshot, options: argparse.Namespace) -> int:
    """Show what ``expect`` would do, and return its exit status."""
    if snapshot.votes is None:
        raise Failed(_NO_VOTES)
    before = partition_of(snapshot)
    if (after := before.expecting(options.votes)) is before:
        raise _invalid(options.votes, before.total)
    if options.json:
        print(json.dumps({"schema": 1, "cases": [count(after, [])], "diagnosis": []}))
    else:
        numbers = f"{counted(after.total, 'vote')} present, {after.needed} needed instead of {before.needed}"
        print(f"Dry run: this partition would {'be quorate' if after.quorate else 'have no quorum'}: {numbers}.")
        print("Nothing was changed.")
    return 0 if after.quorate else 2


def decided() -> None:
    """Wait until the quorum state matches the votes. A change takes effect only once the ring has delivered it."""
    for _ in polling(DECISION_SECONDS, POLL_SECONDS):
        snapshot = take()
        votes = snapshot.votes
        if votes is None or snapshot.quorate == (votes.total >= votes.needed):
            return


def partition_of(snapshot: Snapshot) -> Partition:
    """Return the local daemon's vote count, for predictions. Raises CorosyncError, Failed."""
    return Partition.of(snapshot, local_guard.keys_in_force())


def count(partition: Partition, without: list[ObservedNode], *, cleanly: bool = False) -> dict[str, Any]:
    """Predict the vote count and the quorum state of the worst-off survivor, without these members."""
    lost = {node.id: node.name for node in without if node.member}
    left = partition.without(lost, cleanly=cleanly)
    return {
        "without": list(lost.values()),
        "votes": left.total,
        "needed": left.needed,
        "quorate": left.quorate,
        "survives_next_loss": left.quorate and all(left.without([node]).quorate for node in left.votes.members),
    }


def device_problem(nodes: Iterable[ObservedNode]) -> str:
    """Describe on which of these nodes the quorum device does not vote, without the leading article; empty if on none."""
    states = [f"{node.device} on {node.name}" for node in nodes if node.device not in (None, VOTING)]
    return f"quorum device is {listed(states)}" if states else ""


def show(snapshot: Snapshot, cases: list[dict[str, Any]]) -> None:
    """Print a line for each case, followed by any caveats of the prediction."""
    votes = snapshot.votes
    assert votes is not None
    titles = ["without " + " and ".join(observed["without"]) if observed["without"] else "now" for observed in cases]
    for title, observed in zip(titles, cases, strict=True):
        outlook = "" if observed["survives_next_loss"] else "; one more failure loses quorum"
        result = f"quorate{outlook}" if observed["quorate"] else "NO QUORUM"
        numbers = f"{counted(observed['votes'], 'vote')} of {votes.expected}, {observed['needed']} needed"
        print(f"{title:{max(map(len, titles))}}  {numbers}   {result}")
    if votes.device is not None:
        print(f"The quorum device {votes.device} adds {votes.device_votes} and may decide otherwise after a loss.")
    if silent := device_problem(snapshot.nodes):
        print(f"The {silent}; a node counts only its own device's vote.")
    for feature in votes.features:
        if feature in ESTIMATES and len(cases) > 1:
            print(f"This is an estimate: {ESTIMATES[feature]}.")
