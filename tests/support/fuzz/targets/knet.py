"""Fuzzes knet with packets of every type, from senders with and without the key, including replays and reordering.

Claims: nothing raises; an immediate duplicate delivers nothing; each packet gets at most one reply, which is not much longer; no
frame exceeds the maximum message size.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from functools import partial
from random import Random
from typing import Final, cast

from corosyncd.knet.compression import LIMIT, NUMBERS, Compression
from corosyncd.knet.crypto import Crypto
from corosyncd.knet.knet import Knet
from corosyncd.knet.packets import fragments
from tests.support.fuzz.pieces import cut, joined
from tests.support.fuzz.recording import Recording
from tests.support.fuzz.target import claim
from tests.support.knet_network import Network, address, crypto, frame

OWN: Final = 1
"""The node under test. Its peers are 2 and 3; node 0 is unknown to it."""
LINKS: Final = 2
PACKETS_EACH: Final = 64
"""Maximum number of packets per input."""
SEALED: Final = 0x80
"""Flag in a packet's source byte: encrypt it with the valid key. The other bits select the link and the sending host."""
BACKWARDS, TOGETHER = 1, 2
"""Input flags: reverse the packets; pass them in one call, with the source address of the first."""
ANSWER_GROWTH: Final = 96
"""Bytes by which a reply may exceed its request, since the reply may be encrypted when the request was not."""


class KnetTarget:
    """Input: state index, flags, then length-prefixed packets, each starting with a source byte."""

    def __init__(self) -> None:
        self.dropped: Counter[str] = Counter()
        self._key = crypto()
        clear, in_clear = _history(None)
        in_clear += _packed()
        sealed, encrypted = _history(self._key)

        def changing() -> Knet:
            knet = clear()
            knet.add_key(self._key)
            return knet

        fresh: Callable[[], Knet] = partial(Knet, clear().config, 0.0)
        self._states = [(clear, None), (sealed, self._key), (changing, self._key), (fresh, None)]
        with_key = [bytes((packet[0] | SEALED,)) + packet[1:] for packet in in_clear]
        self.seeds = [
            bytes((state, flags)) + joined(packets[start : start + 6])
            for state, packets in ((0, in_clear), (1, encrypted), (1, with_key), (2, with_key), (3, in_clear))
            for flags in (0, BACKWARDS, TOGETHER)
            for start in range(0, len(packets), 4)
        ]

    def run(self, data: bytes) -> None:
        """Feed the packets to a copy of the selected state."""
        if len(data) < 2:
            return
        restore, key = self._states[data[0] % len(self._states)]
        knet = restore()
        knet.datagrams.clear()
        knet.notices.clear()
        now = knet.next_timer
        datagrams = [_datagram(piece, key) for piece in cut(data[2:], PACKETS_EACH) if piece]
        if data[1] & BACKWARDS:
            datagrams.reverse()
        if data[1] & TOGETHER and datagrams:
            self._feed(knet, [datagram for _, datagram in datagrams], datagrams[0][0], now)
        else:
            for source, datagram in datagrams:
                self._feed(knet, [datagram], source, now)
                claim(not knet.receive([datagram], source, now), "a datagram that came again has delivered a frame")
                knet.datagrams.clear()
        knet.handle_timer(now)
        self.dropped.update(notice.name for notice in knet.notices if notice.name.endswith("_mismatch"))

    def _feed(self, knet: Knet, datagrams: list[bytes], source: str, now: float) -> None:
        frames = knet.receive(datagrams, source, now)
        claim(all(len(content) <= LIMIT for content, _ in frames), "a frame is longer than a message can be")
        answers = [packet for sent in knet.datagrams for packet in sent.packets]
        knet.datagrams.clear()
        claim(len(answers) <= len(datagrams), f"{len(datagrams)} packets were answered by {len(answers)}")
        most = sum(map(len, datagrams)) + ANSWER_GROWTH * len(datagrams)
        claim(sum(map(len, answers)) <= most, "answers are much longer than what they answer")


def _datagram(piece: bytes, key: Crypto | None) -> tuple[str, bytes]:
    """Return a piece's source address and datagram."""
    source, packet = piece[0], piece[1:]
    return address(source % LINKS, source // LINKS % 4), key.seal([packet])[0] if source & SEALED and key else packet


def _history(key: Crypto | None) -> tuple[Callable[[], Knet], list[bytes]]:
    """Return a snapshot of a node whose links are up, and the packets sent to it before and after, each with its source byte."""
    network = Network(nodes=3, links=LINKS, keys=dict.fromkeys((1, 2, 3), key))
    recording = Recording(partial(Knet, network.configs[OWN], network.now, key))
    network.nodes[OWN] = cast(Knet, recording)
    packets: dict[bytes, None] = {}

    def listen(link: int, sender: int, receiver: int, packet: bytes) -> bool:
        if receiver == OWN:
            packets[bytes((link + LINKS * sender,)) + packet] = None
        return False

    network.lose = listen
    network.run(2.0)
    snapshot = recording.snapshot()
    for sender in (2, 3):
        network.nodes[sender].send([frame(b"short"), frame(Random(sender).randbytes(9000))], OWN, frame(b"token"))
    network.run(0.3)
    return snapshot, list(packets)


def _packed() -> list[bytes]:
    """Return a message from node 2 on link 0 in each compression format, each packet prefixed with its source byte."""
    packets = []
    for sequence, model in enumerate(NUMBERS, 100):
        number, message = Compression(model, 0, 1).compress(frame(b"again and " * 100))
        packets += fragments(message, sequence, 2, payload=1400, to_all=True, compression=number)
    return [bytes((2 * LINKS,)) + packet for packet in packets]
