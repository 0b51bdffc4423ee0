"""The votequorum engine: its life cycle, configuration changes, synchronisation and ``runtime.votequorum.`` keys.

It delegates the replicated vote count to ``vote_count``, and client requests and the quorum device to ``clients``.

Source: votequorum(5), votequorum_overview(3), docs/protocol/services.md §4, docs/protocol/configuration.md §17.3.
"""

from __future__ import annotations

import json
from collections.abc import Hashable, Mapping
from dataclasses import dataclass, replace
from typing import Any, ClassVar, Final

from coroipc.errors import Status
from corosyncd.engines.engine import Client, Description, Engine, Host, KeyChange, KeyOperation, MulticastClass, Unconfirmed
from corosyncd.engines.votequorum import configuration, wire
from corosyncd.engines.votequorum.clients import DEVICE_TIMER, Device, Library
from corosyncd.engines.votequorum.configuration import CANCEL_WAITING_KEY, PREFIXES, Settings
from corosyncd.engines.votequorum.extra_info import ExtraInfo
from corosyncd.engines.votequorum.vote_count import WINDOW_TIMER, QuorumNotifier, VoteCount
from corosyncd.engines.votequorum.votes import UNKNOWN_NODE, NodeFlag, NodeState, NodeVotes, Rules, TieBreaker, Votes
from corosyncd.icmap.rules import EXPECTED_VOTES_BARRIER
from corosyncd.icmap.values import Value, integer_of, uint8, uint32
from corosyncd.totem.events import RingId
from libvotequorum.messages import Request

RELOADING_KEY: Final = "config.totemconfig_reload_in_progress"
RELOAD_STATUS_KEY: Final = "config.reload_status"
RUNTIME_PREFIX: Final = "runtime.votequorum."


@dataclass(frozen=True, slots=True)
class SavedState:
    """The state that a restarted engine resumes from, so that the restart does not affect the vote count.

    The executive keeps it in memory only, so wait_for_all applies again after a node restart, as in Corosync. See
    docs/internals/architecture.md "Failure recovery".
    """

    votes: Votes
    settings: Settings
    device_name: str = ""
    window_open: bool = False
    removed: tuple[int, ...] = ()
    extra_info: str = ""
    """The local quorum device's extra information, in hexadecimal."""

    def encode(self) -> bytes:
        """Serialise the state as JSON."""
        # Avoid dataclasses.asdict: its deep copy of every node, after every node's message, would dominate a synchronisation.
        return json.dumps(self, default=lambda item: {name: getattr(item, name) for name in item.__dataclass_fields__}).encode()

    @classmethod
    def decode(cls, blob: bytes) -> SavedState:
        """Restore a previous process's state. Raises ValueError, KeyError or TypeError if the blob is malformed."""
        state = json.loads(blob)
        votes, settings = state["votes"], state["settings"]
        nodes = [NodeVotes(**{**node, "state": NodeState(node["state"])}) for node in votes["nodes"].values()]
        votes |= {
            "nodes": {node.node_id: node for node in nodes},
            "rules": _rules(votes["rules"]),
            "members": tuple(votes["members"]),
            "previous_members": tuple(votes["previous_members"]),
            "ring_id": RingId(*votes["ring_id"]),
        }
        settings |= {
            "rules": _rules(settings["rules"]),
            "initial_tie_breaker": TieBreaker(settings["initial_tie_breaker"]),
        }
        return cls(
            Votes(**votes),
            Settings(**settings),
            state["device_name"],
            state["window_open"],
            tuple(state["removed"]),
            state["extra_info"],
        )


def _rules(fields: dict[str, Any]) -> Rules:
    converted = {"tie_breaker": TieBreaker(fields["tie_breaker"]), "tie_breaker_nodes": tuple(fields["tie_breaker_nodes"])}
    return Rules(**{**fields, **converted})


