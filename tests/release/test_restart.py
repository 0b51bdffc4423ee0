"""``corosyncctl restart``, ``stop`` and ``start`` on booted clusters with sshd, Pacemaker and power fencing.

Each test's temporary directory receives the transcripts of its commands, the cluster's history and the journals.
"""

import contextlib
import fcntl
import itertools
import json
import re
import shlex

import pytest

from corosynclab import DEADLINE
from devtools.stack.failover import CLUSTERS
from devtools.stack.history import now
from tests.release.booted import Command, booted_cluster, shell
from tests.release.cache import TIME_LIMIT
from tests.release.restarts import (
    PORTABLE,
    ROLL_BACK,
    check_daemons,
    check_rolled_back,
    check_safe,
    restart,
    rolling_restart,
    succeed,
)

pytestmark = pytest.mark.timeout(2 * TIME_LIMIT)

IN_VENV = "/opt/corosyncd/bin/corosyncctl"
"""The working tree's command, whichever package is installed."""
STEPS = ("guard", "stop", "run", "start", "ready")
RECORD = "hostname >>/lab/ran"
STANDBY = {
    "three": ("--node node2 --name standby", "--node node3 --name standby --lifetime reboot"),
    "qdevice": ("--node node2 --name standby", "--node node2 --name standby --lifetime reboot"),
}
"""Both kinds of standby, leaving node1 to run the resource."""
modes = pytest.mark.parametrize("mode", ["", "--maintenance"], ids=["moving", "maintenance"])


class Clusters:
    """Keeps one cluster up, and hands it to consecutive tests for as long as they pass and leave it as they found it."""

    def __init__(self, layout, folders):
        self._layout, self._folders = layout, folders
        self._stack = contextlib.ExitStack()
        self._origin = None
        self.current = None

    def get(self, origin):
        if origin != self._origin:
            self.discard()
            self.current = self._stack.enter_context(booted_cluster(self._layout, origin, self._folders.mktemp("cluster")))
            self._origin = origin
        return self.current

    def discard(self):
        self._origin = self.current = None
        self._stack.close()


@pytest.fixture(scope="module", params=CLUSTERS)
def layout(request):
    return request.param


@pytest.fixture(scope="module")
def clusters(layout, tmp_path_factory):
    clusters = Clusters(layout, tmp_path_factory)
    yield clusters
    clusters.discard()


def borrow(clusters, origin, request, tmp_path):
    failures = request.session.testsfailed
    cluster = clusters.get(origin)
    (cluster.folder / "ran").write_text("")
    yield cluster
    try:
        cluster.save_logs(tmp_path)
    finally:
        if request.session.testsfailed > failures or "last_use" in request.fixturenames:
            clusters.discard()


@pytest.fixture
def on_corosync(clusters, request, tmp_path):
    """A cluster of Debian's corosync."""
    yield from borrow(clusters, "corosync", request, tmp_path)


@pytest.fixture
def on_corosyncd(clusters, request, tmp_path):
    """A cluster of the current package, made by ``corosyncctl setup``."""
    yield from borrow(clusters, "setup", request, tmp_path)


@pytest.fixture
def last_use():
    """Marks a test that leaves its cluster changed, so that the next test gets a new one."""


@pytest.fixture
def type_in(clusters, tmp_path):
    """A function that starts a command line on node1."""
    numbers = itertools.count(1)
    return lambda line: Command(clusters.current[1], line, tmp_path / f"transcript-{next(numbers)}.txt")


def restart_beside_standby(program, mode, command):
    """With STANDBY, the resource has nowhere to move while node1 restarts."""
    return restart(program, mode or "--allow-outage service", command)


def progress(output, step, node=r"\w+"):
    """Return whether the output has a progress line for this step and node."""
    return re.search(rf"(?m)^{step} +{node}  ", output) is not None


@contextlib.contextmanager
def attributes(cluster, selectors):
    """Turn these Pacemaker attributes on for the duration of the block. After a failure, the cluster is discarded anyway."""
    for selector in selectors:
        shell(cluster[1], f"crm_attribute {selector} --update true")
    cluster.wait(lambda: list(cluster.settings().values()).count("true") == len(selectors), "the attributes")
    cluster.settle()
    yield
    for selector in selectors:
        shell(cluster[1], f"crm_attribute {selector} --delete")
    cluster.wait(lambda: "true" not in cluster.settings().values(), "the removal of the attributes")
    cluster.settle()


