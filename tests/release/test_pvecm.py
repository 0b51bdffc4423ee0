"""pvecm's sequences give the same results on corosyncd as on Debian's Corosync, with the real pmxcfs on booted machines.

Each scenario runs on both. All exit statuses are compared, and the output of Corosync's own tools.
"""

import re
import uuid

import pytest

from corosynclab import LabError
from tests.release.booted import shell
from tests.release.cache import TIME_LIMIT
from tests.release.proxmox.hosts import INSTALL, booted_hosts, image
from tests.release.proxmox.pvecm import KEY, LOCAL_FILE, LOCK, Pvecm

pytestmark = pytest.mark.timeout(2 * TIME_LIMIT)

TOOLS = ("corosync-quorumtool", "corosync-cfgtool", "/usr/sbin/corosync-keygen")
DEVICE_FIELDS = ("Algorithm", "Model", "QNetd host", "State", "Tie-breaker")
"""What the API reads from corosync-qdevice, except for two times."""


@pytest.fixture(scope="module")
def images():
    with image("corosync") as upstream, image("corosyncd") as own:
        yield {"corosync": upstream, "corosyncd": own}


def comparable(pvecm):
    """Return the lines of the transcript, without dates, ring numbers and the lab's subnet."""
    text = ""
    for number, command, done in pvecm.transcript:
        text += f"pve{number}# {command}: exit status {done.returncode}\n"
        if command.startswith(TOOLS):
            text += f"{done.stdout}-- errors\n{done.stderr}"
        elif command.startswith("corosync-qdevice-tool"):
            text += "".join(line for line in done.stdout.splitlines(keepends=True) if line.startswith(DEVICE_FIELDS))
    text = text.replace(pvecm.hosts.address(1).removesuffix("1"), "SUBNET.")
    return re.sub(r"^(Date:|Ring ID: +\w+\.).*", r"\1", text, flags=re.MULTILINE).splitlines()


def look(pvecm, numbers, *, expected, total):
    """Record ``status`` and ``nodes`` on these hosts, once they are the only members and count these votes."""
    votes = rf"(?s)Nodes: +{len(numbers)}\n.*Expected votes: +{expected}\n.*Total votes: +{total}\n"
    if total > len(numbers):
        votes += r"(?!.*\b(NA|NV|NR)\b)"  # Every node's device is registered, alive and voting.
    for number in numbers:
        host = pvecm.hosts[number]
        pvecm.hosts.wait(lambda host=host: re.search(votes, host.run("corosync-quorumtool", check=False).stdout), votes)
    for number in numbers:
        pvecm.status(number)
        pvecm.nodes(number)


def assert_writable(hosts, *numbers):
    for writer in numbers:
        name = f"/etc/pve/{uuid.uuid4()}"
        shell(hosts[writer], f"touch {name}")
        for reader in numbers:
            hosts.wait_file(reader, name)


def create_add_and_delete(hosts, pvecm):
    pvecm.form_cluster([1])
    look(pvecm, [1], expected=1, total=1)
    for number in (2, 3):
        pvecm.add(number)
        pvecm.wait_settled()
        look(pvecm, pvecm.numbers, expected=number, total=number)
        assert not pvecm.is_joinable(number)
    assert_writable(hosts, 1, 2, 3)

    pvecm.delnode(3)
    pvecm.wait_settled()
    hosts.wait_exit(3)
    pvecm.status(3)
    pvecm.wait_quorate(3, quorate=False)
    look(pvecm, [1, 2], expected=2, total=2)
    assert_writable(hosts, 1, 2)


def expected_votes_and_deleting_dead_nodes(hosts, pvecm):
    pvecm.form_cluster([1, 2, 3])
    assert pvecm.expected(1).returncode != 0
    hosts[3].power_off()
    hosts.wait_view([1, 2])
    look(pvecm, [1, 2], expected=3, total=2)
    pvecm.delnode(3)
    pvecm.wait_settled()
    look(pvecm, [1, 2], expected=2, total=2)

    hosts[2].power_off()
    hosts.wait_view([1], quorate=False)
    look(pvecm, [1], expected=2, total=1)
    pvecm.wait_quorate(1, quorate=False)
    assert pvecm.expected(1).returncode == 0
    hosts.wait_view([1])
    look(pvecm, [1], expected=1, total=1)
    pvecm.delnode(2)
    pvecm.wait_settled()
    look(pvecm, [1], expected=1, total=1)
    assert_writable(hosts, 1)


