"""Predicts what a running partition decides after a loss or a reload, by running votequorum's vote count on a copy of its state.

The module rebuilds the engine's state from a snapshot and replays the messages that the ring would deliver.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Final, cast

from corosyncctl.cluster.node_list import LINKS
from corosyncctl.cluster.snapshot import VOTING, ObservedNode, Snapshot
from corosyncctl.cluster.timers import IN_FORCE
from corosyncd.engines.engine import Host, MulticastClass
from corosyncd.engines.votequorum import configuration, wire
from corosyncd.engines.votequorum.configuration import Conflict, Settings, StaticKeys
from corosyncd.engines.votequorum.vote_count import QuorumNotifier, VoteCount
from corosyncd.engines.votequorum.votes import NodeFlag, NodeState, NodeVotes, TieBreaker, Votes, calculate, decide
from corosyncd.icmap.rules import EXPECTED_VOTES_BARRIER, EXPECTED_VOTES_TRACKING_KEYS
from corosyncd.icmap.values import Value, integer_of, text, text_of, uint32
from libcmap import Cmap

Keys = Mapping[str, Value]
"""The keys of a map or a file."""

_RUNTIME: Final = "runtime.votequorum."
VOTING_KEY: Final = re.compile(r"quorum\.|runtime\.votequorum\.|nodelist\.node\.\d+\.(nodeid|quorum_votes)$")
COMPRESSION_KEY: Final = "totem.knet_compression_model"
_OTHER_KEYS: Final = (*IN_FORCE, COMPRESSION_KEY)
_TIE_BREAKER_KEYS: Final = ("quorum.auto_tie_breaker", "quorum.auto_tie_breaker_node")


def voting_values(cmap: Cmap) -> dict[str, int | str]:
    """Return votequorum's keys in force, and the others that the guard compares, as JSON values. Raises CorosyncError."""
    items = (item for prefix in (*configuration.PREFIXES, _RUNTIME, *_OTHER_KEYS) for item in cmap.items(prefix))
    wanted = ((key, value.value) for key, value in items if VOTING_KEY.match(key) or key in _OTHER_KEYS)
    return {key: value for key, value in wanted if isinstance(value, int | str)}


def keys_from(values: Mapping[str, int | str]) -> Keys:
    """Convert the result of ``voting_values`` back to map values.

    The engine ignores integer widths; values that are out of range are dropped.
    """
    usable = {key: value for key, value in values.items() if isinstance(value, str) or 0 <= value < 1 << 32}
    return {key: text(value) if isinstance(value, str) else uint32(value) for key, value in usable.items()}


def weights(keys: Keys) -> dict[int, int]:
    """Return the votes of the listed nodes, by id."""
    return {
        integer_of(value, 0): integer_of(keys.get(key.removesuffix("nodeid") + "quorum_votes"), 1)
        for key, value in keys.items()
        if key.startswith("nodelist.node.") and key.endswith(".nodeid")
    }


def links_of(keys: Keys) -> dict[int, list[int]]:
    """Return the link numbers of the listed nodes, by id."""
    return {
        integer_of(value, 0): [link for link in LINKS if f"{key.removesuffix('nodeid')}ring{link}_addr" in keys]
        for key, value in keys.items()
        if key.startswith("nodelist.node.") and key.endswith(".nodeid")
    }


class _NoHost:
    """A stub host that ignores all calls. Ignoring last_man_standing's timer is safe: it could only lower the votes needed."""

    def __getattr__(self, _name: str) -> _NoHost:
        return self

    def __call__(self, *_arguments: object, **_fields: object) -> None:
        pass


