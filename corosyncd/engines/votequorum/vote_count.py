"""The replicated vote count, and the publication of its quorum decisions.

``VoteCount`` applies ring messages and configuration changes in the same total order on every node. Changes requested by local
clients or the device reach it as ring messages too. ``QuorumNotifier`` publishes each decision first to the executive and the
quorum service's clients, and then to votequorum's own.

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
from corosyncd.engines.votequorum.votes import DEVICE_FLAGS, DEVICE_NODE_ID, NodeFlag, NodeState, NodeVotes, TieBreaker, Votes
from corosyncd.totem.events import RingId
from libvotequorum import messages

WINDOW_TIMER: Final = "last_man_standing"


class QuorumNotifier:
    """Publishes quorum decisions, and sends votequorum's events to its tracking clients.

    Publication is asynchronous, and at most one decision is in flight. A later decision is published once the earlier one is
    confirmed. Nothing is published between a configuration change and the activation of its synchronisation round.
    """

    def __init__(self, host: Host) -> None:
        """Publication is suspended until the first round is activated."""
        self._host = host
        self.contexts: dict[Client, int] = {}
        """The tracking clients, each with the context that its events echo."""
        self.held = True
        self._activating = False
        self._in_flight: Votes | None = None
        self._next: Votes | None = None

    def hold(self) -> None:
        """Suspend publication for a new ring, since a decision is valid only once every member's votes are known."""
        self.held = True
        self._activating = False
        self._next = None

    def activate(self, votes: Votes) -> None:
        """Resume publication and publish the round's decision, even if it is unchanged.

        An unconfirmed decision from the old ring is superseded. Its confirmation cannot arrive any more, because confirmations
        pass through the quorum service, which has already processed the new configuration.
        """
        self.held = False
        self._activating = True
        self._next = None
        self._publish(votes)

    def changed(self, votes: Votes) -> None:
        """Publish a changed decision, or defer it until the one in flight is confirmed. Does nothing while suspended."""
        if self.held:
            return
        if self._in_flight is not None:
            self._next = votes
        else:
            self._publish(votes)

    def confirmed(self) -> None:
        """Notify the trackers of the decision in flight, now that the executive and the quorum service's clients have it."""
        if self._in_flight is None:
            return
        decided, self._in_flight = self._in_flight, None
        for client, context in self.contexts.items():
            self._host.notify(client, quorum_event(decided, context))
        if self._activating:
            self._activating = False
            self._host.sync_activated()
        if self._next is not None:
            votes, self._next = self._next, None
            self._publish(votes)

    def _publish(self, votes: Votes) -> None:
        self._in_flight = votes
        self._host.set_quorate(votes.quorate, votes.members, votes.ring_id)

    def present_state(self, client: Client, context: int, votes: Votes) -> None:
        """Send the current members and quorum state to a client that starts tracking."""
        self._host.notify(client, node_list_event(votes, context))
        self._host.notify(client, quorum_event(votes, context))

    def members_changed(self, votes: Votes) -> None:
        """Notify the trackers of a new ring before its quorum is computed. Devices take the ring id from this event."""
        for client, context in self.contexts.items():
            self._host.notify(client, node_list_event(votes, context))

    def expected_votes_changed(self, expected_votes: int) -> None:
        """Notify the trackers that the local node's expected votes have changed."""
        for client, context in self.contexts.items():
            self._host.notify(client, encode(messages.ExpectedVotesNotification(context, expected_votes)))


def node_list_event(votes: Votes, context: int) -> bytes:
    """Encode a NODELIST event for the ring in ``votes``."""
    return encode(messages.NodeListNotification(context, *votes.ring_id, votes.members))


def quorum_event(votes: Votes, context: int) -> bytes:
    """Encode a QUORUM event, which lists every known node with its state, and the local device if one is registered.

    As in Corosync, the nodes are in ascending order, except that the local node comes last.
    """
    known = sorted(votes.nodes.values(), key=lambda node: (node.node_id == votes.own_id, node.node_id))
    nodes = [messages.Node(node.node_id, node.state) for node in known]
    if votes.us.has(NodeFlag.DEVICE_REGISTERED):
        nodes.append(messages.Node(DEVICE_NODE_ID, messages.NodeState.DEVICE))
    return encode(messages.QuorumNotification(context, votes.quorate, tuple(nodes)))


