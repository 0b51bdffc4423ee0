"""Records the shared-memory accesses and barriers that the rings would execute on a weakly ordered CPU."""

import ctypes
from typing import NamedTuple

from coroipc import ringbuffer
from coroipc.ringbuffer import HEADER_SIZE, READ_POINTER, USER_WORD, WRITE_POINTER, RingBuffer
from corosyncd.link import link
from corosyncd.link.messages import Stop

HEADER_NAMES = {WRITE_POINTER: "write_pt", READ_POINTER: "read_pt", USER_WORD: "user"}
RING_BYTES = 20
"""The second chunk of eight bytes overwrites the size, the magic and the payload of the first."""
WRITERS = {"write": lambda ring, chunk: ring.write([chunk]), "write_many": lambda ring, chunk: ring.write_many([chunk])}
READERS = {"read": lambda ring: ring.read(), "read_many": lambda ring: ring.read_many(1, 8)}


class Access(NamedTuple):
    kind: str
    """load, store, post, take or fence."""
    place: str = ""
    value: int = 0
    before: int = 0
    """The location's previous value."""


class Tracer:
    def __init__(self, monkeypatch):
        self.accesses = []
        self.tokens = 0
        for module in (ringbuffer, link):
            monkeypatch.setattr(module, "WEAKLY_ORDERED", True)
            monkeypatch.setattr(module, "fence", lambda: self.accesses.append(Access("fence")))

    def watch(self, ring):
        words = _Words(self, ring._words, lambda index: f"word{index}")
        ring._header = _Words(self, ring._header, HEADER_NAMES.get)
        ring._data = ring._data_view = _Bytes(ring._data_view, words)
        ring._words = words
        ring.semaphore = _Semaphore(self)
        return ring

    def ring(self):
        """Return the writer's and the reader's side of a new ring."""
        memory = (ctypes.c_char * HEADER_SIZE)(), (ctypes.c_char * RING_BYTES)()
        return [self.watch(RingBuffer(*memory, None, initialise=first)) for first in (True, False)]

    def record(self, function, *arguments):
        self.accesses = []
        function(*arguments)
        return self.accesses

    def wake_up(self):
        """Return the accesses of a link's writer and of its reader, up to the decisions to ring the doorbell and to sleep."""
        writer, description, doorbell = link.LinkEnd.create("trace", ring_bytes=link.SMALLEST_RING)
        reader = link.LinkEnd.attach(description, doorbell)
        try:
            self.watch(writer._outgoing)
            self.watch(reader._incoming).user_word = 0
            writer.writer.send(Stop())
            traces = self.record(writer.flush), self.record(reader.sleep_prepare)[:-1]
            return [[each for each in trace if not each.place.startswith(("word", "read_pt"))] for trace in traces]
        finally:
            reader.close()
            writer.close()


class _Words:
    def __init__(self, tracer, view, name):
        self._tracer, self.view, self._name, self.release = tracer, view, name, view.release

    def __getitem__(self, index):
        self._tracer.accesses.append(Access("load", self._name(index), self.view[index], self.view[index]))
        return self.view[index]

    def __setitem__(self, index, value):
        self._tracer.accesses.append(Access("store", self._name(index), value, self.view[index]))
        self.view[index] = value


class _Bytes:
    """Turns copies into accesses of whole words."""

    def __init__(self, view, words):
        self._view, self._words, self.release = view, words, view.release

    def __getitem__(self, part):
        return b"".join(self._words[index].to_bytes(4, "little") for index in range(part.start // 4, part.stop // 4))

    def __setitem__(self, part, data):
        for offset in range(0, len(data), 4):
            self._words[(part.start + offset) // 4] = int.from_bytes(data[offset : offset + 4], "little")


class _Semaphore:
    def __init__(self, tracer):
        self._tracer = tracer

    def _add(self, kind, count):
        before = self._tracer.tokens
        self._tracer.tokens += count
        self._tracer.accesses.append(Access(kind, "tokens", before + count, before))

    def post(self, count=1):
        self._add("post", count)

    def take(self, count=1):
        self._add("take", -count)
        return count

    try_wait = take

    def value(self):
        self._add("load", 0)
        return self._tracer.tokens

    def close(self):
        pass
