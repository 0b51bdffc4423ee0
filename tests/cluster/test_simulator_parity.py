"""One application file passes one test, on real daemons and in the simulator."""

import asyncio
import sys

import pytest

from corosynclab import DEADLINE
from tests.cluster import leader_application


async def leadership_moves(cluster, start, folder):
    async def leader(number):
        async with asyncio.timeout(DEADLINE):
            while (text := (folder / "leaders").read_text()).count("\n") < number:
                await asyncio.sleep(0.05)
        return tuple(map(int, text.splitlines()[number - 1].split()))

    (folder / "leaders").touch()
    processes = {node: start(node, str(node), str(folder)) for node in (1, 2, 3)}
    first, first_token = await leader(1)
    cluster.partition({first}, {1, 2, 3} - {first})
    second, second_token = await leader(2)
    cluster.heal()
    processes[second].kill()
    third, third_token = await leader(3)
    assert first != second != third
    assert first_token < second_token < third_token


@pytest.mark.extensive
def test_on_real_daemons(local_cluster, tmp_path):
    def start(node, *arguments):
        return lab[node].popen(sys.executable, leader_application.__file__, *arguments)

    lab = local_cluster(3, totem={"token": 1000})
    asyncio.run(leadership_moves(lab, start, tmp_path))


@pytest.mark.simulation
async def test_in_the_simulator(simulated_cluster, tmp_path):
    cluster = simulated_cluster(3)
    await leadership_moves(cluster, lambda node, *arguments: cluster.spawn(node, leader_application.main, *arguments), tmp_path)
