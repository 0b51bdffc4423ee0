"""A short run of each fuzz target; a campaign runs longer. The common claims are in ``fuzz.target``."""

from __future__ import annotations

from functools import cache

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.support.fuzz.recording import Recording
from tests.support.fuzz.run import run, run_one
from tests.support.fuzz.target import Finding, Target
from tests.support.fuzz.targets import SHARES, TARGETS
from tests.support.series import examples, series

INPUTS = 50_000
SEED = 3
"""Fixed: a test run that fails fails again. Other seeds are for the campaign."""


@cache
def target(name: str) -> Target:
    return TARGETS[name]()


@pytest.mark.timeout(600)
@pytest.mark.parametrize("inputs", series((INPUTS // 20, INPUTS)))
@pytest.mark.parametrize(
    "name", [pytest.param(name, marks=pytest.mark.extensive) if name == "ring" else name for name in TARGETS]
)
def test_no_input_breaks_a_claim(name: str, inputs: int) -> None:
    report = run(target(name), inputs * SHARES[name] // sum(SHARES.values()), SEED)
    assert report.dropped.total() > report.inputs // 100, "most hostile inputs are counted as dropped or refused"


@pytest.mark.extensive
@pytest.mark.parametrize("name", TARGETS)
@settings(max_examples=examples(60), derandomize=True)
@given(data=st.data())
def test_no_splice_of_valid_inputs_and_noise_breaks_a_claim(name: str, data: st.DataObject) -> None:
    pieces = st.one_of(st.sampled_from(target(name).seeds), st.binary(max_size=60))
    first, second = data.draw(pieces), data.draw(pieces)
    cut = data.draw(st.integers(0, len(first)))
    run_one(target(name), first[:cut] + data.draw(st.binary(max_size=20)) + second[data.draw(st.integers(0, len(second))) :])


def test_equal_seeds_draw_equal_inputs() -> None:
    class Collector:
        seeds = target("frames").seeds
        dropped = target("frames").dropped

        def __init__(self) -> None:
            self.inputs: list[bytes] = []

        def run(self, data: bytes) -> None:
            self.inputs.append(data)

    first, second = Collector(), Collector()
    run(first, 500, SEED)
    run(second, 500, SEED)
    assert first.inputs == second.inputs


def test_a_snapshot_is_independent_of_later_calls_and_of_its_copies() -> None:
    recording = Recording(bytearray)
    recording.extend(b"before")
    restore = recording.snapshot()
    recording.extend(b"after")
    restore().clear()
    assert restore() == b"before"


@pytest.mark.extensive
def test_an_input_that_takes_too_long_is_a_finding(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("tests.support.fuzz.run.LONGEST_CPU_SECONDS", 0.0)
    with pytest.raises(Finding, match="processor time"):
        run_one(target("ring"), target("ring").seeds[0])
