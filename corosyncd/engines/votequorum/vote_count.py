"""The count of votes that all nodes keep alike: changed by ring messages and configurations, published when it decides.

Everything in ``VoteCount`` happens in total order on every node; what one node's own device or clients wish reaches it as
messages. ``QuorumNotifier`` makes a decision known: first to the node and the quorum API's clients, then to votequorum's own.

Source: docs/protocol/services.md §4.3 to §4.5 and §4.8; docs/internals/architecture.md "A round of synchronisation", step 5.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace
from typing import Final

from coroipc.layouts import encode
from corosyncd.engines.engine import Client, Host, MulticastClass
from corosyncd.engines.votequorum import votes as arithmetic
from corosyncd.engines.votequorum import wire
from corosyncd.engines.votequorum.configuration import Settings
from corosyncd.engines.votequorum.votes import DEVICE_NODE_ID, Node, NodeFlag, NodeState, TieBreaker, Votes
from corosyncd.totem.events import RingId
from libvotequorum import messages

WINDOW_TIMER: Final = "last_man_standing"


class QuorumNotifier:
    """The clients that track votequorum's events, and the decision that is being made known.

    Sending a decision and hearing that it is known are two steps, with other events between them. At most one is under way; what
    changes meanwhile is published right after it. Nothing is from a new ring's configuration to the activation of its round.
    """

    def __init__(self, host: Host) -> None:
        """Nobody tracks, and before the first round there is nothing to publish."""
        self._host = host
        self.contexts: dict[Client, int] = {}
        """The clients that track, each with the value that its events echo."""
        self.held = True
        self._activating = False
        self._under_way: Votes | None = None
        self._next: Votes | None = None

    def hold(self) -> None:
        """A new ring: a decision counts only when every member's votes are known."""
        self.held = True
        self._activating = False
        self._next = None

    def activate(self, votes: Votes) -> None:
        """The round's decision, changed or not. One of the old ring that was not confirmed by now never will be: the quorum
        service, through which confirmations come, has gone through the new ring's configuration before."""
        self.held = False
        self._activating = True
        self._next = None
        self._publish(votes)

    def changed(self, votes: Votes) -> None:
        """The decision has turned."""
        if self.held:
            return
        if self._under_way is not None:
            self._next = votes
        else:
            self._publish(votes)

    def confirmed(self) -> None:
        """The decision under way is known to this node and to the quorum API's clients."""
        if self._under_way is None:
            return
        decided, self._under_way = self._under_way, None
        for client, context in self.contexts.items():
            self._host.notify(client, quorum_event(decided, context))
        if self._activating:
            self._activating = False
            self._host.sync_activated()
        if self._next is not None:
            votes, self._next = self._next, None
            self._publish(votes)

    def _publish(self, votes: Votes) -> None:
        self._under_way = votes
        self._host.set_quorate(votes.quorate, votes.members, votes.ring_id)

    def present_state(self, client: Client, context: int, votes: Votes) -> None:
        """The burst that answers trackstart: the members, then the decision as it stands."""
        self._host.notify(client, node_list_event(votes, context))
        self._host.notify(client, quorum_event(votes, context))

    def members_changed(self, votes: Votes) -> None:
        """The ring's members, before quorum is computed for them: devices learn the new ring id from it."""
        for client, context in self.contexts.items():
            self._host.notify(client, node_list_event(votes, context))

    def expected_votes_changed(self, expected_votes: int) -> None:
        """The local node expects another number of votes."""
        for client, context in self.contexts.items():
            self._host.notify(client, encode(messages.ExpectedVotesNotification(context, expected_votes)))


def node_list_event(votes: Votes, context: int) -> bytes:
    """NODELIST of the ring in ``votes``."""
    return encode(messages.NodeListNotification(context, *votes.ring_id, votes.members))


