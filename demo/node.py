"""Tracks the state of one demo node, as reported by its quorum service and its client."""

from __future__ import annotations

import asyncio
import time

import corosynclab
from coroipc.errors import LibraryError, TryAgain
from demo.participant import Participant
from demo.waiting import Changes
from libquorum import AsyncQuorum, NodeListNotification, QuorumNotification

RECONNECT_SECONDS = 0.05


class ObservedNode:
    """A daemon and its client, with their last observed state."""

    def __init__(self, daemon: corosynclab.Node, changes: Changes) -> None:
        """``changes`` is notified of every observation. The daemon is not started yet."""
        self.daemon = daemon
        self.node_id = daemon.number
        self.program = Participant(daemon, changes)
        self._changes = changes
        self._forget()
        self.state = "not started"

    def _forget(self) -> None:
        self.ring: tuple[int, int] | None = None
        """The representative's node id and the sequence number, or None while the quorum service is unreachable."""
        self.ring_seen_at = 0.0
        """When the quorum service reported the ring, on the ``time.monotonic`` clock."""
        self.members: set[int] = set()
        self.left: list[int] = []
        """The nodes that the quorum service reported as having left."""
        self.decisions: list[tuple[tuple[int, int], bool]] = []
        """The ring id and quorate flag of every quorum notification."""

    @property
    def quorate(self) -> bool:
        """Whether the latest notification reported the current ring as quorate."""
        return self.ring is not None and self.decisions[-1:] == [(self.ring, True)]

    def kept_quorum(self, since: int) -> bool:
        """Return whether every notification from index ``since`` onwards reported quorum."""
        return all(quorate for _ring, quorate in self.decisions[since:])

    @property
    def pid(self) -> int:
        """The pid of the running executive."""
        assert self.daemon.process is not None
        return self.daemon.process.pid

    def start(self) -> None:
        """Start the daemon without waiting for it to become ready."""
        self._forget()
        self.state = "starting"
        self.daemon.start()

    async def kill(self) -> None:
        """Kill the executive with SIGKILL, and wait until all of the daemon's processes have exited."""
        self.state = "killed"
        await asyncio.to_thread(self.daemon.kill)

    async def stop(self) -> int:
        """Shut the daemon down cleanly, and return its exit status."""
        self.state = "stopping"
        status = await asyncio.to_thread(self.daemon.stop)
        self.state = "stopped"
        return status

    async def observe(self) -> None:
        """Track the quorum service until cancelled, reconnecting as needed."""
        while True:
            try:
                async with AsyncQuorum(instance=self.daemon.instance) as quorum:
                    await quorum.trackstart()
                    async for event in quorum:
                        if isinstance(event, NodeListNotification):
                            self._on_ring(event)
                        elif isinstance(event, QuorumNotification):
                            self.decisions.append(((event.ring_nodeid, event.ring_sequence), event.quorate))
                        self._changes.notify()
            except (LibraryError, TryAgain):
                self.ring = None  # The daemon is down, or has not joined a ring yet.
                self._changes.notify()
                await asyncio.sleep(RECONNECT_SECONDS)

    def _on_ring(self, event: NodeListNotification) -> None:
        self.ring = (event.ring_nodeid, event.ring_sequence)
        self.ring_seen_at = time.monotonic()
        self.members = set(event.members)
        self.left += event.left
        self.state = "in the ring"
