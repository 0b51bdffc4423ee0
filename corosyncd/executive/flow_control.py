"""How the ring and the engines slow each other down: docs/internals/architecture.md "Limits".

Each engine has credit for what it sends, as far as the ring's queue has room. Engines that do not keep up delay the token.
"""

from __future__ import annotations

from typing import Final

from corosyncd.executive.engine_state import EngineState
from corosyncd.executive.router import Router
from corosyncd.executive.state import ExecutiveState
from corosyncd.link.messages import Credit

CREDIT_LIMIT: Final = 2 * 1024 * 1024 + 256 * 1024
"""Bytes of NORMAL messages that one engine may have waiting for the ring: two of the largest messages and room for small ones."""
CREDIT_QUANTUM: Final = 128 * 1024
"""Credit is handed out in pieces of at least this size, so that it does not cost a link message a client message."""
OUTSTANDING_HIGH_MARK: Final = 8 * 1024 * 1024
"""Delivered bytes that an engine has not worked off: past this the token is slowed down."""


def _is_short(engine: EngineState) -> bool:
    """Whether it has spent enough for another piece of credit."""
    return engine.credit_granted - engine.credit_taken <= CREDIT_LIMIT - CREDIT_QUANTUM


class FlowControl:
    """The credit of all engines, and the token's delay."""

    def __init__(self, state: ExecutiveState, router: Router, throttle_delay: float) -> None:
        """``throttle_delay`` is the longest delay of a token in seconds (a quarter of token_retransmit)."""
        self.throttle_delay = throttle_delay
        self.credit_out = False
        """Whether an engine has less credit than its limit, to be checked when the ring has sent."""
        self._state = state
        self._router = router

    def spend(self, engine: EngineState, size: int) -> None:
        """An engine has sent so many bytes of NORMAL messages."""
        engine.credit_taken += size
        self.credit_out |= _is_short(engine)

    def grant(self, engine: EngineState) -> None:
        """Hand out the credit that the ring's queue has room for."""
        unspent = engine.credit_granted - engine.credit_taken
        free = CREDIT_LIMIT - self._state.ring.queued_bytes(engine.service_id) - unspent
        if free >= CREDIT_QUANTUM:
            engine.credit_granted += free
            engine.send(Credit(free))

    def ring_advanced(self) -> None:
        """Hand out credit for what has left the queue."""
        if self.credit_out:
            self.credit_out = False
            for engine in self._state.engines.values():
                if engine.credit_taken and engine.running:
                    self.grant(engine)
                    self.credit_out |= _is_short(engine)

    def throttle(self) -> None:
        """Delay the token while an engine does not keep up."""
        behind = 0
        for engine in self._state.engines.values():
            behind = max(behind, engine.outstanding_bytes)
        delay = self.throttle_delay if behind + self._router.held_bytes > OUTSTANDING_HIGH_MARK else 0.0
        if delay != self._state.ring.token_delay:
            self._state.ring.token_delay = delay
