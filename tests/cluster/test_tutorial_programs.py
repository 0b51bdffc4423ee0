"""The programs of docs/start/tutorial.md run as the page says."""

from __future__ import annotations

import re
import subprocess
import sys
from pathlib import Path

import pytest

from corosynclab import DEADLINE, Lab, wait_until
from corosynclab.pytest_plugin import MakeLab


def next_line(program: subprocess.Popen[str]) -> str:
    assert program.stdout is not None
    return program.stdout.readline().strip()


def test_simple_dictionary(cluster: Lab) -> None:
    first = cluster[1].popen(sys.executable, "-m", "docs.tutorial.simple")
    assert next_line(first) == "{}"
    cluster[1].popen(sys.executable, "-m", "docs.tutorial.simple", "colour=red")
    assert [next_line(first), next_line(first)] == ["{}", "{'colour': 'red'}"]


@pytest.mark.extensive
def test_asyncio_dictionary(cluster: Lab) -> None:
    program = cluster[1].popen(sys.executable, "-m", "docs.tutorial.service", "1", "--create", stderr=subprocess.DEVNULL)
    assert next_line(program) == "ready {}"
    assert program.communicate("colour=red\n", DEADLINE)[0] == "colour is now b'red'\n"
    assert program.returncode == 0


@pytest.mark.extensive
@pytest.mark.exhaustive
def test_ticket_dispenser(local_cluster: MakeLab, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("STATE_DIRECTORY", str(tmp_path))
    lab = local_cluster(3)

    def start(node: int, *options: str) -> subprocess.Popen[str]:
        return lab[node].popen(sys.executable, "-m", "docs.tutorial.tickets", *options, stderr=subprocess.DEVNULL)

    def draw(program: subprocess.Popen[str]) -> str:
        print("bakery", file=program.stdin, flush=True)
        return next_line(program)

    first, second, third = start(1, "--create"), start(2), start(3)
    assert [next_line(program) for program in (first, second, third)] == ["ready {}"] * 3
    assert [draw(first), draw(second)] == ["ticket 1", "ticket 2"]
    lab[1].kill()
    assert draw(third) == "ticket 3"
    lab.start(1)
    assert draw(first) == "ticket 4"
    second.terminate()
    second.wait()
    second = start(2)
    assert next_line(second) == "ready {'bakery': 4}"
    for program in (first, second, third):
        program.terminate()
        program.wait()
    first, _, _ = start(1, "--create"), start(2), start(3)
    assert [next_line(first), draw(first)] == ["ready {'bakery': 4}", "ticket 5"]


@pytest.mark.extensive
@pytest.mark.exhaustive
def test_singleton_job_fails_over(local_cluster: MakeLab, tmp_path: Path) -> None:
    lab = local_cluster(3)
    outputs = {node: tmp_path / f"output{node}" for node in (1, 2, 3)}
    programs, command = [], (sys.executable, "-m", "docs.tutorial.singleton", tmp_path)
    for node, output in outputs.items():
        with output.open("w") as file:
            programs.append(lab[node].popen(*command, stdout=file, stderr=subprocess.DEVNULL))

    def working() -> dict[int, int]:
        last = {node: re.search(r"token (\d+)\n\Z", output.read_text()) for node, output in outputs.items()}
        return {node: int(match[1]) for node, match in last.items() if match}

    holder, token = wait_until(working, "the job to start").popitem()

    def successor(holder: int, token: int) -> tuple[int, int]:
        return wait_until(
            lambda: holder not in (now := working()) and max(now.values(), default=0) > token and now, "the job to move"
        ).popitem()

    for _ in outputs:  # A rolling restart that follows the job.
        lab[stopped := holder].stop()
        holder, token = successor(holder, token)
        lab.start(stopped)
    lab[holder].kill()
    successor(holder, token)
    assert [each.poll() for each in programs] == [None] * 3
