"""Advice about votes. Each command is tried on votequorum's own model before it is offered."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from shlex import quote
from typing import Final, NamedTuple

from corosyncctl.cluster.prediction import Partition
from corosyncctl.cluster.snapshot import VOTING, ObservedNode, Snapshot, Votes
from corosyncctl.diagnose.model.remedy import Command, Promise, Remedy, Step
from corosyncctl.tool import counted, listed

DO_NOT: Final = "do not lower the expected votes (risk of split brain)."


class Advice(NamedTuple):
    """A next step, with its commands if there are any."""

    text: str
    remedy: Remedy | None = None
    commands: tuple[Command, ...] = ()
    """The commands in the text that promise no result."""


def quorum_advice(snapshot: Snapshot, running: Sequence[ObservedNode] | None = ()) -> Advice:
    """Describe which voters would restore quorum, and what to do if they never return.

    ``running`` lists missing nodes that respond although their links are down, or is None if they were not probed. Lowering the
    expected votes while one of them runs could leave two quorate partitions.
    """
    absent, votes = snapshot.missing, snapshot.votes
    if votes is None or not absent:
        return Advice("Quorum returns when the quorum device or more nodes vote.")
    voters = _missing_voters(snapshot, votes)
    if alive := [node.name for node in absent if node.reachable or node in (running or ())]:
        return Advice(f"{voters} {listed(alive)} still {'answers' if len(alive) == 1 else 'answer'}: {DO_NOT}")
    if held := [node.name for node in snapshot.quarantined]:
        are = "is" if len(held) == 1 else "are"
        return Advice(f"{voters} {listed(held)} {are} quarantined, so missing nodes may be running: {DO_NOT}")
    if running is None:
        check = Command("corosyncctl explain quorum")
        return Advice(f"{voters} To check whether the missing nodes are still running: {check}", commands=(check,))
    commands = _commands_for_quorum(snapshot, votes)
    if not commands:
        return Advice(f"{voters} Lowering the expected votes would not help: {why_expected_votes_stay(votes)}.")
    condition = f"{listed(node.name for node in absent)} {'is' if len(absent) == 1 else 'are'} powered off"
    steps = tuple(Step((snapshot.node,), command) for command in commands)
    lines = [f"{voters} Only if you have confirmed that {condition} (risk of split brain):", *commands]
    return Advice("\n  ".join(lines), Remedy(steps, Promise.QUORATE, (snapshot.node,), condition))


def _commands_for_quorum(snapshot: Snapshot, votes: Votes) -> list[str]:
    """Return the fewest commands that give these members quorum; none if no commands do."""
    model = Partition.of(snapshot, {})
    if model.expecting(votes.total).quorate:
        return [f"corosyncctl quorum expect {votes.total}"]
    if model.lacks_device_vote and model.with_device_removed().expecting(votes.total).quorate:
        lost = " ".join(f"--assume-down {quote(node.name)}" for node in snapshot.missing)
        return [f"corosyncctl device remove {lost}", f"corosyncctl quorum expect {votes.total}"]
    return []


def why_expected_votes_stay(votes: Votes) -> str:
    """Return why votequorum would not take the votes present as the expected votes, as a clause."""
    if not votes.total:
        return "the members have no votes"
    if votes.tracked > votes.total:
        return f"expected_votes_tracking or allow_downscale keeps them at {votes.tracked}"
    if votes.configured_device_votes > votes.device_votes:
        return f"they include the quorum device's {counted(votes.configured_device_votes, 'vote')}, even while it does not vote"
    return "another member or a reload has set them"


def to_lower_expected_votes(snapshot: Snapshot, possible: int) -> Advice:
    """Describe how to make the expected votes those of all known voters."""
    assert snapshot.votes is not None
    if snapshot.missing:
        return Advice("Bring all nodes back, then correct the expected votes.")
    if Partition.of(snapshot, {}).expecting(possible).votes.us.expected_votes != possible:
        return Advice(f"They cannot be lowered while the daemons run: {why_expected_votes_stay(snapshot.votes)}.")
    command, condition = f"corosyncctl quorum expect {possible}", "no node is missing from this node's nodelist"
    remedy = Remedy((Step((snapshot.node,), command),), Promise.EXPECTED_VOTES, (snapshot.node,), condition)
    return Advice(f"If {condition}, correct quorum.expected_votes, and run: {command}", remedy)


def removal_advice(snapshot: Snapshot, node: int, unstable: Collection[int]) -> Advice:
    """Describe how to take one of the ``unstable`` nodes out, provided that the others have quorum without all of them."""
    name, votes = snapshot.name(node), snapshot.votes
    stable = [member for member in snapshot.nodes if member.member and member.id not in unstable]
    if votes:
        device = votes.device_votes if all(member.device in (None, VOTING) for member in stable) else 0
        if not snapshot.quorate or sum(member.votes or 0 for member in stable) + device < votes.needed:
            return Advice(f"Keep {name} running: its vote may be needed for quorum.")
    stop, expel = Command("systemctl stop corosync"), Command(f"corosyncctl expel {node}")
    text = f"To take it out until it is repaired, move its services and run on {name}: {stop}"
    # Only a member can be expelled, and corosync-qdevice's unit would restart its daemon.
    is_peer = node != snapshot.node and any(peer.member and peer.id == node for peer in snapshot.nodes)
    if is_peer and snapshot.device_host is None:
        return Advice(f"{text}\nOr on another member, which triggers any fencing: {expel}", commands=(stop, expel))
    return Advice(text, commands=(stop,))


def _missing_voters(snapshot: Snapshot, votes: Votes) -> str:
    absent, lacking = snapshot.missing, votes.needed - votes.total
    if lacking <= 0:
        return (
            f"After a start, all nodes must first be seen together (wait_for_all): start {listed(node.name for node in absent)}."
        )
    device = ", or perhaps with the quorum device" if any(node.device not in (None, VOTING) for node in snapshot.nodes) else ""
    weights = [node.configured_votes if node.votes is None else node.votes for node in absent]
    sufficient = [node.name for node, weight in zip(absent, weights, strict=True) if weight >= lacking]
    if sum(weights) < lacking:
        return "The missing nodes alone have too few votes to restore quorum."
    if 0 < len(sufficient) <= 3:
        voters = " or with ".join(sufficient)
    elif sum(weights) == lacking and all(weights):
        voters = listed(node.name for node in absent)
    elif len(set(weights)) == 1:
        voters = f"any {counted(-(-lacking // weights[0]), 'more node')}"
    else:
        voters = counted(lacking, "more vote")
    return f"Quorum returns with {voters}{device}."