@modes
def test_corosync_is_migrated_upgraded_downgraded_and_rolled_back(on_corosync, layout, type_in, mode):
    cluster = on_corosync
    with attributes(cluster, STANDBY[layout]):
        since = now()
        for package in (cluster.oldest_package, cluster.current_package, cluster.oldest_package):
            command = f"apt-get install -y --allow-downgrades --install-recommends /root/{package.name}"
            with rolling_restart(cluster, mode):
                succeed(type_in(restart_beside_standby(PORTABLE, mode, command)))
            check_daemons(cluster, package)
        with rolling_restart(cluster, mode):
            succeed(type_in(restart_beside_standby(PORTABLE, mode, ROLL_BACK)))
        check_rolled_back(cluster)
        assert {host for host, _ in cluster.events("start", since=since)} <= {"node1"}, "a node in standby ran the resource"


def test_corosync_is_migrated_to_a_virtual_environment_and_back(on_corosync, type_in):
    cluster, mode = on_corosync, "--maintenance"
    for options, daemon in (("--yes", "corosyncd "), ("--yes --remove", "Corosync 3.1")):
        with rolling_restart(cluster, mode):
            succeed(type_in(restart(IN_VENV, mode, f"{IN_VENV} install {options}")))
        for node in cluster.nodes:
            checks = json.loads(node.run(IN_VENV, "doctor", "--json", check=False).stdout)["findings"]
            (version,) = (check for check in checks if check["rule"] == "version")
            assert (version["result"], version["measured"].startswith(daemon)) == ("pass", True), version


@pytest.mark.usefixtures("last_use")
def test_control_a_resource_restart_a_quorum_loss_and_a_fence_are_detected(on_corosync):
    cluster = on_corosync
    check_rolled_back(cluster)
    since = now()
    shell(cluster[1], "crm_resource --restart --resource service")
    cluster.settle()
    assert cluster.events("start", "stop", since=since) == [("node2", "stop"), ("node2", "start")]
    assert cluster.most_down(since) == 0

    shell(cluster[2], "systemctl restart corosync")
    cluster.settle()
    check_safe(cluster, since)
    assert cluster.most_down(since) == 1

    cluster.network.partition([(1, 3), (2,)])
    cluster.wait(lambda: cluster.running() - {"node2"} and not cluster[2].powered, "a failover")
    assert cluster.events("off", since=since) == [("node2", "off")]
    cluster.settle()

    since = now()
    shell(cluster[3], "systemctl stop corosync-qnetd corosync")
    cluster.wait(lambda: ("node1", "quorum-lost") in cluster.events("quorum-lost", since=since), "the loss of quorum")
    assert cluster.most_down(since) == len(cluster.numbers)


@contextlib.contextmanager
def device_worker_exiting_first(node):
    """Decide a race in corosync-qdevice: systemd signals it together with its worker, and it fails if the worker exits first."""
    folder = "/run/systemd/system/corosync-qdevice.service.d"
    hooks = "ExecStop=pkill --parent $MAINPID\nExecStop=tail --follow --pid $MAINPID /dev/null"
    shell(node, f"mkdir {folder}; echo '[Service]\n{hooks}' >{folder}/race.conf; systemctl daemon-reload")
    yield
    shell(node, f"rm -r {folder}; systemctl daemon-reload")


def test_stop_and_start_of_all_nodes_fence_nobody(on_corosyncd, type_in):
    cluster = on_corosyncd
    settings, since = cluster.settings(), now()
    with device_worker_exiting_first(cluster[2]):
        succeed(type_in("corosyncctl stop --all"))
    for node in cluster.nodes:
        assert node.run("systemctl", "is-active", *cluster.units, check=False).stdout.split() == ["inactive"] * len(cluster.units)
    assert cluster.running() == set()
    succeed(type_in("corosyncctl start --all"))
    cluster.settle()
    assert cluster.events("off", since=since) == []
    assert len(cluster.running()) == 1
    assert cluster.settings() == settings


