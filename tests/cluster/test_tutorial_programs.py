"""The programs of docs/start/tutorial.md run as the page says."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator

import pytest

from corosynclab import Lab


@pytest.fixture
def cluster() -> Iterator[Lab]:
    with Lab(1) as formed:
        formed.start()
        yield formed


def next_line(program: subprocess.Popen[str]) -> str:
    assert program.stdout is not None
    return program.stdout.readline().strip()


def tell(program: subprocess.Popen[str], line: str) -> None:
    assert program.stdin is not None
    program.stdin.write(f"{line}\n")
    program.stdin.flush()


def test_the_simple_dictionary(cluster: Lab) -> None:
    first = cluster[1].popen(sys.executable, "-m", "docs.tutorial.simple")
    assert next_line(first) == "{}"
    cluster[1].popen(sys.executable, "-m", "docs.tutorial.simple", "colour=red")
    assert [next_line(first), next_line(first)] == ["{}", "{'colour': 'red'}"]


@pytest.mark.extensive
def test_the_replicated_dictionary(cluster: Lab) -> None:
    first, second = [cluster[1].popen(sys.executable, "-m", "docs.tutorial.service", "3") for _ in range(2)]
    assert next_line(first) == "writable {}"
    assert next_line(second) == "writable {}"
    tell(first, "colour=red")
    assert next_line(first) == "colour=red confirmed"
    third = cluster[1].popen(sys.executable, "-m", "docs.tutorial.service", "3")
    assert next_line(third) == "writable {'colour': 'red'}"
    tell(second, "")
    assert second.wait() == 0
