"""A grace period in which a cluster manager's daemons can rejoin their groups after an engine has died.

Pacemaker restarts its daemons within a few seconds, but fences a node as soon as they leave their groups. If Corosync crashes,
the other nodes notice only after the token and consensus timeouts. Members disconnected by an engine's death therefore stay in
their groups for the same time, or until a local process replaces them. See docs/reference/failover.md.
"""

from __future__ import annotations

from typing import Final

from msgpack import packb, unpackb

from corosyncd.engines.engine import Host
from corosyncd.icmap.runtime_keys import CLUSTER_MANAGER
from corosyncd.icmap.values import integer_of

Member = tuple[int, bytes]
"""Process id and group."""

MEMBERS_LIMIT: Final = 128
"""The most local members that can survive a cpg restart, because the whole list is saved on every change."""
_TIMEOUTS: Final = ("runtime.config.totem.token", "runtime.config.totem.consensus")
TRACKED: Final = (CLUSTER_MANAGER, *_TIMEOUTS)


class Rejoin:
    """Keeps former members in their groups, and saves the current members for the engine's next process."""

    def __init__(self, host: Host, saved_state: bytes | None) -> None:
        self._host = host
        self._current: dict[Member, None] = {}
        self._saved: list[Member] = list(unpackb(saved_state, use_list=False)) if saved_state else []
        self._restored = False
        self._held: list[Member] = []

    def joined(self, member: Member) -> None:
        """Record a join once it is delivered, so that a restart never adds a member that the other nodes do not know."""
        self._current[member] = None
        self._save()

    def leaving(self, member: Member) -> None:
        """Record a leave before it is sent, so that a restart never restores a member that has left."""
        self._current.pop(member, None)
        self._save()

    def keeps(self, member: Member) -> bool:
        """Keep a member in its group after another engine's death has disconnected it; return whether it is kept."""
        if not self._hold([member]):
            return False
        self.leaving(member)
        return True

    def restore(self) -> list[Member]:
        """Keep the members from before this engine's own death in their groups, and return them. Later calls return nothing."""
        former = [] if self._restored else self._saved
        self._restored = True
        self._save()
        return former if former and self._hold(former) else []

    def release(self, group: bytes | None = None) -> list[Member]:
        """Stop keeping the former members of one group, or of all groups, and return them."""
        released = [member for member in self._held if group in (None, member[1])]
        self._held = [member for member in self._held if group not in (None, member[1])]
        return released

    def _hold(self, members: list[Member]) -> bool:
        host = self._host
        if not integer_of(host.key(CLUSTER_MANAGER), 0):
            return False
        if not self._held:
            seconds = sum(integer_of(host.key(name), 0) for name in _TIMEOUTS) / 1000
            host.logger.notice("cpg_members_kept", seconds=seconds)
            host.after(seconds, "rejoin")
        self._held += members
        return True

    def _save(self) -> None:
        members = list(self._current) if len(self._current) <= MEMBERS_LIMIT else []
        if members != self._saved:
            self._saved = members
            self._host.save_state(packb(members))
