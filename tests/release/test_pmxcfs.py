"""The real pmxcfs on booted machines, with pvecm's configuration: faults, reloads and migration while every node writes.

Each test's temporary directory receives the journals and the lists of acknowledged writes.
"""

import contextlib
import re
import shlex

import pytest

from tests.release.booted import shell
from tests.release.cache import TIME_LIMIT
from tests.release.proxmox.hosts import INSTALL, booted_hosts, image
from tests.release.proxmox.pvecm import LOCAL_FILE, Pvecm
from tests.release.proxmox.writes import Writes

pytestmark = pytest.mark.timeout(2 * TIME_LIMIT)

ALL = [1, 2, 3]
VICTIMS = (1, 3)
"""Node 1 is the ring's representative, and starts the synchronisations of pmxcfs."""


@pytest.fixture(scope="module")
def images():
    with image("corosync") as upstream, image("corosyncd") as own:
        yield {"corosync": upstream, "corosyncd": own}


@pytest.fixture
def daemons():
    return ["corosyncd"] * 3


@pytest.fixture
def hosts(images, daemons, tmp_path):
    with booted_hosts([images[daemon] for daemon in daemons], tmp_path) as hosts:
        yield hosts


@pytest.fixture
def pvecm(hosts):
    pvecm = Pvecm(hosts)
    pvecm.form_cluster(list(hosts.machines))
    return pvecm


@pytest.fixture
def writes(hosts, pvecm):
    writes = Writes(hosts)
    writes.start()
    return writes


def others(number):
    return [each for each in ALL if each != number]


def setting(host, key):
    return shell(host, f"corosync-cmapctl -g {key}").rpartition(" = ")[2]


def ring_id(host):
    return re.search(r"Ring ID: +(\S+)", shell(host, "corosync-quorumtool -s"))[1]


def set_token(pvecm, token):
    with pvecm.editing() as configuration:
        configuration["totem"]["token"] = token


@contextlib.contextmanager
def cut(hosts, writes, number):
    with contextlib.ExitStack() as stack:
        with writes.between_two(number):
            stack.enter_context(hosts.cut(number))
        yield
        hosts.wait_view([number], quorate=False)
        assert "Permission denied" in hosts[number].run("mkdir", "/etc/pve/without-quorum", check=False).stderr


@contextlib.contextmanager
def killed_daemon(hosts, writes, number):
    shell(hosts[number], "systemctl kill --kill-whom=main --signal=KILL corosync")
    yield
    assert hosts[number].run("mkdir", "/etc/pve/without-daemon", check=False).returncode != 0
    shell(hosts[number], "systemctl start corosync")


@contextlib.contextmanager
def paused_node(hosts, writes, number):
    with writes.between_two(number):
        shell(hosts[number], "systemctl kill --signal=STOP corosync pve-cluster")
    yield
    shell(hosts[number], "systemctl kill --signal=CONT corosync pve-cluster")


@contextlib.contextmanager
def power_loss(hosts, writes, number):
    """At boot, pmxcfs starts before the daemon."""
    hosts[number].power_off()
    yield
    hosts.boot(number)


@pytest.mark.parametrize("fault", [cut, killed_daemon, paused_node, power_loss])
def test_no_acknowledged_write_is_lost(fault, hosts, pvecm, writes):
    for victim in VICTIMS:
        with fault(hosts, writes, victim):
            hosts.wait_view(others(victim))
            writes.wait_progress(others(victim))
        pvecm.wait_settled()
        writes.wait_progress(ALL)
    assert writes.lost() == []


@pytest.mark.parametrize("daemons", [["corosyncd"] * 6], ids=["six"])
def test_every_node_writes_again_after_a_split_of_three_against_three(hosts, pvecm, writes):
    """A write that is delivered without quorum makes each pmxcfs leave its group, and join again on the same connection."""
    halves = ([1, 2, 3], [4, 5, 6])
    hosts.network.partition(halves)
    for half in halves:
        hosts.wait_view(half, quorate=False)
    for number in hosts.machines:
        hosts.wait(lambda number=number: leaves(hosts, number), f"pmxcfs to leave its group on pve{number}")
    hosts.network.partition([hosts.machines])
    pvecm.wait_settled()
    writes.wait_progress(hosts.machines)
    assert [leaves(hosts, number) for number in hosts.machines] == [1] * 6


def leaves(hosts, number):
    """Return how often a host's pmxcfs has left the group of its database."""
    return hosts.journal(number, "--unit=pve-cluster").count("[dcdb] crit: leaving CPG group")


def test_restarting_the_services_loses_no_write(hosts, pvecm, writes):
    for units in ("corosync", "pve-cluster", "corosync pve-cluster"):
        for victim in VICTIMS:
            shell(hosts[victim], f"systemctl restart {units}")
            writes.wait_progress(ALL)
            pvecm.wait_settled()
    assert writes.lost() == []


