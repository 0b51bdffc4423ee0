"""Fifty clusters under faults satisfy every property, and a seed always produces the same history."""

from __future__ import annotations

import os
import subprocess
import sys
from dataclasses import replace

import pytest

from corosyncd.totem.traffic import pacing
from corosyncd.totem.traffic.control import Traffic
from corosyncsim.network import Conditions
from corosyncsim.plan import faults
from corosyncsim.plan.faults import Fault, Load, Plan, draw
from corosyncsim.run import execute
from devtools.simulator.__main__ import EXIT_READER_GONE, main
from tests.support.series import series

pytestmark = pytest.mark.extensive

SEEDS = 50
NODES = (3, 7)
SECONDS = 40.0


@pytest.mark.parametrize("seed", series(range(1, SEEDS + 1), 0, in_ci=2))
def test_no_seed_violates_a_property(seed):
    report, _ = execute(draw(seed, NODES, SECONDS))
    assert report.deliveries
    assert report.violations == ()


@pytest.mark.parametrize("seed", series(range(101, 101 + SEEDS), 0, in_ci=1))
def test_core_without_extensions(seed):
    plan = draw(seed, NODES, SECONDS)
    report, _ = execute(replace(plan, timeouts={**plan.timeouts, "extensions": 0}))
    assert report.deliveries
    assert report.violations == ()


def trace(seed: int, hash_seed: str) -> bytes:
    command = [sys.executable, "-m", "devtools.simulator", "replay", str(seed), "--minutes", "0.1", "--frames"]
    done = subprocess.run(command, env={**os.environ, "PYTHONHASHSEED": hash_seed}, capture_output=True, check=True, timeout=60)
    return done.stdout


@pytest.mark.parametrize("seed", series([4, 9], in_ci=1))
def test_a_seed_means_one_trace_under_every_hash_seed(seed: int) -> None:
    first = trace(seed, "1")
    assert first == trace(seed, "2")
    assert first.count(b"\n") > 1000
    assert first != trace(seed + 1, "1")


def test_a_trace_shows_frames_only_where_asked_and_its_digest_covers_them(capsys: pytest.CaptureFixture[str]) -> None:
    printed = []
    for arguments in ([], ["--frames"]):
        assert main(["replay", "4", "--minutes", "0.02", *arguments]) == 0
        printed.append(capsys.readouterr().out.splitlines())
    short, long = printed
    assert not any(" token " in line for line in short)
    assert any(" token " in line for line in long)
    assert [line for line in long if " regular " in line] == [line for line in short if " regular " in line]
    assert short[-1] == long[-1]


def test_a_reader_who_goes_away_is_no_violation() -> None:
    command = f"{sys.executable} -m devtools.simulator replay 4 --minutes 0.1 --frames | head -1"
    done = subprocess.run(["bash", "-o", "pipefail", "-c", command], capture_output=True, text=True, timeout=60)
    assert (done.returncode, done.stderr) == (EXIT_READER_GONE, "")


def test_a_trace_that_nobody_reads_changes_nothing() -> None:
    lines: list[str] = []
    silent, _ = execute(draw(4, NODES, 5.0))
    traced, _ = execute(draw(4, NODES, 5.0), lines.append)
    assert lines
    assert (silent.actions, silent.deliveries, silent.tokens) == (traced.actions, traced.deliveries, traced.tokens)


def test_a_violation_makes_the_command_fail(capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("corosyncsim.run.merge_bound", lambda parameters: -1.0)
    monkeypatch.setattr("corosyncsim.cluster.Cluster.still_apart", lambda cluster: ["everybody is elsewhere"])
    assert main(["run", "--seeds", "1", "--minutes", "0.05"]) == 1
    assert "seed 1: property 14 (merge and termination)" in capsys.readouterr().out


@pytest.mark.pure
@pytest.mark.parametrize("seed", series(range(1, 4), in_ci=1))
def test_paced_streams_survive_loss_and_crashes(seed, monkeypatch):
    """Without its thresholds, pacing goes on through the faults."""
    holds = []
    original = Traffic.paced_until
    monkeypatch.setattr(Traffic, "paced_until", lambda *arguments: holds.append(original(*arguments)) or holds[-1])
    for name in ("WORTHWHILE", "EARLY_RATIO", "GAIN"):
        monkeypatch.setattr(pacing, name, 0)
    events = (Fault(0.45, faults.CRASH, 0.1, (seed % 3 + 1,)), Fault(0.8, faults.PARTITION, 0.3, (2,)))
    load = Load(pause=0.0005, burst=3, large=0.0, largest=20_000, answers=0.0, safe=0.1)
    timeouts = {"token": 200, "token_coefficient": 0, "join": 30, "merge": 50, "window_size": 100}
    conditions = Conditions(delay=0.0001, loss=0.002)
    report, _ = execute(Plan(seed, (1, 2, 3), timeouts, conditions, load, barrier=True, faults=events, duration=1.0))
    assert report.violations == ()
    assert sum(until > 0 for until in holds) > 30
