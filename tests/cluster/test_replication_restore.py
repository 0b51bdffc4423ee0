"""The guide's restore, on three real daemons, after the service was killed."""

import shutil
import subprocess
import sys
from contextlib import ExitStack

import pytest

from corosynclab import DEADLINE, Lab, wait_until
from libcpg.replication import ReplicatedDictionary, State

pytestmark = pytest.mark.extensive

SERVICE = """import os, sys
from libcpg.replication import ReplicatedDictionary
root, *instances = sys.argv[1:]
replicas = [
    ReplicatedDictionary("jobs", [1, 2, 3], create=True, state_directory=f"{root}/{number}", instance=instance)
    for number, instance in enumerate(instances, 1)
]
replicas[0].set("price", b"good", 60)
replicas[2].backup(f"{root}/jobs.db", 60)
replicas[0].set("price", b"bad", 60)
os._exit(0)
"""


@pytest.mark.parametrize("overlooked", ["", "-wal"])
def test_restore_gives_the_state_of_the_backup(tmp_path, overlooked):
    with Lab(3) as lab, ExitStack() as stack:
        lab.start()
        subprocess.run([sys.executable, "-c", SERVICE, tmp_path, *(node.instance for node in lab)], check=True, timeout=100)
        for file in tmp_path.glob("?/*"):
            if not (overlooked and file.name.endswith(overlooked)):
                file.unlink()
        shutil.copy(tmp_path / "jobs.db", tmp_path / "2/jobs.2.db")
        replicas = [
            stack.enter_context(
                lab[number].connect(ReplicatedDictionary, "jobs", [1, 2, 3], create=True, state_directory=tmp_path / str(number))
            )
            for number in (1, 2, 3)
        ]
        wait_until(lambda: all(each.status.state is State.LOST for each in replicas), "the state LOST")
        replicas[1].force_recovery()
        wait_until(lambda: all(each.status.state is State.READY for each in replicas), "the recovery")
        assert [each.get("price", timeout=DEADLINE) for each in replicas] == [b"good"] * 3
