"""Key rotation on a running ring, without undecryptable packets and without cutting off any node.

Every node reads its key file when the reload message is delivered. A corosyncd node then announces on the ring which key it has
loaded, and switches to that key once all members have announced the same one. Until then the ring keeps the old key, so a node
that has a different file or reads it late delays the rotation but stays connected.

An upstream node switches to its new key after its own next message, regardless of the other nodes, and drops the old key after
the message that follows. Its first packet with the new key makes the other nodes switch too.

Source: docs/protocol/knet.md §5.5, docs/protocol/services.md §6.4.
"""

from __future__ import annotations

import struct
from collections.abc import Callable
from math import inf
from typing import NamedTuple

from coroipc.layouts import encode
from corosyncd.engines import wire
from corosyncd.engines.cfg.wire import CryptoPhase, Function
from corosyncd.knet.crypto import Crypto, Encryption
from corosyncd.knet.knet import Knet
from corosyncd.log.api import Logger
from corosyncd.totem.events import Group, RingId
from corosyncd.totem.ring import Ring

USE, FORGET = 1, 2
"""The phases that a node announces. USE: it can decrypt with the new key. FORGET: it no longer needs the old key."""
UPSTREAM_USE = CryptoPhase(USE, mark=b"")
"""An upstream node's announcement, which names no key. The node sends FORGET once it has switched."""


class NewKey(NamedTuple):
    """A key that is ready to be loaded."""

    mark: bytes
    crypto: Crypto | None


class CryptoKeyChange:
    """The local node's state in a key rotation."""

    def __init__(
        self,
        clock: Callable[[], float],
        random: Callable[[int], bytes],
        ring: Ring,
        knet: Knet,
        encryption: Encryption,
        log: Logger,
    ) -> None:
        """``encryption`` is the configuration that ``knet`` currently uses, and ``random`` supplies salts."""
        self.on_complete: Callable[[], None] = lambda: None
        self._clock = clock
        self._random = random
        self._check_at = inf
        self._keep_until = 0.0
        """When this node stops waiting for upstream nodes to switch."""
        self._ring = ring
        self._knet = knet
        self._log = log
        self._marks = {knet.key: encryption.mark()}
        """Fingerprints of the loaded keys, by key number. The highest number is the key in the file."""
        self._announced: CryptoPhase | None = None
        """This node's latest announcement, or None if no rotation is in progress."""
        self._announced_on: RingId | None = None
        self._announcements: dict[int, CryptoPhase] = {}
        """Each node's latest announcement on the current ring."""
        self._announcements_ring: RingId | None = None
        self._late: list[int] = []
        """The members last logged as delaying the rotation."""

    @property
    def complete(self) -> bool:
        """Whether the key in the file is the only one used for encryption and decryption."""
        return self._announced is None

    # Reading the key file.

    def prepare(self, encryption: Encryption | None) -> NewKey | None:
        """Build the file's key, changing nothing; None if it is not new. Raises if OpenSSL refuses the cipher or hash."""
        if encryption is None or encryption.mark() == self._marks[max(self._marks)]:
            return None
        return NewKey(encryption.mark(), encryption.crypto(self._random))

    def load(self, key: NewKey) -> None:
        """Accept a key for decryption and announce it."""
        self._marks[self._knet.add_key(key.crypto)] = key.mark
        self._knet.catch_up(self._clock())
        if self._announced is None:
            self._check_at = self._clock() + self._ring.config.token
        self._announce(CryptoPhase(USE, key.mark))

    def file_read(self, encryption: Encryption | None) -> None:
        """Prepare and load the file's key, for a caller that has nothing else to apply."""
        if key := self.prepare(encryption):
            self.load(key)

    # Ring messages.

    def delivered(self, source: int, function: int, message: bytes) -> None:
        """Handle a message of the cfg service at its position in the total order."""
        if function == Function.CRYPTO_RECONFIG:
            try:
                announcement = wire.decode(CryptoPhase, message)
            except struct.error:
                return  # The cfg engine reports the error.
            if self._announcements_ring != self._ring.ring_id:
                self._announcements_ring = self._ring.ring_id
                self._announcements.clear()
            self._announcements[source] = announcement
            self._advance()

    def _announce(self, announcement: CryptoPhase) -> None:
        self._announced, self._announced_on = announcement, self._ring.ring_id
        self._ring.submit(Group.ENGINES, [encode(announcement)])

    def _advance(self) -> None:
        """Switch to the announced key, and later drop the old keys, as soon as the other members are ready."""
        own = self._announcements.get(self._ring.node_id)
        if self._announced is None or own is None:
            return
        number = max((number for number, mark in self._marks.items() if mark == own.mark), default=0)
        if not self._members_without(own.mark):
            self._knet.use_key(number, self._clock())
        if self._knet.key < number or own != self._announced:
            return
        if own.phase == USE:
            self._keep_until = self._clock() + self._ring.config.token
            self._announce(CryptoPhase(FORGET, own.mark))
            return
        if UPSTREAM_USE in self._announcements.values() and self._clock() < self._keep_until:
            return  # That node may have missed a message, and can request it only with the old key.
        self._announced = None
        self._late = []
        self._knet.drop_keys()
        self._marks = {self._knet.key: own.mark}
        self.on_complete()
        self._log.notice("key_changed")

    def _members_without(self, mark: bytes) -> list[int]:
        """Return the members that may be unable to decrypt packets encrypted with this key.

        An upstream node does not announce its key, so knet infers the key from the node's packets.
        """
        present = CryptoPhase(FORGET, self._marks[self._knet.key])
        marks = {member: self._announcements.get(member, present).mark for member in self._ring.members}
        return [member for member, its_mark in marks.items() if its_mark != mark]

    def handle_timer(self, now: float) -> None:
        """During a rotation, repeat the announcement on a new ring, and log the members that are delaying it."""
        if self._announced is None or now < self._check_at:
            return
        self._check_at = now + self._ring.config.token
        self._advance()  # A packet, rather than a message, may have made this node switch keys.
        if self._announced is None:
            return
        if self._announced_on != self._ring.ring_id:
            self._announce(self._announced)
        elif self._knet.key < max(self._marks) and (late := self._members_without(self._announced.mark)) != self._late:
            self._late = late
            self._log.warning("key_change_waiting", nodes=late)