class VoteCount:
    """Holds the current votes, and recalculates quorum when they change."""

    def __init__(self, host: Host, votes: Votes, settings: Settings, notifier: QuorumNotifier) -> None:
        """``votes`` is the state saved by a previous process, or the initial state from the configuration."""
        self.votes = votes
        self.settings = settings
        self.window_open = False
        """Whether a last_man_standing window is open. When it ends, expected votes drop to the number of members."""
        self._window_overdue = False
        """Whether the open window's timer has expired, and its end waits for the round's votes."""
        self.removed: tuple[int, ...] = ()
        """Members that a reload removed from the nodelist. Expected votes cannot drop until they have left the ring."""
        self._host = host
        self._notifier = notifier
        self._logged_waiting: tuple[int, int] | None = None
        self._majority: tuple[dict[int, int], int, int, bool] | None = None

    # Sending ring messages --------------------------------------------------------------------------------------------------

    def send(self, message: wire.Message, kind: MulticastClass = MulticastClass.CURRENT) -> None:
        """Multicast a message, by default on the active queue so that a device's poll counts in the current synchronisation."""
        self._host.multicast_raw(encode(message), kind)

    def send_own_info(self, kind: MulticastClass = MulticastClass.CURRENT) -> None:
        """Multicast this node's votes and flags."""
        us = self.votes.us
        self.send(wire.NodeInfo(us.node_id, us.votes, us.expected_votes, us.flags), kind)

    def send_device_info(self, kind: MulticastClass = MulticastClass.CURRENT) -> None:
        """Multicast the device's votes. Corosync does this even if there is no device."""
        self.send(wire.NodeInfo(DEVICE_NODE_ID, self.votes.device_votes, 0, 0), kind)

    def set_own_flags(self, raised: int, cleared: int = 0) -> bool:
        """Set and clear local flags, and return whether they changed. Peers learn of the change from the next NODEINFO."""
        us = self.votes.us
        flags = us.flags & ~cleared | raised
        self.votes = self.votes.with_nodes(replace(us, flags=flags))
        return flags != us.flags

    def set_master_wins(self, allow: bool) -> None:
        """Set whether a member's device vote makes this node quorate regardless of the vote count."""
        self.votes = replace(self.votes, rules=replace(self.votes.rules, device_master_wins=allow))

    # Ring messages ----------------------------------------------------------------------------------------------------------

    def node_info(self, source: int, info: wire.NodeInfo) -> None:
        """Handle NODEINFO. Raises ValueError if it describes another node, or comes from an unknown node's device."""
        if info.node_id == DEVICE_NODE_ID:
            self._device_info(source, info.votes)
            return
        if info.node_id != source:
            raise ValueError(f"node {source} sent the votes of node {info.node_id}")
        known = self.votes.nodes.get(source)
        node, quorate_peer = self._node_from(info)
        leaving = node.state is NodeState.LEAVING
        if known != node:  # Most members repeat their votes in a round, and copying all votes for each would be quadratic.
            self.votes = self.votes.with_nodes(node)
        self._check_last_man_standing(node)
        if source == self.votes.own_id and (info.flags ^ node.flags) & DEVICE_FLAGS:
            # A round's messages overtake queued ones, so this stale message may be the last that the peers have applied.
            self.send_own_info()
        if known != node or source == self.votes.own_id or node.has(NodeFlag.FIRST):
            self.recalculate(allow_decrease=leaving or quorate_peer, by_nodes=leaving)
        # Use the node's flags from before the recalculation, even for the local node: during a round, quorum can be lost
        # temporarily until all votes have arrived.
        if self.votes.rules.wait_for_all and node.has(NodeFlag.QUORATE) and not node.has(NodeFlag.WAITING):
            self.votes = self.votes.with_flag(NodeFlag.WAITING, False)

    def _node_from(self, info: wire.NodeInfo) -> tuple[NodeVotes, bool]:
        """Return the node that a NODEINFO describes, and whether this inquorate node adopted a quorate peer's expected votes.

        The contents of our own message are ignored, because a stale one must not undo later local changes.
        """
        us = self.votes.us
        own = info.node_id == us.node_id
        flags = us.flags if own else info.flags
        adopts = not own and not self.votes.quorate and bool(flags & NodeFlag.QUORATE)
        if adopts:
            self.votes = self.votes.with_nodes(replace(us, expected_votes=info.expected_votes))
        trusted = bool(flags & NodeFlag.QUORATE) or self.votes.rules.expected_votes_tracking
        node = NodeVotes(
            node_id=info.node_id,
            votes=us.votes if own else info.votes,
            expected_votes=info.expected_votes if trusted and not own else self.votes.us.expected_votes,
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

    def reconfigure(self, change: wire.Reconfigure) -> None:
        """Handle RECONFIGURE, which carries an administrative change from any node."""
        match change.parameter:
            case wire.Parameter.EXPECTED_VOTES:
                self._reconfigure_expected(change.value)
            case wire.Parameter.NODE_VOTES:
                changed = self.votes.with_votes_of(change.node_id, change.value)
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

    # Membership and settings changes ----------------------------------------------------------------------------------------

    def ring_changed(self, members: tuple[int, ...], ring_id: RingId) -> None:
        """Record a new ring, and suspend publication until its round is activated."""
        self._notifier.hold()
        if len(members) > 1:
            self.set_own_flags(0, NodeFlag.FIRST)
        if self.votes.rules.wait_for_all and not self.votes.quorate:
            # Set WAITING here, because the previous round may have been aborted before its activation could set it.
            self.votes = self.votes.with_flag(NodeFlag.WAITING, True)
        self.votes, somebody_left = arithmetic.members_changed(self.votes, members, ring_id)
        if self._window_wanted(somebody_left):
            self.open_window()

    def open_window(self) -> None:
        """Start or restart the last_man_standing window."""
        self.window_open, self._window_overdue = True, False
        self._host.after(self.settings.window_ms / 1000, WINDOW_TIMER)

    def _window_wanted(self, somebody_left: bool) -> bool:
        votes = self.votes
        if not votes.rules.last_man_standing:
            return False
        count = len(votes.members)
        tie = votes.rules.tie_breaker is not TieBreaker.NONE and votes.is_voter(votes.lowest_id)
        return (count >= votes.quorum and somebody_left) or (count <= votes.quorum and tie)

    def window_expired(self) -> None:
        """End the last_man_standing window, unless only the previous ring's decision says that this node is quorate.

        Corosync trusts that decision until a round's first recount, so a minority can keep quorum.
        """
        if self._notifier.held and self.votes.quorate and not arithmetic.recalculate(self.votes).votes.quorate:
            self._window_overdue = True
        else:
            self._end_window()

    def _end_window(self) -> None:
        """If the remaining nodes are quorate, lower the expected votes to their number."""
        self.window_open = self._window_overdue = False
        if self.votes.quorate:
            self.recalculate(allow_decrease=True, by_nodes=True)

    def activate(self) -> None:
        """Decide and publish quorum, now that every member's votes for this round have arrived."""
        remaining = tuple(node for node in self.removed if node in self.votes.members)
        if remaining != self.removed:
            self.removed = remaining
            # Apply it locally first, so that the smaller cluster does not lose quorum while the message is in flight.
            self._reconfigure_expected(self.settings.expected_votes)
            change = wire.Reconfigure(self.votes.own_id, self.settings.expected_votes, wire.Parameter.EXPECTED_VOTES)
            self.send(change, MulticastClass.NORMAL)
        self.recalculate()
        if self._window_overdue:
            self._end_window()
        self._publish_majority()
        self._notifier.activate(self.votes)

    def apply(self, settings: Settings, listed: Collection[int]) -> None:
        """Apply changed settings and multicast the local node's part. ``listed`` holds the node ids in the new nodelist."""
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
        # Clear WAITING if wait_for_all is off, as after two_node is removed. The flag would otherwise still be multicast, and
        # take effect again if two_node were restored.
        self.votes = votes if rules.wait_for_all else votes.with_flag(NodeFlag.WAITING, False)
        self.send_own_info()
        self.send_device_info()
        if us.votes != before.votes:
            self.send(wire.Reconfigure(us.node_id, us.votes, wire.Parameter.NODE_VOTES))
        # Also send the expected votes if this node's votes have dropped. If the votes moved to a node that reloaded earlier, the
        # total was briefly too high, which raised the expected votes on all nodes.
        if us.expected_votes != before.expected_votes or us.votes < before.votes:
            self.send(wire.Reconfigure(us.node_id, us.expected_votes, wire.Parameter.EXPECTED_VOTES))

    # Quorum calculation -----------------------------------------------------------------------------------------------------

    def recalculate(self, *, allow_decrease: bool = False, by_nodes: bool = False) -> None:
        """Recalculate quorum. Outside a synchronisation round, a changed decision is published immediately."""
        was_quorate = self.votes.quorate
        outcome = arithmetic.recalculate(self.votes, allow_decrease=allow_decrease, by_nodes=by_nodes)
        self.votes = outcome.votes
        if outcome.raised_to:
            self._notifier.expected_votes_changed(outcome.raised_to)
        self._log_waiting(outcome.total)
        # Do not report the majority during a round, when quorum can be lost temporarily until all votes have arrived.
        if not self._notifier.held:
            self._publish_majority()
        if self.votes.quorate != was_quorate:
            self._notifier.changed(self.votes)

    def _publish_majority(self) -> None:
        """Report each node's votes and the size of a strict majority to the executive, for its quarantine decisions.

        two_node, the tie breaker and the device do not count, since another partition might claim them too. The size is reported
        as 0 if expected votes can shrink automatically, because they would then stop including a quarantined node's votes, which
        could allow a second quorate partition.
        """
        votes = self.votes
        shrinks = votes.rules.last_man_standing or votes.rules.allow_downscale
        needed = max(votes.quorum, votes.us.expected_votes // 2 + 1) if votes.quorate and not shrinks else 0
        by_node = {node.node_id: node.votes for node in votes.nodes.values()}
        majority = (by_node, needed, arithmetic.fewest_votes(votes), votes.quorate)
        if majority != self._majority:
            self._majority = majority
            self._host.set_majority(*majority)

    def _check_last_man_standing(self, node: NodeVotes) -> None:
        if self.votes.rules.last_man_standing and node.votes > 1:
            self._host.logger.warning("last_man_standing_disabled")
            self.votes = replace(self.votes, rules=replace(self.votes.rules, last_man_standing=False))
            self.window_open = self._window_overdue = False
            self._host.cancel(WINDOW_TIMER)

    def _log_waiting(self, total: int) -> None:
        if not (self.votes.rules.wait_for_all and self.votes.waiting and not self.votes.quorate):
            self._logged_waiting = None
            return
        counts = (total, self.votes.us.expected_votes)
        if counts != self._logged_waiting:
            self._logged_waiting = counts
            self._host.logger.notice("quorum_waiting_for_all", votes=counts[0], expected_votes=counts[1])
