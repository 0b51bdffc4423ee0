"""Property 15: Totem's internal invariants for the token and the receive window, checked at every step.

- Token: its sequence number increases with every hop, and a ring has one live token. A node may reuse a number only to retransmit
  the exact token that it sent last.
- Flow control: the token's count of frames in the last rotation is exact and never exceeds the window, however the members share
  it.
- Frames: sequence numbers are assigned consecutively, each to one frame. No ordinary frame is sent before every member is
  operational.
- Retransmit lists are bounded, have no duplicates, and request only frames that were sent.
- Within a node: delivered ≤ received without gaps ≤ highest received. No frame is freed before every member has it, which is why
  Totem frees only up to the lower of two successive token arus.

Source: Amir et al., ACM TOCS 13(4), 1995, section 4, section 6 (members become operational before the first frame) and section 7
(flow control).
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Final, NamedTuple

from corosyncsim.checkers.violation import Property, Violation
from corosyncsim.record.history import Ring
from corosyncsim.record.wiretap import NEVER, Frame, Token

PROPERTY = Property(15, "ring rules")
REQUESTS_LIMIT: Final = 30
VIOLATIONS_LIMIT: Final = 20


class Progress(NamedTuple):
    """A node's progress on its ring, in frame sequence numbers."""

    operational: bool
    alone: bool
    """Whether the node is the ring's only member, in which case the token never appears on the wire."""
    received_without_gaps: int
    highest_received: int
    delivered: int
    freed: int


@dataclass(slots=True)
class _RingState:
    token_seq: int = -1
    last_token_of: dict[int, bytes] = field(default_factory=dict)
    frames: dict[int, bytes] = field(default_factory=dict)
    highest: int = 0
    visit: dict[int, int] = field(default_factory=dict)
    last_visit: dict[int, int] = field(default_factory=dict)
    members: tuple[int, ...] = ()
    received: dict[int, int] = field(default_factory=dict)
    freed: int = 0
    ready: set[int] = field(default_factory=set)
    """Members that have become operational on this ring, or have exited."""


class RingRules:
    """Observes every outgoing frame and each node's progress after every step, and collects ``violations``."""

    def __init__(self, window_size: int) -> None:
        self.violations: list[Violation] = []
        self.tokens = 0
        self._window_size = window_size
        self._rings: dict[Ring, _RingState] = {}

    def _broken(self, node_id: int, time: float, expected: str) -> None:
        if len(self.violations) < VIOLATIONS_LIMIT:
            self.violations.append(PROPERTY.broken(node_id, time, expected))

    def _state(self, ring: Ring) -> _RingState:
        state = self._rings.get(ring)
        if state is None:
            state = self._rings[ring] = _RingState()
        return state

    def unreadable(self, time: float, node_id: int, what: str) -> None:
        """Report a frame that could not be parsed."""
        self._broken(node_id, time, f"every frame should be well-formed: {what}")

    def frame_left(self, time: float, node_id: int, ring: Ring, frame: Frame, raw: bytes) -> bool:
        """Check an outgoing multicast frame. Return True if it is new, and False if it is a retransmission."""
        state = self._state(ring)
        state.visit[node_id] = state.visit.get(node_id, 0) + 1
        if state.visit[node_id] > self._window_size:
            expected = f"a node should send at most one window ({self._window_size} frames) per token visit on ring {ring}"
            self._broken(node_id, time, expected)
        known = state.frames.get(frame.seq)
        if known is not None:
            if known != raw:
                self._broken(node_id, time, f"frame {frame.seq} of ring {ring} should be retransmitted unchanged")
            return False
        if frame.seq != state.highest + 1:
            self._broken(node_id, time, f"the next frame of ring {ring} should be {state.highest + 1}, not {frame.seq}")
        if frame.originator != node_id:
            self._broken(
                node_id, time, f"frame {frame.seq} of ring {ring} should first be sent by its originator {frame.originator}"
            )
        if not frame.encapsulates:
            for member in state.members:
                if member not in state.ready and member != node_id:
                    self._broken(
                        node_id, time, f"frame {frame.seq} of ring {ring} should wait until node {member} is operational"
                    )
        state.frames[frame.seq] = raw
        state.highest = max(state.highest, frame.seq)
        return True

    def token_left(self, time: float, node_id: int, ring: Ring, token: Token, raw: bytes) -> None:
        """Check an outgoing token, unless it is a retransmission."""
        state = self._state(ring)
        if state.last_token_of.get(node_id) == raw:
            return
        self.tokens += 1
        if token.token_seq <= state.token_seq:
            used = f"ring {ring} has used token_seq {state.token_seq}"
            expected = f"{used}, so a new token should not have token_seq {token.token_seq}"
            self._broken(node_id, time, expected)
        state.token_seq = max(state.token_seq, token.token_seq)
        state.last_token_of[node_id] = raw
        state.last_visit[node_id] = state.visit.get(node_id, 0)
        state.visit[node_id] = 0
        self._check_fields(time, node_id, ring, state, token)

    def _check_fields(self, time: float, node_id: int, ring: Ring, state: _RingState, token: Token) -> None:
        rotation = sum(state.last_visit.values())
        if token.fcc != rotation:
            self._broken(
                node_id, time, f"the token of ring {ring} should count the {rotation} frames of a rotation, not {token.fcc}"
            )
        if rotation > self._window_size:
            self._broken(
                node_id, time, f"a rotation of ring {ring} should have at most {self._window_size} frames, not {rotation}"
            )
        if token.seq != state.highest:
            self._broken(node_id, time, f"the token of ring {ring} should have seq {state.highest}, not {token.seq}")
        if token.aru != NEVER and token.aru > token.seq:
            self._broken(node_id, time, f"the token's aru {token.aru} should not be above its seq {token.seq}")
        if not token.requests:
            return
        if len(token.requests) > REQUESTS_LIMIT:
            self._broken(node_id, time, f"a token should request at most {REQUESTS_LIMIT} frames, not {len(token.requests)}")
        if len(set(token.requests)) != len(token.requests):
            self._broken(node_id, time, "a token should request each frame only once")
        if any(seq not in state.frames for _, seq in token.requests):
            self._broken(node_id, time, "a token should not request a frame that was never sent")

    def stepped(self, time: float, node_id: int, ring: Ring, progress: Progress) -> None:
        """Check a node's progress after a step."""
        p = progress
        state = self._state(ring)
        state.received[node_id] = p.received_without_gaps
        if p.alone:
            # On a single-node ring, each step is one token visit.
            state.visit[node_id] = 0
        if p.received_without_gaps > p.highest_received:
            self._broken(
                node_id,
                time,
                f"the aru {p.received_without_gaps} should not exceed the highest received frame {p.highest_received}",
            )
        if not p.operational:
            return
        state.ready.add(node_id)
        if p.delivered > p.received_without_gaps:
            self._broken(
                node_id,
                time,
                f"delivery should stop at the gap after frame {p.received_without_gaps}, but reached {p.delivered}",
            )
        if p.freed > state.freed:
            state.freed = p.freed
            for member in state.members:
                if state.received.get(member, 0) < p.freed:
                    self._broken(node_id, time, f"frame {p.freed} should be kept until node {member} has it")

    def ended(self, node_id: int) -> None:
        """Record a node's exit, so that its rings may send frames without waiting for it to become operational."""
        for state in self._rings.values():
            state.ready.add(node_id)

    def installed(self, ring: Ring, members: tuple[int, ...]) -> None:
        """Record the members of a newly installed regular configuration."""
        self._state(ring).members = members
