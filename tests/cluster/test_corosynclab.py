"""corosynclab's public interface: the session in docs/howto/testing.md, the fixture, and cleanup after a signal."""

from __future__ import annotations

import os
import re
import signal
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest

import libcpg
from coroipc.liveness import is_dead
from corosynclab import DEADLINE, Lab, LabError, socket_filter
from corosynclab.overrides import SHORT_TOKEN
from tests.support.series import series

PAGE = (Path(__file__).resolve().parents[2] / "docs/howto/testing.md").read_text()
PROMPT = "lab> "


def keeper(name: str, folder: Path) -> subprocess.Popen[str]:
    """``python -m corosynclab``, whose files are in ``folder``."""
    command = [sys.executable, "-m", "corosynclab", "--name", name]
    pipe = subprocess.PIPE
    return subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=pipe, text=True, env=os.environ | {"TMPDIR": str(folder)})


@pytest.mark.extensive
@pytest.mark.exhaustive
def test_documented_session(tmp_path: Path) -> None:
    (session,) = re.findall(r"```console\n\$ python -m corosynclab\n(.*?)```", PAGE, re.DOTALL)
    lines = session.splitlines()
    commands = [line.removeprefix(PROMPT) for line in lines if line.startswith(PROMPT)]
    name = f"test{os.getpid()}"
    with keeper(name, tmp_path) as process:
        output, errors = process.communicate("\n".join(commands), timeout=DEADLINE)
    shown = re.sub(rf"{tmp_path}/corosynclab-\w+/", "/tmp/corosynclab-5s2fxh0k/", output).replace(name, "lab")
    shown = re.sub(r"127\.0\.0\.1:\d+/", "127.0.0.1:33227/", shown)
    assert shown.splitlines() == [line for line in lines if not line.startswith(PROMPT)]
    assert (process.returncode, errors) == (0, "")
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize("number", series([signal.SIGINT, signal.SIGTERM], 0, in_ci=0))
def test_bad_commands_and_signal_cleanup(tmp_path: Path, number: int) -> None:
    with keeper(f"test{os.getpid()}", tmp_path) as process:
        assert process.stdin is not None
        assert process.stdout is not None
        process.stdin.write("cut\nkill 2 7\nstart 1\nfly away\n")
        process.stdin.flush()
        said = list(iter(process.stdout.readline, "unknown command 'fly away'; 'help' lists all\n"))
        process.send_signal(number)
        assert process.wait(DEADLINE) == 128 + number
    assert said[-3:] == [
        "'cut' needs a node: the nodes are 1 2 3, as in 'cut 3'\n",
        "there is no node 7: the nodes are 1 2 3, as in 'kill 3'\n",
        "node 1 is already running\n",
    ]
    assert list(tmp_path.iterdir()) == []


@pytest.mark.extensive
@pytest.mark.exhaustive
def test_survivors_see_a_node_failure(local_cluster):
    lab = local_cluster(3, totem={"token": 1000})
    with lab[1].connect(libcpg.Cpg) as first, lab[2].connect(libcpg.Cpg) as second:
        second.join("chat")
        assert next(second.events(timeout=30)).joined
        first.join("chat")
        events = first.events(timeout=30)
        assert {address.nodeid for address in next(events).members} == {1, 2}
        lab[2].kill()
        assert [(address.nodeid, address.reason) for address in next(events).left] == [(2, libcpg.Reason.NODE_DOWN)]


@pytest.mark.extensive
@pytest.mark.exhaustive
def test_node_started_in_a_partition_stays_alone() -> None:
    with Lab(3, totem=SHORT_TOKEN) as lab:
        lab.cut(3)
        lab.start(1, 2)
        lab[3].start()
        lab[3].wait_members({3}, quorate=False)
        lab.wait_ring({1, 2})
        lab.heal()
        lab.wait_ring({1, 2, 3})


