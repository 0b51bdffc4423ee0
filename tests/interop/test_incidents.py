"""Sixteen incidents on real daemons: ``status``, ``explain`` and ``doctor`` must name the cause, and say nothing wrong.

Each is staged at node3. One runs in CI; all of them with ``make exhaustive``, which also needs ping.
"""

import gzip
import os
import shutil
import sys
from hashlib import sha256

import pytest

from corosynclab import wait_until
from devtools.lab.operated import PROGRAMS, operated

pytestmark = [pytest.mark.interop, pytest.mark.timeout(300)]
on_demand = pytest.mark.extensive

ALL = (1, 2, 3)
SENDER = """import libcpg, time
with libcpg.Cpg() as cpg:
    cpg.join("load")
    for _ in range(1200):
        cpg.mcast(bytes(8000)); time.sleep(0.05); list(cpg.events(timeout=0))
"""
ANNOUNCER = """import socket, sys, time
card = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM); card.bind(("eth0", 0x806)); mac = card.getsockname()[4]
address = socket.inet_aton(sys.argv[1])
for _ in range(3000):
    card.sendto(bytes.fromhex("0001080006040001") + mac + address + bytes(6) + address, ("eth0", 0x806, 0, 0, b"\\xff" * 6))
    time.sleep(0.05)
"""


@pytest.fixture
def cluster():
    assert shutil.which("ping"), "this test needs the package iputils-ping"
    logging = {"to_logfile": "yes", "logfile": "/var/log/corosync/file/corosync.log"}
    with operated(spare=1, totem={"config_version": 5}, logging=logging) as cluster:
        cluster.stand_in_for_ssh()
        for node in cluster.lab:
            (node.output.parent / "file").mkdir()
        cluster.lab.disable_offload()
        cluster.lab.start(*ALL)
        wait_until(lambda: all(links_up(cluster, number) == 4 for number in (1, 3)), "all links")
        yield cluster


def links_up(cluster, number):
    return cluster[number].run("corosync-cfgtool", "-n").stdout.count(" connected")


def shown(cluster, number, line):
    status, text = cluster.ctl(number, line)
    print(f"node{number}# corosyncctl {line}\n{text}[exit {status}]\n")
    return status, text


def explain(cluster, number, options, *right, wrong=("Check the cables", "shut down cleanly", "No node is missing")):
    text = shown(cluster, number, f"explain {options}")[1]
    assert [each for each in right if each not in text] == []
    assert [each for each in wrong if each in text] == []


def doctor(cluster, number, /, **expected):
    """Each keyword is a rule, with its result and a part of its text. No other rule may blame the network or the settings."""
    findings = {each["rule"].replace("-", "_"): each for each in cluster.json(number, "doctor")["findings"]}
    print(
        *(f"{each['result']} {rule}: {each['measured']}" for rule, each in findings.items() if each["result"] != "pass"), sep="\n"
    )
    for rule, (result, text) in expected.items():
        assert findings[rule]["result"] in result.split("|"), findings[rule]
        assert text in findings[rule]["measured"], findings[rule]
    for rule in {"firewall", "path_mtu", "addresses", "encryption", "configuration", "disk"} - expected.keys():
        assert findings[rule]["result"] in ("pass", "unknown"), findings[rule]


def lose_node3(cluster):
    cluster[1].wait_members({1, 2})
    wait_until(lambda: links_up(cluster, 1) == 2, "the links to node3 to go down")


def restart_node3(cluster, **changes):
    cluster[3].stop()
    cluster[1].wait_members({1, 2})
    cluster.lab.configure(cluster[3], **changes)
    cluster[3].start()


def assert_does_not_invite_split_brain(cluster):
    for line in ("status", "explain quorum"):
        assert "quorum expect" not in shown(cluster, 3, line)[1]


