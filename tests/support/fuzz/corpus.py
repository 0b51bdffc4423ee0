"""The seed corpus: upstream's datagrams in tests/data/captures, and the messages in them."""

from __future__ import annotations

from functools import cache
from pathlib import Path

from corosyncd.totem.effects import EffectQueue
from corosyncd.totem.events import Group
from corosyncd.totem.messages.assembly import Assembly
from corosyncd.totem.statistics import Statistics
from corosyncd.totem.wire import ORDINARY, MalformedFrame
from tests.support.pcap import udp_payloads
from tests.support.totem_frames import Mcast, decode

CAPTURES = Path(__file__).resolve().parents[2] / "data" / "captures"
EACH = 400
"""Number of datagrams sampled from each capture, at even intervals."""


@cache
def datagrams() -> tuple[bytes, ...]:
    """Return the distinct sampled datagrams, in capture order."""
    found: dict[bytes, None] = {}
    for path in sorted(CAPTURES.glob("*.pcap")):
        payloads = [payload for _, _, payload in udp_payloads(path)]
        found.update(dict.fromkeys(payloads[:: max(1, len(payloads) // EACH)]))
    return tuple(found)


@cache
def messages() -> tuple[tuple[int, Group, bytes], ...]:
    """Return (originator, group, message) for each distinct complete message in the captures."""
    found: dict[tuple[int, Group, bytes], None] = {}
    for path in sorted(CAPTURES.glob("*.pcap")):
        effects = EffectQueue(1)
        assembly = Assembly(effects, Statistics())
        for _, _, payload in udp_payloads(path):
            try:
                frame = decode(payload)
            except MalformedFrame:
                continue
            if isinstance(frame, Mcast) and frame.encapsulated == ORDINARY:
                assembly.accept(payload)
        found.update(dict.fromkeys((originator, group, bytes(body)) for originator, group, body in effects.messages))
    return tuple(found)
