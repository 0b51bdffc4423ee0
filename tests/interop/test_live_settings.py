"""Live settings whose effect shows on the wire or to clients, on real daemons. The others are in tests/unit/daemon."""

import hmac
import json
import os
import re
import socket
import sys

import pytest

from corosynclab import DEADLINE, wait_until
from libcmap import Cmap
from libvotequorum import Votequorum
from tests.interop.labs import running_lab
from tests.support.live_settings import observes
from tests.support.series import series

pytestmark = [pytest.mark.interop, pytest.mark.timeout(300)]

CLEAR = {"transport": "knet", "crypto_cipher": "none", "crypto_hash": "none"}


@pytest.fixture(scope="module")
def pair():
    with running_lab(2, totem=CLEAR) as lab:
        yield lab


def ctl(node, *words):
    return node.run(sys.executable, "-m", "corosyncctl", *words, check=False)


def reload(lab, *options, **sections):
    for node in lab:
        lab.configure(node, **sections)
    done = ctl(lab[1], "reload", *options)
    assert done.returncode == 0, done


def wait_packet(lab, accept):
    """Wait for a packet from node 1 to node 2 for which ``accept(tos, udp_payload)`` is true."""
    with lab[2].network(), socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_UDP) as capture:
        capture.settimeout(DEADLINE)
        wait_until(lambda: accept((packet := capture.recv(65536))[1], packet[28:]), "the packet", lab.logs)


def keys(node, prefix):
    with node.connect(Cmap) as cmap:
        return {key.removeprefix(prefix): value.value for key, value in cmap.items(prefix)}


@observes("totem", "ip_dscp", "block_unlisted_ips")
@pytest.mark.parametrize("transport", series(["knet", "udpu", "udp"]))
def test_socket_settings(transport):
    with running_lab(2, totem=CLEAR | {"transport": transport, "ip_dscp": "af11", "block_unlisted_ips": "no"}) as lab:
        wait_packet(lab, lambda tos, _: tos == 10 << 2)
        reload(lab, totem={"ip_dscp": "ef", "block_unlisted_ips": "yes"})
        wait_packet(lab, lambda tos, _: tos == 46 << 2)
        with lab[1].network(), socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as stranger:
            stranger.bind(("127.0.0.9", 0))
            stranger.sendto(b"unlisted", (lab[1].address, lab.network.port))
        lab[1].poll(["corosync-cmapctl", "-m", "stats"], re.compile(r"foreign_source \(\w+\) = 1").search, "the dropped packet")


@observes("totem", "crypto_cipher", "crypto_hash", "secauth", "key", "keyfile")
def test_encryption(pair):
    def wait_signed(key, name, encrypted):
        size = len(hmac.digest(key, b"", name))

        def accept(_tos, data):
            in_clear = data[0] == 1 and data[2:4] == b"\0\1"
            return hmac.digest(key, data[:-size], name) == data[-size:] and in_clear != encrypted

        wait_packet(pair, accept)

    other = pair.folder / "other-key"
    other.touch(0o600)
    other.write_bytes(os.urandom(128))
    reload(pair, totem={"crypto_hash": "sha1", "keyfile": str(other)})
    wait_signed(other.read_bytes(), "sha1", encrypted=False)
    reload(pair, totem={"crypto_cipher": "aes128", "crypto_hash": "sha512", "key": "k" * 200})
    wait_signed(b"k" * 200 + b"\0", "sha512", encrypted=True)
    for node in pair:
        pair.configure(node, totem={"secauth": "on"})
        node.file.write_text(re.sub(r" *crypto_.*\n", "", node.file.read_text()))
    assert ctl(pair[1], "reload").returncode == 0
    wait_signed(pair[1].key_file.read_bytes(), "sha256", encrypted=True)


@observes("quorum", "expected_votes", "two_node")
@observes("nodelist.node", "quorum_votes")
def test_votes(pair):
    heavy = {"node": [pair.nodelist[0], pair.nodelist[1] | {"quorum_votes": 4}]}
    with pair[1].connect(Votequorum) as votequorum:
        for sections, needed in (
            ({"nodelist": heavy}, 3),
            ({"quorum": {"expected_votes": 7}}, 4),
            ({"quorum": {"two_node": 1}}, 1),
        ):
            reload(pair, "--force", **sections)  # Such large steps cost quorum, so the guard would refuse them.
            wait_until(lambda needed=needed: votequorum.getinfo().quorum == needed, f"a quorum of {needed}", pair.logs)