def deleting_the_running_node_of_two(hosts, pvecm):
    """pvecm kills the other node before it writes, and thereby takes away its own quorum."""
    pvecm.form_cluster([1, 2])
    with pytest.raises(LabError):
        pvecm.delnode(2)
    hosts.wait_exit(2)
    look(pvecm, [1], expected=2, total=1)
    pvecm.expected(1)
    pvecm.wait_quorate(1)
    # pmxcfs has left its group because of the write without quorum. pvecm would also wait two minutes for its lock to expire.
    hosts.wait(lambda: hosts[1].run("rmdir", LOCK, check=False).returncode == 0, "pmxcfs to accept changes again")
    pvecm.delnode(2)
    pvecm.wait_settled()
    look(pvecm, [1], expected=1, total=1)


def set_up_device(hosts, pvecm, numbers, votes):
    arbiter = len(numbers) + 1
    shell(hosts[arbiter], "systemctl start corosync-qnetd")
    pvecm.form_cluster(numbers)
    pvecm.qdevice_setup(arbiter)
    pvecm.wait_settled()
    look(pvecm, numbers, expected=votes, total=votes)
    for number in numbers:
        assert re.search(r"State:\s+Connected", pvecm.run(number, "corosync-qdevice-tool -sv").stdout)


def device_for_two_nodes(hosts, pvecm):
    set_up_device(hosts, pvecm, [1, 2], votes=3)
    hosts[2].power_off()
    hosts.wait_view([1])
    look(pvecm, [1], expected=3, total=2)
    assert_writable(hosts, 1)
    hosts.boot(2)
    pvecm.wait_settled()
    look(pvecm, [1, 2], expected=3, total=3)

    pvecm.qdevice_remove()
    pvecm.wait_settled()
    look(pvecm, [1, 2], expected=2, total=2)
    assert_writable(hosts, 1, 2)


def forced_device_for_three_nodes(hosts, pvecm):
    set_up_device(hosts, pvecm, [1, 2, 3], votes=5)
    assert_writable(hosts, 1, 2, 3)
    pvecm.qdevice_remove()
    pvecm.wait_settled()
    look(pvecm, [1, 2, 3], expected=3, total=3)


SCENARIOS = {
    create_add_and_delete: 3,
    expected_votes_and_deleting_dead_nodes: 3,
    deleting_the_running_node_of_two: 2,
    device_for_two_nodes: 3,
    forced_device_for_three_nodes: 4,
}
"""The number of hosts that each needs."""


@pytest.mark.parametrize("scenario", SCENARIOS)
def test_both_daemons_give_the_same_results(scenario, images, tmp_path):
    results = {}
    for daemon, tree in images.items():
        (folder := tmp_path / daemon).mkdir()
        with booted_hosts([tree] * SCENARIOS[scenario], folder) as hosts:
            scenario(hosts, pvecm := Pvecm(hosts))
            assert hosts.daemon(1) == daemon
            results[daemon] = comparable(pvecm)
            (folder / "transcript").write_text("\n".join(results[daemon]))
    assert results["corosyncd"] == results["corosync"]


@pytest.mark.parametrize("daemon", INSTALL)
def test_create_always_starts_the_daemon(daemon, images, tmp_path):
    """``systemctl restart corosync pve-cluster`` usually starts the daemon before pmxcfs has written its file.

    Only pve-cluster's Wants starts it after that, provided that the first attempt is over. This is a race, hence the repetition.
    """
    with booted_hosts([images[daemon]], tmp_path) as hosts:
        for attempt in range(10):
            Pvecm(hosts).create()
            hosts.wait(lambda: "corosync" not in shell(hosts[1], "systemctl list-jobs"), "the end of the start")
            assert hosts[1].run("systemctl", "is-active", "corosync", check=False).stdout == "active\n", attempt
            shell(hosts[1], f"systemctl stop corosync pve-cluster; rm {KEY} {LOCAL_FILE} /var/lib/pve-cluster/config.db")
            shell(hosts[1], "systemctl reset-failed; systemctl start pve-cluster")
            hosts.wait(lambda: "corosync" not in shell(hosts[1], "systemctl list-jobs"), "a standalone host")
