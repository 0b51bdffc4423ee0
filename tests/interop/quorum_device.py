"""A fake quorum device: a thread that registers with a node's daemon and polls it with the vote that the test sets."""

from __future__ import annotations

import contextlib
import threading

from coroipc.errors import CorosyncError, InvalidParameter, MessageError, NotExist
from libvotequorum import NodeListNotification, Track, Votequorum

PERIOD = 0.05
"""Seconds between polls."""


class QuorumDevice:
    """One device on one node, with its own connection. Its methods may be called from any thread."""

    def __init__(self, connection: Votequorum, name: str) -> None:
        """Register the device. Raises CorosyncError if the daemon refuses."""
        self.name = name
        self.casts_vote: bool | None = None
        """The vote to cast, or None to stop polling."""
        self.connection = connection
        self._ended = threading.Event()
        connection.qdevice_register(name)
        connection.trackstart(flags=Track.CHANGES)
        self._thread = threading.Thread(target=self._run, name=f"device {name}")
        self._thread.start()

    def rename(self, name: str) -> None:
        """Rename the device cluster-wide."""
        self.connection.qdevice_update(self.name, name)
        self.name = name

    def close(self) -> None:
        """Disconnect without unregistering."""
        self._ended.set()
        self._thread.join()
        self.connection.close()

    def _run(self) -> None:
        ring: NodeListNotification | None = None
        with contextlib.suppress(CorosyncError):  # Some scenarios stop the daemon.
            while not self._ended.is_set():
                event = self.connection.next_event(PERIOD)
                if isinstance(event, NodeListNotification):
                    ring = event
                vote = self.casts_vote
                if vote is None or ring is None:
                    continue
                # The ring, the name or the registration may have changed since.
                with contextlib.suppress(MessageError, InvalidParameter, NotExist):
                    self.connection.qdevice_poll(self.name, vote, ring.ring_nodeid, ring.ring_sequence)
