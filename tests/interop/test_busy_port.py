"""Our pings pass on a healthy port that has a transmit queue, so that the sick node is the one that loses."""

import re
import shlex

import pytest

from bench.pacemaker import recipe
from bench.pacemaker.cluster import started
from bench.pacemaker.scenarios import FAULTS
from corosyncctl.device import heuristic
from corosynclab import Lab, wait_until
from devtools.stack import pair
from devtools.stack.failover import Options
from tests.interop import busy_port

pytestmark = pytest.mark.interop

ON_IDLE_HOST = [pytest.mark.extensive, pytest.mark.alone]
"""The recipes count the replies within 3 s, and on an overloaded host ping sends too few requests."""


def recipe_ping(tool):
    """Return the command that Pacemaker's ping agent makes of the manual's recipe."""
    script = recipe.commands(tool)
    attempts, timeout, options = (re.search(rf'{name}=("[^"]*"|\d+)', script)[1] for name in ("attempts", "timeout", "options"))
    return ("ping", "-n", "-q", "-W", timeout, "-c", attempts, *shlex.split(options)[0].split())


@pytest.mark.parametrize("kind", ["raw", "datagram"])
@pytest.mark.parametrize("tool", [None, *(pytest.param(tool, marks=ON_IDLE_HOST) for tool in recipe.TOOLS)])
def test_the_pings_of_the_heuristic_and_the_recipes_pass_on_a_busy_port(kind, tool):
    with Lab(2, namespaces=True) as lab:
        busy_port.use_ping_sockets(lab[1], kind)
        busy_port.upload(lab[1], lab[2])
        done = lab[1].run(*(recipe_ping(tool) if tool else heuristic.COMMAND), lab[2].address, check=False)
        assert (done.returncode, busy_port.dropped(lab[1])) == (0, 0), done.stdout


@pytest.mark.extensive
@pytest.mark.timeout(600)
@pytest.mark.parametrize("sick", pair.NODES)
def test_pacemaker_fences_the_lossy_node_and_not_the_busy_one(sick, tmp_path):
    with started(pair.NODES, False, tmp_path, options=Options(victim=sick, recommended=True)) as cluster:
        healthy = cluster.controller
        for host in cluster.hosts:
            busy_port.use_ping_sockets(host.node, "raw")
        busy_port.upload(healthy.node, cluster.lab[pair.SERVER])
        FAULTS["loss-40"].inject(cluster, cluster.victim)
        wait_until(lambda: len(cluster.nodes) < 2, "a fence", timeout=300)
        assert cluster.nodes == [healthy]
        cluster.wait(lambda: cluster.running() == {healthy.name}, "the service to move")
        assert (cluster.nodes, busy_port.dropped(healthy.node)) == ([healthy], 0)
