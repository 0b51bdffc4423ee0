"""Flow control between the ring and the engines. See docs/internals/architecture.md "Limits".

An engine is granted credit for sending while the ring's queue has room. An engine that falls behind delays the token.
"""

from __future__ import annotations

from typing import Final

from corosyncd.executive.engine_state import EngineState
from corosyncd.executive.router import Router
from corosyncd.executive.state import ExecutiveState
from corosyncd.link.messages import Credit

CREDIT_LIMIT: Final = 2 * 1024 * 1024 + 256 * 1024
"""Maximum bytes of NORMAL messages that one engine may have queued: two of the largest messages, plus room for small ones."""
CREDIT_QUANTUM: Final = 128 * 1024
"""The smallest credit grant in bytes, so that the executive need not send a grant for every client message."""
OUTSTANDING_HIGH_MARK: Final = 8 * 1024 * 1024
"""Bytes of unprocessed deliveries per engine above which the token is delayed."""


def _needs_credit(engine: EngineState) -> bool:
    """Return whether the engine has spent enough credit to qualify for another grant."""
    return engine.credit_granted - engine.credit_taken <= CREDIT_LIMIT - CREDIT_QUANTUM


class FlowControl:
    """Manages the engines' credit and the token delay."""

    def __init__(self, state: ExecutiveState, router: Router, throttle_delay: float) -> None:
        """``throttle_delay`` is the longest delay of a token in seconds (a quarter of token_retransmit)."""
        self.throttle_delay = throttle_delay
        self.credit_out = False
        """Whether an engine qualifies for a grant, which is attempted after the ring has sent messages."""
        self._state = state
        self._router = router

    def spend(self, engine: EngineState, size: int) -> None:
        """Charge an engine for ``size`` bytes of NORMAL messages."""
        engine.credit_taken += size
        self.credit_out |= _needs_credit(engine)

    def grant(self, engine: EngineState) -> None:
        """Grant an engine as much credit as the ring's queue has room for."""
        unspent = engine.credit_granted - engine.credit_taken
        free = CREDIT_LIMIT - self._state.ring.queued_bytes(engine.service_id) - unspent
        if free >= CREDIT_QUANTUM:
            engine.credit_granted += free
            engine.send(Credit(free))

    def ring_advanced(self) -> None:
        """Grant credit for messages that have left the queue."""
        if self.credit_out:
            self.credit_out = False
            for engine in self._state.engines.values():
                if engine.credit_taken and engine.running:
                    self.grant(engine)
                    self.credit_out |= _needs_credit(engine)

    def throttle(self) -> None:
        """Delay the token while any engine is falling behind."""
        behind = 0
        for engine in self._state.engines.values():
            behind = max(behind, engine.outstanding_bytes)
        delay = self.throttle_delay if behind + self._router.held_bytes > OUTSTANDING_HIGH_MARK else 0.0
        if delay != self._state.ring.token_delay:
            self._state.ring.token_delay = delay