@on_demand
def test_daemon_killed(cluster):
    cluster[3].kill()
    lose_node3(cluster)
    assert shown(cluster, 1, "status")[0] == 1
    for number, options in ((1, ""), (1, "--ssh"), (3, "")):
        explain(cluster, number, options, "crashed or was killed")
    doctor(cluster, 1, cluster=("fail", "crashed or was killed"), firewall=("unknown", ""))
    doctor(cluster, 3, cluster=("fail", "crashed or was killed"))


@on_demand
def test_host_gone(cluster):
    cluster[3].faults.unplug()
    (cluster[3].folder / "off").touch()
    lose_node3(cluster)
    explain(cluster, 1, "--ssh", "stopped responding (host, power")
    doctor(cluster, 1, cluster=("fail", "node3"), network=("warn", "no reply to ping or on the ring from node3"))


@on_demand
def test_daemon_paused(cluster):
    with cluster[3].faults.pause():
        lose_node3(cluster)
        explain(cluster, 1, "--ssh", "node3 is not responding")
        explain(cluster, 3, "", "node3 is not responding")
        doctor(cluster, 3, cluster=("fail", "stopped, hung"))
    cluster.lab.wait_ring(ALL)
    wait_until(lambda: all(links_up(cluster, number) == 4 for number in ALL), "all links")
    explain(cluster, 1, "--ssh", "node3 was not scheduled")
    doctor(cluster, 3, pauses=("warn", "not scheduled"))


@on_demand
@pytest.mark.parametrize("verdict", ["drop", "reject"])
def test_inbound_firewall(cluster, verdict):
    cluster[3].faults.rule(f"udp dport 5405-5406 {verdict}")
    lose_node3(cluster)
    cluster[3].wait_members({3})
    for number, options in ((1, ""), (1, "--ssh"), (3, ""), (3, "--ssh")):
        explain(cluster, number, options, "a firewall")
    doctor(cluster, 1, firewall=("fail", "ours are not answered"))
    doctor(cluster, 3, firewall=("warn", "answers ping"))
    assert "quorum expect" not in shown(cluster, 3, "explain quorum --ssh")[1]
    assert "quorum expect" not in shown(cluster, 3, "status")[1]


@on_demand
@pytest.mark.parametrize("differs", ["key", "cipher"])
def test_different_encryption(cluster, differs):
    if differs == "key":
        cluster[3].key_file.write_bytes(os.urandom(256))
    restart_node3(cluster, totem={"crypto_cipher": "aes128"} if differs == "cipher" else {})
    for number in (1, 3):
        cluster[number].wait_logged("cannot be read", 2)
        explain(cluster, number, "", "the key, the cipher or the hash differs")
        doctor(cluster, number, encryption=("fail", "the key, the cipher or the hash differs"))
    assert_does_not_invite_split_brain(cluster)


@on_demand
def test_mtu_black_hole(cluster):
    address = cluster[3].address
    for number in ALL:
        for side in ("saddr", "daddr"):
            cluster[number].faults.rule(f"ip {side} {address} meta length > 1200 drop")
    explain(cluster, 1, "", "Link 0 to node3", "MTU")
    doctor(cluster, 3, path_mtu=("warn|fail", "MTU"))
    for number in (1, 3):
        cluster[number].popen(sys.executable, "-c", SENDER)
    cluster[1].wait_logged("larger ones are lost")
    explain(cluster, 1, "--ssh", "Link 0 to node3", "knet has lowered its payload")


def test_a_ring_whose_token_is_held_up_is_stalled():
    quick_links = [{"linknumber": 0, "knet_ping_interval": 200, "knet_ping_timeout": 100_000}]
    with operated(2, links=1, totem={"token": 100_000, "interface": quick_links}) as cluster:
        cluster.lab.start()
        with cluster[2].faults.pause():
            status, text = shown(cluster, 1, "status")
        assert (status, "2 of 2 nodes · quorate" in text, "The ring is stalled" in text) == (1, True, True)


