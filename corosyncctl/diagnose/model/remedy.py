"""Next steps as data: commands, where to run them, and their result. The diagnosis campaign follows them."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from enum import StrEnum
from typing import Any, Final, NamedTuple

from corosyncctl.tool import listed


class Command(str):
    """A part of an advice that can be pasted into a shell as it is: it has neither a placeholder nor a remark."""

    __slots__ = ()


DAEMON_LOG: Final = Command("journalctl -u corosync")
CONFIG_CHECK: Final = Command("corosyncctl config check")
CONFIG_DIFF: Final = Command("corosyncctl config diff")
EVENTS: Final = Command("corosyncctl events")


class Promise(StrEnum):
    """What holds on the nodes of a remedy once it has been followed."""

    RUNNING = "running"
    MEMBER = "member"
    """Provided that nothing else keeps the node out."""
    QUORATE = "quorate"
    DEVICE_REGISTERED = "device registered"
    EXPECTED_VOTES = "expected votes"
    """The expected votes are those of the known voters."""


class Step(NamedTuple):
    """A shell command, to be run as root on each of ``nodes``."""

    nodes: tuple[int, ...]
    command: str


class Remedy(NamedTuple):
    """Commands that bring about ``result`` on ``nodes``."""

    steps: tuple[Step, ...]
    result: Promise
    nodes: tuple[int, ...]
    condition: str = ""
    """What the operator must establish first, since the diagnosis cannot."""

    def in_words(self, name: Callable[[int], str]) -> str:
        """Return the steps as a clause that starts with "run"."""
        return ", then ".join(f"run on {listed(map(name, step.nodes))}: {step.command}" for step in self.steps)

    def as_json(self) -> dict[str, Any]:
        """Return the JSON form."""
        return self._asdict() | {"steps": [step._asdict() for step in self.steps]}


def start(service: str, nodes: Iterable[int], result: Promise, condition: str = "") -> Remedy:
    """Return the remedy of starting a service, or several that are separated by spaces."""
    nodes = tuple(nodes)
    return Remedy((Step(nodes, f"systemctl start {service}"),), result, nodes, condition)