class VoteQuorumEngine(Engine):
    """The votequorum service."""

    description: ClassVar[Description] = Description(
        name="votequorum",
        service_id=wire.SERVICE_ID,
        load_name="corosync_votequorum",
        title="corosync vote quorum service v1.0",
        functions=len(wire.Function),
        requests=len(Request),
        reading=frozenset({Request.GETINFO, Request.TRACKSTART, Request.TRACKSTOP, Request.GET_EXTRA_INFO}),
        synchronised=True,
        priority=2,
        tracked=(*PREFIXES, RELOADING_KEY, RELOAD_STATUS_KEY, EXPECTED_VOTES_BARRIER),
        control_messages=dict.fromkeys(wire.Function, Unconfirmed.REPEATED)
        | dict.fromkeys((wire.Function.NODE_INFO, wire.Function.DEVICE_EXTRA_INFO), Unconfirmed.DROPPED),
        serves_during_sync=True,
    )

    def __init__(self, host: Host, saved_state: bytes | None = None) -> None:
        """Create the engine. Its components are created in ``start``, once the configuration is available."""
        super().__init__(host, saved_state)
        self._saved = saved_state
        self._last_saved: SavedState | None = None
        self._reread = False
        self._notifier = QuorumNotifier(host)
        self._shown: dict[str, Value] = {}
        """The ``runtime.votequorum.`` keys that this process has written."""
        self._vote_count: VoteCount
        self._device: Device
        self._extra_info: ExtraInfo
        self._library: Library

    # Life cycle -------------------------------------------------------------------------------------------------------------

    def start(self) -> None:
        """Read the configuration and announce this node or, after an engine restart, restore the saved state."""
        if self._saved is None:
            # Engines cannot access files. The daemon loads this key from disk before startup, and saves changes to it.
            barrier = integer_of(self.host.key(EXPECTED_VOTES_BARRIER), 0)
            reading = configuration.read(self.host, self.host.node_id, barrier)
            self._log(reading.notices)
            self._assemble(SavedState(self._first_votes(reading.settings, barrier), reading.settings))
            self._vote_count.send_own_info()
        else:
            self._restore(SavedState.decode(self._saved))
        self._publish_and_save()

    def _restore(self, state: SavedState) -> None:
        self._assemble(state)
        if state.window_open:
            self._vote_count.open_window()
        if state.settings.fingerprint != configuration.fingerprint(self.host):
            self._reload_settings()

    def _assemble(self, state: SavedState) -> None:
        self._vote_count = VoteCount(self.host, state.votes, state.settings, self._notifier)
        self._vote_count.removed = state.removed
        self._device = Device(self.host, self._vote_count, state.device_name)
        self._extra_info = ExtraInfo(self.host, self._vote_count, self._notifier, bytes.fromhex(state.extra_info))
        self._library = Library(self.host, self._vote_count, self._device, self._notifier, self._extra_info)

    def _first_votes(self, settings: Settings, barrier: int) -> Votes:
        own_id = self.host.node_id
        us = NodeVotes(own_id, settings.votes, settings.expected_votes, NodeFlag.FIRST, NodeState.MEMBER)
        votes = Votes(
            own_id=own_id,
            nodes={own_id: us},
            rules=settings.rules,
            device_votes=settings.device_votes,
            expected_barrier=settings.expected_votes,
            tracking_barrier=barrier,
        )
        return votes.with_flag(NodeFlag.WAITING, settings.rules.wait_for_all)

    def stop(self) -> None:
        """With allow_downscale, announce that this node is leaving permanently, so that the others lower their expected votes."""
        if self._vote_count.votes.rules.allow_downscale:
            self._vote_count.set_own_flags(NodeFlag.LEAVING)
            self._vote_count.send_own_info()

    # Ring messages and synchronisation --------------------------------------------------------------------------------------

    def configuration_changed(self, transitional: tuple[int, ...], members: tuple[int, ...], ring_id: RingId) -> None:
        self._vote_count.ring_changed(members, ring_id)
        self._device.ring_changed()
        self._publish_and_save()

    def sync_process(self) -> bool:
        """Multicast this node's votes and then its device's, since peers must know a node before they accept its device.

        If the device is alive, the step completes only once it has polled or timed out.
        """
        self._vote_count.send_own_info(MulticastClass.SYNC)
        self._extra_info.synchronise()
        self._vote_count.send_device_info(MulticastClass.SYNC)
        if self._device.name:
            self._vote_count.send(wire.DeviceRegistration(True, self._device.name), MulticastClass.SYNC)
        self._notifier.members_changed(self._vote_count.votes)
        return self._device.sync_process()

    def sync_activate(self) -> bool:
        """Decide and publish quorum. The step completes in ``quorate_confirmed``."""
        self._vote_count.activate()
        self._publish_and_save()
        return False

    def sync_abort(self) -> None:
        """Abort the device's step. Votes already received are kept, since the next round replaces them."""
        self._device.sync_abort()

    def quorate_confirmed(self) -> None:
        self._notifier.confirmed()

    def deliver(self, source: int, function: int, message: bytes) -> None:
        """Handle a ring message. Raises ValueError or struct.error if it is invalid."""
        match wire.decode(function, message):
            case wire.NodeInfo() as info:
                self._vote_count.node_info(source, info)
            case wire.Reconfigure() as change:
                self._vote_count.reconfigure(change)
            case wire.DeviceRegistration() as registration:
                self._device.registration(source, registration)
            case wire.DeviceRename() as rename:
                self._device.renamed(rename)
            case wire.DeviceExtraInfo() as extra:
                self._extra_info.delivered(source, extra.data)
        self._publish_and_save()

    def timer(self, token: Hashable) -> None:
        """Handle the end of the last_man_standing window, or a device timeout."""
        if token == WINDOW_TIMER:
            self._vote_count.window_expired()
        elif token == DEVICE_TIMER:
            self._device.timed_out()
        self._publish_and_save()

    # Client connections and requests ----------------------------------------------------------------------------------------

    def request(self, client: Client, request_id: int, body: bytes) -> None:
        self._library.answer(client, request_id, body)
        self._publish_and_save()

    def client_gone(self, client: Client) -> None:
        """Remove the client's subscription and any pending device registration."""
        self._notifier.contexts.pop(client, None)
        self._device.client_gone(client)
        self._extra_info.client_gone(client)

    # Changes to the settings ------------------------------------------------------------------------------------------------

    def keys_changed(self, changes: list[KeyChange]) -> None:
        """Handle cancel_wait_for_all and changed settings. During a reload the keys are inconsistent, so wait until it ends."""
        names = {change.name for change in changes}
        if CANCEL_WAITING_KEY in names and integer_of(self.host.key(CANCEL_WAITING_KEY), 0):
            self.host.change_keys([KeyOperation("set", CANCEL_WAITING_KEY, uint8(0), permission=False)])
            self._vote_count.send(wire.Reconfigure(self.host.node_id, 0, wire.Parameter.CANCEL_WAITING))
        configured = any(name.startswith(PREFIXES) for name in names - {CANCEL_WAITING_KEY})
        reloaded = RELOADING_KEY in names and integer_of(self.host.key(RELOAD_STATUS_KEY), Status.OK) == Status.OK
        if (configured or reloaded) and not integer_of(self.host.key(RELOADING_KEY), 0):
            self._reload_settings()
        self._publish_and_save()

    def _reload_settings(self) -> None:
        vote_count = self._vote_count
        # Compare against the values in force: last_man_standing may have been disabled permanently, and ring messages can change
        # the device's votes.
        rules = replace(vote_count.settings.rules, last_man_standing=vote_count.votes.rules.last_man_standing)
        in_force = replace(vote_count.settings, rules=rules, device_votes=vote_count.votes.device_votes)
        try:
            reading = configuration.read(
                self.host,
                self.host.node_id,
                vote_count.votes.tracking_barrier,
                in_force,
                device_registered=self._device.registered,
            )
        except configuration.Conflict as conflict:
            self.host.logger.crit("quorum_config_rejected", reason=str(conflict))
            return
        self._log(reading.notices)
        self._reread, self._last_saved = True, None
        vote_count.apply(reading.settings, configuration.listed_nodes(self.host))

    def _log(self, notices: tuple[tuple[str, str], ...]) -> None:
        for level, text in notices:
            self.host.logger.log(level, "quorum_config_notice", reason=text)

    def _publish_and_save(self) -> None:
        """Publish changed runtime keys and save changed state. Called after every event that can affect them."""
        vote_count = self._vote_count
        extra_info = self._extra_info.of(self.host.node_id).hex()
        state = SavedState(
            vote_count.votes, vote_count.settings, self._device.name, vote_count.window_open, vote_count.removed, extra_info
        )
        if state == self._last_saved:
            return  # The keys follow from the state. In a round, nearly every node's message ends here.
        keys = runtime_keys(vote_count.votes, vote_count.settings, self._shown, reread=self._reread)
        changed = {name: value for name, value in keys.items() if self._shown.get(name) != value}
        self._shown |= changed
        if changed:
            self.host.change_keys([KeyOperation("set", name, value, permission=False) for name, value in changed.items()])
        self._last_saved = state
        self.host.save_state(state.encode())


