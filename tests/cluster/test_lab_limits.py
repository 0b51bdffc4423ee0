"""The lab's limit on a program's output."""

import re
import subprocess
import sys
from contextlib import contextmanager

import pytest

from corosynclab import programs, wait_until

LIMIT = 300_000
LINES = 200_000


@contextmanager
def running(folder, source):
    program = programs.Program("test", [sys.executable, "-c", source], {}, folder / "test", subprocess.PIPE, subprocess.DEVNULL)
    try:
        yield program
    finally:
        program.end()


@pytest.fixture(autouse=True)
def small_limit(monkeypatch):
    monkeypatch.setattr(programs, "OUTPUT_LIMIT", LIMIT)


def test_unread_output_is_limited_and_the_gap_is_shown(tmp_path):
    written = "".join(f"{number}\n" for number in range(LINES))
    with running(tmp_path, f"print(*range({LINES}), sep='\\n')") as program:
        wait_until(lambda: program.log(1)[1:] == [str(LINES - 1)], "the last line")
        assert (tmp_path / "test.out").stat().st_size == LIMIT
        first, dropped, last = re.split(
            r"\n\[corosynclab: (\d+) bytes of unread output were dropped\]\n", program.process.stdout.read()
        )
    assert first == written[: len(first)]
    assert last == written[len(first) + int(dropped) :]


def test_reader_that_keeps_up_loses_nothing(tmp_path):
    with running(tmp_path, "import sys\nfor line in sys.stdin: print(line.strip() * 70001, flush=True)") as program:
        for digit in "0123456789":
            print(digit, file=program.process.stdin, flush=True)
            assert program.process.stdout.readline() == digit * 70001 + "\n"
