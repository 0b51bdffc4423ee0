"""A fake machine that returns readings set by the test and records the operations performed on it."""

from __future__ import annotations

from corosyncd.engines.machine import Machine


class FakeWatchdog:
    """Counts keep-alives. If ``insists_on`` is set, the device uses that timeout regardless of the requested one."""

    def __init__(self) -> None:
        self.signs_of_life = 0
        self.timeout: int | None = None
        self.insists_on: int | None = None
        self.disarmed = False

    def keep_alive(self) -> None:
        self.signs_of_life += 1

    def set_timeout(self, seconds: int) -> int | None:
        self.timeout = self.insists_on or seconds
        return self.timeout

    def disarm(self) -> None:
        self.disarmed = True


class FakeMachine(Machine):
    """A machine with one watchdog at ``/dev/watchdog``."""

    def __init__(self) -> None:
        self.memory: int | None = 40
        """None makes the reading fail."""
        self.load = 0.5
        self.watchdog = FakeWatchdog()
        self.opened: list[str] = []
        self.ended: list[str] = []

    def memory_used(self) -> int:
        if self.memory is None:
            raise OSError("no /proc")
        return self.memory

    def load_15min(self) -> float:
        return self.load

    def open_watchdog(self, path: str) -> FakeWatchdog:
        if path != "/dev/watchdog":
            raise FileNotFoundError(2, "No such file or directory")
        self.opened.append(path)
        return self.watchdog

    def restart(self) -> None:
        self.ended.append("restart")

    def power_off(self) -> None:
        self.ended.append("power off")
