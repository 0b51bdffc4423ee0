"""Fuzzes each engine's ring messages. Each must be applied or counted as invalid, and the engine's output is bounded."""

from __future__ import annotations

from collections import Counter

from corosyncd.totem.events import Group
from tests.support.fuzz import corpus
from tests.support.fuzz.lone_engine import ENGINES, EVENTS_LIMIT, WORDS_LIMIT, LoneEngine
from tests.support.fuzz.target import claim

HEADER = 16


class RingMessagesTarget:
    """Input: engine, source, function, then the message."""

    def __init__(self) -> None:
        self.dropped: Counter[str] = Counter()
        services = {engine.description.service_id: number for number, engine in enumerate(ENGINES)}
        self.seeds = [bytes((number, 2, function)) + bytes(HEADER) for number in range(len(ENGINES)) for function in range(7)]
        for originator, group, body in corpus.messages():
            identifier = int.from_bytes(body[:4], "little")
            if group is Group.ENGINES and identifier >> 16 in services:
                self.seeds.append(bytes((services[identifier >> 16], originator & 0xFF, identifier & 0xFF)) + body)

    def run(self, data: bytes) -> None:
        """Deliver one message twice, so that the second copy meets the state left by the first."""
        if len(data) < 3:
            return
        engine = ENGINES[data[0] % len(ENGINES)]
        lone = LoneEngine(engine)
        before = sum(lone.host.decode_errors.counts.values())
        claim(before == 0, f"{engine.description.name} understands its own messages")
        for _ in range(2):
            # The executive never delivers a message shorter than a header.
            lone.deliver(data[1], data[2], data[3:].ljust(HEADER, b"\0"))
            lone.work()
        claim(lone.said <= WORDS_LIMIT and len(lone.events) <= EVENTS_LIMIT, "what an engine says is bounded")
        for reason, count in lone.host.decode_errors.counts.items():
            self.dropped[f"{engine.description.name}: {reason}"] += count
