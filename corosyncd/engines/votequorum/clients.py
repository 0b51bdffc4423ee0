"""Handles votequorum's client requests, including those of the local quorum device.

Every request except GETINFO and GET_EXTRA_INFO gets the generic status response, whose id is 0.

Source: votequorum_overview(3), docs/protocol/client-api.md §5, docs/protocol/services.md §4.8.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from coroipc.errors import MessageError, Status
from coroipc.layouts import decode, encode, status_response
from corosyncd.engines.engine import Client, Host
from corosyncd.engines.votequorum import wire
from corosyncd.engines.votequorum.configuration import too_many_votes
from corosyncd.engines.votequorum.extra_info import ExtraInfo
from corosyncd.engines.votequorum.vote_count import QuorumNotifier, VoteCount
from corosyncd.engines.votequorum.votes import (
    DEVICE_FLAGS,
    LARGEST_NUMBER,
    LARGEST_VOTE_SUM,
    NodeFlag,
    NodeVotes,
    TieBreaker,
    Votes,
    calculate,
)
from libvotequorum import messages
from libvotequorum.messages import InfoFlag, Request, Track

_DEVICE_INFO: Final = (
    (NodeFlag.DEVICE_REGISTERED, InfoFlag.QDEVICE_REGISTERED),
    (NodeFlag.DEVICE_ALIVE, InfoFlag.QDEVICE_ALIVE),
    (NodeFlag.DEVICE_CASTS_VOTE, InfoFlag.QDEVICE_CAST_VOTE),
    (NodeFlag.DEVICE_MASTER_WINS, InfoFlag.QDEVICE_MASTER_WINS),
    (NodeFlag.DEVICE_EXTRA_INFO, InfoFlag.QDEVICE_HAS_EXTRA_INFO),
)


DEVICE_TIMER: Final = "device"


class Device:
    """The local quorum device: its registration, its polls and its timeout.

    A device is a client that casts additional votes for this node. All nodes' devices register under the same ``name``, which is
    empty until one has registered.

    Source: votequorum_qdevice_register(3) and related pages, docs/protocol/services.md §4.4, §4.5 and §4.7.
    """

    def __init__(self, host: Host, vote_count: VoteCount, name: str = "") -> None:
        """``name`` is the device name saved by a previous engine process."""
        self.name = name
        self._host = host
        self._vote_count = vote_count
        self._registering: tuple[Client, str] | None = None
        self._poller: Client | None = None
        """The client that polled last; None if an engine's death has disconnected it."""
        self._awaits_poll = False
        self._step_open = False
        if self.registered and self._vote_count.votes.us.has(NodeFlag.DEVICE_ALIVE):
            self._arm(vote_count.settings.device_timeout_ms)

    @property
    def registered(self) -> bool:
        """Whether a device is registered on this node."""
        return self._vote_count.votes.us.has(NodeFlag.DEVICE_REGISTERED)

    # Requests from the device -----------------------------------------------------------------------------------------------

    def register(self, client: Client, request: messages.QdeviceRegisterRequest) -> Status | None:
        """Register the device. Return None to defer the reply until the registration has been delivered."""
        if not wire.name_fits(request.name):
            return Status.INVALID_PARAM
        if not self._vote_count.settings.device_usable:
            return Status.ACCESS
        if self.registered:
            return Status.OK if request.name == self.name else Status.EXIST
        if self._registering is not None:
            return Status.TRY_AGAIN
        self._registering = (client, request.name)
        self._vote_count.send(wire.DeviceRegistration(True, request.name))
        return None

    def unregister(self, _client: Client, request: messages.QdeviceUnregisterRequest) -> Status:
        """Unregister the device, releasing any synchronisation round that is waiting for its poll."""
        if (refusal := self._refusal(request.name)) is not None:
            return refusal
        if self._vote_count.votes.us.has(NodeFlag.DEVICE_EXTRA_INFO):
            self._vote_count.send(wire.DeviceExtraInfo(self._host.node_id, b""))
        self._vote_count.set_own_flags(0, DEVICE_FLAGS)
        self._host.cancel(DEVICE_TIMER)
        self._vote_count.send_own_info()
        self._vote_count.send(wire.DeviceRegistration(False, request.name))
        self._release()
        return Status.OK

    def rename(self, _client: Client, request: messages.QdeviceUpdateRequest) -> Status:
        """Rename the device on all nodes."""
        if not wire.name_fits(request.new_name):
            return Status.INVALID_PARAM
        if (refusal := self._refusal(request.old_name)) is not None:
            return refusal
        self._vote_count.send(wire.DeviceRename(request.old_name, request.new_name))
        return Status.OK

    def poll(self, client: Client, request: messages.QdevicePollRequest) -> Status:
        """Record a heartbeat and a vote from the device. It must refer to the current ring."""
        if not self._vote_count.settings.device_usable:
            return Status.ACCESS
        if not self.registered:
            return Status.NOT_EXIST
        if (request.ring_nodeid, request.ring_sequence) != self._vote_count.votes.ring_id:
            return Status.MESSAGE_ERROR
        if request.name != self.name:
            return Status.INVALID_PARAM
        self._poller = client
        vote = NodeFlag.DEVICE_CASTS_VOTE if request.cast_vote else 0
        if self._vote_count.set_own_flags(NodeFlag.DEVICE_ALIVE | vote, NodeFlag.DEVICE_CASTS_VOTE):
            self._vote_count.send_own_info()
        self._arm(self._vote_count.settings.device_timeout_ms)
        self._release()
        return Status.OK

    def master_wins(self, _client: Client, request: messages.QdeviceMasterWinsRequest) -> Status:
        """Set whether the device's vote alone makes a partition quorate."""
        if not self._vote_count.settings.device_usable:
            return Status.ACCESS
        if (refusal := self._refusal(request.name)) is not None:
            return refusal
        flag = NodeFlag.DEVICE_MASTER_WINS
        self._vote_count.set_master_wins(request.allow)
        if self._vote_count.set_own_flags(flag if request.allow else 0, flag):
            self._vote_count.send_own_info()
        return Status.OK

    def _refusal(self, name: str) -> Status | None:
        if not self.registered:
            return Status.NOT_EXIST
        return None if name == self.name else Status.INVALID_PARAM

    def client_gone(self, client: Client) -> None:
        """Cancel the client's pending registration. A completed registration outlives its client.

        If an engine's death disconnected the polling client, its vote lapses immediately.
        """
        if self._registering is not None and self._registering[0] is client:
            self._registering = None
        if client is self._poller and client.orphaned:
            self._poller = None
            self.timed_out()

    # Ring messages ----------------------------------------------------------------------------------------------------------

    def registration(self, source: int, message: wire.DeviceRegistration) -> None:
        """Handle QDEVICE_REG: some node has registered or unregistered its device."""
        if not message.register:
            if not any(node.has(NodeFlag.DEVICE_REGISTERED) for node in self._vote_count.votes.voters):
                self.name = ""
        elif source != self._vote_count.votes.own_id:
            self.name = self.name or message.name
        elif not self.registered and self._registering is not None and self._registering[1] == message.name:
            # This completes a pending registration. Our other QDEVICE_REG messages only repeat the name for a new ring.
            client, name = self._registering
            self._registering = None
            self._host.respond(client, status_response(messages.Response.STATUS, self._registered_as(name)))

    def _registered_as(self, name: str) -> Status:
        self.name = self.name or name
        if name != self.name:
            return Status.EXIST
        self._vote_count.set_own_flags(NodeFlag.DEVICE_REGISTERED)
        self._vote_count.send_device_info()
        self._vote_count.send_own_info()
        return Status.OK

    def renamed(self, message: wire.DeviceRename) -> None:
        """Handle QDEVICE_RECONFIGURE, which renames the device."""
        if message.old == self.name:
            self.name = message.new

    # Synchronisation and timeouts -------------------------------------------------------------------------------------------

    def ring_changed(self) -> None:
        """Wait for a live device to vote on the new ring, up to its sync timeout.

        A device that was disconnected by an engine's death cannot reconnect during the round, so its vote lapses immediately.
        """
        self._step_open = False
        if self._poller is None:
            self.timed_out()
        elif self._vote_count.votes.us.has(NodeFlag.DEVICE_REGISTERED | NodeFlag.DEVICE_ALIVE):
            self._arm(self._vote_count.settings.device_sync_timeout_ms)
            self._awaits_poll = True

    def sync_process(self) -> bool:
        """Return whether the sync step is complete. If not, the device's poll or timeout completes it later."""
        self._step_open = self.registered and self._awaits_poll
        return not self._step_open

    def sync_abort(self) -> None:
        """Abandon the pending sync step."""
        self._step_open = False

    def timed_out(self) -> None:
        """Withdraw the vote of a device that has stopped polling. It stays registered."""
        if self._vote_count.votes.us.has(NodeFlag.DEVICE_ALIVE):
            self._host.logger.info("quorum_device_lost", device=self.name)
            self._vote_count.set_own_flags(0, NodeFlag.DEVICE_ALIVE | NodeFlag.DEVICE_CASTS_VOTE)
            self._vote_count.send_own_info()
        self._release()

    def _arm(self, milliseconds: int) -> None:
        self._host.after(milliseconds / 1000, DEVICE_TIMER)

    def _release(self) -> None:
        self._awaits_poll = False
        if self._step_open:
            self._step_open = False
            self._host.sync_process_done()


