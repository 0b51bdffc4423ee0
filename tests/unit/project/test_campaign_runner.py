"""The campaign runner, with cases that need no lab."""

import os
import signal

import pytest

from corosynclab import wait_until
from devtools.lab import runner
from devtools.lab.runner import Case, Result
from devtools.lab.workers import in_parallel

pytestmark = pytest.mark.extensive


@pytest.fixture
def campaign(tmp_path, monkeypatch):
    monkeypatch.setattr(runner, "missing_requirements", list)
    monkeypatch.setattr(runner, "interrupt_once", lambda: None)
    options = runner.parser("example", "", str(tmp_path)).parse_args([])
    return lambda **cases: runner.main(options, [Case(name, f"--only {name}", run) for name, run in cases.items()])


def passes(_folder):
    return Result()


def fails(_folder):
    return Result(findings=["wrong"])


@pytest.mark.parametrize("bad", [fails, lambda _: 1 / 0, lambda _: os._exit(0)], ids=["fails", "raises", "dies"])
def test_bad_case_fails_alone(campaign, bad, capsys):
    assert campaign(a=bad, b=passes) == 1
    output = capsys.readouterr().out
    assert "1 of 2 passed" in output
    assert "Replay: python -m example --only a\n" in output


def test_a_campaign_without_a_case_does_not_pass(campaign):
    assert campaign() == 2


def test_the_parts_have_every_case_once(capsys):
    for number in (1, 2, 3):
        options = runner.parser("example", "", "").parse_args(["--list", "--part", f"{number}/3"])
        runner.main(options, [Case(name, name, passes) for name in "abcdefg"])
    assert capsys.readouterr().out.split() == list("abcdefg")


def test_an_earlier_pass_does_not_count(campaign):
    assert (campaign(a=passes), campaign(a=fails)) == (0, 1)


def test_interruption_waits_for_the_cleanup(campaign, tmp_path, monkeypatch):
    reader, writer = os.pipe()

    def blocks(folder):
        try:
            os.write(writer, b".")
            signal.sigtimedwait([], 60)
        finally:
            (folder / "cleaned").touch()

    monkeypatch.setattr("devtools.process_pool.wait", lambda _: signal.default_int_handler(len(os.read(reader, 1)), None))
    with open(reader), open(writer, "w"):
        assert campaign(a=blocks) == 130
    assert (tmp_path / "a/cleaned").exists()


def test_worker_does_not_pass_a_blocked_sigint_to_its_daemons():
    calls = {"blocked": lambda: signal.SIGINT in signal.pthread_sigmask(signal.SIG_BLOCK, ())}
    assert dict(in_parallel(calls, 1, str)) == {"blocked": False}


def test_worker_cleans_up_after_a_killed_parent(campaign, tmp_path):
    def orphan():
        try:
            os.kill(os.getppid(), signal.SIGKILL)
            signal.sigtimedwait([], 60)
        except KeyboardInterrupt:
            (tmp_path / "cleaned").touch()

    assert campaign(a=lambda _: list(in_parallel({1: orphan}, 1, str))) == 1
    wait_until((tmp_path / "cleaned").exists, "the cleanup")
