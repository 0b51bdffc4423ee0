"""Reads a node's progress from inside its ring, where the wire does not show it."""

from __future__ import annotations

from corosyncd.totem.ring import Ring
from corosyncd.totem.state import State
from corosyncsim.checkers.ring_rules import Progress
from corosyncsim.model.ring_user import RingCore
from corosyncsim.record.process import Process
from corosyncsim.record.recorder import Recorder
from corosyncsim.record.wiretap import since


class Inspector:
    """One for each node."""

    def __init__(self, recorder: Recorder) -> None:
        self._recorder = recorder
        self._last: tuple[object, ...] = ()

    def stepped(self, process: Process, core: RingCore) -> None:
        """Report the progress after a step, unless the ring's rules have already judged the same."""
        while type(core) is not Ring:
            wrapped = getattr(core, "core", None)  # A deliberate defect wraps the ring.
            if wrapped is None:
                return
            core = wrapped
        state = core._state
        recovery = state.recovery
        queue = recovery.queue if recovery else state.queue
        alone = len(recovery.members if recovery else state.membership.members) == 1
        operational = state.memb_state is State.OPERATIONAL
        standing = (process, queue.ring_id, operational, queue.aru, queue.high_seq, queue.high_delivered, queue.released)
        if standing == self._last and not alone:
            return
        self._last = standing
        first = state.config.first_sequence
        numbers = since(first, queue.aru), since(first, queue.high_seq), since(first, queue.high_delivered)
        self._recorder.stepped(process, queue.ring_id, Progress(operational, alone, *numbers, since(first, queue.released)))