class Library:
    """Dispatches client requests. Cluster-wide changes are multicast, and most replies do not wait for their delivery."""

    def __init__(
        self, host: Host, vote_count: VoteCount, device: Device, notifier: QuorumNotifier, extra_info: ExtraInfo
    ) -> None:
        self._host = host
        self._vote_count = vote_count
        self._device = device
        self._notifier = notifier
        self._extra_info = extra_info
        self._calls: dict[int, tuple[type[Any], Callable[[Client, Any], Status | None]]] = {
            Request.GETINFO: (messages.GetinfoRequest, self._getinfo),
            Request.SETEXPECTED: (messages.SetexpectedRequest, self._setexpected),
            Request.SETVOTES: (messages.SetvotesRequest, self._setvotes),
            Request.TRACKSTART: (messages.TrackstartRequest, self._trackstart),
            Request.TRACKSTOP: (messages.TrackstopRequest, self._trackstop),
            Request.QDEVICE_REGISTER: (messages.QdeviceRegisterRequest, device.register),
            Request.QDEVICE_UNREGISTER: (messages.QdeviceUnregisterRequest, device.unregister),
            Request.QDEVICE_UPDATE: (messages.QdeviceUpdateRequest, device.rename),
            Request.QDEVICE_POLL: (messages.QdevicePollRequest, device.poll),
            Request.QDEVICE_MASTER_WINS: (messages.QdeviceMasterWinsRequest, device.master_wins),
            Request.SET_EXTRA_INFO: (messages.SetExtraInfoRequest, extra_info.set_own),
            Request.GET_EXTRA_INFO: (messages.GetExtraInfoRequest, extra_info.get),
        }

    def answer(self, client: Client, request_id: int, body: bytes) -> None:
        """Handle a request. A truncated one gets INVALID_PARAM."""
        try:
            kind, handle = self._calls[request_id]
            status = handle(client, decode(kind, body))
        except MessageError:
            status = Status.INVALID_PARAM
        if status is not None:
            self._host.respond(client, status_response(messages.Response.STATUS, status))

    def _getinfo(self, client: Client, request: messages.GetinfoRequest) -> None:
        votes = self._vote_count.votes
        node = votes.nodes.get(request.nodeid or votes.own_id)
        if node is None:
            self._host.respond(client, encode(messages.Info(), Status.NOT_EXIST))
        else:
            self._host.respond(client, encode(node_information(votes, node, self._device.name)))

    def _setexpected(self, _client: Client, request: messages.SetexpectedRequest) -> Status:
        wanted = request.expected_votes
        votes = self._vote_count.votes
        if self._too_many(wanted):
            return Status.INVALID_PARAM
        quorum, total = calculate(votes, allow_decrease=True, expected=wanted)
        if wanted < total or (votes.quorate and quorum > total):
            return Status.INVALID_PARAM
        # Apply it locally too, so that the client sees the new value as soon as it has the reply.
        self._vote_count.votes = votes.with_expected(wanted)
        self._vote_count.send(wire.Reconfigure(votes.own_id, wanted, wire.Parameter.EXPECTED_VOTES))
        return Status.OK

    def _setvotes(self, _client: Client, request: messages.SetvotesRequest) -> Status:
        changed = self._vote_count.votes.with_votes_of(request.nodeid, request.votes)
        if changed is None:
            return Status.NAME_NOT_FOUND
        if self._too_many(sum(member.votes for member in changed.voters) + changed.device_votes):
            return Status.INVALID_PARAM
        quorum, total = calculate(changed, allow_decrease=True)
        if quorum < total // 2 or quorum > total:
            return Status.INVALID_PARAM
        self._vote_count.votes = changed
        self._vote_count.send(wire.Reconfigure(request.nodeid, request.votes, wire.Parameter.NODE_VOTES))
        return Status.OK

    def _too_many(self, vote_sum: int) -> bool:
        if vote_sum <= LARGEST_VOTE_SUM:
            return False
        self._host.logger.error("votes_refused", votes=vote_sum, reason=too_many_votes())
        return True

    def _trackstart(self, client: Client, request: messages.TrackstartRequest) -> Status:
        context, flags = request
        if flags & (Track.CURRENT | Track.CHANGES):
            self._notifier.present_state(client, context, self._vote_count.votes)
            self._extra_info.present_state(client, context)
        if client in self._notifier.contexts:
            return Status.EXIST
        if flags & (Track.CHANGES | Track.CHANGES_ONLY):
            self._notifier.contexts[client] = context
        return Status.OK

    def _trackstop(self, client: Client, request: messages.TrackstopRequest) -> Status:
        return Status.NOT_EXIST if self._notifier.contexts.pop(client, None) is None else Status.OK


