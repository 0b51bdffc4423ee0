"""A started watchdog engine on a fake machine."""

from __future__ import annotations

from corosyncd.engines.testing import FakeHost
from corosyncd.engines.wd.engine import WdEngine
from corosyncd.icmap.values import Value, text, uint64
from corosyncd.totem.events import RingId
from tests.support.fake_machine import FakeMachine

PROGRAM = "resources.process.77."
SECOND = 1_000_000_000


class Guarded:
    """A started engine, its clock at 100 s."""

    def __init__(self, keys: dict[str, Value] | None = None, saved_state: bytes | None = None) -> None:
        self.host = FakeHost(keys=keys)
        self.machine = self.host.machine = FakeMachine()
        self.host.clock = 100.0
        self.engine = WdEngine(self.host, saved_state)
        self.engine.start()
        self.engine.configuration_changed((), (1,), RingId(1, 4))

    @property
    def signs_of_life(self) -> int:
        return self.machine.watchdog.signs_of_life

    def executive_answers(self) -> None:
        self.host.apply_key_requests(self.engine)

    def set(self, name: str, value: Value) -> None:
        """A program changes a key."""
        _status, change = self.host.map.set(name, value, client=True)
        assert change is not None
        self.engine.keys_changed([change])  # type: ignore[list-item]
        self.executive_answers()

    def delete(self, name: str) -> None:
        _status, change = self.host.map.delete(name, client=True)
        assert change is not None
        self.engine.keys_changed([change])  # type: ignore[list-item]

    def register(self, recovery: str = "quit", period: int = 1000) -> None:
        """A supervisor makes its program known, started and well."""
        self.set(PROGRAM + "recovery", text(recovery))
        self.set(PROGRAM + "poll_period", uint64(period))
        self.report()
        self.set(PROGRAM + "state", text("stopped"))
        self.set(PROGRAM + "state", text("running"))

    def report(self) -> None:
        self.set(PROGRAM + "last_updated", uint64(int(self.host.clock * SECOND)))

    def check(self) -> None:
        """The time of the next look has come."""
        self.host.expire(self.engine, PROGRAM)

    def lines(self, level: str) -> list[str]:
        return [line for at, line in self.host.lines if at == level]