@modes
@pytest.mark.parametrize("selector", ["--name maintenance-mode", "--node node2 --name maintenance"], ids=["cluster", "node"])
def test_maintenance_that_was_already_set_is_kept(on_corosyncd, type_in, selector, mode):
    with attributes(on_corosyncd, [selector]):
        if "--node" in selector and not mode and on_corosyncd.running() == {"node2"}:
            command = type_in(restart("corosyncctl", mode))
            assert (command.wait(), "start a second time" in command.output()) == (1, True), command.output()
        else:
            with rolling_restart(on_corosyncd, mode):
                succeed(type_in(restart("corosyncctl", mode)))


def ran(cluster):
    """Return the nodes on which RECORD has run, in order."""
    return (cluster.folder / "ran").read_text().split()


@modes
def test_a_command_that_fails_on_the_second_node_stops_the_restart_and_a_rerun_finishes(on_corosyncd, type_in, mode):
    cluster = on_corosyncd
    line = restart("corosyncctl", mode, f"{RECORD}; test $(wc -l </lab/ran) != 2")
    with rolling_restart(cluster, mode) as since:
        command = type_in(line)
        assert command.wait() == 1, command.output()
        first, second = ran(cluster)
        assert {host for host, _ in cluster.events("daemon-down", since=since)} == {first, second}
        succeed(type_in(line))
    assert sorted(ran(cluster)) == sorted([second, *(node.name for node in cluster.nodes)])


def gate(step):
    """Return a command that records that its node has reached a step, and waits while the test holds the step's lock."""
    return f"cd /lab/$(hostname) && touch {step}.reached && flock --timeout {DEADLINE:.0f} {step}.lock true"


@contextlib.contextmanager
def gated_units(node):
    """Make a node's stack pass a gate halfway through its stop and at the beginning of its start."""
    script = "".join(
        f"mkdir -p /run/systemd/system/{unit}.service.d\n"
        f"echo '[Service]\n{hook}=+/bin/sh -c \"{gate(step)}\"' >/run/systemd/system/{unit}.service.d/gate.conf\n"
        for step, unit, hook in (("stop", "pacemaker", "ExecStopPost"), ("start", "corosync", "ExecStartPre"))
    )
    shell(node, f"rm -f /lab/{node.name}/*.reached\n{script}systemctl daemon-reload")
    yield
    shell(node, "rm /run/systemd/system/*.service.d/gate.conf; systemctl daemon-reload")


@modes
@pytest.mark.parametrize("step", STEPS)
@pytest.mark.parametrize("fault", ["kill", "ssh"])
def test_a_rerun_finishes_an_interrupted_restart(on_corosyncd, type_in, fault, step, mode):
    """Gates hold node2 in the steps that change it. The two steps that only observe are found by their progress lines."""
    cluster, gates = on_corosyncd, on_corosyncd.folder / "node2"
    line = restart("corosyncctl", mode, f"{RECORD} && {gate('run')}")
    with gated_units(cluster[2]), rolling_restart(cluster, mode) as since:
        with (gates / f"{step}.lock").open("w") as lock, contextlib.ExitStack() as outage:
            fcntl.flock(lock, fcntl.LOCK_EX)
            command = type_in(line)
            observing = {
                "guard": lambda: progress(command.output(), "guard"),
                "ready": lambda: progress(command.output(), "start", "node2"),
            }
            command.wait_for(observing.get(step, (gates / f"{step}.reached").exists), f"the step {step}")
            if fault == "kill":
                command.kill()
            else:
                outage.enter_context(cluster.without_ssh(cluster[2]))
                fcntl.flock(lock, fcntl.LOCK_UN)
                assert command.wait() == 1, command.output()
        check_safe(cluster, since)
        succeed(type_in(line))
    assert set(ran(cluster)) == {node.name for node in cluster.nodes}