@observes("totem", "config_version", "cluster_uuid")
@observes("nodelist.node", "name")
@observes("quorum.device", "master_wins")
def test_settings_that_other_nodes_and_programs_read(pair):
    nodelist = {"node": [pair.nodelist[0], pair.nodelist[1] | {"name": "renamed"}]}
    reload(pair, totem={"config_version": 7, "cluster_uuid": "u"}, nodelist=nodelist, quorum={"device": {"master_wins": 1}})
    wait_until(lambda: keys(pair[1], "runtime.members.2.").get("config_version") == 7, "node 2's version", pair.logs)
    assert "renamed" in pair[1].run("corosync-quorumtool", "-l", check=False).stdout
    assert (keys(pair[1], "totem.")["cluster_uuid"], keys(pair[1], "quorum.device.")) == ("u", {"master_wins": 1})


@observes("uidgid", "uid", "gid")
def test_access(pair):
    client = ("setpriv", "--reuid=4711", "--regid=4712", "--clear-groups", "corosync-cmapctl", "-g", "totem.version")
    for uidgid in ({"uid": 4711}, {}, {"gid": 4712}):
        reload(pair, uidgid=uidgid)
        assert (pair[1].run(*client, check=False).returncode == 0) == bool(uidgid)


@observes("resources.system", "memory_used.max", "memory_used.poll_period", "load_15min.max", "load_15min.poll_period")
def test_monitoring_starts_and_stops(pair):
    names = ("memory_used", "load_15min")

    def read(leaf):
        return [keys(pair[1], "resources.system.")[f"{name}.{leaf}"] for name in names]

    reload(pair, resources={"system": {name: {"max": 9999, "poll_period": 3500} for name in names}})
    wait_until(lambda: all(read("last_updated")), "the first readings", pair.logs)
    first = read("last_updated")
    wait_until(lambda: set(read("last_updated")).isdisjoint(first), "the second readings", pair.logs)
    assert min(read("last_updated")) - min(first) > 3.4e9  # The default period is 3 s.
    reload(pair)
    wait_until(lambda: read("state") == ["stopped"] * 2, "the end of monitoring", pair.logs)


@observes("logging", "timestamp", "fileline", "function_name", "format", "blackbox")
def test_log_layout(pair):
    node = pair[1]

    def next_line(**logging):
        reload(pair, logging=logging)
        marker = f"marker_{len(logging)}"
        reload(pair, logging=logging, totem={marker: 1})
        node.wait_logged(marker)
        return next(line for line in node.written().splitlines() if marker in line)

    assert re.match(r"warning \[CFG *\] \S*\.py:\w+:\d+ ", next_line(timestamp="off", fileline="on", function_name="on"))
    assert json.loads(next_line(format="json", blackbox="off"))["subsystem"] == "CFG"
    recorded = "".join(file.read_text() for file in node.state.glob("fdata-*"))
    assert ("marker_3" in recorded, "marker_2" in recorded) == (True, False)


@observes("system", "strict")
def test_a_refusal_on_one_node_fails_the_command_until_it_is_corrected(pair):
    pair.configure(pair[1], totem={"unknown": 1})
    pair.configure(pair[2], totem={"unknown": 1}, system={"strict": "yes"})
    done = ctl(pair[1], "reload", "--json")
    first, second = json.loads(done.stdout)["nodes"]
    assert (done.returncode, first["status"], second["status"]) == (1, "applied", "refused")
    assert "totem.unknown" in second["detail"] == keys(pair[2], "config.")["reload_error_message"]
    reload(pair)
    assert "reload_error_message" not in keys(pair[2], "config.")


def test_a_name_that_resolves_elsewhere_is_refused_even_for_a_node_that_never_joined(pair):
    hosts = pair.folder / "hosts"
    first, second = (pair.network.addresses(number)[0] for number in (3, 4))
    hosts.write_text(f"{first} third\n")
    for node in pair:
        node.run("mount", "--bind", hosts, "/etc/hosts")
    reload(pair, nodelist={"node": [*pair.nodelist, {"nodeid": 3, "ring0_addr": "third"}]})
    hosts.write_text(f"{second} third\n")
    for options in (["--dry-run"], []):
        done = ctl(pair[1], "reload", *options)
        assert done.returncode == 1
        assert f"addr changed from {first} to {second}" in done.stdout


@observes("totem", "fast_failover")
def test_fast_failover():
    """With this token timeout, only fast failover can evict the node before the test's deadline."""
    interface = [{"linknumber": 0, "knet_ping_interval": 200, "knet_ping_timeout": 5000}]
    timers = {"token": 300_000, "token_retransmit": 200, "interface": interface}
    with running_lab(2, totem=CLEAR | {"fast_failover": "no"}) as lab:
        reload(lab, totem=timers | {"fast_failover": "yes"})
        lab[2].kill()
        assert lab[1].wait_members([1])
