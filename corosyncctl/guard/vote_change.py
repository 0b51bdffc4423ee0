"""Refuses a change that could cost quorum, make two partitions quorate, or run at the same time as another one.

A change has these steps: the leaving node stops; the remaining nodes receive their files and reload, in any order; then joining
nodes receive their files. The change can be interrupted at any point, any node can restart with whichever file it has at that
point, and absent nodes keep their old files.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from corosyncctl.cluster.prediction import Keys, Partition, weights
from corosyncctl.cluster.snapshot import Snapshot
from corosyncctl.guard.split_brain import Electorate, Holdings, find_split, splits_by_itself
from corosyncctl.tool import Failed, counted, listed
from corosyncd.engines.votequorum.configuration import Conflict, StaticKeys, read
from corosyncd.icmap.values import uint8

TWO_NODE: Final = "quorum.two_node"


class LosesQuorum(Failed):
    """A step would leave a quorate partition without quorum."""


class Participant(NamedTuple):
    """A node that the command has locked, and that stays in the cluster."""

    id: int
    view: Snapshot | None
    """The node's snapshot; None if its daemon is stopped."""
    in_force: Keys
    current: Keys | None
    """The keys in the node's current file; None for a joining node, which has no configuration for this cluster yet."""
    planned: Keys


@dataclass
class Plan:
    """The aspects of a change that affect quorum."""

    participants: Sequence[Participant]
    names: Mapping[int, str]
    leaver: int | None = None
    """A node that is stopped permanently before the others change."""
    assumed_down: Collection[int] = ()
    """Nodes that the administrator has declared will never run with their old configuration again."""
    two_node: bool = False
    """Whether the administrator has agreed to turn two_node on."""
    device_stopped: bool = False
    """Whether the quorum device stops voting before the reload."""


def check(plan: Plan) -> bool:
    """Raise Failed unless every step is safe. Return whether the only remaining node needs two_node while the other stops."""
    try:
        guard = _Guard(plan)
        guard.require_exclusion()
        guard.require_quorum()
        bridged = [guard.keep_quorum(each) for each in guard.partitions()]
        guard.prevent_split()
        guard.require_recovery()
    except Conflict as conflict:
        raise Failed(str(conflict)) from None
    return any(bridged)


def at_start(keys: Keys | None, node: int) -> Electorate | None:
    """Return the quorum settings with which a node would start; None if the file is invalid or has no quorum provider."""
    if keys and "quorum.provider" in keys:
        with suppress(Conflict):
            return Electorate.of(keys, read(StaticKeys(keys), node, 0).settings)
    return None


@dataclass
class _Node:
    """A participant's running configuration and the one that it would restart with, both before and after the change."""

    joining: bool
    file: Electorate | None
    new_file: Electorate | None
    in_force: Electorate | None = None
    reloaded: Electorate | None = None
    old: list[Electorate] = field(init=False)
    new: list[Electorate] = field(init=False)


class _Split(NamedTuple):
    """Two configurations, and the disjoint sets of nodes that are quorate under them."""

    first: Electorate
    second: Electorate
    first_nodes: list[int]
    second_nodes: list[int]