@on_demand
def test_stalled_ring():
    """The membership and the token are intact, but no large packet reaches node3. The settings make that state last."""
    with operated(totem={"stall_recovery": "no", "fail_recv_const": 10_000_000}) as cluster:
        cluster.lab.start()
        cluster[3].faults.rule("meta length > 500 drop")
        cluster[1].popen(sys.executable, "-c", SENDER)
        status = wait_until(lambda: (each := cluster.json(3, "status"))["stalled"] and each, "status to report the stall")
    assert "the ring is stalled: messages are not being delivered" in status["problems"]


@on_demand
def test_one_link_lost(cluster):
    for number in ALL:
        for side in ("saddr", "daddr"):
            cluster[number].faults.rule(f"ip {side} {cluster[3].address} drop")
    wait_until(lambda: links_up(cluster, 1) == links_up(cluster, 2) == 3, "link 0 to go down")
    assert shown(cluster, 1, "status")[0] == 1
    explain(cluster, 1, "--ssh", "Link 0 to node3 is down", "Check the cables", wrong=["link 1"])
    doctor(cluster, 1, cluster=("warn", "Link 0 to node3 is down"), network=("warn", "node3"))


@on_demand
def test_packet_loss(cluster):
    cluster[3].faults.drop(200)
    cluster[1].popen(sys.executable, "-c", SENDER)
    wait_until(
        lambda: cluster[3].logged("is losing packets") or cluster[3].logged("only as retransmits"), "the loss to be logged"
    )
    assert shown(cluster, 3, "status")[0] != 0
    for number, options in ((3, ""), (1, "--ssh")):
        explain(cluster, number, options, "acket loss", wrong=("Check the cables", "No node is missing", "firewall"))
    doctor(cluster, 3, losses=("warn", "acket loss"))
    cluster[3].faults.clear()


def impersonate_node3(cluster, links):
    cluster[4].run("ip", "address", "flush", "dev", "eth0")
    for address in cluster.lab.network.addresses(3)[:links]:
        cluster[4].run("ip", "address", "add", f"{address}/24", "dev", "eth0")


@on_demand
def test_duplicate_address(cluster):
    impersonate_node3(cluster, links=1)
    cluster[4].popen(sys.executable, "-c", ANNOUNCER, cluster[3].address)
    cluster[1].wait_logged("link: host: 3 link: 0 is down")
    for number in (1, 3):
        explain(cluster, number, "", f"Duplicate IP address: {cluster[3].address} of node3")
        doctor(cluster, number, addresses=("fail", cluster[3].address))


@on_demand
def test_clone(cluster):
    impersonate_node3(cluster, links=2)
    cluster[4].start()
    cluster[4].wait_ready()
    explain(cluster, 1, "", "Duplicate IP address", "a clone of it", wrong=("Check the cables", "power", "No node is missing"))
    doctor(cluster, 1, addresses=("fail", "of node3"))
    cluster[4].kill()


@on_demand
def test_older_config_version(cluster):
    restart_node3(cluster, totem={"config_version": 4})
    cluster[3].wait_end()
    cluster[1].wait_members({1, 2})
    for number, options in ((1, ""), (1, "node3 --ssh"), (3, "")):
        explain(cluster, number, options, "its config_version is older", wrong=["shut down cleanly"])
    doctor(cluster, 3, configuration=("fail", "config_version"))


@on_demand
@pytest.mark.parametrize(("folder", "text"), [("/var/lib/corosync", "the daemon's state"), ("/var/log/corosync/file", "the log")])
def test_disk_full(cluster, folder, text):
    folder = cluster[3].state if "lib" in folder else folder
    cluster[3].run("sh", "-c", f"mount -t tmpfs -o size=64k tmpfs {folder}; cat /dev/zero > {folder}/filler; true")
    assert shown(cluster, 3, "status")[0] == 0
    doctor(cluster, 3, disk=("fail", f"0 MiB are free for {text}"))