@pytest.mark.usefixtures("last_use")
def test_a_stopped_node_is_brought_back_when_another_dies(on_corosyncd, type_in):
    """In the layout with a device, host 3 is its server."""
    cluster, gates = on_corosyncd, on_corosyncd.folder / "node2"
    (gates / "run.reached").unlink(missing_ok=True)
    with (gates / "run.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        command = type_in(shlex.join(["corosyncctl", "restart", "node2", "--run", gate("run")]))
        command.wait_for((gates / "run.reached").exists, "the command")
        cluster[3].power_off()
    assert command.wait() == 1, command.output()
    cluster[2].run("systemctl", "is-active", "pacemaker")
    assert re.search(r"Quorate: +Yes", shell(cluster[1], "corosync-quorumtool -s"))


@modes
@pytest.mark.usefixtures("last_use")
def test_a_cluster_made_by_setup_is_rolled_back(on_corosyncd, layout, type_in, mode):
    cluster = on_corosyncd
    check_daemons(cluster, cluster.current_package)
    for node in cluster.nodes:
        shell(node, "test -e /etc/corosync/corosync.yaml; test ! -e /etc/corosync/corosync.conf")
    shell(cluster[2], "systemctl disable corosync")
    with attributes(cluster, STANDBY[layout]), rolling_restart(cluster, mode):
        succeed(type_in(restart_beside_standby("corosyncctl", mode, ROLL_BACK)))
    check_rolled_back(cluster)


@pytest.mark.usefixtures("last_use")
def test_the_agent_resumes_a_rollback_that_has_removed_corosyncctl(on_corosyncd, type_in):
    cluster, mode = on_corosyncd, "--maintenance"
    run = f"{ROLL_BACK} && {RECORD} && test $(hostname)-$(grep -c node1 /lab/ran) != node1-1"
    with rolling_restart(cluster, mode):
        command = type_in(restart("corosyncctl", mode, run))
        assert command.wait() == 1, command.output()
        shell(cluster[1], "! command -v corosyncctl")
        succeed(type_in(restart("python3 /run/corosyncctl/latest", mode, run)))
    check_rolled_back(cluster)


def new_address(cluster, number):
    """Give a machine a second address on its link, and return it."""
    address = f"{cluster.address(number).rpartition('.')[0]}.{number + 20}"
    interface = shell(cluster[number], f"ip -brief address show to {cluster.address(number)}").split()[0].partition("@")[0]
    shell(cluster[number], f"ip address add {address}/24 dev {interface}")
    return address


@pytest.mark.usefixtures("last_use")
@pytest.mark.parametrize("origin", ["on_corosync", "on_corosyncd"])
def test_node_set_keeps_the_nodes_identity(origin, request, type_in):
    cluster = request.getfixturevalue(origin)
    address = new_address(cluster, 2)
    with attributes(cluster, STANDBY["qdevice"]):
        settings, since = cluster.settings(), now()
        succeed(type_in(f"{IN_VENV} node set node2={address}"))
        cluster.settle()
        check_safe(cluster, since)
        assert cluster.settings() == settings
    assert address in shell(cluster[1], "corosync-cfgtool -a 2")
    assert "expected_votes" not in shell(cluster[1], "corosync-cmapctl quorum.")


@pytest.mark.usefixtures("last_use")
@pytest.mark.parametrize("stopped", ["node2", "--all"], ids=["running", "stopped"])
def test_a_removed_node_is_gone_from_pacemaker(on_corosyncd, type_in, stopped):
    cluster, since = on_corosyncd, now()
    assert type_in("corosyncctl node remove node2").wait() == 1
    succeed(type_in(f"corosyncctl stop {stopped}"))
    succeed(type_in("corosyncctl node remove node2"))
    for line in ("corosyncctl stop --all", "corosyncctl start --all"):
        succeed(type_in(line))
    cluster.wait(cluster.running, "the resource")
    assert "node2" not in shell(cluster[1], "crm_node --list; cibadmin --query --scope nodes")
    assert cluster.events("off", since=since) == []


@pytest.mark.usefixtures("last_use")
def test_a_port_changes_only_while_all_nodes_are_stopped(on_corosyncd, type_in):
    cluster, change = on_corosyncd, "corosyncctl config set totem.interface.0.mcastport=5500"
    command = type_in(change)
    assert (command.wait(), "only while all nodes are stopped" in command.output()) == (1, True), command.output()
    for line in ("corosyncctl stop --all", change, "corosyncctl start --all"):
        succeed(type_in(line))
    cluster.settle()
    assert ":5500" in shell(cluster[2], "ss --udp --all --numeric")
