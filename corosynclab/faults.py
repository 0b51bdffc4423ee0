"""The faults of one node: its processes, its firewall and its cable. ``Lab`` provides those between groups of nodes.

A fault takes effect when it is called, and lasts until it is reverted::

    with lab[2].faults.drop(100), lab[3].faults.pause():
        ...
"""

from __future__ import annotations

import itertools
import os
import signal
from collections.abc import Callable
from contextlib import ExitStack, suppress
from pathlib import Path
from subprocess import Popen
from typing import Final, Protocol, Self

from corosynclab.loopback import Loopback
from corosynclab.namespaces import Namespaces
from corosynclab.overload import overloaded
from corosynclab.waiting import LabError

_TABLE_NUMBERS: Final = itertools.count(1)


class ActiveFault:
    """A fault that is in force. As a context manager, it is reverted on exit."""

    def __init__(self, *repairs: Callable[[], object]) -> None:
        self._repairs = ExitStack()
        for repair in repairs:
            self._repairs.callback(repair)

    @classmethod
    def of(cls, *parts: ActiveFault) -> Self:
        """Combine several faults into one."""
        return cls(*(part.revert for part in parts))

    def revert(self) -> None:
        """End the fault. Further calls do nothing."""
        self._repairs.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_error: object) -> None:
        self.revert()


def pause(*pids: int) -> ActiveFault:
    """Stop any processes, such as clients, with SIGSTOP. Those that have exited are ignored."""
    _signal(pids, signal.SIGSTOP)
    return ActiveFault(lambda: resume(*pids))


def resume(*pids: int) -> None:
    """Continue stopped processes."""
    _signal(pids, signal.SIGCONT)


def kill(*pids: int) -> ActiveFault:
    """Kill any processes, such as engines. Reverting does nothing: restarting them is up to their supervisor."""
    _signal(pids, signal.SIGKILL)
    return ActiveFault()


def _signal(pids: tuple[int, ...], number: int) -> None:
    if any(pid <= 0 for pid in pids):  # kill(2) would signal a whole process group.
        raise ValueError(f"expected positive process ids, got {pids}")
    for pid in pids:
        with suppress(ProcessLookupError):
            os.kill(pid, number)


class FaultTarget(Protocol):
    """The part of ``Node`` that ``Faults`` uses."""

    number: int
    run_dir: Path
    process: Popen[bytes] | None

    def run(self, *command: str) -> object: ...
    def start(self) -> None: ...
    def kill(self) -> int: ...
    def check_alive(self) -> None: ...
    def processes(self) -> dict[int, str]: ...


class Faults:
    """A node's faults, as ``node.faults``. The network faults raise LabError on loopback, which all nodes share."""

    def __init__(self, node: FaultTarget, network: Loopback | Namespaces) -> None:
        self._node = node
        self._network = network

    # Processes. Each of these raises LabError if the daemon is not running.

    def crash(self) -> ActiveFault:
        """Kill the daemon. Reverting starts it again, without waiting for it to become ready."""
        node = self._node
        node.kill()
        return ActiveFault(lambda: None if node.process else node.start())

    def pause(self) -> ActiveFault:
        """Stop the executive, and leave the engines running."""
        self._node.check_alive()
        assert self._node.process is not None
        return pause(self._node.process.pid)

    def freeze(self) -> ActiveFault:
        """Stop all of the daemon's processes, as the suspension of a virtual machine does."""
        self._node.check_alive()
        return pause(*self._node.processes())

    def overload(self) -> ActiveFault:
        """Make the daemon compete with busy loops of the highest ordinary priority. Needs root and the cpu cgroup controller."""
        self._node.check_alive()
        stack = ExitStack()
        stack.enter_context(overloaded(self._node.processes()))
        return ActiveFault(stack.close)

    def power_off(self) -> ActiveFault:
        """Silence the host and kill the daemon, so that no peer is notified. Reverting starts it again. Needs namespaces."""
        node = self._node
        node.check_alive()
        silence = ActiveFault.of(self.rule("drop"), self.rule("drop", "output"))
        kill(*node.processes())
        crash = self.crash()
        for file in node.run_dir.glob("corosync.pid*"):  # They would not survive a reboot.
            file.unlink()
        return ActiveFault.of(crash, silence)

    # Firewall

    def drop(self, permille: float, link: int | None = None, *, source: int | None = None) -> ActiveFault:
        """Randomly drop ``permille`` of every 1000 incoming ring datagrams (UDP ports 5404 to 5412).

        ``link`` and ``source`` limit the loss to one link and to one sending node.
        """
        on_link = "" if link is None else f"ip saddr {self._namespaces().subnet(link)}"
        sender = "" if source is None else self._from(source)
        if not 0 <= permille <= 1000:
            raise ValueError(f"expected a loss of 0 to 1000 permille, got {permille}")
        chance = "" if permille == 1000 else f"numgen random mod 100000 < {round(permille * 100)}"
        return self.rule(f"{on_link} {sender} udp dport 5404-5412 {chance} drop")

    def drop_large(self, largest: int) -> ActiveFault:
        """Drop incoming datagrams whose UDP length exceeds ``largest``, like a path MTU black hole."""
        return self.rule(f'iifname "eth0" udp length > {largest} drop')

    def block(self, *sources: int, reject: bool = False) -> ActiveFault:
        """Silently drop all packets from these nodes. With ``reject``, refuse their UDP datagrams with ICMP errors instead."""
        return self.rule_for(*sources, rule="meta l4proto udp reject" if reject else "drop")

    def mute(self) -> ActiveFault:
        """Drop every UDP datagram that the node sends to other hosts."""
        return self.rule('oifname "eth0" meta l4proto udp drop', "output")

    def rule_for(self, *sources: int, rule: str) -> ActiveFault:
        """Apply an nftables rule to the packets from these nodes."""
        return self.rule(f"{self._from(*sources)} {rule}") if sources else ActiveFault()

    def rule(self, rule: str, hook: str = "input") -> ActiveFault:
        """Apply an nftables rule. Each has its own table, so that reverting one does not interrupt the others."""
        table = f"inet lab{next(_TABLE_NUMBERS)}"
        self._nft(f"table {table} {{ chain {hook} {{ type filter hook {hook} priority 0; {rule}; }}; }}")
        return ActiveFault(lambda: self._nft(f"add table {table}; delete table {table}"))  # ``clear`` may have removed it.

    def clear(self) -> None:
        """Remove all rules."""
        self._nft("flush ruleset")

    def _nft(self, script: str) -> None:
        self._namespaces()  # On loopback, this would change the host's firewall.
        self._node.run("nft", script)

    def _from(self, *sources: int) -> str:
        return f"ip saddr {{ {', '.join(address for source in sources for address in self._network.addresses(source))} }}"

    # Cable

    def unplug(self) -> ActiveFault:
        """Disconnect the node's cable from the switch, so that its interface loses carrier."""
        self._namespaces().plug(self._node.number, into_switch=False)
        return ActiveFault(self.plug)

    def plug(self) -> None:
        """Reconnect the node's cable."""
        self._namespaces().plug(self._node.number, into_switch=True)

    def _namespaces(self) -> Namespaces:
        if isinstance(self._network, Namespaces):
            return self._network
        raise LabError("only a node with its own network namespace can have this fault: Lab(namespaces=True)")
