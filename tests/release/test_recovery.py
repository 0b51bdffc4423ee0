"""The procedures of docs/howto/recovery.md as printed, and the diagnosis of a healthy cluster, on booted hosts with Pacemaker."""

import contextlib
import itertools
import json
import re
import shutil
import textwrap
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from corosynclab import wait_until
from devtools.hosts.container import Machine
from tests.release import packages
from tests.release.booted import COMMAND_SECONDS, booted_cluster, shell
from tests.release.cache import CHECKOUT, TIME_LIMIT

pytestmark = pytest.mark.timeout(2 * TIME_LIMIT)

PAGE = CHECKOUT / "docs/howto/recovery.md"
ADDRESS = "192.0.2.11"
"""That of node1 in the manual."""
ALARMS = {"failover-blocked", "resource-down", "node-unconfigured"}
RESOURCES = """
<configuration><resources>
  <clone id="dbs">
    <meta_attributes id="dbs-meta"><nvpair id="dbs-promotable" name="promotable" value="true"/></meta_attributes>
    <primitive id="db" class="ocf" provider="pacemaker" type="Stateful"/>
  </clone>
  <primitive id="ip" class="ocf" provider="pacemaker" type="Dummy"/>
  <group id="spare">
    <primitive id="disk" class="ocf" provider="pacemaker" type="Dummy">
      <meta_attributes id="disk-meta"><nvpair id="disk-off" name="target-role" value="Stopped"/></meta_attributes>
    </primitive>
    <primitive id="files" class="ocf" provider="pacemaker" type="Dummy"/>
  </group>
</resources><constraints>
  <rsc_colocation id="ip-with-db" rsc="ip" with-rsc="dbs" with-rsc-role="Master" score="INFINITY"/>
</constraints></configuration>
"""
"""A promoted resource with a follower, and a resource that depends on a disabled one."""


@pytest.fixture(params=["setup", "corosync"], ids=["corosyncd", "corosync"])
def origin(request):
    return request.param


@pytest.fixture
def cluster(origin, tmp_path):
    with booted_cluster("qdevice", origin, tmp_path) as cluster:
        for node in cluster.nodes if origin == "corosync" else ():
            install(cluster, node, origin)
        yield cluster


def install(cluster, node, origin):
    portable = "install corosyncctl /usr/local/bin"
    shell(node, portable if origin == "corosync" else f"dpkg --install {cluster.current_package.name}")


def ctl(node, line):
    """Return the exit status and output of a command line."""
    done = node.run("sh", "-ec", f"PATH=/usr/local/bin:$PATH; export HOME=/root\n{line}", check=False, timeout=COMMAND_SECONDS)
    print(f"{node.name}# {line}\n{done.stdout}{done.stderr}")
    return done.returncode, done.stdout + done.stderr


def findings(node, command="status"):
    return [each["id"] for each in json.loads(ctl(node, f"corosyncctl {command} --json 2>/dev/null")[1])["diagnosis"]]


def steps(cluster, heading):
    """Return a function for each block of commands in a section of the manual, which runs it on the node that it names."""
    section = PAGE.read_text().partition(f"## {heading}\n")[2].partition("\n## ")[0]
    blocks = (textwrap.dedent(each).replace(ADDRESS, cluster.address(1)) for each in re.findall(r"(?s)```sh\n(.*?)```", section))
    return [lambda block=block: ctl(cluster[int(re.match(r"# on node(\d)", block)[1])], block) for block in blocks]


def wait_for(cluster, probe, what):
    wait_until(probe, what, cluster.history, COMMAND_SECONDS, interval=1)


def break_fence_device(cluster):
    (cluster.folder / "node1/power-off").unlink()


@pytest.mark.parametrize("votes", ["device", "two_node"])
def test_a_cold_start_with_a_dead_host(cluster, votes):
    if votes == "two_node":
        assert ctl(cluster[2], "corosyncctl device remove --two-node")[0] == 0
        cluster.has_device = False
    for name in ("node1", "node2"):
        cluster.fence(name)
    break_fence_device(cluster)
    cluster.power_on(2)
    start, expect, confirm = steps(cluster, "Starting with a dead host")
    status, text = start()
    if votes == "two_node":
        assert (status, "There is no quorum yet" in text, ALARMS & {*findings(cluster[2])}) == (0, True, set())
        assert expect()[0] == 0
        wait_for(cluster, lambda: "failover-blocked" in findings(cluster[2]), "the failure of the fence")
        status, text = start()
    assert (status, "stonith_admin --confirm node1" in text, "nothing to do" in text) == (1, True, False)
    assert [findings(cluster[2], command)[0] for command in ("status", "doctor", "explain")] == ["failover-blocked"] * 3
    assert cluster.running() == set()

    assert confirm()[0] == 0
    wait_for(cluster, lambda: "Resources: service on node2." in ctl(cluster[2], "corosyncctl status")[1], "the resource")
    assert not ALARMS & {*findings(cluster[2])}
    cluster.power_on(1)
    wait_for(cluster, lambda: not cluster.problem(), "the repaired node")
    assert findings(cluster[2]) == []


