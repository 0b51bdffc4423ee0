"""Deliberate defects above the ring, at least one per property, which test that the checkers detect violations.

A defect either replaces one of a node's engines or patches its executive. Defects are selected by name, and only for testing.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final

from coroipc.layouts import decode, encode
from corosyncd.engines.cmap.engine import CmapEngine
from corosyncd.engines.cpg.engine import CpgEngine
from corosyncd.engines.cpg.wire import Function
from corosyncd.engines.engine import Client, Engine, KeyChange
from corosyncd.engines.quorum.engine import QuorumEngine
from corosyncd.engines.votequorum.engine import VoteQuorumEngine
from corosyncd.executive.actions import SpawnEngine
from corosyncd.executive.router import Router
from corosyncd.executive.supervision import Supervision
from corosyncd.icmap.values import Value
from corosyncd.totem.events import Group, Queue, RingId
from corosyncd.totem.protections.early_gather import EarlyGather
from corosyncd.totem.ring import Ring
from corosyncd.totem.srp.state import State
from corosyncsim.cluster import Cluster
from corosyncsim.services.population import Population
from corosyncsim.services.stack import SETTINGS_PREFIX, Port, Stack
from libvotequorum.messages import QdevicePollRequest, Request

PERIOD: Final = 5
"""A recurring defect acts once every this many calls."""


class _EveryNth:
    """A callable that returns True on every n-th call."""

    def __init__(self, period: int = PERIOD) -> None:
        self._period = period
        self._count = 0

    def __call__(self) -> bool:
        self._count += 1
        return self._count % self._period == 0


class _HostProxy:
    """A proxy for an engine's host. Subclasses override the methods that a defect changes."""

    def __init__(self, host: Any) -> None:
        self._host = host

    def __getattr__(self, name: str) -> Any:
        return getattr(self._host, name)


# Defective engines.


class _ForgetsLeaves(CpgEngine):
    def __init__(self, host: Any, saved_state: bytes | None = None) -> None:
        super().__init__(host, saved_state)
        self._is_due = _EveryNth(2)

    def deliver(self, source: int, function: int, message: bytes) -> None:
        if function != Function.PROCESS_LEAVE or not self._is_due():
            super().deliver(source, function, message)


class _SwapsMessages(CpgEngine):
    def __init__(self, host: Any, saved_state: bytes | None = None) -> None:
        super().__init__(host, saved_state)
        self._is_due = _EveryNth()
        self._kept_back: tuple[int, int, bytes] | None = None

    def deliver(self, source: int, function: int, message: bytes) -> None:
        if function == Function.MCAST and self._kept_back is None and self._is_due():
            self._kept_back = (source, function, message)
            return
        super().deliver(source, function, message)
        if self._kept_back is not None:
            late, self._kept_back = self._kept_back, None
            super().deliver(*late)


class _ClaimsQuorum(_HostProxy):
    def set_quorate(self, quorate: bool, members: Sequence[int], ring_id: RingId) -> None:
        self._host.set_quorate(True, members, ring_id)


class _AlwaysQuorate(VoteQuorumEngine):
    def __init__(self, host: Any, saved_state: bytes | None = None) -> None:
        super().__init__(_ClaimsQuorum(host), saved_state)


class _CountsEveryPoll(VoteQuorumEngine):
    def request(self, client: Client, request_id: int, body: bytes) -> None:
        if request_id == Request.QDEVICE_POLL:
            body = encode(decode(QdevicePollRequest, body)._replace(cast_vote=True))
        super().request(client, request_id, body)


class _AnswersTwice(_HostProxy):
    def __init__(self, host: Any) -> None:
        super().__init__(host)
        self._is_due = _EveryNth()

    def respond(self, client: Client, response: bytes) -> None:
        self._host.respond(client, response)
        if self._is_due():
            self._host.respond(client, response)


class _Stutters(CmapEngine):
    def __init__(self, host: Any, saved_state: bytes | None = None) -> None:
        super().__init__(_AnswersTwice(host), saved_state)


class _Silent(_HostProxy):
    def respond(self, client: Client, response: bytes) -> None:
        """Drop the response."""


class _NeverAnswers(QuorumEngine):
    def __init__(self, host: Any, saved_state: bytes | None = None) -> None:
        super().__init__(_Silent(host), saved_state)


class _MissesChanges(CmapEngine):
    def __init__(self, host: Any, saved_state: bytes | None = None) -> None:
        super().__init__(host, saved_state)
        self._is_due = _EveryNth()

    def keys_changed(self, changes: list[KeyChange]) -> None:
        programs = any(change.name.startswith("sim.") for change in changes)
        if not (programs and self._is_due()):
            super().keys_changed(changes)


# Defective executives.


class _Hasty(Router):
    __slots__ = ()

    def hold(self) -> None:
        """Pass on the messages that follow the last synchronisation barrier, even if some engines are not yet activated."""


def _hasty(stack: Stack) -> None:
    stack.executive.router.__class__ = _Hasty


class _KeepsEverything(Port):
    """Queues sync data without tagging it with its synchronisation round, so that it cannot be withdrawn."""

    def submit(self, group: Group, messages: Sequence[bytes], queue: Queue = Queue.NORMAL, tag: int = 0) -> None:
        super().submit(group, messages, queue, 0 if queue is Queue.SYNC else tag)


class _NeverForms(Port):
    def force_gather(self, now: float) -> None:
        """Ignore the request to re-form the ring."""


