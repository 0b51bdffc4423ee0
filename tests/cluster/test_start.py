"""A daemon that cannot start explains why, exits with the corresponding status, and leaves no processes behind."""

from __future__ import annotations

import json
import os
import signal
import socket
import subprocess
from collections.abc import Callable, Iterator
from contextlib import chdir, contextmanager
from typing import Any

import pytest
import yaml

from corosyncctl.diagnose.analysis.absence import why
from corosyncctl.diagnose.collect.events import recorded
from corosyncctl.diagnose.collect.observe import without_daemon
from corosyncctl.diagnose.history.explanation import Cause
from corosyncctl.diagnose.model.observations import Observations
from corosynclab import Lab, Node, wait_until
from tests.cluster.steps import ctl
from tests.support.series import series

pytestmark = pytest.mark.extensive
USAGE, CONFIGURATION, NO_SERVICES, TOTEM, STATE_DIRECTORY = 1, 8, 13, 15, 16
NO_LOCK, RUNNING, SERVICE, RING_STORE = 17, 18, 20, 21
"""Exit statuses, as in corosync(8)'s sources."""


@pytest.fixture
def cluster() -> Iterator[Lab]:
    with Lab(2) as unformed:
        yield unformed


@pytest.fixture
def node(cluster: Lab, monkeypatch: pytest.MonkeyPatch) -> Node:
    monkeypatch.setenv("STATE_DIRECTORY", str(cluster[1].state))  # Where a start with an unreadable file is recorded.
    return cluster[1]


def refusal(node: Node) -> tuple[int, list[str]]:
    """Start a daemon that ends by itself, children and all: its exit status, and its own lines."""
    node.start()
    status = node.wait_end()
    lines = node.output.read_text().splitlines()
    return status, [line for line in lines if line.startswith(("corosyncd: ", str(node.folder)))]


def command(node: Node, *options: str) -> subprocess.CompletedProcess[str]:
    with chdir(node.folder):  # The lab recognises a node's processes by their directory.
        return node.run(*node.command(*options), check=False)


QUORUM = "quorum: {provider: corosync_votequorum}\n"


def wrong(node: Node) -> None:
    """Write a configuration with three errors, on lines 2, 4 and 8."""
    nodes = "".join(f"    - {{ring0_addr: 127.0.0.{number}, nodeid: 1}}\n" for number in (1, 2))
    system = f"system:\n  state_dir: {node.state}\n"
    node.file.write_text(f"totem:\n  version: 3\n  transport: udpu\n  token: soon\nnodelist:\n  node:\n{nodes}{system}{QUORUM}")


def test_bad_configuration_lists_all_errors(node: Node) -> None:
    wrong(node)
    status, lines = refusal(node)
    assert status == CONFIGURATION
    assert [line.split(": ")[:2] for line in lines] == [
        [f"{node.file}:2:12", "totem.version"],
        [f"{node.file}:4:10", "totem.token"],
        [f"{node.file}:8:39", "nodelist.node.1.nodeid"],
    ]
    assert not node.logged("starting up")


def diagnosis(node: Node) -> Cause:
    return why(Observations(1, {1: "node1"}, None, {1: recorded(str(node.state))}), 1).cause


def test_failed_start_is_recorded(cluster: Lab, node: Node) -> None:
    cluster.configure(node, totem={"version": 3}, logging={"to_logfile": "yes", "logfile": "refused.log"})
    assert refusal(node)[0] == CONFIGURATION
    assert f"exiting with status 8: {node.file}:2:12: totem.version" in (node.output.parent / "refused.log").read_text()
    assert diagnosis(node) is Cause.START_FAILED


def test_unlisted_node_waits(cluster: Lab, node: Node) -> None:
    strangers = [{"ring0_addr": f"127.0.0.{200 + number}", "nodeid": number} for number in (1, 2)]
    configuration = cluster.configuration(node, nodelist={"node": strangers})
    del configuration["system"]["local_node"]
    node.file.write_text(yaml.safe_dump(configuration))
    node.start()
    wait_until(lambda: any(each.name == "start_waiting" for each in recorded(str(node.state))), "the wait")
    assert diagnosis(node) is Cause.WAITING
    assert without_daemon(str(node.file)).process is True
    for name in ("status", "explain", "doctor"):
        _, text = ctl(node, f"{name} --json --config {node.file}")
        assert [each["id"] for each in json.loads(text.splitlines()[0])["diagnosis"]] == ["daemon-waiting"], name
    assert command(node, "-f").returncode == RUNNING
    assert node.stop() == 0
    assert [each.name for each in recorded(str(node.state))] == ["daemon_starting", "start_waiting", "daemon_exiting"]