def runtime_keys(votes: Votes, settings: Settings, shown: Mapping[str, Value], *, reread: bool) -> dict[str, Value]:
    """Return the ``runtime.votequorum.`` keys. A key appears once it becomes relevant, and stays if it is in ``shown``.

    ``reread`` is True after a configuration change, which always makes ``atb_type`` appear.
    """
    rules, has_been_quorate = votes.rules, votes.lowest_id != UNKNOWN_NODE
    keys = {  # name: (value, whether it is currently relevant)
        "this_node_id": (uint32(votes.own_id), True),
        "two_node": (uint8(rules.two_node), True),
        "ev_barrier": (uint32(votes.expected_barrier), True),
        "atb_type": (uint32(rules.tie_breaker), reread or settings.initial_tie_breaker is not TieBreaker.NONE),
        "wait_for_all_status": (uint8(votes.waiting), rules.wait_for_all),
        "ev_tracking_barrier": (uint32(votes.tracking_barrier), rules.expected_votes_tracking),
        "lowest_node_id": (uint32(max(0, votes.lowest_id)), has_been_quorate),
        "highest_node_id": (uint32(max(0, votes.highest_id)), has_been_quorate),
        "qdevice_can_operate": (uint8(settings.device_usable), settings.device_configured),
        "qdevice_master_wins": (uint8(rules.device_master_wins), rules.device_master_wins),
    }
    named = {RUNTIME_PREFIX + name: entry for name, entry in keys.items()}
    return {name: value for name, (value, meaningful) in named.items() if meaningful or name in shown}