class _Recorder(VoteCount):
    """A vote count without a daemon, which keeps the messages that it would multicast."""

    def __init__(self, votes: Votes, settings: Settings) -> None:
        host = cast(Host, _NoHost())
        super().__init__(host, votes, settings, QuorumNotifier(host))
        self.sent: list[wire.Message] = []
        self.lost = not votes.quorate

    def send(self, message: wire.Message, kind: MulticastClass = MulticastClass.CURRENT) -> None:
        self.sent.append(message)

    def deliver(self, source: int, messages: Iterable[wire.Message]) -> None:
        for message in messages:
            if isinstance(message, wire.NodeInfo):
                self.node_info(source, message)
            elif isinstance(message, wire.Reconfigure):
                self.reconfigure(message)
            self.lost |= not self.votes.quorate


@dataclass(frozen=True, slots=True)
class Partition:
    """A ring's votes in the view of one member, ``votes.own_id``.

    Members can disagree on quorum, because each counts the quorum device only if its own client has the vote. A device that votes
    on a member is assumed to keep doing so.
    """

    votes: Votes
    settings: Settings
    interrupted: bool = False
    """Whether any member lost quorum, however briefly, during the simulated steps."""

    @classmethod
    def of(cls, view: Snapshot, keys: Keys) -> Partition:
        """Rebuild the state of a node that runs votequorum. Without its ``keys``, the lowest node id breaks a tie.

        The other members are assumed to have this node's options and expected votes, which only their own snapshots can confirm.
        """
        assert view.votes is not None
        settings = _settings_in_force(view, keys)
        flags = NodeFlag.QUORATE if view.quorate else NodeFlag.WAITING if settings.rules.wait_for_all else 0
        nodes = {
            node.id: NodeVotes(node.id, node.votes or 0, view.votes.expected, flags | _device_flags(view, node), NodeState.MEMBER)
            for node in view.nodes
            if node.member or node.id == view.node
        }
        votes = Votes(
            own_id=view.node,
            nodes=nodes,
            rules=settings.rules,
            device_votes=settings.device_votes,
            quorum=view.votes.needed,
            members=tuple(nodes),
            previous_members=tuple(nodes),
            expected_barrier=integer_of(keys.get(f"{_RUNTIME}ev_barrier"), view.votes.expected),
            tracking_barrier=integer_of(keys.get(EXPECTED_VOTES_BARRIER), view.votes.tracked),
            lowest_id=integer_of(keys.get(f"{_RUNTIME}lowest_node_id"), min(nodes)),
            highest_id=integer_of(keys.get(f"{_RUNTIME}highest_node_id"), max(nodes)),
        )
        return cls(_with_own_decisions(votes), settings)

    @property
    def quorate(self) -> bool:
        """Whether the partition has quorum."""
        return self.votes.quorate

    @property
    def total(self) -> int:
        """The votes present."""
        return calculate(self.votes, allow_decrease=False).total if self.votes.members else 0

    @property
    def needed(self) -> int:
        """The votes needed for quorum."""
        return self.votes.quorum

    @property
    def lacks_device_vote(self) -> bool:
        """Whether the cluster has a quorum device that does not vote on this member."""
        return self.settings.device_configured and not self.votes.us.has(NodeFlag.DEVICE_CASTS_VOTE)

    def seen_by(self, member: int) -> Partition:
        """Return a member's view of the same state."""
        return replace(self, votes=replace(self.votes, own_id=member))

    def without(self, gone: Collection[int], *, cleanly: bool = False) -> Partition:
        """Return the view of the worst-off survivor after these nodes fail simultaneously, or shut down ``cleanly``.

        Among equals, that is this member. If no member is gone, the result is this view.
        """
        staying = [node for node in self.votes.members if node not in gone]
        if len(staying) in (0, len(self.votes.members)):
            return self.own_view_without(gone)
        kinds: dict[int, int] = {}
        for node in sorted(staying, key=lambda node: node != self.votes.own_id):
            kinds.setdefault(self.votes.nodes[node].flags, node)
        views = [self.seen_by(node).own_view_without(gone, cleanly=cleanly) for node in kinds.values()]
        return min(views, key=lambda view: (view.quorate, not view.interrupted, view.total - view.needed))

    def own_view_without(self, gone: Collection[int], *, cleanly: bool = False) -> Partition:
        """Like ``without``, but return the view of this member, which must stay unless all are gone."""
        staying = tuple(node for node in self.votes.members if node not in gone)
        if staying == self.votes.members:
            return self
        if not staying:
            return Partition(replace(self.votes, members=()).with_flag(NodeFlag.QUORATE, False), self.settings, True)
        count = self._count(self.votes.own_id)
        for node in self.votes.voters:
            if cleanly and self.votes.rules.allow_downscale and node.node_id in gone:
                leaving = wire.NodeInfo(node.node_id, node.votes, node.expected_votes, node.flags | NodeFlag.LEAVING)
                count.deliver(node.node_id, [leaving])
        count.ring_changed(staying, self.votes.ring_id)
        count.activate()
        return Partition(count.votes, self.settings, self.interrupted or count.lost or not count.votes.quorate)

    def without_device(self) -> Partition:
        """Return the state once the quorum device has stopped voting on every member."""
        silent = (replace(node, flags=node.flags & ~NodeFlag.DEVICE_CASTS_VOTE) for node in self.votes.voters)
        count = _Recorder(self.votes.with_nodes(*silent), self.settings)
        count.recalculate()
        return Partition(count.votes, self.settings, self.interrupted or not count.votes.quorate)

    def with_device_removed(self) -> Partition:
        """Return the state once the quorum device has been removed from the configuration, before any recount."""
        gone = NodeFlag.DEVICE_REGISTERED | NodeFlag.DEVICE_CASTS_VOTE
        votes = self.votes.with_nodes(*(replace(node, flags=node.flags & ~gone) for node in self.votes.voters))
        return Partition(replace(votes, device_votes=0), replace(self.settings, device_configured=False, device_votes=0))

    def expecting(self, expected: int) -> Partition:
        """Return the state after a client has set the expected votes, which the engine may refuse or raise again."""
        quorum, total = calculate(self.votes, allow_decrease=True, expected=expected)
        if not expected or expected < total or (self.quorate and quorum > total):
            return self
        count = self._count(self.votes.own_id)
        count.deliver(self.votes.own_id, [wire.Reconfigure(self.votes.own_id, expected, wire.Parameter.EXPECTED_VOTES)])
        return Partition(count.votes, self.settings, self.interrupted)

    def reloaded(self, files: Mapping[int, Keys]) -> Partition:
        """Return the state after each member in ``files``, including this node, has reloaded its keys. Raises Conflict.

        Members finish reloading in any order, so the result is ``interrupted`` if quorum is lost in any of the worst-case orders.
        It is this node's view, unless only other members end up without quorum.
        """
        before = self.votes.nodes
        read: list[tuple[Keys, Settings, dict[int, int]]] = []
        applied: dict[int, tuple[Settings, dict[int, int]]] = {}
        sent = {}
        for node, keys in files.items():
            if not any(keys == known for known, _, _ in read):
                read.append((keys, self.settings_after(keys), weights(keys)))
            settings, listed = next(each[1:] for each in read if each[0] == keys)
            applied[node] = replace(settings, votes=listed.get(node, settings.votes)), listed
            count = self._count(node)
            count.apply(*applied[node])
            sent[node] = count.sent
        losers_first = sorted(files, key=lambda node: applied[node][0].votes - before[node].votes)
        kinds = {(before[node].votes, before[node].flags, applied[node][0]): node for node in files}
        # A member that is already inquorate has nothing to lose.
        observers = {self.votes.own_id, *(node for node in kinds.values() if before[node].has(NodeFlag.QUORATE))}
        interrupted = self.interrupted
        results: dict[int, _Recorder] = {}
        for observer in observers:
            others = [node for node in losers_first if node != observer]
            for order in {(observer, *others), (*others, observer), (observer, *others[::-1]), (*others[::-1], observer)}:
                count = self._count(observer)
                for node in order:
                    if node == observer:
                        count.apply(*applied[node])
                    count.deliver(node, sent[node])
                interrupted |= count.lost
                if observer not in results or count.votes.quorum > results[observer].votes.quorum:
                    results[observer] = count
        worst = min(results.values(), key=lambda count: (count.votes.quorate, count.votes.own_id != self.votes.own_id))
        return Partition(worst.votes, worst.settings, interrupted)

    def settings_after(self, keys: Keys) -> Settings:
        """Return this node's settings after a reload, which leaves some options as they are. Raises Conflict."""
        votes = self.votes
        registered = votes.us.has(NodeFlag.DEVICE_REGISTERED)
        return configuration.read(
            StaticKeys(keys), votes.own_id, votes.tracking_barrier, self.settings, device_registered=registered
        ).settings

    def _count(self, node: int) -> _Recorder:
        return _Recorder(replace(self.votes, own_id=node), self.settings)