def _half_a_reload(stack: Stack) -> None:
    apply = stack.executive.apply_configuration

    def apply_half(keys: Sequence[tuple[str, Value]], now: float) -> None:
        changing = [name for name, _ in keys if name.startswith(SETTINGS_PREFIX)]
        present = dict(stack.executive.keys.config_map.items(SETTINGS_PREFIX))
        stale = {name: present[name] for name in changing[:1] if name in present}
        apply([(name, stale.get(name, value)) for name, value in keys], now)

    stack.executive.apply_configuration = apply_half  # type: ignore[method-assign]


def _disconnect_bystanders(stack: Stack) -> None:
    """Disconnect the cpg engine's clients whenever any engine dies."""
    died = stack.executive.engine_died

    def engine_died(name: str, reason: str, now: float, by_client: bool = False) -> None:
        died(name, reason, now, by_client)
        link = stack.links.get("cpg")
        if link is not None:
            for connection in list(link.process.connections.open.values()):
                link.process.connections.disconnect(connection.client, "another engine has died")

    stack.executive.engine_died = engine_died  # type: ignore[method-assign]


def _answer_if(stack: Stack, rule: Callable[[Callable[[], bool]], bool]) -> None:
    """Let ``rule`` decide whether an engine may reply to clients.

    ``rule`` receives the engine's original check as its argument.
    """
    spawn = stack._spawn

    def spawn_overruled(action: SpawnEngine) -> None:
        spawn(action)
        if action.name in stack.links:
            host = stack.links[action.name].process.host
            may_answer = host.may_answer
            host.may_answer = lambda: rule(may_answer)  # type: ignore[method-assign]

    stack._spawn = spawn_overruled  # type: ignore[method-assign]


def _answer_alone(stack: Stack) -> None:
    _answer_if(stack, lambda _executive_runs: True)


def _answer_only_on_a_ring(stack: Stack) -> None:
    _answer_if(stack, lambda executive_runs: executive_runs() and _ring(stack).state is State.OPERATIONAL)


def _ring(stack: Stack) -> Ring:
    assert isinstance(stack.core, Ring)
    return stack.core


class _NeverWaits(EarlyGather):
    def delays_consensus(self, silent: Iterable[int], members: tuple[int, ...], now: float) -> bool:
        return False


def _exclude_early(stack: Stack) -> None:
    _ring(stack)._state.protections._early_gather.__class__ = _NeverWaits


def _give_up_late(stack: Stack) -> None:
    ring = _ring(stack)
    ring.set_parameters(replace(ring.config, consensus=10 * ring.config.consensus))


class _HidesQuorum(Port):
    __slots__ = ()

    def set_majority(self, votes: Mapping[int, int], needed: int, now: float, fewest: int = 0, quorate: bool = False) -> None:
        """Never tell the ring that there is a quorum to lose."""
        super().set_majority(votes, needed, now, fewest, quorate=False)


class _IgnoresOwnPause(Supervision):
    __slots__ = ()

    def handle_timer(self, now: float) -> None:
        """Run the timer without detecting that it fired late."""
        self._next_check = max(self._next_check, now)
        super().handle_timer(now)


def _ignore_own_pause(stack: Stack) -> None:
    stack.executive.supervision.__class__ = _IgnoresOwnPause


def _port(make: Callable[[Stack, Any], Port]) -> Callable[[Stack], None]:
    def patch(stack: Stack) -> None:
        stack.executive.state.ring = make(stack, stack.core)

    return patch


@dataclass(frozen=True, slots=True)
class Defect:
    """A named defect, the property whose checker must catch it, and the changes that inject it."""

    name: str
    number: int
    engines: tuple[type[Engine], ...] = ()
    """Replacement engines. Each replaces the engine that it subclasses."""
    patch: Callable[[Stack], None] | None = None

    def installer(self, target: int) -> Callable[[Cluster], None]:
        """Return a function that injects the defect into every incarnation of a node. The cluster must have services."""

        def engine(node_id: int, right: type[Engine]) -> type[Engine]:
            return next((wrong for wrong in self.engines if issubclass(wrong, right)), right) if node_id == target else right

        def prepare(cluster: Cluster) -> None:
            assert isinstance(cluster.programs, Population)
            services = cluster.programs.services
            services.engine = engine
            services.on_stack = lambda stack: self.patch(stack) if self.patch and stack.node.node_id == target else None

        return prepare


DEFECTS: Final[dict[str, Defect]] = {
    defect.name: defect
    for defect in (
        Defect("hand messages over before the round is complete", 16, patch=_hasty),
        Defect("keep the sync data of an aborted round", 16, patch=_port(_KeepsEverything)),
        Defect("forget a leave", 17, (_ForgetsLeaves,)),
        Defect("swap two messages of a group", 17, (_SwapsMessages,)),
        Defect("claim quorum always", 18, (_AlwaysQuorate,)),
        Defect("answer a request twice", 19, (_Stutters,)),
        Defect("never answer", 19, (_NeverAnswers,)),
        Defect("miss a change of the map", 20, (_MissesChanges,)),
        Defect("apply half of a reload", 20, patch=_half_a_reload),
        Defect("form no new ring for a restarted engine", 21, patch=_port(_NeverForms)),
        Defect("time out engines after its own pause", 21, patch=_ignore_own_pause),
        Defect("let the programs of another engine share its fate", 21, patch=_disconnect_bystanders),
        Defect("answer without the executive", 26, patch=_answer_alone),
        Defect("exclude a silent member early", 27, patch=_exclude_early),
        Defect("give up a lost ring late", 27, patch=_give_up_late),
        Defect("count a device that withholds its vote", 27, (_CountsEveryPoll,)),
        Defect("withhold replies while the ring re-forms", 28, patch=_answer_only_on_a_ring),
        Defect("merge before reporting a loss of quorum", 30, patch=_port(_HidesQuorum)),
    )
}
"""The defects above the ring, by name."""