@on_demand
def test_old_node_list(cluster):
    restart_node3(cluster, nodelist={"node": cluster.lab.nodelist[::2]})
    cluster[3].wait_logged("has a different node list")
    for number, options in ((1, "--ssh"), (3, "")):
        explain(cluster, number, options, "the node list of node3 differs")
    explain(cluster, 1, "", "node lists differ")
    doctor(cluster, 3, configuration=("fail", "node list"))
    assert_does_not_invite_split_brain(cluster)


@on_demand
def test_restart_leaves_no_broken_link(cluster):
    restart_node3(cluster)
    cluster.lab.wait_ring(ALL)
    wait_until(lambda: all(links_up(cluster, number) == 4 for number in ALL), "all links")
    explain(cluster, 1, "--ssh", "shut down cleanly", wrong=["unable to reach"])
    explain(cluster, 1, f"--record node2={cluster[2].state}/fdata-events-0.jsonl", "shut down cleanly", wrong=["unable to reach"])


def edit(cluster, **changes):
    cluster.lab.configure(cluster[3], **changes)


def with_new_key(cluster, *, restart):
    cluster[3].key_file.write_bytes(os.urandom(256))
    if restart:
        restart_node3(cluster)
        cluster[1].wait_logged("cannot be read", 2)


def stopped_with(cluster, text):
    cluster[3].stop()
    cluster[3].file.write_text(text)


def stopped_without_tool(cluster):
    cluster[3].stop()
    cluster.install("corosyncctl", f'test ! -e /run/bare || exit 127\nexec {PROGRAMS}/corosyncctl "$@"')
    cluster[3].run("touch", "/run/bare")


OTHER_PORTS = {"interface": [{"linknumber": link, "mcastport": 5415 + link} for link in (0, 1)]}
PRIVATE = "private-value"
STAGED = {
    "another port": (lambda it: restart_node3(it, totem=OTHER_PORTS), "settings-mismatch"),
    "another key": (lambda it: with_new_key(it, restart=True), "key-mismatch"),
    "a replaced key file": (lambda it: with_new_key(it, restart=False), "key-not-in-force config-differs"),
    "an edited file": (lambda it: edit(it, totem={"token": 2500}), "config-not-in-force config-differs"),
    "a private value": (lambda it: edit(it, quorum={"password": PRIVATE}), "config-differs"),
    "an old node list": (lambda it: restart_node3(it, nodelist={"node": it.lab.nodelist[::2]}), "nodelist-mismatch"),
    "stopped, with a typo": (lambda it: stopped_with(it, "totem: {"), "daemon-stopped config-invalid"),
    "stopped, without corosyncctl": (stopped_without_tool, "daemon-stopped"),
    "killed": (lambda it: it[3].kill(), "daemon-crashed"),
}


@on_demand
@pytest.mark.parametrize("name", STAGED)
def test_a_bundle_has_the_findings_of_the_live_cluster(cluster, name):
    def findings(source):
        found = cluster.json(1, f"explain {source}")["diagnosis"]
        return [(each["id"], each["severity"], each["nodes"], each["certain"], each["next_step"]) for each in found]

    stage, expected = STAGED[name]
    stage(cluster)
    if not expected.endswith("config-differs"):
        lose_node3(cluster)
    wait_until(lambda: {*expected.split()} <= {each[0] for each in findings("--ssh")}, expected, lambda: str(findings("--ssh")))
    bundle = cluster.lab.folder / "bundle.tar.gz"
    shown(cluster, 1, f"report --ssh -o {bundle}")
    assert findings(f"--report {bundle}") == findings("--ssh")
    secrets = (PRIVATE, *(sha256(cluster[number].key_file.read_bytes()).hexdigest()[:12] for number in ALL))
    assert [each for each in secrets if each.encode() in gzip.decompress(bundle.read_bytes())] == []
