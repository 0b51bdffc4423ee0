"""The barriers, checked against Arm's memory model: herd7 explores every execution of the accesses that the real code makes.

The only assumption about the C library is that sem_post is a release. Without its barriers, each case must fail.
"""

import re
from itertools import zip_longest

import pytest

from coroipc.ringbuffer import COMMITTED
from corosynclab.waiting import execute
from tests.support.memory_trace import READERS, WRITERS, Access, Tracer

INSTRUCTIONS = {
    "load": ["LDR {result},[{place}]"],
    "acquire": ["LDAR {result},[{place}]"],
    "store": ["MOV W0,#{value}", "STR W0,[{place}]"],
    "release": ["MOV W0,#{value}", "STLR W0,[{place}]"],
    "post": ["MOV W0,#1", "LDADDL W0,{result},[{place}]"],
    "take": ["MOV W0,#-1", "LDADD W0,{result},[{place}]"],
    "fence": ["DMB ISH"],
}
LOADS = ("load", "acquire", "post", "take")
TOKEN = ("tokens", 1)
MAGIC = "word1"


class Litmus:
    """Two threads, each a list of accesses that was recorded while they ran one after the other."""

    def __init__(self, *threads):
        self.threads = threads
        self._numbers = {number: number for number in range(8)}
        self._initial = {each.place: each.before for thread in threads[::-1] for each in thread[::-1] if each.place}

    def _small(self, value):
        """MOV takes only 16 bits."""
        return self._numbers.setdefault(value, len(self._numbers))

    def _loads(self, thread):
        return [(index, each) for index, each in enumerate(self.threads[thread]) if each.kind in LOADS]

    def _register(self, thread, index):
        return f"{thread}:X{1 + [number for number, _ in self._loads(thread)].index(index)}"

    def saw(self, thread, place, value, which=0):
        """Return the condition that the first (or another) load of a place gets this value."""
        index = [index for index, each in self._loads(thread) if each.place == place][which]
        return f"{self._register(thread, index)}={self._small(value)}"

    def deviates(self):
        """Return the condition that any load, or the memory at the end, differs from the recorded run."""
        same = [f"{self._register(n, index)}={self._small(each.before)}" for n in (0, 1) for index, each in self._loads(n)]
        final = {each.place: each.value for thread in self.threads for each in thread if each.place}
        same += [f"{place}={self._small(value)}" for place, value in final.items()]
        return "not (" + " /\\ ".join(same) + ")"

    def possible(self, condition, folder):
        """Whether the model allows an execution that meets the condition."""
        places = {place: f"X{20 + number}" for number, place in enumerate(self._initial)}
        setup = [
            f"int {place}={self._small(value)}; 0:{places[place]}={place}; 1:{places[place]}={place};"
            for place, value in self._initial.items()
        ]
        rows = [
            f"{left:30} | {right:30} ;" for left, right in zip_longest(self._code(0, places), self._code(1, places), fillvalue="")
        ]
        file = folder / "ring.litmus"
        file.write_text("\n".join(["AArch64 ring", "{", *setup, "}", *rows, f"exists ({condition})", ""]))
        done = execute("herd7", file, timeout=600)
        verdict = re.search(r"^Observation ring (\w+) \d+ [1-9]", done.stdout, re.MULTILINE)
        assert verdict, done.stdout + done.stderr
        return verdict[1] != "Never"

    def _code(self, thread, places):
        yield f"P{thread}"
        loads = 0
        for each in self.threads[thread]:
            loads += each.kind in LOADS
            for line in INSTRUCTIONS[each.kind]:
                yield line.format(result=f"W{loads}", place=places.get(each.place), value=self._small(each.value))


def without_barriers(trace):
    return [each for each in trace if each.kind != "fence"]


def as_libqb(trace):
    """libqb has no fences: it stores the magic with release semantics and loads it with acquire (lib/ringbuffer.c)."""
    ordered = {"load": "acquire", "store": "release"}
    return [each._replace(kind=ordered[each.kind]) if each.place == MAGIC else each for each in without_barriers(trace)]


@pytest.fixture
def tracer(monkeypatch):
    return Tracer(monkeypatch)


@pytest.fixture
def can_go_wrong(tmp_path):
    def check(gate, first, second):
        """Whether anything can differ from the recorded run although the second thread has seen ``gate``, a place and a value.

        The other places are tried one at a time, which keeps the search small. Omitting accesses never adds ordering.
        """
        for place in sorted({each.place for each in first + second} - {"", gate[0]}):
            litmus = Litmus(*([each for each in thread if each.place in ("", gate[0], place)] for thread in (first, second)))
            if litmus.possible(f"{litmus.saw(1, *gate)} /\\ {litmus.deviates()}", tmp_path):
                return True
        return False

    return check


@pytest.mark.parametrize("read", [*READERS.values(), lambda ring: ring.next_size()], ids=[*READERS, "next_size"])
@pytest.mark.parametrize("write", WRITERS.values(), ids=WRITERS)
def test_reader_that_sees_the_token_sees_the_whole_chunk(tracer, can_go_wrong, write, read):
    writer, reader = tracer.ring()
    writing, reading = tracer.record(write, writer, b"abcdefgh"), tracer.record(read, reader)
    assert not can_go_wrong(TOKEN, writing, reading)
    assert not can_go_wrong(TOKEN, as_libqb(writing), reading)
    assert can_go_wrong(TOKEN, writing, without_barriers(reading))


@pytest.mark.parametrize("write", WRITERS.values(), ids=WRITERS)
def test_libqb_reader_sees_the_whole_chunk(tracer, can_go_wrong, write):
    writer, reader = tracer.ring()
    writing = tracer.record(write, writer, b"abcdefgh")
    loads = as_libqb([each for each in tracer.record(reader.read) if each.kind == "load" and each.place.startswith("word")])
    sem_wait = Access("acquire", "tokens", 1, 1)
    assert not can_go_wrong(TOKEN, writing, [sem_wait, *loads])
    if write is WRITERS["write"]:  # A single chunk is safe even for a reader that ignores the semaphore.
        assert not can_go_wrong((MAGIC, COMMITTED), writing, loads)
        assert can_go_wrong((MAGIC, COMMITTED), without_barriers(writing), loads)


@pytest.mark.parametrize("read", READERS.values(), ids=READERS)
@pytest.mark.parametrize("write", WRITERS.values(), ids=WRITERS)
def test_writer_that_reuses_space_does_not_disturb_the_reader(tracer, can_go_wrong, write, read):
    writer, reader = tracer.ring()
    write(writer, b"abcdefgh")
    reading, writing = tracer.record(read, reader), tracer.record(write, writer, b"ijklmnop")
    freed = ("read_pt", reading[-1].value)
    assert not can_go_wrong(freed, reading, writing)
    assert can_go_wrong(freed, without_barriers(reading), writing)
    assert can_go_wrong(freed, reading, without_barriers(writing))


def test_no_wake_up_is_lost(tracer, tmp_path):
    def both_can_miss(*threads):
        litmus = Litmus(*threads)
        sleeps = f"{litmus.saw(1, 'write_pt', 0)} \\/ {litmus.saw(1, 'tokens', 0, -1)}"
        return litmus.possible(f"{litmus.saw(0, 'user', 0)} /\\ ({sleeps})", tmp_path)

    writing, sleeping = tracer.wake_up()
    assert not both_can_miss(writing, sleeping)
    assert both_can_miss(without_barriers(writing), sleeping)
    assert both_can_miss(writing, without_barriers(sleeping))