def quorum_event(votes: Votes, context: int) -> bytes:
    """QUORUM: every node ever known with its state, and the device where one is registered here.

    Nodes come in ascending order, but the local node last, as clients know it from upstream.
    """
    known = sorted(votes.nodes.values(), key=lambda node: (node.node_id == votes.own_id, node.node_id))
    nodes = [messages.Node(node.node_id, node.state) for node in known]
    if votes.us.has(NodeFlag.DEVICE_REGISTERED):
        nodes.append(messages.Node(DEVICE_NODE_ID, messages.NodeState.DEVICE))
    return encode(messages.QuorumNotification(context, votes.quorate, tuple(nodes)))


class VoteCount:
    """The votes, and what follows from a change of them. Public: ``votes``, ``settings``, ``window_open``."""

    def __init__(self, host: Host, votes: Votes, settings: Settings, notifier: QuorumNotifier) -> None:
        """``votes`` is what the previous process had saved, or the configured start."""
        self.votes = votes
        self.settings = settings
        self.window_open = False
        """The last_man_standing window runs: at its end the present nodes become what is expected."""
        self.removed: tuple[int, ...] = ()
        """Members that a reload took out of the nodelist. Their votes keep expected votes up until they have left the ring."""
        self._host = host
        self._notifier = notifier
        self._logged_waiting: tuple[int, int] | None = None
        self._majority: tuple[dict[int, int], int] | None = None

    # Sending ----------------------------------------------------------------------------------------------------------------

    def send(self, message: wire.Message, kind: MulticastClass = MulticastClass.CURRENT) -> None:
        """Multicast. A device's poll during a synchronisation must count in it, hence the queue in use."""
        self._host.multicast_raw(encode(message), kind)

    def send_own_info(self, kind: MulticastClass = MulticastClass.CURRENT) -> None:
        """Tell the others our votes and flags."""
        us = self.votes.us
        self.send(wire.NodeInfo(us.node_id, us.votes, us.expected_votes, us.flags), kind)

    def send_device_info(self, kind: MulticastClass = MulticastClass.CURRENT) -> None:
        """Tell the others our device's votes; upstream nodes do so even without one."""
        self.send(wire.NodeInfo(DEVICE_NODE_ID, self.votes.device_votes, 0, 0), kind)

    def set_own_flags(self, raised: int, cleared: int = 0) -> bool:
        """Change our flags here; the others learn them with our next NODEINFO. False where nothing changed."""
        us = self.votes.us
        flags = us.flags & ~cleared | raised
        self.votes = self.votes.with_nodes(replace(us, flags=flags))
        return flags != us.flags

    def set_master_wins(self, allow: bool) -> None:
        """Whether this node lets a member's device decide against the count."""
        self.votes = replace(self.votes, rules=replace(self.votes.rules, device_master_wins=allow))

    # What the ring says -----------------------------------------------------------------------------------------------------

    def node_info(self, source: int, info: wire.NodeInfo) -> None:
        """NODEINFO. Raises ValueError where a node speaks for another one, or for a device before itself."""
        if info.node_id == DEVICE_NODE_ID:
            self._device_info(source, info.votes)
            return
        if info.node_id != source:
            raise ValueError(f"node {source} sent the votes of node {info.node_id}")
        known = self.votes.nodes.get(source)
        node, quorate_peer = self._node_from(info)
        leaving = node.state is NodeState.LEAVING
        self.votes = self.votes.with_nodes(node)
        self._check_last_man_standing(node)
        if known != node or source == self.votes.own_id or node.has(NodeFlag.FIRST):
            self.recalculate(allow_decrease=leaving or quorate_peer, by_nodes=leaving)
        # As it was described, our own message too: within a round the quorum may be gone only until others have been heard.
        if self.votes.rules.wait_for_all and node.has(NodeFlag.QUORATE) and not node.has(NodeFlag.WAITING):
            self.votes = self.votes.with_flag(NodeFlag.WAITING, False)

    def _node_from(self, info: wire.NodeInfo) -> tuple[Node, bool]:
        """The node as its message describes it, and whether we, inquorate, take over a quorate node's expected votes.

        Of our own message only the arrival counts: an older one in flight must not roll back what changed here since.
        """
        us = self.votes.us
        own = info.node_id == us.node_id
        flags = us.flags if own else info.flags
        adopts = not own and not self.votes.quorate and bool(flags & NodeFlag.QUORATE)
        if adopts:
            self.votes = self.votes.with_nodes(replace(us, expected_votes=info.expected_votes))
        believed = bool(flags & NodeFlag.QUORATE) or self.votes.rules.expected_votes_tracking
        node = Node(
            node_id=info.node_id,
            votes=us.votes if own else info.votes,
            expected_votes=info.expected_votes if believed and not own else self.votes.us.expected_votes,
            flags=flags,
            state=NodeState.LEAVING if flags & NodeFlag.LEAVING else NodeState.MEMBER,
        )
        return node, adopts

    def _device_info(self, source: int, device_votes: int) -> None:
        sender = self.votes.nodes.get(source)
        if sender is None:
            raise ValueError(f"node {source} sent its device's votes before its own")
        if self.votes.quorate or not sender.has(NodeFlag.QUORATE):
            device_votes = max(self.votes.device_votes, device_votes)
        if device_votes != self.votes.device_votes:
            self.votes = replace(self.votes, device_votes=device_votes)
            self.recalculate()

    def reconfigure(self, order: wire.Reconfigure) -> None:
        """RECONFIGURE: an operator's order, given on any node."""
        match order.parameter:
            case wire.Parameter.EXPECTED_VOTES:
                self._reconfigure_expected(order.value)
            case wire.Parameter.NODE_VOTES:
                changed = self.votes.with_votes_of(order.node_id, order.value)
                if changed is not None:
                    self.votes = changed
                    self.recalculate(allow_decrease=True)
            case wire.Parameter.CANCEL_WAITING:
                self.votes = self.votes.with_flag(NodeFlag.WAITING, False)
                self.recalculate()

    def _reconfigure_expected(self, value: int) -> None:
        if value:
            self.votes = self.votes.with_expected(value)
        self._notifier.expected_votes_changed(self.votes.us.expected_votes)
        self.votes = replace(self.votes, expected_barrier=value)
        if self.votes.rules.expected_votes_tracking:
            us = self.votes.us
            expected = max(us.expected_votes, self.votes.tracking_barrier)
            self.votes = self.votes.with_nodes(replace(us, expected_votes=expected))
        self.recalculate(allow_decrease=True)

    # Configurations ---------------------------------------------------------------------------------------------------------

    def ring_changed(self, members: tuple[int, ...], ring_id: RingId) -> None:
        """A new ring: nothing is published until its round has activated."""
        self._notifier.hold()
        if len(members) > 1:
            self.set_own_flags(0, NodeFlag.FIRST)
        if self.votes.rules.wait_for_all and not self.votes.quorate:
            # The last round may have ended before its activation had seen to this.
            self.votes = self.votes.with_flag(NodeFlag.WAITING, True)
        self.votes, somebody_left = arithmetic.members_changed(self.votes, members, ring_id)
        if self._window_wanted(somebody_left):
            self.open_window()

    def open_window(self) -> None:
        """(Re)start the last_man_standing window."""
        self.window_open = True
        self._host.after(self.settings.window_ms / 1000, WINDOW_TIMER)

    def _window_wanted(self, somebody_left: bool) -> bool:
        votes = self.votes
        if not votes.rules.last_man_standing:
            return False
        count = len(votes.members)
        tie = votes.rules.tie_breaker is not TieBreaker.NONE and votes.is_voter(votes.lowest_id)
        return (count >= votes.quorum and somebody_left) or (count <= votes.quorum and tie)

    def window_expired(self) -> None:
        """last_man_standing: the survivors have been quorate for the whole window."""
        self.window_open = False
        if self.votes.quorate:
            self.recalculate(allow_decrease=True, by_nodes=True)

    def activate(self) -> None:
        """Every member's votes of this round are here: decide and publish."""
        remaining = tuple(node for node in self.removed if node in self.votes.members)
        if remaining != self.removed:
            self.removed = remaining
            # Locally first, so that the smaller cluster does not lose quorum while the message is on its way.
            self._reconfigure_expected(self.settings.expected_votes)
            order = wire.Reconfigure(self.votes.own_id, self.settings.expected_votes, wire.Parameter.EXPECTED_VOTES)
            self.send(order, MulticastClass.NORMAL)
        self.recalculate()
        self._publish_majority()
        self._notifier.activate(self.votes)

    def apply(self, settings: Settings, listed: Collection[int]) -> None:
        """A changed configuration, whose nodelist has the nodes ``listed``; our part of it goes to the others."""
        self.removed = tuple(node for node in self.votes.members if listed and node not in listed)
        before = self.votes.us
        old, self.settings = self.settings, settings
        rules = self.votes.rules
        rules = replace(
            settings.rules,
            last_man_standing=settings.rules.last_man_standing and rules.last_man_standing,
            device_master_wins=rules.device_master_wins,
        )
        us = replace(before, votes=settings.votes, expected_votes=settings.expected_votes)
        votes = replace(self.votes.with_nodes(us), rules=rules, expected_barrier=settings.expected_votes)
        if settings.device_configured or old.device_configured:
            votes = replace(votes, device_votes=settings.device_votes)
        # It went with two_node; the others would hear of it still, and find it again with the next two_node.
        self.votes = votes if rules.wait_for_all else votes.with_flag(NodeFlag.WAITING, False)
        self.send_own_info()
        self.send_device_info()
        if us.votes != before.votes:
            self.send(wire.Reconfigure(us.node_id, us.votes, wire.Parameter.NODE_VOTES))
        # If votes move to a node that reloads earlier, the sum is briefly too high and raises expected votes everywhere.
        if us.expected_votes != before.expected_votes or us.votes < before.votes:
            self.send(wire.Reconfigure(us.node_id, us.expected_votes, wire.Parameter.EXPECTED_VOTES))

    # Deciding ---------------------------------------------------------------------------------------------------------------

    def recalculate(self, *, allow_decrease: bool = False, by_nodes: bool = False) -> None:
        """Decide anew; outside of a round a changed decision is published at once."""
        was_quorate = self.votes.quorate
        outcome = arithmetic.recalculate(self.votes, allow_decrease=allow_decrease, by_nodes=by_nodes)
        self.votes = outcome.votes
        if outcome.raised_to:
            self._notifier.expected_votes_changed(outcome.raised_to)
        self._log_waiting(outcome.total)
        if not self._notifier.held:  # Within a round, quorum may be gone only until the others have been heard.
            self._publish_majority()
        if self.votes.quorate != was_quorate:
            self._notifier.changed(self.votes)

    def _publish_majority(self) -> None:
        """Neither two_node, a tie-breaker nor the device counts: the other side might claim them too.

        Where expected votes shrink by themselves, they would drop a held node's votes, and it could form a second quorum.
        """
        votes = self.votes
        shrinks = votes.rules.last_man_standing or votes.rules.allow_downscale
        needed = max(votes.quorum, votes.us.expected_votes // 2 + 1) if votes.quorate and not shrinks else 0
        majority = ({node.node_id: node.votes for node in votes.nodes.values()}, needed)
        if majority != self._majority:
            self._majority = majority
            self._host.set_majority(*majority)

    def _check_last_man_standing(self, node: Node) -> None:
        if self.votes.rules.last_man_standing and node.votes > 1:
            self._host.logger.warning("last_man_standing_disabled")
            self.votes = replace(self.votes, rules=replace(self.votes.rules, last_man_standing=False))
            self.window_open = False
            self._host.cancel(WINDOW_TIMER)

    def _log_waiting(self, total: int) -> None:
        if not (self.votes.rules.wait_for_all and self.votes.waiting and not self.votes.quorate):
            self._logged_waiting = None
            return
        counts = (total, self.votes.us.expected_votes)
        if counts != self._logged_waiting:
            self._logged_waiting = counts
            self._host.logger.notice("quorum_waiting_for_all", votes=counts[0], expected_votes=counts[1])