def _device_flags(view: Snapshot, node: ObservedNode) -> int:
    """Return a member's device flags. If the snapshot has no member's device state, they are this node's."""
    assert view.votes is not None
    if node.id == view.node or not any(each.device for each in view.nodes):
        registered, voting = view.votes.device is not None, view.votes.device_votes > 0
    else:
        registered, voting = node.device not in (None, "not registered"), node.device == VOTING
    return (NodeFlag.DEVICE_REGISTERED if registered else 0) | (NodeFlag.DEVICE_CASTS_VOTE if voting else 0)


def _with_own_decisions(votes: Votes) -> Votes:
    """Give each member that differs from this node in the device's vote the quorum state that follows from its own count."""
    for node in votes.voters:
        if node.has(NodeFlag.DEVICE_CASTS_VOTE) != votes.us.has(NodeFlag.DEVICE_CASTS_VOTE):
            # A snapshot does not show whether another member waits for all. Assuming that it does not protects its quorum.
            theirs = replace(votes, own_id=node.node_id).with_flag(NodeFlag.WAITING, False)
            votes = votes.with_nodes(decide(theirs, calculate(theirs, allow_decrease=False).total).us)
    return votes


def _settings_in_force(view: Snapshot, keys: Keys) -> Settings:
    """Rebuild votequorum's settings. The snapshot takes precedence, since upstream's map may show options not yet in force."""
    assert view.votes is not None
    features = view.votes.features
    options = {key: keys[key] for key in (*_TIE_BREAKER_KEYS, *EXPECTED_VOTES_TRACKING_KEYS) if key in keys}
    if "auto_tie_breaker" in features:
        options[_TIE_BREAKER_KEYS[0]] = uint32(1)
    if view.votes.tracked:
        options[EXPECTED_VOTES_TRACKING_KEYS[0]] = uint32(1)
    initial = configuration.read(StaticKeys(options | {"quorum.expected_votes": uint32(2)}), view.node, 0).settings
    rules = replace(
        initial.rules,
        two_node="two_node" in features,
        wait_for_all="wait_for_all" in features,
        last_man_standing="last_man_standing" in features,
        allow_downscale="allow_downscale" in features,
        tie_breaker=initial.rules.tie_breaker if "auto_tie_breaker" in features else TieBreaker.NONE,
    )
    settings = replace(
        initial,
        expected_votes=view.votes.expected,
        rules=rules,
        waiting_follows_two_node="quorum.wait_for_all" not in keys,
        device_configured=view.votes.device is not None
        or view.device_host is not None
        or text_of(keys.get("quorum.device.model")) != "",
        device_votes=view.votes.device_votes or view.votes.configured_device_votes,
    )
    with suppress(Conflict):
        configured = configuration.read(StaticKeys(keys), view.node, 0, settings).settings
        settings = replace(settings, device_votes=view.votes.device_votes or configured.device_votes)
    return settings