def test_systemd_status_names_missing_peer(cluster: Lab, node: Node) -> None:
    peer = "fe80::2%absent0"  # Fails to resolve without asking a name server.
    cluster.configure(node, nodelist={"node": [{"ring0_addr": node.address, "nodeid": 1}, {"ring0_addr": peer, "nodeid": 2}]})
    node.start()
    started = {wait_until(node._next_notice, "a notice", node.log) for _ in range(2)}
    assert started == {b"READY=1", f"STATUS=Running; waiting for {peer} (node 2, link 0) to resolve".encode()}
    assert node.stop() == 0
    assert list(iter(node._next_notice, None)) == [b"STOPPING=1", b"STATUS="]


def test_corosync_conf_syntax_in_yaml_file_error(node: Node) -> None:
    node.file.write_text("totem {\n\tversion: 2\n}\n")
    status, lines = refusal(node)
    assert status == CONFIGURATION
    assert len(lines) == 1
    assert "written in the format of corosync.conf" in lines[0]


def test_missing_file_error(node: Node) -> None:
    node.file.unlink()
    status, lines = refusal(node)
    assert status == CONFIGURATION
    assert lines == [f"{node.file}: cannot read the file: No such file or directory"]
    assert diagnosis(node) is Cause.START_FAILED


def test_default_transport_needs_a_cipher_choice(cluster: Lab, node: Node) -> None:
    """knet is the default transport, and needs to know about encryption."""
    cluster.configure(node, totem={"transport": "knet"})
    node.file.write_text(node.file.read_text().replace("  transport: knet\n", ""))
    status, lines = refusal(node)
    assert status == CONFIGURATION
    assert len(lines) == 1
    assert "totem.crypto_cipher" in lines[0]
    assert "'crypto_cipher: aes256'" in lines[0]
    assert "'crypto_cipher: none'" in lines[0]


