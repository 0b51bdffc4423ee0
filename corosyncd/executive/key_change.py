"""The change of the ring's key while the ring runs: no packet is unreadable, and no node is left behind.

Every node reads its file when the message of a reload is delivered. A corosyncd node then says on the ring which key it has read.
It sends with the new one once all members have said the same. Until then the ring stays with the old key: a node that has another
file, or reads it late, holds the change up and is not cut off.

An upstream node sends with its new key behind its own next message, whatever the others have, and drops the old one behind the
message after that. Its first packet with the new key makes the others follow. This node's file is read by another process, which
upstream nodes do not wait for. So the token waits here until the new key is loaded, for at most half the token timeout: without
the token nobody gets to the next message. An upstream node that had the token earlier has switched already, so its heartbeats are
answered late, once the key is loaded.

Source: docs/protocol/knet.md §5.5, docs/protocol/services.md §6.4.
"""

from __future__ import annotations

import struct
from collections.abc import Callable
from math import inf
from typing import Final

from coroipc.layouts import encode
from corosyncd.engines import wire
from corosyncd.engines.cfg.wire import CryptoPhase, Function
from corosyncd.knet.crypto import Encryption
from corosyncd.knet.knet import Knet
from corosyncd.log.api import Logger
from corosyncd.totem.events import Group, RingId
from corosyncd.totem.ring import Ring

LONGEST_WAIT: Final = 0.5
"""Of the token timeout, that the token waits for the key."""
USE, FORGET = 1, 2
"""Phases: the new key opens packets here; the old one is not needed here any more."""


class KeyChange:
    """One node's part in it."""

    def __init__(
        self,
        clock: Callable[[], float],
        random: Callable[[int], bytes],
        ring: Ring,
        knet: Knet,
        encryption: Encryption,
        log: Logger,
    ) -> None:
        """``encryption`` is what ``knet`` uses, and ``random`` supplies salts. Nothing happens before a reload."""
        self.on_complete: Callable[[], None] = lambda: None
        self._clock = clock
        self._random = random
        self._check_at = inf
        self._ring = ring
        self._knet = knet
        self._log = log
        self._marks = {knet.key: encryption.mark()}
        """Of the keys that were loaded, by their numbers. The last one is the file's."""
        self._announced: CryptoPhase | None = None
        """What this node has sent last, while a change is not complete."""
        self._announced_on: RingId | None = None
        self._said: dict[int, CryptoPhase] = {}
        """What was delivered last of each node, on the present ring."""
        self._said_on: RingId | None = None
        self._late: list[int] = []
        """Members that hold the change up, as the log has them."""
        self._reloads = self._reloads_read = 0
        """Messages delivered, and those of them that the last reading of the file came after."""

    @property
    def complete(self) -> bool:
        """Whether packets are opened and sealed with one key alone, that of the file."""
        return self._announced is None

    # The file

    def reading_begins(self) -> None:
        """The file is read now, for all reloads that were delivered so far."""
        self._reloads_read = self._reloads

    def file_read(self, encryption: Encryption | None) -> None:
        """The file was read; None where it is refused. From now on its key opens packets, too."""
        if encryption is not None and encryption.mark() != self._marks[max(self._marks)]:
            mark = encryption.mark()
            self._marks[self._knet.add_key(encryption.crypto(self._random))] = mark
            self._knet.catch_up(self._clock())
            if self._announced is None:
                self._check_at = self._clock() + self._ring.config.token
            self._announce(CryptoPhase(USE, mark))
        if self._reloads_read == self._reloads:
            self._ring.release_token()

    # The ring

    def delivered(self, source: int, function: int, message: bytes) -> None:
        """A message of the cfg service, at its place in the total order."""
        if function == Function.RELOAD_CONFIG:
            self._reloads += 1
            self._ring.hold_token(self._clock() + self._ring.config.token * LONGEST_WAIT)
        elif function == Function.CRYPTO_RECONFIG:
            try:
                said = wire.decode(CryptoPhase, message)
            except struct.error:
                return  # The engine complains.
            if self._said_on != self._ring.ring_id:
                self._said_on = self._ring.ring_id
                self._said.clear()
            self._said[source] = said
            self._advance()

    def _announce(self, said: CryptoPhase) -> None:
        self._announced, self._announced_on = said, self._ring.ring_id
        self._ring.submit(Group.ENGINES, [encode(said)])

    def _advance(self) -> None:
        """Use the key that this node has said to have, and forget the old ones, as soon as the others allow it."""
        own = self._said.get(self._ring.node_id)
        if self._announced is None or own is None:
            return
        number = max((number for number, mark in self._marks.items() if mark == own.mark), default=0)
        if not self._without(own.mark):
            self._knet.use_key(number, self._clock())
        if self._knet.key < number or own != self._announced:
            return
        if own.phase == USE:
            self._announce(CryptoPhase(FORGET, own.mark))
            return
        self._announced = None
        self._late = []
        self._knet.drop_keys()
        self._marks = {self._knet.key: own.mark}
        self.on_complete()
        self._log.notice("key_changed")

    def _without(self, mark: bytes) -> list[int]:
        """The members that may be unable to open what that key seals.

        An upstream node does not say which key it has. It shows it by its packets, which the links go by.
        """
        present = CryptoPhase(FORGET, self._marks[self._knet.key])
        said = {member: self._said.get(member, present).mark for member in self._ring.members}
        return [member for member, its_mark in said.items() if its_mark != mark]

    def handle_timer(self, now: float) -> None:
        """While the change goes on: say again what another ring may not have heard, and tell the operator who is late."""
        if self._announced is None or now < self._check_at:
            return
        self._check_at = now + self._ring.config.token
        self._advance()  # A packet, rather than a message, may have made this node switch keys.
        if self._announced is None:
            return
        if self._announced_on != self._ring.ring_id:
            self._announce(self._announced)
        elif self._knet.key < max(self._marks) and (late := self._without(self._announced.mark)) != self._late:
            self._late = late
            self._log.warning("key_change_waiting", nodes=late)
