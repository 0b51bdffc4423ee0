"""A full /dev/shm ends a start with status 13, whenever it fills, and does not stop a running node."""

import mmap
import os
import subprocess

import pytest

from corosyncd.daemon.children.engine_specs import UPSTREAM_ENGINES
from corosyncd.link.link import segment_bytes
from corosynclab import Lab
from corosynclab.faults import kill

LINKS = len(UPSTREAM_ENGINES)
NEEDED = sum(segment_bytes(spec.ring_bytes) + 2 * mmap.PAGESIZE for spec in UPSTREAM_ENGINES)
FULL_AFTER = """
import errno, itertools, os
executive, calls, allocate = os.getpid(), itertools.count(), os.posix_fallocate
def posix_fallocate(*arguments):
    if os.getpid() == executive and next(calls) >= {links}:
        raise OSError(errno.ENOSPC, "No space left on device")
    allocate(*arguments)
os.posix_fallocate = posix_fallocate
"""
FAILING = {"name": "missing", "import": "missing:Engine", "id": 8}


@pytest.mark.parametrize(("links", "engines"), [(3, []), (LINKS + 1, [FAILING])], ids=["first start", "engine restart"])
@pytest.mark.extensive
def test_shm_fills_during_start(customize, links, engines):
    customize(FULL_AFTER.format(links=links))
    with Lab(1, engines=engines) as lab:
        lab[1].start()
        assert lab[1].wait_end() == 13
        assert "MB in /dev/shm" in lab[1].written().partition("exiting with status 13")[2]
        assert lab[1].logged("died") == len(engines)


@pytest.mark.extensive
@pytest.mark.parametrize(("limit", "option"), [(f"size={NEEDED - mmap.PAGESIZE}", "-t"), ("nr_inodes=2", "-f")])
def test_no_room_for_a_semaphore(limit, option):
    unshare = ("unshare", "--mount", *(["--map-root-user"] if os.geteuid() else []))
    private = (*unshare, "sh", "-c", f'mount -t tmpfs -o {limit} tmpfs /dev/shm && exec "$@"', "-")
    if subprocess.call([*private, "true"]):
        pytest.skip("cannot mount a private /dev/shm")
    with Lab(1) as lab:
        done = lab[1].run(*private, *lab[1].command(option), check=False)
    assert done.returncode == 13
    assert f"remount,{limit.partition('=')[0]}=... /dev/shm" in done.stderr


@pytest.mark.extensive
def test_running_node_survives_full_shm(customize, local_cluster):
    customize(FULL_AFTER.format(links=LINKS))
    node = local_cluster(1)[1]
    with node.quorum() as quorum:
        kill(node.pid_of("pload, mon, wd"))
        node.wait_logged("Engine wd is disabled")
        assert quorum.getquorate()
