"""Reads the node state that is not visible on the wire: its progress, its quarantine, and which mechanisms are active."""

from __future__ import annotations

from math import inf

from corosyncd.knet.knet import Knet
from corosyncd.totem.ring import Ring
from corosyncd.totem.srp.state import RingState, State
from corosyncsim.checkers.ring_rules import Progress
from corosyncsim.model.quarantine_states import broken_invariants
from corosyncsim.model.recorder import Recorder
from corosyncsim.model.ring_user import RingCore
from corosyncsim.record.mechanisms import Mechanism
from corosyncsim.record.process import Process
from corosyncsim.record.wiretap import since


class Inspector:
    """Inspects one node after each step."""

    def __init__(self, recorder: Recorder) -> None:
        self._recorder = recorder
        self._last: tuple[object, ...] = ()

    def stepped(self, process: Process, core: RingCore) -> None:
        """Report the node's progress to the recorder, unless it is unchanged since the last step."""
        while type(core) is not Ring:
            wrapped = getattr(core, "core", None)  # If a defect is injected, the real ring is inside a wrapper.
            if wrapped is None:
                return
            core = wrapped
        state = core._state
        for expected in broken_invariants(state.protections._quarantine, state.membership.members):
            self._recorder.invariant_broken(process, expected)
        recovery = state.recovery
        queue = recovery.queue if recovery else state.queue
        alone = len(recovery.members if recovery else state.membership.members) == 1
        operational = state.memb_state is State.OPERATIONAL
        if retries := state.traffic.rotation.retries:
            self._recorder.reached(Mechanism.FAST_RETRANSMIT if retries == 1 else Mechanism.RETRANSMIT_BACKOFF)
        if state.traffic.suspension.loses_pings and state.protections.enforces_quarantine():
            self._recorder.reached(Mechanism.CARRYING)
        if state.token.visit_at == state.traffic.pacing.until:
            self._recorder.reached(Mechanism.PACING)
        if not operational and state.timers.consensus == state.protections._early_gather.deadline:
            self._recorder.reached(Mechanism.EARLY_GATHER_WAIT)
        standing = (process, queue.ring_id, operational, queue.aru, queue.high_seq, queue.high_delivered, queue.released)
        if standing == self._last and not alone:
            return
        self._last = standing
        self._inspect_sending(state)
        first = state.config.first_sequence
        numbers = since(first, queue.aru), since(first, queue.high_seq), since(first, queue.high_delivered)
        self._recorder.stepped(process, queue.ring_id, Progress(operational, alone, *numbers, since(first, queue.released)))

    def _inspect_sending(self, state: RingState) -> None:
        traffic = state.traffic
        if traffic.copies > 1:
            self._recorder.reached(Mechanism.DOUBLE_RETRANSMIT)
        if traffic._sizer._shrunk_at > -inf and state.config.net_mtu > 2 * traffic._sizer._shrunk_to:
            self._recorder.reached(Mechanism.FRAME_SHRINKING)
        if 0 < traffic._budget._budget < min(state.config.max_messages * state.config.net_mtu, state.packer.backlog_bytes()):
            self._recorder.reached(Mechanism.SEND_BUDGET)

    def knet_changed(self, knet: Knet) -> None:
        """Record knet's active mechanisms. Called after packet loss is reported, and whenever the exit notice is re-encrypted."""
        if knet.key:
            self._recorder.reached(Mechanism.KEY_CHANGE)
        if knet._spacing is not None:
            self._recorder.reached(Mechanism.SPACING)
        if any(link.path.verifying for link in knet._links):
            self._recorder.reached(Mechanism.MTU_CHECK)
