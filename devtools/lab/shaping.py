"""The properties of a node's cable in a lab with namespaces: rate, queue depth, MTU, delay, jitter and loss."""

from __future__ import annotations

import shutil
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from corosynclab.namespaces import Namespaces
from corosynclab.waiting import LabError, execute

DELAY_LINE: Final = Path(__file__).with_name("delay_line.c")
_ETHERNET_HEADER: Final = 14
_BURST_SECONDS: Final = 0.002
"""The size of the token bucket, in seconds of traffic. The bucket always holds at least two frames."""
_TAP_QUEUE: Final = "20000"
"""Queue length in frames. The delay line must not lose a burst while it waits for a CPU."""


@dataclass(frozen=True, slots=True)
class Cable:
    """The properties of a cable. The rate and queue limit outgoing traffic, while delay, jitter and loss apply both ways."""

    mbit: float = 1000
    queue_packets: int = 1000
    mtu: int = 1500
    delay_ms: float = 0
    jitter_ms: float = 0
    loss_percent: float = 0

    def __post_init__(self) -> None:
        if self.mbit <= 0 or self.queue_packets < 1:
            raise ValueError("a cable needs a positive rate and queue depth")
        if not 0 <= self.jitter_ms <= self.delay_ms:
            raise ValueError("jitter must be between 0 and the delay")
        if not 0 <= self.loss_percent <= 100:
            raise ValueError("loss must be between 0 and 100 percent")


def compile_program(source: Path, folder: Path, *libraries: str) -> Path:
    """Compile one C file into ``folder``, and return the program. Raises LabError."""
    if shutil.which("gcc") is None:
        raise LabError(f"{source.name} needs a C compiler (packages gcc and libc6-dev)")
    program = folder / source.stem
    execute("gcc", "-O2", "-Wall", "-o", program, source, *(f"-l{name}" for name in libraries))
    return program


def shape(network: Namespaces, number: int, cable: Cable, delay_line: Path) -> None:
    """Apply a cable's properties to a node. Raises LabError.

    Call this once, before any partition. ``delay_line`` is the program compiled from DELAY_LINE.
    """
    host, switch, mtu = network.namespace(number), network.switch, str(cable.mtu)
    frame = cable.mtu + _ETHERNET_HEADER
    burst = max(2 * frame, round(cable.mbit * 1e6 / 8 * _BURST_SECONDS))
    bucket = ("rate", f"{cable.mbit}mbit", "burst", str(burst), "limit", str(cable.queue_packets * frame))
    execute("ip", "-n", host, "link", "set", "eth0", "mtu", mtu)
    execute("ip", "-n", switch, "link", "set", network.cable(number), "mtu", mtu)
    execute("tc", "-n", host, "qdisc", "add", "dev", "eth0", "root", "tbf", *bucket)
    if not cable.delay_ms and not cable.loss_percent:
        return
    near, far, bridge = f"near{number}", f"far{number}", f"line{number}"
    network.run_at_switch(delay_line, near, far, *map(str, (cable.delay_ms, cable.jitter_ms, cable.loss_percent, number)))
    execute("ip", "-n", switch, "link", "add", bridge, "up", "type", "bridge")
    execute("ip", "-n", switch, "link", "set", network.cable(number), "master", bridge)
    for tap, master in ((near, bridge), (far, "br0")):
        execute("ip", "-n", switch, "link", "set", tap, "mtu", mtu, "txqueuelen", _TAP_QUEUE, "master", master, "up")
    network.ports[number] = far
