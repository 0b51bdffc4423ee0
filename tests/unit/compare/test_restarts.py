"""The timelines of a starved node, and of an orderly restart, in which Corosync stops more slowly."""

from itertools import pairwise
from types import SimpleNamespace

import pytest

from corosynclab.faults import ActiveFault
from devtools.campaigns import timeline
from devtools.campaigns.compare import generator
from devtools.campaigns.plan import Fault, Kind

COROSYNC_LEAVE_SECONDS = 0.25


class SlowToExit:
    """A node and its process."""

    pid, number = 0, 1
    faults = SimpleNamespace(pause=ActiveFault)

    def __init__(self, clock, exit_seconds):
        self.process, self._clock, self._exit_seconds, self._exits_at = self, clock, exit_seconds, None

    def signal(self, _number):
        self._exits_at = self._clock.now + self._exit_seconds

    def poll(self):
        return 0 if self._exits_at is not None and self._clock.now >= self._exits_at else None

    def wait_end(self):
        self.process = self._exits_at = None
        return 0

    def start(self):
        self.process = self


class OneNodeLab(dict):
    nodes = property(dict.copy)


@pytest.mark.parametrize(("exit_seconds", "starts_at"), [(0.1, 3), (1, 3), (2.5, 3.5)])
def test_downtime_counts_from_the_request_but_includes_the_whole_stop(monkeypatch, exit_seconds, starts_at):
    clock = SimpleNamespace(now=0.0, monotonic=lambda: clock.now)
    monkeypatch.setattr(timeline, "time", clock)
    faults = timeline.Timeline(OneNodeLab({1: SlowToExit(clock, exit_seconds)}), [], 0.0)
    faults.schedule([Fault(1, Kind.RESTART_NODE, (1,), 2)])
    for step in range(600):
        clock.now = step / 100
        faults.step()
    assert faults.started == {1: pytest.approx(starts_at, abs=0.07)}
    assert not faults.complaints


@pytest.mark.parametrize("step", [0.01, 0.1])
def test_a_starved_node_runs_between_its_waits(monkeypatch, step):
    clock = SimpleNamespace(now=0.0, monotonic=lambda: clock.now)
    monkeypatch.setattr(timeline, "time", clock)
    faults = timeline.Timeline(OneNodeLab({1: SlowToExit(clock, 99)}), [], 0.0)
    faults.schedule([Fault(1, Kind.STARVE_NODE, (1,), 20, 1.5)])
    while clock.now < 21.5:
        clock.now += step
        faults.step()
    waits = [continued - stopped for _, stopped, continued in faults.pauses]
    assert max(waits) == pytest.approx(1.5, abs=1.1 * step)
    assert sum(waits) > 16
    assert all(earlier[2] < later[1] for earlier, later in pairwise(faults.pauses))
    assert faults.is_idle()


@pytest.mark.extensive
def test_no_fault_races_with_a_leave():
    gaps = [
        later.at - earlier.at
        for scenario in map(generator.at_random, range(1000))
        for earlier, later in pairwise(scenario.faults)
        if earlier.kind is Kind.RESTART_NODE
    ]
    assert COROSYNC_LEAVE_SECONDS < min(gaps) < 1