def test_a_blocked_failover_and_the_replacement_of_the_node(cluster, origin):
    shell(cluster[2], "crm_resource --resource service --move --node node1")
    cluster.wait(lambda: cluster.running() == {"node1"}, "the move")
    shell(cluster[2], "crm_resource --wait")
    break_fence_device(cluster)
    cluster.fence("node1")
    wait_for(cluster, lambda: "FAILOVER BLOCKED" in ctl(cluster[2], "corosyncctl status")[1], "the failure of the fence")
    (confirm,) = steps(cluster, "The failover is blocked")
    assert confirm()[0] == 0
    cluster.wait(lambda: cluster.running() == {"node2"}, "the failover")
    shell(cluster[2], "crm_resource --resource service --clear")

    with Machine(packages.root_file_system(), "node1") as fresh:
        cluster.boot(1, fresh)
        shutil.copytree(cluster[2].root / "root/.ssh", fresh.root / "root/.ssh", dirs_exist_ok=True)
        shell(fresh, "systemctl start corosync pacemaker")  # As Debian's packages do.
        assert findings(cluster[2], "explain node1 --ssh") == ["node-unconfigured"]
        install(cluster, fresh, origin)
        assert findings(cluster[2], "status --ssh") == findings(cluster[2], "explain node1 --ssh") == ["node-unconfigured"]
        assert findings(fresh) == ["node-unconfigured"]
        for node, line in ((cluster[2], "start node1"), (cluster[2], "config sync"), (fresh, "config sync --force")):
            status, text = ctl(node, f"corosyncctl {line}")
            assert (status, "corosyncctl node add" in text) == (1, True)

        assert [step()[0] for step in steps(cluster, "Replacing a node")] == [0, 0]
        cluster.settle()
        assert cluster.events("start", "stop")[-1] == ("node2", "start")
        assert "Resources: service on node2." in ctl(fresh, "corosyncctl status")[1]


@contextlib.contextmanager
def polling(outputs, *nodes):
    """Keep running status and doctor on these nodes in turn, and add their JSON to ``outputs``."""
    done = threading.Event()

    def poll(command):
        line = f"PATH=/usr/local/bin:$PATH; corosyncctl {command} --json"
        for node in itertools.takewhile(lambda _: not done.is_set(), itertools.cycle(nodes)):
            result = node.run("sh", "-c", line, check=False)
            assert "Traceback" not in result.stderr, result.stderr
            if result.stdout:
                outputs.append(json.loads(result.stdout))
            else:  # The daemon has stopped in the middle of the command.
                print(f"{node.name}: {command}: {result.stderr}")

    with ThreadPoolExecutor(2) as pool:
        polls = [pool.submit(poll, command) for command in ("status", "doctor")]
        try:
            yield
        finally:
            done.set()
    for each in polls:
        each.result()


def test_planned_work_and_a_successful_fence_raise_no_alarm(cluster):
    def settle():
        wait_for(cluster, lambda: not cluster.problem(), "a complete cluster")
        cluster.settle()

    outputs = []
    with polling(outputs, *cluster.nodes):
        cluster[1].run("cibadmin", "--modify", "--allow-create", "--xml-text", RESOURCES)
        settle()
        shell(cluster[1], "crm_resource --resource service --move --node node1; crm_resource --wait")
        shell(cluster[1], "crm_resource --resource service --clear; crm_resource --wait")
        assert ctl(cluster[1], "corosyncctl restart --all")[0] == 0
    for number, other in ((1, 2), (2, 1)):
        with polling(outputs, cluster[other]):
            cluster.reboot(number)
        with polling(outputs, cluster[number], cluster[other]):
            settle()
    assert cluster.events("off") == []
    with polling(outputs, cluster[1]):
        cluster[2].power_off()
        wait_for(cluster, lambda: cluster.events("off") and cluster.running() == {"node1"}, "the fence and the failover")
        cluster.power_on(2)
        settle()
    assert [each for output in outputs for each in output["diagnosis"] if each["id"] in ALARMS] == []
    checks = [check["result"] for output in outputs for check in output.get("findings", ()) if check["rule"] == "resources"]
    resources = [output["resources"] for output in outputs if "resources" in output]
    print(f"{len(outputs)} outputs: {len(checks)} of doctor, and {len(resources)} of status with Pacemaker")
    assert "pass" in checks
    assert set(checks) <= {"pass", "unknown"}
    print(f"{sum(bool(each['unclean']) for each in resources)} of them during the fence")
    assert any("files" in each["stopped"] for each in resources)