@pytest.mark.parametrize("daemons", [["corosyncd"] * 3, ["corosync", "corosyncd", "corosyncd"]], ids=["alike", "mixed"])
def test_an_edit_reloads_every_node_without_a_new_ring(hosts, pvecm, writes):
    before = ring_id(hosts[1])
    assert [setting(hosts[number], "runtime.config.totem.token") for number in ALL] == ["3125"] * 3
    set_token(pvecm, 5000)
    pvecm.wait_settled()
    writes.wait_progress(ALL)
    assert [setting(hosts[number], "runtime.config.totem.token") for number in ALL] == ["5125"] * 3
    assert ring_id(hosts[1]) == before
    assert "corosync-cfgtool -R failed" not in hosts.journal(1, "--unit=pve-cluster")
    assert writes.lost() == []


def test_a_leftover_yaml_file_blocks_only_its_own_nodes_reload(hosts, pvecm, writes):
    leftover = "/etc/corosync/corosync.yaml"
    shell(hosts[2], f"corosyncctl config convert {LOCAL_FILE} -o {leftover}")
    set_token(pvecm, 5000)
    hosts.wait(lambda: leftover in hosts.journal(2, "--unit=corosync", "--priority=err"), "an error that names the file")
    writes.wait_progress(ALL)
    assert [setting(hosts[number], "runtime.config.totem.token") for number in ALL] == ["5125", "3125", "5125"]
    assert "corosync.yaml" in hosts[2].run("corosyncctl", "doctor", check=False).stdout

    shell(hosts[2], f"rm {leftover}; corosync-cfgtool -R")
    pvecm.wait_settled()
    assert writes.lost() == []


@pytest.mark.parametrize("daemons", [["corosyncd"] * 3, ["corosyncd", "corosyncd", "corosync"]], ids=["alike", "mixed"])
def test_a_joiner_with_an_old_configuration_leaves_no_group_member_behind(hosts, pvecm, writes):
    """Its pmxcfs is in the groups when the rings merge, and its daemon exits during that synchronisation."""
    shell(hosts[3], "systemctl stop corosync")
    set_token(pvecm, 5000)
    hosts.wait_view([1, 2], config_version=pvecm.config_version)
    with hosts.cut(3):
        shell(hosts[3], "systemctl start corosync")
        hosts.wait(lambda: len(group_members(hosts[3])) == 2, "pmxcfs to join its two groups")
    hosts.wait_exit(3)
    assert "config version" in hosts.journal(3, "--unit=corosync", "--priority=err")
    writes.wait_progress([1, 2])
    hosts.wait_view([1, 2])
    assert [group_members(hosts[number]) for number in (1, 2)] == [[1, 1, 2, 2]] * 2

    shell(hosts[1], f"cp {LOCAL_FILE} /lab/current")
    shell(hosts[3], f"cp /lab/current {LOCAL_FILE}; systemctl start corosync")
    pvecm.wait_settled()
    writes.wait_progress(ALL)
    assert writes.lost() == []


def group_members(host):
    """Return the node id of every member of every group."""
    return sorted(map(int, re.findall(r"^\s+\d+\s+(\d+) \(", shell(host, "corosync-cpgtool"), re.MULTILINE)))


@pytest.mark.parametrize("daemons", [["corosync"] * 3], ids=["corosync"])
def test_migration_and_rollback_lose_no_write(hosts, pvecm, writes):
    """These are the commands of docs/howto/proxmox.md."""
    pmxcfs = [shell(hosts[number], "cat /run/pve-cluster.pid") for number in ALL]

    def check(*daemons):
        pvecm.wait_settled()
        writes.wait_progress(ALL)
        assert tuple(map(hosts.daemon, ALL)) == daemons
        assert [shell(hosts[number], "systemctl is-enabled corosync") for number in ALL] == ["enabled"] * 3
        assert [shell(hosts[number], "cat /run/pve-cluster.pid") for number in ALL] == pmxcfs

    shell(hosts[1], f"{INSTALL['corosyncd']}; corosyncctl restart pve1")
    check("corosyncd", "corosync", "corosync")
    shell(hosts[1], f"corosyncctl restart pve2 pve3 --run {shlex.quote(INSTALL['corosyncd'])}")
    check("corosyncd", "corosyncd", "corosyncd")
    set_token(pvecm, 5000)
    pvecm.wait_settled()
    shell(hosts[1], f"corosyncctl restart --all --run {shlex.quote(INSTALL['corosync'])}")
    check("corosync", "corosync", "corosync")
    assert writes.lost() == []
