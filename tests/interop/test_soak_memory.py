"""The soak test's memory check tells a leak from a retained peak. Needs glibc and permission to read a child's memory."""

import subprocess
import sys
from types import SimpleNamespace

import pytest

from devtools.campaigns.chaos.leaks import Ledger
from devtools.campaigns.chaos.memory import Usage, allocated_bytes, measure, violations

CHILD = """
import sys
from corosyncd.daemon.system.process import keep_heap

keep_heap()
kept = []
for line in sys.stdin:
    exec(line)
    print(flush=True)
"""
PEAK = "kept.append([b'x' * size for size in [16384] * 640][-1])"
"""The block that is kept stops the free space from merging into the top of the heap."""
NOISE_KIB = 128


@pytest.fixture
def growth_of():
    """Return a function that runs a statement in a child with the daemon's heap settings, and returns the child's growth."""
    with subprocess.Popen([sys.executable, "-c", CHILD], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as child:

        def after(statement):
            print(statement, file=child.stdin, flush=True)
            assert child.stdout.readline() == "\n"
            return measure(child.pid)

        def growth(statement):
            before, usage = after("pass"), after(statement)
            return Usage(usage.resident - before.resident, usage.in_use - before.in_use)

        growth.pid = child.pid
        yield growth


def test_a_peak_stays_resident_but_is_not_in_use(growth_of):
    grown = growth_of(PEAK)
    assert grown.resident > 9000
    assert abs(grown.in_use) < NOISE_KIB


def test_a_leak_into_free_heap_is_in_use_although_nothing_becomes_resident(growth_of):
    growth_of(PEAK)
    grown = growth_of("kept += [b'x' * size for size in [2048] * 1024]")
    assert abs(grown.resident) < NOISE_KIB
    assert grown.in_use == pytest.approx(2048, abs=NOISE_KIB)


def test_a_leak_of_small_objects_outside_the_heap_is_in_use(growth_of):
    grown = growth_of("kept += [b'x' * size for size in [400] * 10240]")
    assert grown.in_use > 3000


@pytest.mark.parametrize(
    ("statement", "measures"),
    [
        (PEAK, []),
        ("kept += [b'x' * size for size in [16384] * 640]", ["in use"]),
        (PEAK.replace("640", "2560"), ["resident"]),
    ],
    ids=["peak", "leak", "peak beyond the retained heap"],
)
def test_the_ledger_reports_a_leak_but_not_a_retained_peak(growth_of, statement, measures):
    node, ledger = SimpleNamespace(number=1, processes=lambda: {growth_of.pid: "executive"}), Ledger()
    growth_of("pass")
    assert not list(ledger.look(node))
    growth_of(statement)
    assert [text.split(" KiB ")[1].split(" have")[0] for text in ledger.look(node)] == measures


def chunk(size, previous_in_use):
    return bytes(8) + (size | previous_in_use).to_bytes(8, sys.byteorder) + bytes(size - 16)


def test_an_inconsistent_copy_of_a_heap_is_refused():
    heap = chunk(32, True) + chunk(64, True) + chunk(48, False) + chunk(4096, True)
    assert allocated_bytes(heap) == 32 + 48
    assert allocated_bytes(heap[:-16]) is None
    assert allocated_bytes(heap + bytes(32)) is None


@pytest.mark.parametrize(
    ("usage", "expected"),
    [
        pytest.param(lambda n: Usage(5000 * (n > 35) + 5000 * (n > 48), 0), [], id="two peaks"),
        pytest.param(lambda n: Usage(min(n, 25) * 500, min(n, 25) * 500), [], id="bounded buffer"),
        pytest.param(lambda n: Usage(0, n * 80), ["memory in use"], id="leak into free heap"),
        pytest.param(lambda n: Usage(n // 4 * 400, n // 4 * 400), ["memory in use", "resident memory"], id="leak at each kill"),
        pytest.param(lambda n: Usage(2000 * (n > 48), 2000 * (n > 48)), ["memory in use"], id="single leak"),
        pytest.param(lambda n: Usage(n * 80, 0), ["resident memory"], id="fragmentation"),
        pytest.param(lambda n: Usage(n * 80 - 3000 * (n > 40), 0), ["resident memory"], id="fragmentation and a release"),
        pytest.param(lambda n: Usage(n // 4 * 1500, 0), ["resident memory"], id="fragmentation at each kill"),
    ],
)
def test_trend(usage, expected):
    assert [text.partition(" grows")[0] for text in violations([usage(n) for n in range(60)])] == expected
