"""``setup``, ``node``, ``link`` and ``config sync`` on hosts in namespaces.

``make exhaustive`` runs the tests with OpenSSH's server; the one in CI uses a stand-in for ssh.
"""

import re
import sys
import tarfile

import pytest

from corosynclab import wait_until
from corosynclab.waiting import execute
from devtools.lab.operated import operated, unconfigured_hosts
from tests.interop.commands import QUORUM_WATCH, finish, kill_after, run
from tests.interop.labs import wait_links_up

pytestmark = [pytest.mark.interop, pytest.mark.timeout(1200)]

TRAFFIC = """import json, select, sys, libcpg
last, gaps = {}, 0
with libcpg.Cpg() as cpg:
    cpg.join("traffic")
    sent = 0
    while not select.select([sys.stdin], [], [], 0.25)[0]:
        try:
            cpg.mcast(str(sent).encode())
            sent += 1
        except libcpg.TryAgain:
            pass
        for event in cpg.events(timeout=0):
            if isinstance(event, libcpg.Deliver):
                gaps += int(event.data) != last.get(event.nodeid, int(event.data) - 1) + 1
                last[event.nodeid] = int(event.data)
    while last.get(cpg.local_nodeid()) != sent - 1:
        event = cpg.next_event(30)
        if isinstance(event, libcpg.Deliver):
            gaps += int(event.data) != last.get(event.nodeid, int(event.data) - 1) + 1
            last[event.nodeid] = int(event.data)
print(json.dumps({"sent": sent, "gaps": gaps, "senders": sorted(last)}))
"""


@pytest.fixture
def hosts():
    """Four installed hosts with two networks, sshd, ssh settings meant for people, and no configuration."""
    with unconfigured_hosts(links=2) as cluster:
        with (cluster.lab.folder / "ssh_config").open("a") as file:
            file.write("Host *\nRemoteCommand tmux\nRequestTTY force\nPermitLocalCommand yes\nLocalCommand printf hello\n")
        yield cluster


@pytest.mark.extensive
@pytest.mark.parametrize("killed", [True, False], ids=["killed halfway", "with dry runs"])
def test_life_cycle_under_traffic(hosts, killed):
    def change(line, *steps):
        if killed:
            for step in steps or ["write"]:
                kill_after(hosts, line, step)
        else:
            before = [node.file.read_bytes() for node in hosts.lab if node.file.exists()]
            assert run(hosts, f"{line} --dry-run").endswith("Dry run: nothing was changed.\n")
            assert before == [node.file.read_bytes() for node in hosts.lab if node.file.exists()]
        run(hosts, line)

    def addresses(link, *numbers):
        return " ".join(f"node{number}={hosts.lab.network.addresses(number)[link]}" for number in numbers)

    change(f"setup --name example {addresses(0, 1, 2, 3)}", "write", "start")
    for number in (1, 2, 3):
        hosts[number].file.write_text(hosts[number].file.read_text() + f"# A comment of node{number}.\n")
    clients = [hosts[number].popen(sys.executable, "-c", TRAFFIC) for number in (1, 3)]
    watcher = hosts[1].popen(sys.executable, "-c", QUORUM_WATCH)
    change(f"node add {addresses(0, 4)}", "write", "reload")
    change(f"link add {addresses(1, 1, 2, 3, 4)}")
    change("node remove node2", "stop", "write")
    hosts[1].file.write_text(re.sub("(?m)^totem:", "totem:\n  join: 60", hosts[1].file.read_text()))
    comments = [hosts[number].file.read_text().splitlines()[-1] for number in (1, 3)]
    assert "node3 would lose the comment" in run(hosts, "config sync", status=1)
    change("config sync --force")
    change("link remove 0")

    for result in map(finish, clients):
        print(result)
        assert (result["gaps"], result["senders"]) == (0, [1, 3])
    assert finish(watcher) == 0
    assert comments == ["# A comment of node1.", "# A comment of node3."]
    assert "config_version: 6\n" in hosts[4].file.read_text()
    assert hosts[4].key_file.stat().st_mode & 0o777 == 0o400
    assert (hosts.ctl(2, "status")[0], hosts[2].file.exists()) == (3, False)
    status = hosts.json(4, "status")
    assert (status["problems"], status["votes"]["expected"]) == ([], 3)
    assert [(node["name"], [link["number"] for link in node["links"]]) for node in status["nodes"]] == [
        (name, [1]) for name in ("node1", "node3", "node4")
    ]
    run(hosts, "status --ssh")


