"""How the processes above the ring behave in one run: delays, batches, programs and their fates."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

BATCHES: Final = (1, 1, 5)
"""How many messages a program sends at once, one as likely as another."""
DEVICES: Final = ("ffsplit", "lms")
SYNC_TIMEOUT: Final = 3
"""``quorum.device.sync_timeout`` as a multiple of ``timeout``, as with the defaults."""


@dataclass(frozen=True, slots=True)
class Options:
    """Times in seconds. The defaults are a calm, quick machine without programs of chance."""

    wake_delay: float = 50e-6
    """Mean time until a process that has something to read runs."""
    frames_at_once: int = 4
    """Most link frames that an engine takes in one turn."""
    start_delay: float = 0.02
    """Mean time from the wish for an engine to its first word."""
    restart_delay: float = 0.5
    """From the end of a node's daemon until its init system starts it again."""
    members: int = 0
    """Programs of each node that come and go as members of a group."""
    groups: int = 2
    """Groups that they choose from."""
    pause: float = 0.2
    """Mean time between two things that a program does."""
    largest: int = 200
    """Bytes of the longest ordinary message."""
    huge: float = 0.0
    """Share of messages that are longer than a link frame or a client's ring would like."""
    watchers: bool = False
    """Whether each node has programs that follow quorum, votes and the map."""
    pollers: bool = False
    """Whether each node has a program that calls ``votequorum_getinfo`` every second, as sbd does."""
    wait_for_all: bool = False
    """``quorum.wait_for_all``: no quorum before all nodes were seen together once."""
    votes: tuple[int, ...] = ()
    """``quorum_votes`` in the order of the node list; nodes beyond its end have one vote."""
    two_node: bool = False
    tie_breaker: str = ""
    """``auto_tie_breaker_node``: ``lowest``, ``highest`` or a node id. Empty turns ``auto_tie_breaker`` off."""
    last_man_standing: float = 0.0
    """``last_man_standing_window``; 0 turns the option off."""
    allow_downscale: bool = False
    expected_votes: int = 0
    """0 leaves them to the node list."""
    device: str = ""
    """The algorithm of the quorum device, if there is one."""
    device_timeout: float = 10.0

    def __post_init__(self) -> None:
        if self.device not in ("", *DEVICES):
            raise ValueError(f"device must be {' or '.join(DEVICES)}")
        if self.device_timeout < 1:
            raise ValueError("device_timeout must be at least 1s")
        if self.tie_breaker not in ("", "lowest", "highest") and not self.tie_breaker.isdecimal():
            raise ValueError("tie_breaker must be lowest, highest or a node id")