class _Guard:
    def __init__(self, plan: Plan) -> None:
        self._plan = plan
        self._nodes: dict[int, _Node] = {}
        self._partitions: dict[int, Partition] = {}
        for each in plan.participants:
            node = _Node(each.current is None and not each.view, at_start(each.current, each.id), at_start(each.planned, each.id))
            if each.view and each.view.votes:
                if "quorum.provider" not in each.planned:
                    raise Failed("without quorum.provider every partition would be quorate; stop the cluster to remove it")
                partition = self._partitions[each.id] = Partition.of(each.view, each.in_force)
                node.in_force = Electorate.of(each.in_force, partition.settings_after(each.in_force))
                node.reloaded = Electorate.of(each.planned, partition.settings_after(each.planned))
            node.old, node.new = _distinct([node.in_force, node.file]), _distinct([node.reloaded, node.new_file])
            self._nodes[each.id] = node
        self._in_force = _distinct(node.in_force for node in self._nodes.values())
        self._old = _distinct(each for node in self._nodes.values() for each in node.old)
        self._gone = {*plan.assumed_down, plan.leaver}

    def _absent(self, electorate: Electorate) -> list[int]:
        return [node for node in electorate.votes if node not in self._nodes and node not in self._gone]

    def _named(self, nodes: Iterable[int]) -> str:
        return listed(self._plan.names.get(node, f"node {node}") for node in nodes)

    def _override(self, absent: Collection[int]) -> str:
        if not absent:
            return ""
        return f". Only if {self._named(absent)} {'is' if len(absent) == 1 else 'are'} powered off, see --assume-down"

    def require_exclusion(self) -> None:
        """Refuse the change if the absent nodes, which are not locked, could also pass this check and run a concurrent change."""
        has_device = any(each.view and each.view.votes and each.view.votes.device_votes for each in self._plan.participants)
        for electorate in (each.without_two_node() for each in self._in_force or self._old):
            if absent := self._absent(electorate):
                present = [node for node in electorate.votes if node in self._nodes or node == self._plan.leaver]
                ours = electorate.is_quorate(electorate.claims(present), device=has_device)
                theirs = electorate.is_quorate(electorate.claims(absent), device=not has_device)
                if theirs or not (ours or (len(present), -min(present, default=0)) > (len(absent), -min(absent))):
                    raise Failed(
                        f"this partition has no quorum of its own: {self._named(absent)} may be running, and be "
                        f"changed from there. Run the command on that side, or restore the connection{self._override(absent)}"
                    )

    def require_quorum(self) -> None:
        """Refuse to change votes without quorum, unless all nodes are members."""
        if not any(each.quorate for each in self._partitions.values()):
            for node, partition in self._partitions.items():
                before, after = self._nodes[node].in_force, self._nodes[node].reloaded
                assert before is not None
                missing = [each for each in before.votes if each not in (*partition.votes.members, *self._gone)]
                if before != after and missing:
                    raise Failed(f"the cluster has no quorum; see corosyncctl explain quorum{self._override(missing)}")

    def partitions(self) -> list[Partition]:
        """Return each distinct view of a quorate partition. Its members can differ in their options and the device's vote."""
        views = {
            (each.votes.members, each.votes.rules, each.needed, each.votes.us.expected_votes, each.votes.us.flags): each
            for each in self._partitions.values()
            if each.quorate
        }
        return list(views.values())

    def keep_quorum(self, partition: Partition) -> bool:
        """Simulate the steps on a partition. Return whether it needs two_node while the leaving node stops."""
        leaver, bridged = self._plan.leaver, False
        if leaver in partition.votes.members:
            assert leaver is not None
            if bridged := partition.without([leaver], cleanly=True).interrupted and self._may_bridge(partition, leaver):
                own = next(each for each in self._plan.participants if each.id == partition.votes.own_id)
                partition = partition.reloaded({own.id: {**own.in_force, TWO_NODE: uint8(1)}})
            self._refuse_loss(partition.without([leaver], cleanly=True), f" when {self._named([leaver])} stops")
            partition = partition.own_view_without([leaver], cleanly=True)
        if self._plan.device_stopped:
            partition = partition.without_device()
            self._refuse_loss(partition, " when the quorum device stops")
        files = {each.id: each.planned for each in self._plan.participants if each.id in partition.votes.members}
        partition = partition.reloaded(files)
        self._refuse_loss(partition, "")
        self._refuse_withheld_vote(partition)
        return bridged

    def _refuse_withheld_vote(self, partition: Partition) -> None:
        """Refuse a change that needs ffsplit's vote: qnetd withholds it while an absent client has a different nodelist."""
        node = self._nodes[partition.votes.own_id]
        before, after = node.in_force, node.reloaded
        assert before is not None
        assert after is not None
        is_withheld = after.ffsplit and before.device_votes and before.votes.keys() != after.votes.keys()
        if is_withheld and (absent := self._absent(before)) and not partition.without_device().quorate:
            raise LosesQuorum(
                f"the cluster would lose quorum if {self._named(absent)} can still reach the quorum device, which does not "
                f"vote while the nodelists differ; restore the connection first{self._override(absent)}"
            )

    def _may_bridge(self, partition: Partition, leaver: int) -> bool:
        """Return whether two_node may be turned on temporarily while one of two nodes leaves.

        This is safe only if the leaving node cannot be quorate alone.
        """
        electorate = self._nodes[partition.votes.own_id].in_force
        assert electorate is not None
        alone = electorate.is_quorate(electorate.claims([leaver]), device=True)
        return electorate.votes.keys() == {partition.votes.own_id, leaver} and not alone

    def _refuse_loss(self, partition: Partition, when: str) -> None:
        if not partition.interrupted:
            return
        if partition.quorate:
            raise LosesQuorum(
                f"the cluster would lose quorum for a moment{when or ' during the reload'}; "
                "change the votes in smaller steps, or while the cluster is stopped"
            )
        numbers = f"{counted(partition.total, 'vote')} present, {partition.needed} needed"
        raise LosesQuorum(f"the cluster would lose quorum{when}: {numbers}{self._advice(partition)}")

    def _advice(self, partition: Partition) -> str:
        """Return why the member with this view lacks votes, or what would restore them, as a further clause."""
        loser = partition.votes.own_id
        has_device = any(electorate.device_votes for electorate in self._in_force) and not self._plan.device_stopped
        if has_device and partition.lacks_device_vote:
            return f"; the quorum device does not vote on {self._named([loser])}, so check corosync-qdevice there first"
        files = {each.id: each.planned for each in self._plan.participants}
        planned = weights(files.get(loser) or next(iter(files.values())))  # The member may have been skipped.
        down = [node for node in planned if node not in partition.votes.members and node in self._in_force[0].votes]
        advice = f"; bring back or remove {self._named(down)} first" if down else ""
        if cut_off := [node for node in down if node in self._partitions]:
            advice = f"; restore the connection between {self._named(cut_off)} and the quorate partition first"
        if not down and partition.votes.rules.expected_votes_tracking:
            advice = "; with expected_votes_tracking or allow_downscale, a reload does not lower the expected votes"
        return advice

    def prevent_split(self) -> None:
        """Refuse the change if two partitions could both be quorate while the old and new configurations coexist."""
        nodes = self._nodes.values()
        if all(node.in_force == node.reloaded and node.file == node.new_file for node in nodes):
            return
        # A configuration that is in force everywhere has already been checked. Copying it over stale files is safe.
        new = _distinct(electorate for node in nodes for electorate in node.new if [electorate] != self._in_force)
        self._require_consent_to_two_node(new)
        if split := self._search(new):
            raise Failed(self._describe(split))

    def _require_consent_to_two_node(self, new: Iterable[Electorate]) -> None:
        was_on = any(electorate.rules.two_node for electorate in self._old)
        if any(electorate.rules.two_node for electorate in new) and not (was_on or self._plan.two_node):
            raise Failed("the change would turn two_node on, with which both nodes can be quorate at once; add --two-node")

    def _candidate_pairs(self, new: Sequence[Electorate]) -> list[tuple[Electorate, Electorate]]:
        """Return the configurations that two partitions could have: any one, and a ``new`` one."""
        # Skip old configurations that already allow a split, as two_node does, or every change would be refused.
        old = [electorate for electorate in self._old if electorate not in new and not splits_by_itself(electorate)]
        return [(_as_agreed(first, new), _as_agreed(second, new)) for second in new for first in (*new, *old)]

    def _search(self, new: Sequence[Electorate]) -> _Split | None:
        """Return the first split that is possible in any phase of the change, or None."""
        pairs = self._candidate_pairs(new)
        for holdings, device in self._phases():
            agreed = {node: [_as_agreed(electorate, new) for electorate in held] for node, held in holdings.items()}
            for first, second in pairs:
                if sides := find_split(first, second, agreed, device=device):
                    return _Split(first, second, *sides)
        return None

    def _describe(self, split: _Split) -> str:
        absent = [node for node in (*split.first_nodes, *split.second_nodes) if node not in self._nodes]
        return (
            f"the change could split the cluster into two partitions with quorum, ({self._named(split.first_nodes)}) and "
            f"({self._named(split.second_nodes)}); {_against_split(split.first, split.second)}{self._override(absent)}"
        )

    def require_recovery(self) -> None:
        """Refuse a configuration that keeps quorum now but could never regain it, unless the current one has the same flaw."""
        nodes = self._nodes.values()
        for before, after in (
            (self._in_force, _distinct(node.reloaded for node in nodes)),
            (_distinct(node.file for node in nodes), _distinct(node.new_file for node in nodes)),
        ):
            stuck = next((each for each in after if not each.can_gain_quorum()), None)
            if stuck and (not before or any(each.can_gain_quorum() for each in before)):
                present = counted(sum(stuck.votes.values()) + stuck.device_votes, "vote")
                advice = "lower expected_votes"
                if stuck.rules.expected_votes_tracking:
                    advice = "with expected_votes_tracking or allow_downscale, a reload does not lower the expected votes"
                waits = ", which wait_for_all or two_node waits for" if stuck.rules.wait_for_all else ""
                raise Failed(
                    f"after a restart or a loss of quorum the cluster could never become quorate: it has {present} in all, but "
                    f"expects {stuck.expected_votes}{waits}; {advice}"
                )

    def _phases(self) -> Iterator[tuple[Holdings, bool]]:
        """Yield each node's possible configurations, and whether the device may vote: first after the change, then during it."""
        absent: dict[int, list[Electorate]] = {}
        for electorate in self._old:
            for node in self._absent(electorate):
                absent.setdefault(node, []).append(electorate)
        yield absent | {id: node.new for id, node in self._nodes.items()}, True
        if self._in_force:  # A stopped cluster may be changed in any way.
            device = not self._plan.device_stopped and any(each.device_votes for each in self._in_force)
            yield absent | {id: node.old + node.new for id, node in self._nodes.items() if not node.joining}, device


def _as_agreed(electorate: Electorate, new: Collection[Electorate]) -> Electorate:
    """Drop two_node from a ``new`` configuration of two nodes, since the administrator has accepted the split that it allows."""
    return electorate.without_two_node() if len(electorate.nodes) <= 2 and electorate in new else electorate


def _against_split(first: Electorate, second: Electorate) -> str:
    """Return advice on avoiding a split between these two configurations."""
    total = sum(second.votes.values()) + second.device_votes
    if second.rules.expected_votes_tracking and second.expected_votes < total and splits_by_itself(second.without_two_node()):
        return (
            "with expected_votes_tracking or allow_downscale, a reload does not raise the expected votes, so run "
            f"corosyncctl quorum expect {total} first"
        )
    if first == second and splits_by_itself(first):
        return "correct expected_votes and two_node"
    return "change one node or vote at a time, with all nodes reachable"


def _distinct(electorates: Iterable[Electorate | None]) -> list[Electorate]:
    return [each for each in dict.fromkeys(electorates) if each]
