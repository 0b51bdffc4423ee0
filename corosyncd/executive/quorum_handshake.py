"""The hand-over of a quorum decision: every engine learns it before votequorum's own programs do.

votequorum sends ``SetQuorate``; all engines are told; the quorum engine confirms; only then may votequorum tell its programs.
See docs/internals/architecture.md "A round of synchronisation", step 5.
"""

from __future__ import annotations

from collections.abc import Iterable

from corosyncd.executive.engine_state import EngineState
from corosyncd.link.messages import QuorateConfirmed, QuorumChanged
from corosyncd.totem.events import RingId

QUORUM_ENGINE = "quorum"


class QuorumHandshake:
    """At most one decision on its way."""

    def __init__(self) -> None:
        self._decision: tuple[EngineState, RingId] | None = None
        """The engine that decided, and the ring of the decision."""

    def decided(
        self, engine: EngineState, ring_id: RingId, quorate: bool, members: tuple[int, ...], running: Iterable[EngineState]
    ) -> None:
        """Tell every running engine; without a quorum engine nobody else has to confirm."""
        self._decision = (engine, ring_id)
        confirms = False
        for other in running:
            asked = other.name == QUORUM_ENGINE
            confirms |= asked
            other.send(QuorumChanged(quorate, members, int(asked)))
        if not confirms:
            self._tell(engine)

    def confirmed(self, ring_id: RingId) -> None:
        """The quorum engine has told its programs; a confirmation for an older ring is ignored."""
        if self._decision is not None and self._decision[1] == ring_id:
            self._tell(self._decision[0])

    def waits_for(self, engine: EngineState) -> bool:
        """Whether a decision cannot be told to programs before this engine has confirmed it."""
        return self._decision is not None and engine.name == QUORUM_ENGINE

    def _tell(self, engine: EngineState) -> None:
        self._decision = None
        if engine.running:
            engine.send(QuorateConfirmed())
