"""Propagates a quorum decision to every engine before votequorum's own clients see it.

votequorum sends ``SetQuorate``, all engines are notified, and the quorum engine confirms. Only then may votequorum notify its
clients. See docs/internals/architecture.md "A round of synchronisation", step 5.
"""

from __future__ import annotations

from collections.abc import Iterable

from corosyncd.executive.engine_state import EngineState
from corosyncd.link.messages import QuorateConfirmed, QuorumChanged
from corosyncd.totem.events import RingId

QUORUM_ENGINE = "quorum"


class QuorumHandshake:
    """Tracks the decision that awaits confirmation. There is at most one."""

    def __init__(self) -> None:
        self._decision: tuple[EngineState, RingId] | None = None
        """The engine that made the decision, and the ring that it applies to."""

    def decided(
        self, engine: EngineState, ring_id: RingId, quorate: bool, members: tuple[int, ...], running: Iterable[EngineState]
    ) -> None:
        """Notify every running engine. If the quorum engine is not running, confirm the decision immediately."""
        self._decision = (engine, ring_id)
        confirms = False
        for other in running:
            asked = other.name == QUORUM_ENGINE
            confirms |= asked
            other.send(QuorumChanged(quorate, members, int(asked)))
        if not confirms:
            self._confirm(engine)

    def confirmed(self, ring_id: RingId) -> None:
        """Record that the quorum engine has notified its clients. A confirmation for an older ring is ignored."""
        if self._decision is not None and self._decision[1] == ring_id:
            self._confirm(self._decision[0])

    def waits_for(self, engine: EngineState) -> bool:
        """Return whether a decision awaits this engine's confirmation."""
        return self._decision is not None and engine.name == QUORUM_ENGINE

    def _confirm(self, engine: EngineState) -> None:
        self._decision = None
        if engine.running:
            engine.send(QuorateConfirmed())