@pytest.mark.extensive
def test_growing_from_one_node_and_refusals(hosts):
    one, two, three, four = (f"node{node.number}={node.address}" for node in hosts.lab)
    run(hosts, f"setup {one}")
    watcher = hosts[1].popen(sys.executable, "-c", QUORUM_WATCH)
    assert "two_node is set" in run(hosts, f"node add {two} --two-node")
    assert "no node matches this host" in run(hosts, f"node add {three}9", status=1)
    hosts[3].file.write_text("totem: {version: 2, cluster_name: other}\n")
    assert "add --force" in run(hosts, f"node add {three}", status=1)
    assert "two_node" not in run(hosts, f"node add {three} --force").splitlines()[-2]
    assert "other" in hosts[3].file.with_suffix(".yaml.bak").read_text()
    run(hosts, "leave", number=3)
    wait_until(lambda: hosts.json(1, "status")["votes"]["total"] == 2, "node3 to leave")
    before = hosts[1].file.read_text()
    for line in (f"node add {four}", "node remove node2"):
        assert re.search("would lose quorum.*\nNothing was changed", run(hosts, line, status=1))
    assert "the only link" in run(hosts, "link remove 0", status=1)
    assert hosts[1].file.read_text() == before
    assert "the loss of either costs quorum" in run(hosts, "node remove node3")
    run(hosts, "node remove node2")
    assert "gets its vote once it has joined" in run(hosts, f"node add {two}")
    assert hosts.json(1, "status")["votes"]["needed"] == 2
    run(hosts, "node remove node2")
    assert finish(watcher) == 0
    assert hosts.json(1, "status")["votes"]["expected"] == 1


@pytest.mark.extensive
def test_a_key_rotation_reloads_every_partition():
    with operated(2, links=1, totem={"token": 1000}) as cluster:
        cluster.stand_in_for_ssh()
        cluster.lab.cut(2)
        for node in cluster.lab:
            node.start()
        for node in cluster.lab:
            node.wait_members({node.number})
        assert "node2 is in another partition, which was reloaded too" in run(cluster, "key rotate --ssh")
        cluster.lab.heal()
        cluster.lab.wait_ring({1, 2})


@pytest.mark.extensive
def test_disaster_recovery_as_documented():
    with operated(3) as cluster:
        cluster.stand_in_for_ssh()
        cluster.lab.start()
        for number in (2, 3):
            cluster[number].kill()
            (cluster[number].folder / "off").touch()
        cluster[1].wait_members({1})
        del cluster.lab.nodelist[1:]
        cluster.lab.configure(cluster[1])
        status, output = cluster.ctl(1, "config sync")
        assert (status, "--assume-down" in output) == (1, True), output
        run(cluster, "config sync --assume-down node2 --assume-down node3")
        with cluster[1].quorum() as quorum:
            assert quorum.getquorate()


def test_mixed_cluster_keeps_each_format(tmp_path):
    with operated(2, upstream=[2], totem={"config_version": 1, "token": 5000}) as cluster:
        cluster.stand_in_for_ssh()
        cluster[2].file.write_text("# Kept.\n" + cluster[2].file.read_text())
        cluster.lab.start()
        wait_links_up(cluster.lab, 2)
        run(cluster, "link remove 1")
        text = cluster[2].file.read_text()
        assert (text.startswith("# Kept.\n"), "ring1_addr" in text, "config_version: 2" in text) == (True, False, True)
        views = cluster.json(1, "status --ssh")["views"]
        assert [(each["version"].split()[0], each["problems"]) for each in views] == [("corosyncd", []), ("Corosync", [])]
        cluster[2].stop()
        cluster[1].wait_members({1})
        bundle = tmp_path / "report.tar.gz"
        run(cluster, f"report --ssh -o {bundle}")
        with tarfile.open(bundle) as archive:
            contents = b"".join(archive.extractfile(member).read() for member in archive if member.isfile())
        assert cluster[1].key_file.read_bytes()[:32] not in contents
    explained = execute(sys.executable, "-m", "corosyncctl", "explain", "--report", str(bundle)).stdout
    assert re.match("node2 left at .*: its daemon left the ring", explained)  # Corosync does not announce a SIGTERM.
