"""The cluster lock, with real shells and a stand-in for ssh that gives each host a directory."""

import fcntl
import os
import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from corosyncctl.agent import lock
from corosyncctl.agent.lock import LOCK_FILE, STEP_FILE, ClusterLock, fenced
from corosyncctl.ssh import Ssh, TargetHost
from corosyncctl.tool import Failed
from corosynclab import wait_until

A, B, C = (TargetHost(name) for name in "abc")
HOLDER = """import sys
from corosyncctl.agent import lock
from corosyncctl.ssh import Ssh, TargetHost
lock.LEASE_SECONDS, lock.HEARTBEAT_SECONDS = int(sys.argv[1]), 0.1
held = lock.ClusterLock(Ssh(), "etc/corosync.conf")
held.acquire([TargetHost("a")])
held._sessions[TargetHost("a")].send(b"\\n")  # The first heartbeat may take twice as long.
print("held", flush=True)
sys.stdin.read()
"""


@pytest.fixture
def new_lock(tmp_path, monkeypatch):
    """Returns a function that makes a lock, which is released after the test."""
    scripts = {"ssh": f'while [ "$1" != -- ]; do shift; done; cd {tmp_path}/$2 || exit 255; exec sh -c "$3"', "id": "echo 0"}
    for name, script in scripts.items():
        (tmp_path / name).write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / name).chmod(0o755)
    for host in (A, B, C):
        (tmp_path / host.name).mkdir()
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    with ExitStack() as stack:

        def make():
            made = ClusterLock(Ssh(), "etc/corosync.conf")
            stack.callback(made.release)
            return made

        yield make


@pytest.mark.extensive
def test_a_second_command_is_told_the_holder_and_keeps_nothing(new_lock, monkeypatch, tmp_path):
    monkeypatch.setattr(lock, "WAIT_SECONDS", 0)
    assert new_lock().acquire([B, C]) == {}
    with pytest.raises(Failed, match=rf"being changed by .* \(pid {os.getpid()}, since "):
        new_lock().acquire([A, B])
    assert new_lock().acquire([A]) == {}
    assert [(tmp_path / "a/etc" / name).stat().st_mode & 0o777 for name in (LOCK_FILE, STEP_FILE)] == [0o600, 0o600]


@pytest.mark.extensive
def test_contenders_get_the_lock_one_at_a_time(new_lock, monkeypatch):
    monkeypatch.setattr(lock, "WAIT_SECONDS", 30)
    inside = []

    def contend(hosts):
        mine = new_lock()
        assert mine.acquire(hosts) == {}
        inside.append(mine)
        mine.verify()
        alone = inside == [mine]
        inside.remove(mine)
        mine.release()
        return alone

    with ThreadPoolExecutor(3) as pool:
        assert list(pool.map(contend, [[A, B], [C, B], [C, A]])) == [True] * 3


@pytest.mark.extensive
@pytest.mark.parametrize(("number", "lease"), [(signal.SIGKILL, 600), (signal.SIGSTOP, 1)], ids=["killed", "silent"])
def test_the_lock_ends_with_its_holder(new_lock, number, lease):
    with subprocess.Popen([sys.executable, "-c", HOLDER, str(lease)], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        try:
            assert holder.stdout.readline() == b"held\n"
            holder.send_signal(number)
            assert new_lock().acquire([A]) == {}
        finally:
            holder.kill()


@pytest.mark.extensive
def test_a_lost_connection_is_noticed(new_lock):
    mine = new_lock()
    mine.acquire([A, B])
    mine.verify()
    mine._sessions[B].kill()

    def lost():
        try:
            mine.verify()
        except Failed as error:
            return str(error) == "the cluster lock was lost on b"

    wait_until(lost, "the loss")


def test_a_silent_host_is_given_up_before_its_lease_ends(new_lock, monkeypatch):
    mine = new_lock()
    mine.acquire([A])
    later = lock._now() + lock.LEASE_SECONDS - lock.HEARTBEAT_SECONDS
    monkeypatch.setattr(lock, "_now", lambda: later)
    with pytest.raises(Failed, match="lost on a"):
        mine.verify()


@pytest.mark.extensive
def test_a_step_that_arrives_after_the_lock_has_passed_on_is_refused(new_lock, monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path / "a")
    first = new_lock()
    first.acquire([A])
    proof = first.proof(A)
    with fenced(proof.folder, proof.token):
        first.release()
    new_lock().acquire([A])
    with pytest.raises(Failed, match="no longer holds"), fenced(proof.folder, proof.token):
        pass


@pytest.mark.extensive
def test_a_running_step_of_a_dead_holder_keeps_the_next_one_out(new_lock, monkeypatch, tmp_path):
    monkeypatch.setattr(lock, "LEASE_SECONDS", 1)
    (tmp_path / "a/etc").mkdir()
    (tmp_path / "a/etc" / lock.LOCK_FILE).write_text("token holder\n")
    with fenced(str(tmp_path / "a/etc"), "token"):
        assert "still running" in new_lock().acquire([A])[A].error


def test_a_lock_on_the_directory_blocks_nothing(new_lock, tmp_path):
    (tmp_path / "a/etc").mkdir()
    descriptor = os.open(tmp_path / "a/etc", os.O_RDONLY)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        assert new_lock().acquire([A]) == {}
    finally:
        os.close(descriptor)
