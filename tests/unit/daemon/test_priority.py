"""The scheduling priority of the executive and the engines."""

from __future__ import annotations

import os
from contextlib import nullcontext
from pathlib import Path

import pytest

from corosyncd.daemon.system import process
from corosyncd.daemon.system.priority import Priority, inherit_priority
from corosyncd.log.api import make_logger


class Scheduler:
    """What the kernel was told, and what the log was."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, *, permitted: bool = True) -> None:
        self.real_time = False
        self.nice = {}
        self.log: list[str] = []
        self.permitted = permitted
        monkeypatch.setattr(process, "set_realtime", self._raise)
        monkeypatch.setattr(os, "setpriority", lambda _which, pid, value: self.nice.update({pid: value}))

    def _raise(self, pid: int) -> None:
        if not self.permitted:
            raise PermissionError(1, "Operation not permitted")
        self.real_time = True

    def priority(self, move_to_root_cgroup="no", *, realtime=True, nice=None):
        return Priority(realtime, nice, move_to_root_cgroup, make_logger(lambda event: self.log.append(event.text)))


def test_real_time_takes_precedence_over_a_nice_value(monkeypatch):
    scheduler = Scheduler(monkeypatch)
    assert scheduler.priority(nice="5").status == "always"
    assert (scheduler.real_time, scheduler.nice, scheduler.log) == (True, {}, [])


@pytest.mark.parametrize(("nice", "expected"), [(None, {}), ("min", {0: 19})])
def test_without_real_time_only_a_configured_nice_value_applies(monkeypatch, nice, expected):
    scheduler = Scheduler(monkeypatch)
    assert scheduler.priority(realtime=False, nice=nice).status == "off"
    assert (scheduler.real_time, scheduler.nice) == (False, expected)


@pytest.mark.parametrize(("nice", "value"), [(None, -20), ("-5", -5), ("0", 0)])
def test_denied_real_time_is_logged_and_replaced_by_a_nice_value(monkeypatch, nice, value):
    scheduler = Scheduler(monkeypatch, permitted=False)
    assert scheduler.priority(nice=nice).status == "denied"
    assert scheduler.nice == {0: value}
    (warning,) = scheduler.log
    assert "a busy host can delay the token" in warning


@pytest.mark.parametrize(("files", "written"), [(("cpu/cpu.rt_runtime_us", "cpu/tasks"), "cpu/tasks"), ((), "cgroup.procs")])
def test_where_a_control_group_may_not_run_in_real_time_the_executive_leaves_it(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, files: tuple[str, ...], written: str
) -> None:
    for file in files:
        (tmp_path / file).parent.mkdir(exist_ok=True)
        (tmp_path / file).touch()
    monkeypatch.setattr(process, "CGROUPS", tmp_path)
    scheduler = Scheduler(monkeypatch, permitted=False)
    scheduler.priority()
    assert not (tmp_path / "cgroup.procs").exists()
    scheduler.priority("auto")
    assert (tmp_path / written).read_text() == str(os.getpid())


@pytest.mark.parametrize(("level", "follows"), [(99, True), (0, False)])
def test_the_fork_server_leaves_its_control_group_only_if_that_helped_the_executive(monkeypatch, level, follows):
    scheduler = Scheduler(monkeypatch, permitted=False)
    monkeypatch.setattr(os, "sched_getparam", lambda _pid: os.sched_param(level))
    monkeypatch.setattr(process, "move_to_root_cgroup", lambda: setattr(scheduler, "permitted", True))
    with nullcontext() if follows else pytest.raises(PermissionError):
        inherit_priority(1, realtime=True)
    assert scheduler.real_time == follows
