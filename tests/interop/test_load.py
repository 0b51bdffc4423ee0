"""Many clients, heavy connection churn and resource exhaustion: the daemon keeps serving and leaks nothing.

The daemon has a private network and /dev/shm, so everything found there belongs to it.
"""

from __future__ import annotations

import os
import re
import resource
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

import pytest

from corosynclab import Lab, Node, wait_until
from devtools.lab.shaping import compile_program

pytestmark = [pytest.mark.interop, pytest.mark.timeout(300)]

SHARED_MEMORY = "2500m"
"""500 connections take 1.6 GB of it."""
INHERITED_DESCRIPTORS = 256
"""Soft limit that the daemon is started with: too few for the crowd."""
CROWDS, CROWD = 4, 125
CHURNS, CHURN = 2, 5_000
KILLED = 50
"""Per cent of the connections that end by SIGKILL."""
WARM_UP = 1_000
"""Connections after which a process has the memory that it needs."""
GROWTH_LIMIT = 2 << 20
"""Bytes by which a process may grow over the churn: less than one small object of each of its 5,000 connections."""


class Usage(NamedTuple):
    """What the daemon's processes hold: by pid."""

    names: dict[int, str]
    descriptors: dict[int, int]
    memory: dict[int, int]
    """Anonymous bytes. Not their proportional share, which also grows when a sibling copies a page of the fork server's."""


def usage(node: Node) -> Usage:
    names = node.processes()
    descriptors = {pid: len(os.listdir(f"/proc/{pid}/fd")) for pid in names}
    memory = {}
    for pid in names:
        match = re.search(r"^Anonymous: +(\d+) kB", Path(f"/proc/{pid}/smaps_rollup").read_text(), re.MULTILINE)
        assert match
        memory[pid] = int(match[1]) << 10
    return Usage(names, descriptors, memory)


def at_rest(node: Node) -> Usage:
    """What they hold without any program, also without the one that waited for the ring to form."""
    wait_until(lambda: connection_folders(node) == [], "the end of earlier connections", explain=node.log)
    return usage(node)


def connection_folders(node: Node) -> list[str]:
    return [name for name in node.run("ls", "/dev/shm").stdout.split() if name.startswith("qb-")]


def python(node: Node, *arguments: str) -> subprocess.Popen[str]:
    """Start tests.interop.many_clients."""
    return node.popen(sys.executable, "-m", "tests.interop.many_clients", *arguments)


def line_of(program: subprocess.Popen[str]) -> str:
    """The next line of its output; what it says when it fails is in the error."""
    assert program.stdout is not None
    return program.stdout.readline()


def tell(program: subprocess.Popen[str], line: str) -> None:
    assert program.stdin is not None
    program.stdin.write(line + "\n")
    program.stdin.flush()


@contextmanager
def standing_by(node: Node) -> Iterator[None]:
    """Somebody else's program asks every service something, all the time, and must be answered."""
    program = python(node, "--stand-by")
    assert line_of(program) == "answered 1\n"
    yield
    output, _ = program.communicate()
    assert program.returncode == 0, output
    assert int(output.removeprefix("answered ")) > 1


def settled(node: Node, before: Usage) -> None:
    """Until all that came since is gone: processes, descriptors, shared memory and its mappings."""

    def probe() -> bool:
        now = usage(node)
        assert now.names == before.names
        mapped = [pid for pid in now.names if "/dev/shm/qb-" in Path(f"/proc/{pid}/maps").read_text()]
        # Fewer is no leak: the log process may have had a file open for the startup messages when ``before`` was taken.
        leaking = [pid for pid in now.names if now.descriptors[pid] > before.descriptors[pid]]
        return connection_folders(node) == mapped == leaking == []

    wait_until(probe, "the end of all connections", explain=lambda: f"{before}\n{usage(node)}\n{connection_folders(node)}")


@pytest.fixture(scope="module")
def node() -> Iterator[Node]:
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    with Lab(1, namespaces=True) as lab:
        lab[1].run("mount", "-t", "tmpfs", "-o", f"size={SHARED_MEMORY}", "tmpfs", "/dev/shm")
        resource.setrlimit(resource.RLIMIT_NOFILE, (INHERITED_DESCRIPTORS, hard))
        try:
            lab[1].start()
        finally:
            resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))
        lab[1].wait_ready()
        yield lab[1]