def test_duplicate_lab_name_is_refused(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    name = f"test{os.getpid()}"
    with Lab(1, name=name):
        folders = list(tmp_path.iterdir())
        with pytest.raises(LabError, match=f"a lab with the name '{name}' already exists"):
            Lab(1, name=name)
        assert list(tmp_path.iterdir()) == folders


def test_older_files_are_not_leaks() -> None:
    pid = 2**22 + os.getpid()  # No process can have this pid.
    earlier, leaked = (Path(f"/dev/shm/qb-corosync-{pid}-blackbox-{part}") for part in ("data", "header"))
    with ExitStack() as stack:
        earlier.touch()
        stack.callback(earlier.unlink)
        lab = Lab(1)
        try:
            lab[1].pids.add(pid)
            leaked.touch()
            stack.callback(leaked.unlink)
        finally:
            complaints = lab.close()
    assert complaints == [f"left in /dev/shm: {[leaked.name]}"]


@pytest.mark.extensive
def test_reverted_fault_lets_the_node_rejoin(local_cluster):
    lab = local_cluster(2, totem={"token": 1000})
    for fault in (lab[2].faults.crash, lab[2].faults.pause, lab[2].faults.freeze, lambda: lab.cut(2)):
        with fault():
            lab[1].wait_members({1})
        lab.wait_ring({1, 2})
    lab[2].faults.freeze()  # The lab must still close cleanly.


def test_loopback_lab_never_changes_the_hosts_network(monkeypatch):
    with Lab(2) as lab:
        monkeypatch.setattr("corosynclab.node.Node.run", pytest.fail)
        for fault in (lab[1].faults.clear, lab[1].faults.mute, lab.disable_offload, lambda: lab.separate([1], [2])):
            with pytest.raises(LabError, match="namespaces=True"):
                fault()


SERVER = """import os, subprocess, sys
sleeper = [sys.executable, "-c", "import time; time.sleep(600)"]
print(subprocess.Popen(sleeper).pid, subprocess.Popen(sleeper, start_new_session=True).pid, os.getpid(), flush=True)
sys.stdin.readline()
"""


@pytest.mark.parametrize("orphaned", [False, True])
def test_lab_ends_a_programs_workers(orphaned):
    with Lab(1) as lab:
        server = lab[1].popen(sys.executable, "-c", SERVER.replace("True)", "False)", orphaned))
        pids = [int(each) for each in server.stdout.readline().split()]
        if orphaned:
            server.kill()
            server.wait()
    assert [is_dead(pid) for pid in pids] == [True] * 3


def test_unread_output_blocks_nothing_and_is_kept():
    chatty = "import sys\nfor n in range(100_000): print(n); print('error', n, file=sys.stderr)"
    with Lab(1) as lab:
        program = lab[1].popen(sys.executable, "-c", chatty, stderr=subprocess.PIPE)
        assert program.wait(DEADLINE) == 0
        assert [len(each.splitlines()) for each in program.communicate(timeout=DEADLINE)] == [100_000] * 2
        assert {"99999", "error 99999"} <= set(lab.logs().splitlines())


def test_closing_a_programs_output_breaks_its_pipe():
    with Lab(1) as lab:
        program = lab[1].popen("sh", "-c", "while echo line; do sleep 0.01; done")
        program.stdout.close()
        assert program.wait(DEADLINE) == -signal.SIGPIPE


@pytest.mark.extensive
def test_lab_without_input_runs_until_it_gets_a_signal():
    name = f"test{os.getpid()}"
    command = [sys.executable, "-m", "corosynclab", "--nodes", "1", "--name", name]
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert any("There is no input" in line for line in process.stdout)
            with libcpg.Cpg(instance=f"{name}-1", timeout=DEADLINE) as cpg:
                assert cpg.local_nodeid() == 1
        finally:
            process.terminate()
    assert process.returncode == 128 + signal.SIGTERM


@pytest.mark.parametrize("reused", [False, True])
def test_a_partition_skips_a_socket_that_the_daemon_has_just_closed(monkeypatch, reused):
    with open(os.devnull) as file:
        monkeypatch.setattr(socket_filter.os, "listdir", lambda _: [str(file.fileno() if reused else 1_000_000)])
        monkeypatch.setattr(socket_filter.os, "readlink", lambda _: "socket:[1]")
        count = socket_filter.drop_from(os.getpid(), [])
    monkeypatch.undo()
    assert count == 0
