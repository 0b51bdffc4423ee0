"""Locks of real processes through a reload of the timers, and through a rolling upgrade from the library of 1.3.0."""

import subprocess
import sys
import tarfile
from pathlib import Path

import pytest

from corosynclab import DEADLINE, wait_until
from tests.support.leases import outlast_a_bystander_after_a_reload

pytestmark = pytest.mark.extensive
ARCHIVE = Path(__file__).parents[1] / "data/replication-1.3.0.tar.gz"
REPLICA = """import sys, libcpg
libcpg.__path__[:0] = sys.argv[2:]
from libcpg.replication import Lock, ReplicatedDictionary
with ReplicatedDictionary("upgrade", [1, 2, 3], create=True, state_directory=sys.argv[1], failure_timeout=20) as jobs:
    lock = Lock(jobs, "job")
    for line in sys.stdin:
        print(eval(line), flush=True)
"""


def test_lease_follows_a_reload(local_cluster):
    outlast_a_bystander_after_a_reload(local_cluster(3, totem={"token": 1000}))


def test_rolling_upgrade_under_a_held_lock(cluster, tmp_path):
    with tarfile.open(ARCHIVE) as archive:
        (tmp_path / "old/replication").mkdir(parents=True)
        for name in archive.getnames():
            (tmp_path / "old/replication" / name).write_bytes(archive.extractfile(name).read())
    programs = {}

    def ask(node, expression):
        print(expression, file=programs[node].stdin, flush=True)
        return programs[node].stdout.readline().strip()

    def start(node, *, old):
        if node in programs:
            programs[node].communicate(timeout=DEADLINE)
            assert programs[node].returncode == 0
        arguments = tmp_path / "state", *[tmp_path / "old"] * old
        programs[node] = cluster[node].popen(sys.executable, "-c", REPLICA, *arguments, stderr=subprocess.PIPE)
        assert ("old" in Path(ask(node, "libcpg.replication.__file__")).parts) == old

    def replace(node, holder, *, old=False):
        start(node, old=old)
        assert ask(node, "jobs._replica._core.has_state, jobs.get('kept', local=True)") == "(True, b'value')"
        assert (ask(node, f"lock.try_acquire({DEADLINE})"), ask(holder, "lock.held")) == ("None", "True")

    for node in (1, 2, 3):
        start(node, old=True)
    ask(3, f"jobs.set('kept', b'value', {DEADLINE})")
    token = int(ask(3, "lock.acquire()"))
    assert [ask(node, "jobs.get('kept', timeout=None)") for node in (1, 2)] == ["b'value'"] * 2
    replace(1, holder=3)
    replace(2, holder=3)
    start(3, old=False)
    assert int(ask(2, f"lock.acquire({DEADLINE})")) > token
    wait_until(lambda: ask(2, "jobs._replica._core._leases.valid_until > 0") == "True", "a lease")
    replace(1, holder=2, old=True)  # A rollback, on a directory that this version has written.
