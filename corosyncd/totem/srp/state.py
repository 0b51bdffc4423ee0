"""The parts of the ring's state machine, and its four state changes, which the paper calls ``Shift_to_Gather`` and so on.

``ring`` dispatches to the transitions in ``operational``, ``mcast``, ``gather`` and ``commit``.
Source: Amir et al. 1995, figure 7; docs/protocol/totem.md §3.2.
"""

from __future__ import annotations

from enum import IntEnum
from typing import Final

from corosyncd.named_tuples import maker
from corosyncd.totem import capabilities
from corosyncd.totem.config import TotemConfig
from corosyncd.totem.diagnostics import Diagnostics
from corosyncd.totem.effects import EffectQueue
from corosyncd.totem.events import RingId
from corosyncd.totem.messages.delivery import Delivery
from corosyncd.totem.messages.packing import Packer
from corosyncd.totem.messages.sort_queue import SortQueue
from corosyncd.totem.protections.protections import Protections
from corosyncd.totem.protections.view import View
from corosyncd.totem.srp.membership import Membership, from_later_rings
from corosyncd.totem.srp.ordering import Ordering
from corosyncd.totem.srp.recovery import Recovery
from corosyncd.totem.srp.timers import Timers
from corosyncd.totem.srp.token import TokenSlot
from corosyncd.totem.statistics import Statistics
from corosyncd.totem.traffic.control import Traffic
from corosyncd.totem.wire import CommitToken, ring_id

_view: Final = maker(View)


class State(IntEnum):
    """The four states of the membership protocol. A node starts in OPERATIONAL with no timers running."""

    OPERATIONAL = 0
    GATHER = 1
    COMMIT = 2
    RECOVERY = 3


class RingState:
    """One node's state, from its first gather to its leave. Other modules change it only through its methods and its parts'."""

    def __init__(
        self, node_id: int, config: TotemConfig, stored_sequence: int, now: float = 0.0, fragmenting: bool = False
    ) -> None:
        self.node_id: Final = node_id
        self.fragmenting: Final = fragmenting
        self.config = config
        self.memb_state = State.OPERATIONAL
        # Exceed the stored sequence number, so that this process's joins supersede those of the previous process.
        self.ring_id = RingId(node_id, stored_sequence + 1)
        """The ring that this node belongs to or is forming."""
        self._stored_sequence = stored_sequence
        self.evicted_by: frozenset[int] | None = None
        """The nodes that had replaced the previous process's last ring. None until this process has a ring with others."""
        self.new_members: tuple[int, ...] = ()
        """The members of the ring being formed."""
        self.queue = SortQueue(self.ring_id, (node_id,), node_id, config.first_sequence)
        """The sort queue of the last installed ring.

        It is frozen from COMMIT until the next installation, so this node's commit token entry stays valid if attempts fail.
        """
        self.recovery: Recovery | None = None
        """Present in RECOVERY only."""
        self.drop_joins = False
        """Set after a long pause: waiting joins and quarantine notices describe an outdated membership."""

        self.statistics: Final = Statistics()
        self.effects: Final = EffectQueue(node_id)
        self.diagnostics: Final = Diagnostics(node_id, self.effects, may_blame_mtu=not fragmenting)
        self.token: Final = TokenSlot(node_id, config, self.effects)
        self.timers: Final = Timers(node_id)
        self.ordering: Final = Ordering(node_id, config, self.statistics)
        self.membership: Final = Membership(node_id, self.ring_id.sequence)
        self.packer: Final = Packer(node_id, config.net_mtu)
        self.delivery: Final = Delivery(self.effects, self.packer, self.statistics)
        self.traffic: Final = Traffic(node_id, config, self.effects, fragmenting)
        self.protections: Final = Protections(node_id, config, self.effects, self.statistics, self.diagnostics, now)

    def close_ring(self) -> None:
        """Prepare for a gather: deliver what the installed ring has ordered, or abandon the ring that was being formed."""
        membership = self.membership
        if self.memb_state is State.OPERATIONAL:
            self.delivery.contiguous(self.queue)
            membership.forget_implausible()
        elif self.ring_id.sequence > membership.ring_sequence_max:
            # The failed ring had an implausible sequence number. Forget it, or all later rings would be rejected as older.
            self.ring_id = RingId(0, membership.ring_sequence_max)
        self.recovery = None
        self.diagnostics.lacking.clear()
        membership.restart()

    def shift_to_gather(self, consensus_at: float) -> None:
        """Stop the token, and start the Consensus timeout."""
        self.memb_state = State.GATHER
        self.token.stop()
        self.timers.await_consensus(consensus_at)
        self.statistics.gather_entered += 1

    def shift_to_commit(self, token: CommitToken) -> None:
        """Adopt the ring that the commit token proposes."""
        self.memb_state = State.COMMIT
        self.ring_id, self.new_members = ring_id(token), token.addresses
        self.timers.stop()
        self.ordering.commit()
        self.statistics.commit_entered += 1

    def shift_to_recovery(self, token: CommitToken) -> None:
        """Begin to exchange the old frames that the complete commit token shows to be missing."""
        self.memb_state = State.RECOVERY
        self.recovery = Recovery(self.node_id, token, self.queue, self.membership.members, self.config.first_sequence)
        self.protections.recovering(self.recovery.transitional)
        self.traffic.recover(capabilities.shared(token, self.node_id).corosyncd)
        self.ordering.recover()
        self.statistics.recovery_entered += 1

    def shift_to_operational(self, recovery: Recovery) -> None:
        """Make the recovered ring the installed one."""
        self.memb_state = State.OPERATIONAL
        self.queue, self.recovery = recovery.queue, None
        self.queue.mark_all_delivered()
        self.ordering.operational()
        self.membership.install(recovery.members)
        if self.evicted_by is None and len(recovery.members) > 1:
            self.evicted_by = from_later_rings(recovery.commit_token, self.node_id, self._stored_sequence)
        self.statistics.operational_entered += 1
        self.statistics.continuous_gather = self.statistics.firewall_enabled_or_nic_failure = 0

    def configure(self, config: TotemConfig) -> None:
        """Apply new parameters."""
        self.config = config
        self.token.configure(config)
        self.ordering.configure(config)
        self.traffic.configure(config)

    def set_drop_joins(self, stale: bool) -> None:
        """Record whether the frames that are being read were queued during a long pause."""
        self.drop_joins = stale

    def nearest(self) -> float:
        """Return the earliest deadline of any part."""
        return min(self.token.nearest(), min(self.timers.nearest(), self.protections.nearest()))

    def exempt(self) -> tuple[int, ...]:
        """Return the nodes that it would do harm to fail now.

        The consensus timeout drops a silent node sooner than a quarantine, which waits for its reply. A gather during the
        last rotation of a recovery would leave the members in different rings, and each would report the others as failed.
        """
        if self.memb_state is State.GATHER:
            return self.membership.silent()
        completing = self.recovery is not None and self.recovery.completing
        return self.new_members if completing or self.just_installed() else ()

    def just_installed(self) -> bool:
        """Return whether some members may not have installed this node's ring yet. A gather would report them as failed."""
        return self.memb_state is State.OPERATIONAL and not self.ordering.visited_since_installation()

    def view(self) -> View:
        """Return all that the protections may know of this state."""
        fields = (
            self.node_id,
            self.config,
            self.memb_state is State.OPERATIONAL,
            self.memb_state is State.GATHER,
            self.ring_id.sequence,
            self.queue.ring_id.sequence,
            self.membership.members,
            tuple(self.membership.proc),
            frozenset(self.membership.failed),
        )
        return _view(fields)