def node_information(votes: Votes, node: NodeVotes, device_name: str) -> messages.Info:
    """Build the getinfo reply: a node's votes and flags, and the local view of the cluster's quorum."""
    voters = votes.voters
    total = sum(voter.votes for voter in voters)
    if node.has(NodeFlag.DEVICE_CASTS_VOTE):
        total += votes.device_votes
    rules = votes.rules
    local = (
        (rules.two_node, InfoFlag.TWO_NODE),
        (votes.quorate, InfoFlag.QUORATE),
        (rules.wait_for_all, InfoFlag.WAIT_FOR_ALL),
        (rules.last_man_standing, InfoFlag.LAST_MAN_STANDING),
        (rules.tie_breaker is not TieBreaker.NONE, InfoFlag.AUTO_TIE_BREAKER),
        (rules.allow_downscale, InfoFlag.ALLOW_DOWNSCALE),
    )
    flags = sum(flag for on, flag in local if on) | sum(info for flag, info in _DEVICE_INFO if node.has(flag))
    return messages.Info(
        nodeid=node.node_id,
        state=node.state,
        votes=node.votes,
        expected_votes=node.expected_votes,
        highest_expected=max((voter.expected_votes for voter in voters), default=0),
        total_votes=min(total, LARGEST_NUMBER),
        quorum=votes.quorum,
        flags=flags,
        qdevice_votes=votes.device_votes,
        qdevice_name=device_name,
    )