@pytest.mark.extensive
def test_five_hundred_programs_at_once_are_each_served(node: Node) -> None:
    before = at_rest(node)
    cpg = node.pid_of("cpg")
    (limits,) = re.findall(r"^Max open files +(\d+)", Path(f"/proc/{cpg}/limits").read_text(), re.MULTILINE)
    assert int(limits) > CROWDS * CROWD > INHERITED_DESCRIPTORS
    crowds = [python(node, f"crowd {number}", str(CROWD)) for number in range(CROWDS)]
    # The second time, everybody has been there for the first.
    for line in ("hello", "again"):
        for crowd in crowds:
            tell(crowd, line)
        assert [line_of(crowd) for crowd in crowds] == [f"served {CROWD}\n"] * CROWDS
    assert len(connection_folders(node)) == CROWDS * CROWD
    assert len(os.listdir(f"/proc/{cpg}/fd")) >= CROWDS * CROWD
    for crowd in crowds:
        output, _ = crowd.communicate()
        assert (crowd.returncode, output) == (0, "")
    settled(node, before)


@pytest.mark.extensive
def test_ten_thousand_connections_half_of_them_killed_leave_nothing_behind(node: Node, tmp_path: Path) -> None:
    churn = compile_program(Path(__file__).with_name("churn.c"), tmp_path, "cpg", "cmap")
    node.run(churn, str(WARM_UP), str(KILLED))
    before = at_rest(node)
    with standing_by(node):
        programs = [node.popen(churn, str(CHURN), str(KILLED)) for _ in range(CHURNS)]
        for program in programs:
            output, _ = program.communicate()
            assert (program.returncode, output) == (0, f"{CHURN}\n")
    settled(node, before)
    grown = {before.names[pid]: size - before.memory[pid] for pid, size in usage(node).memory.items()}
    assert {name: size for name, size in grown.items() if size > GROWTH_LIMIT} == {}


def assert_no_space(node: Node) -> None:
    refused = node.run("corosync-cmapctl", "-g", "totem.cluster_name", check=False)
    assert (refused.returncode, "CS_ERR_NO_SPACE" in refused.stderr) == (1, True), refused.stderr
    for _ in range(3):
        output, _ = python(node, "nobody", "1").communicate()
        assert output.splitlines()[-1].startswith("coroipc.errors.NoSpace")


def test_full_shm_refuses_only_the_new_client(node: Node) -> None:
    before = at_rest(node)
    with standing_by(node):
        files = node.run("ls", "-A", "/dev/shm").stdout
        used = int(node.run("df", "-k", "--output=used", "/dev/shm").stdout.split()[-1])
        node.run("mount", "-o", f"remount,size={used + 300}k", "/dev/shm")
        try:
            assert_no_space(node)
            assert node.run("ls", "-A", "/dev/shm").stdout == files
        finally:
            node.run("mount", "-o", f"remount,size={SHARED_MEMORY}", "/dev/shm")
        assert "lab" in node.run("corosync-cmapctl", "-g", "totem.cluster_name").stdout
    settled(node, before)


def test_an_unconfined_daemon_follows_a_new_mount_on_dev_shm() -> None:
    """Landlock binds a confined engine to the file system that was there when it started."""
    with Lab(1, namespaces=True, system={"confinement": "no"}) as lab:
        node = lab[1]
        node.run("mount", "-t", "tmpfs", "tmpfs", "/dev/shm")
        node.start()
        node.wait_ready()
        before = at_rest(node)
        with standing_by(node):
            node.run("mount", "-t", "tmpfs", "-o", "size=300k", "tmpfs", "/dev/shm")
            try:
                assert_no_space(node)
                assert node.run("ls", "-A", "/dev/shm").stdout == ""
            finally:
                node.run("umount", "/dev/shm")
            assert "lab" in node.run("corosync-cmapctl", "-g", "totem.cluster_name").stdout
        settled(node, before)
