"""The replicated dictionary and its locks under faults: on a model of the ring, on the simulated ring, and on real daemons."""

import shutil

import pytest

from corosynclab import Lab
from corosynclab.overrides import NO_REAL_TIME, SHORT_TOKEN
from corosyncsim import simulate
from devtools.campaigns.replication.chaos import Chaos
from devtools.replication.bank import transfers
from devtools.replication.budgets import Budgets
from devtools.replication.deployments import Deployments
from devtools.replication.healthy import Healthy
from devtools.replication.lease_sweeps import any_faults, within_the_lease
from devtools.replication.simulation import DurableSimulation, Simulation
from devtools.replication.updates import Updates

SCENARIOS = {
    "faults": Simulation,
    "durable": DurableSimulation,
    "updates": Updates,
    "budgets": Budgets,
    "deployments": Deployments,
    "healthy": Healthy,
}


@pytest.mark.campaign(seeds=1, minutes=2)
def test_mixed_ring(seed, minutes, logs):
    with Lab(3, namespaces=True, upstream=[1], totem=SHORT_TOKEN, system=NO_REAL_TIME) as lab:
        lab.start()
        chaos = Chaos(lab, seed, logs)
        chaos.run(60 * minutes)
    problems = chaos.check()
    print(dict(chaos.counts))
    print(f"resumed within {chaos.slowest:.2f} s of the ring, restarted replicas within {chaos.slowest_restart:.2f} s")
    assert not problems, "\n".join(problems)
    shutil.rmtree(logs)


@pytest.mark.campaign(seeds=20)
@pytest.mark.parametrize("name", SCENARIOS)
def test_history(seed, name):
    scenario = SCENARIOS[name](seed)
    problems = scenario.run()
    print(dict(scenario.counts), "at most:", dict(scenario.worst))
    assert not problems, "\n".join(problems)


@pytest.mark.campaign(seeds=5)
@pytest.mark.parametrize("application", [any_faults, within_the_lease, transfers])
def test_application(seed, application):
    simulate(application, seed=seed)
