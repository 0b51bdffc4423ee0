"""Time for a cluster manager's daemons to rejoin their groups after the cpg engine has died.

Pacemaker restarts its daemons within a few seconds, but fences a node as soon as they leave their groups. After a crash of
Corosync, the other nodes would not notice before the token and consensus timeouts. So the restarted engine keeps the former
members in their groups for that long, or until a local process takes their place. See docs/reference/failover.md.
"""

from __future__ import annotations

from typing import Final

from msgpack import packb, unpackb

from corosyncd.engines.engine import Host
from corosyncd.icmap.runtime_keys import MANAGED_CPG_DEATH, engine_deaths
from corosyncd.icmap.values import integer_of

Member = tuple[int, bytes]
"""Process id and group."""

MEMBERS_LIMIT: Final = 128
"""With more local members, none is kept: the whole list is saved at each change."""
_DEATHS: Final = engine_deaths("cpg")
_TIMEOUTS: Final = ("runtime.config.totem.token", "runtime.config.totem.consensus")
TRACKED: Final = (_DEATHS, MANAGED_CPG_DEATH, *_TIMEOUTS)


class Rejoin:
    """Saves the local members, and after a restart holds the former ones."""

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
        """Record a leave before it is sent, for the same reason."""
        self._current.pop(member, None)
        self._save()

    def restore(self) -> list[Member]:
        """The former members to keep, if a cluster manager was running; only the first call returns any. Arms the timer."""
        if self._restored:
            return []
        self._restored = True
        host = self._host
        if self._saved and integer_of(host.key(MANAGED_CPG_DEATH), -1) == integer_of(host.key(_DEATHS), 0):
            self._held = self._saved
            seconds = sum(integer_of(host.key(name), 0) for name in _TIMEOUTS) / 1000
            host.logger.notice("cpg_members_kept", count=len(self._held), seconds=seconds)
            host.after(seconds, "rejoin")
        self._save()
        return self._held

    def release(self, group: bytes | None = None) -> list[Member]:
        """Give up the former members of one group, or of all."""
        released = [member for member in self._held if group in (None, member[1])]
        self._held = [member for member in self._held if member not in released]
        return released

    def _save(self) -> None:
        members = list(self._current) if len(self._current) <= MEMBERS_LIMIT else []
        if members != self._saved:
            self._saved = members
            self._host.save_state(packb(members))