@contextmanager
def port_in_use(node: Node) -> Iterator[str]:
    """Occupy the node's UDP port, and yield the error that its daemon must report."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as holder:
        holder.bind((node.address, node.lab.network.port))
        yield f"cannot bind UDP {node.address} port {node.lab.network.port} for link 0: Address already in use"


def test_port_in_use_error(node: Node) -> None:
    with port_in_use(node) as reason:
        assert refusal(node) == (TOTEM, [f"corosyncd: {reason}"])


def test_background_start_reports_errors(cluster: Lab, node: Node) -> None:
    logfile = node.folder / "corosync.log"
    cluster.configure(node, logging={"to_stderr": "no", "to_logfile": "yes", "logfile": str(logfile)})
    with port_in_use(node) as reason:
        done = command(node)
        wait_until(lambda: not node.processes(), f"the end of {node.processes()}", node.log)
    assert (done.returncode, done.stderr) == (TOTEM, f"corosyncd: {reason}\n")
    assert reason in logfile.read_text()


def test_second_background_daemon_is_refused(cluster: Lab) -> None:
    first, second = cluster
    done = command(first)
    assert (done.returncode, done.stderr) == (0, "")
    wait_until(lambda: "votequorum" in first.processes().values(), "its engines", first.log)
    pid_file = first.run_dir / "corosync.pid"
    cluster.configure(second, system={"run_dir": str(first.run_dir)})
    done = command(second)
    assert (done.returncode, done.stderr) == (
        RUNNING,
        f"corosyncd: Another Corosync instance is already running (it holds {pid_file}).\n",
    )
    os.kill(int(pid_file.read_text()), signal.SIGTERM)
    wait_until(lambda: not first.processes(), "the end of the first", first.log)


@pytest.mark.parametrize("option", ["-h", "-Z"])
def test_usage_statuses_match_upstream(node: Node, option: str) -> None:
    done = command(node, option)
    assert (done.returncode, done.stdout) == (USAGE, "")
    assert done.stderr.startswith("usage: corosyncd ")


def test_second_daemon_is_refused(cluster: Lab) -> None:
    first, second = cluster
    first.start()
    first.wait_ready()
    cluster.configure(second, system={"run_dir": str(first.run_dir)})
    assert refusal(second) == (
        RUNNING,
        [f"corosyncd: Another Corosync instance is already running (it holds {first.run_dir}/corosync.pid)."],
    )
    second.output.unlink()
    cluster.configure(second, system={"instance": first.instance})
    status, lines = refusal(second)
    assert status == RUNNING
    assert len(lines) == 1
    assert f"of instance {first.instance} is in use" in lines[0]
    first.wait_members({1})
    assert first.process is not None
    assert (first.run_dir / "corosync.pid").read_text() == f"{first.process.pid}\n"


def test_missing_state_directory_error(node: Node) -> None:
    node.state.rmdir()
    status, lines = refusal(node)
    assert status == STATE_DIRECTORY
    assert len(lines) == 1
    assert f"the state directory {node.state} cannot be used: it does not exist" in lines[0]


@pytest.mark.exhaustive
def test_unreadable_ring_id_error(node: Node) -> None:
    file = node.state / "ringid_1"
    file.mkdir()
    status, lines = refusal(node)
    assert status == RING_STORE
    assert lines == [f"corosyncd: cannot use the ring id file {file}: Is a directory"]


def test_votequorum_error_prevents_any_traffic(cluster: Lab, node: Node) -> None:
    cluster.configure(node, quorum={"two_node": 1, "device": DEVICE})
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as peer:
        peer.bind((cluster[2].address, cluster.network.port))
        peer.setblocking(False)
        status, _ = refusal(node)
        with pytest.raises(BlockingIOError):
            peer.recv(1)
    assert status == SERVICE
    assert node.logged("failed to load for reason 'configuration error: two_node and quorum device")


def test_check_does_not_start_daemon(node: Node) -> None:
    assert command(node, "-t").returncode == 0
    wrong(node)
    bad = command(node, "-t")
    assert bad.returncode == CONFIGURATION
    assert len(bad.stderr.splitlines()) == 3
    assert list(node.state.iterdir()) == []


Obstacle = tuple[dict[str, Any], Callable[[Node], object], int]
DEVICE = {"model": "net", "votes": 1, "net": {"host": "qnetd.example.org", "algorithm": "ffsplit"}}
OBSTACLES: dict[str, Obstacle] = {
    "a run directory below a file": (
        {"system": {"run_dir": "{folder}/file/run"}},
        lambda node: (node.folder / "file").touch(),
        STATE_DIRECTORY,
    ),
    "a folder in place of the pid file": ({}, lambda node: (node.run_dir / "corosync.pid").mkdir(), NO_LOCK),
    "a folder in place of the ring id": ({}, lambda node: (node.state / "ringid_1").mkdir(), RING_STORE),
    "a ring id that cannot be": ({}, lambda node: (node.state / "ringid_1").write_bytes(b"\xff" * 8), RING_STORE),
    "a socket directory that is missing": ({"system": {"socket_dir": "{folder}/none"}}, lambda node: None, NO_SERVICES),
    "a socket path that is too long": ({"system": {"socket_dir": "/tmp/" + "x" * 120}}, lambda node: None, NO_SERVICES),
    "a contradiction in the quorum section": ({"quorum": {"two_node": 1, "device": DEVICE}}, lambda node: None, SERVICE),
    "more votes than the protocol can say": ({"quorum": {"expected_votes": 70000}}, lambda node: None, SERVICE),
}


@pytest.mark.parametrize("obstacle", series(OBSTACLES.values(), 0, in_ci=3), ids=OBSTACLES)
def test_check_and_start_give_same_errors(cluster: Lab, node: Node, obstacle: Obstacle) -> None:
    changes, prepare, status = obstacle
    for section in changes.values():
        section.update({key: value.format(folder=node.folder) for key, value in section.items() if type(value) is str})
    cluster.configure(node, **changes)
    prepare(node)
    before = sorted(node.folder.rglob("*"))
    checked = command(node, "-t")
    (reason,) = checked.stderr.splitlines()
    assert sorted(node.folder.rglob("*")) == before
    assert checked.returncode == status
    assert refusal(node)[0] == status
    assert node.logged(reason.removeprefix("corosyncd: "))


def test_unloadable_engine_error(cluster: Lab, node: Node) -> None:
    cluster.configure(node, engines=[{"name": "toy", "id": 9, "import": "no_such_module:Toy"}])
    checked = command(node, "-t")
    assert checked.returncode == NO_SERVICES
    (reason,) = checked.stderr.splitlines()
    assert "the engine no_such_module:Toy cannot be loaded (No module named 'no_such_module')" in reason
    assert refusal(node)[0] == TOTEM
    node.wait_logged(reason.removeprefix("corosyncd: "))


def test_check_accepts_only_own_daemon_on_port(node: Node) -> None:
    with port_in_use(node) as reason:
        checked = command(node, "-t")
    assert checked.returncode == TOTEM
    assert checked.stderr == f"corosyncd: {reason}\n"
    node.start()
    node.wait_ready()
    assert command(node, "-t").returncode == 0
    node.wait_members({1})


@pytest.mark.parametrize("option", ["-v", "-version"])
def test_version_matches_upstream_format(node: Node, option: str) -> None:
    told = command(node, option)
    assert told.returncode == 0
    assert told.stdout.startswith("Corosync Cluster Engine, version '3.1.")


def test_only_owner_can_write_files(cluster: Lab, node: Node) -> None:
    made, log = node.folder / "made" / "here", node.folder / "corosync.log"
    cluster.configure(node, system={"run_dir": str(made)}, logging={"to_logfile": "yes", "logfile": str(log)})
    before = os.umask(0)
    try:
        node.start()
    finally:
        os.umask(before)
    node.wait_logged("ready to provide service")
    wait_until((node.state / "fdata-events-0.jsonl").exists, "the flight record", node.log)
    found = [made.parent, made, log, *made.iterdir(), *node.state.iterdir()]
    assert {path.name for path in found} == {
        "made",
        "here",
        "configured",
        "corosync.pid",
        "corosync.pid.exit",
        "corosync.log",
        "fdata-events-0.jsonl",
        "ringid_1",
    }
    assert [path for path in found if path.stat().st_mode & 0o022] == []
