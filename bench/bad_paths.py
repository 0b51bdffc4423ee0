"""Time for a ring to recover from a lossy link or a reduced path MTU. Part of ``python -m bench.packet_loss``."""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from bench.lab import BenchLab
from bench.trial import scheduling
from corosynclab import DEADLINE, Lab
from corosynclab.namespaces import Namespaces
from corosynclab.waiting import execute
from libcpg import ConfigurationChange, Cpg, Deliver

NODES: Final = (1, 2, 3)
WATCHED: Final = 15.0
"""Seconds for which the lossy link is observed."""
LONGEST_STALL: Final = 35.0
CLEAN: Final = 0.005
"""Latency in seconds above which a message is assumed to have been retransmitted."""
CLEAN_MESSAGES: Final = 50
SETTLE: Final = 3.0
"""Seconds for path MTU discovery to finish."""
JUMBO: Final = "9000"
TOO_LARGE: Final = 'iifname "eth0" ip length > 1500 drop'


def _lab(packages: Path, sched_rr: str, *, upstream: bool, links: int) -> Lab:
    system = scheduling(sched_rr)
    return BenchLab(3, namespaces=True, links=links, upstream=NODES if upstream else (), packages=packages, system=system)


@contextmanager
def _clients(lab: Lab) -> Iterator[tuple[Cpg, Cpg]]:
    """Start the lab, let the ring settle, and yield a sender on node 1 and a receiver on node 3."""
    lab.start()
    with lab[1].connect(Cpg, timeout=DEADLINE) as sender, lab[3].connect(Cpg, timeout=DEADLINE) as receiver:
        sender.join("paths")
        receiver.join("paths")
        next(event for event in receiver.events(DEADLINE) if isinstance(event, ConfigurationChange) and len(event.members) == 2)
        time.sleep(SETTLE)
        yield sender, receiver


def _transfer(sender: Cpg, receiver: Cpg, size: int, limit: float) -> float | None:
    """Send a message and return its latency in seconds, or None if that exceeds ``limit``."""
    began = time.monotonic()
    sender.mcast(bytes(size))
    while (left := began + limit - time.monotonic()) > 0:
        if isinstance(receiver.next_event(left), Deliver):
            return time.monotonic() - began
    return None


def lossy_link(packages: Path, sched_rr: str, *, upstream: bool) -> str:
    """Return the seconds from the onset of 20 % loss on link 0 until latency is normal for ``CLEAN_MESSAGES`` in a row.

    This needs a fast, idle machine. Otherwise some messages take longer than ``CLEAN`` even without loss.
    """
    with _lab(packages, sched_rr, upstream=upstream, links=2) as lab, _clients(lab) as (sender, receiver):
        for node in lab:
            node.faults.drop(200, link=0)
        began = time.monotonic()
        fast, recovered = 0, began
        while fast < CLEAN_MESSAGES:
            seconds = _transfer(sender, receiver, 64, WATCHED)
            if seconds is None or time.monotonic() > began + WATCHED:
                return f"> {WATCHED:.0f}"
            fast += 1
            if seconds > CLEAN:
                fast, recovered = 0, time.monotonic()
            time.sleep(0.02)
        return f"{recovered - began:.1f}"


def shrunken_mtu(packages: Path, sched_rr: str, *, upstream: bool) -> str:
    """Return the latency in seconds of a 20 KB message after a switch port has silently stopped passing jumbo frames."""
    with _lab(packages, sched_rr, upstream=upstream, links=1) as lab:
        network = lab.network
        assert isinstance(network, Namespaces)
        for node in lab:
            node.run("ip", "link", "set", "eth0", "mtu", JUMBO, "gso_max_segs", "1")
            execute("ip", "-n", network.switch, "link", "set", network.cable(node.number), "mtu", JUMBO)
        with _clients(lab) as (sender, receiver):
            # Drop at the receivers: a narrowed veth may report the drop to the sender, as no switch does.
            lab[3].faults.rule(TOO_LARGE)
            for number in (1, 2):
                lab[number].faults.rule_for(3, rule=TOO_LARGE)
            seconds = _transfer(sender, receiver, 20_000, LONGEST_STALL)
            return f"> {LONGEST_STALL:.0f}" if seconds is None else f"{seconds:.1f}"
