"""The faults that the enumeration adds take effect on real daemons, and leave nothing behind."""

import os
import subprocess
from pathlib import Path

import pytest

from corosynclab import wait_until
from corosynclab.node import PACKAGES
from corosynclab.overload import CGROUPS, LOOPS, overloaded
from devtools.campaigns.compare import ring
from devtools.campaigns.compare.build import Build
from devtools.campaigns.compare.metrics import Metric
from devtools.campaigns.compare.scenario import Ring
from devtools.campaigns.compare.single_faults import scenarios

pytestmark = [pytest.mark.interop, pytest.mark.extensive, pytest.mark.timeout(300)]


def play(name, folder):
    scenario = next(each for each in scenarios() if each.name == name)
    outcome = ring.run(scenario, Ring.COROSYNCD, Build.prepare(PACKAGES, folder), folder / "logs")
    assert not outcome.errors
    return scenario, outcome


@pytest.mark.parametrize("name", ["power-off.three.1", "tokens-lost.three.1"])
def test_a_silent_fault_loses_the_token(tmp_path, name):
    scenario, outcome = play(name, tmp_path)
    assert outcome.figures[Metric.STALL] > scenario.cluster.token_seconds


def test_a_fenced_node_stays_off_after_the_repair(tmp_path):
    _, outcome = play("unplug.three.3.fenced", tmp_path)
    assert [node.quorum[-1].values for node in outcome.record.nodes.values()] == [(1, 1, 2), (1, 1, 2), ()]


def test_an_overload_is_throttled_and_removed():
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as victim:
        with overloaded([victim.pid]):
            name = Path(f"/proc/{victim.pid}/cgroup").read_text().split("/corosynclab-")[1].split()[0]
            (group,) = (path for root in (CGROUPS, CGROUPS / "cpu") for path in root.glob(f"corosynclab-{name}"))
            loops = set((group / "cgroup.procs").read_text().split()) - {str(victim.pid)}
            assert len(loops) == LOOPS
            wait_until(lambda: "nr_throttled 0" not in (group / "cpu.stat").read_text(), "the quota to run out")
        assert not group.exists()
        assert loops.isdisjoint(os.listdir("/proc"))
        assert os.sched_getaffinity(victim.pid) == os.sched_getaffinity(0)
