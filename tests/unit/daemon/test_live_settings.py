"""Each live setting changes the behaviour of a running core, on virtual time.

The values take the daemon's path: from a file, through the reload plan, into the running object. Settings that need sockets or
processes are in tests/interop/test_live_settings.py.
"""

import os
from importlib import import_module
from itertools import pairwise
from unittest.mock import Mock

import pytest

from coroipc.layouts import encode
from corosyncd.config import schema
from corosyncd.config.setting import OnReload
from corosyncd.daemon.runtime.udp_control import UdpControl
from corosyncd.executive.reload_plan import plan
from corosyncd.icmap.values import text, uint64
from corosyncd.log.levels import Priority
from corosyncd.log.records import Record
from corosyncd.log.settings import from_keys
from corosyncd.log.sink import Sink
from corosyncd.totem.ring import State
from corosyncd.totem.wire import FrameType
from corosyncd.transport.udp import MulticastConfig, UdpTransport
from libvotequorum import messages
from tests.support import knet_network, totem_cluster
from tests.support.live_settings import OBSERVED, observes
from tests.support.quorum_cluster import QuorumCluster
from tests.unit.daemon.reloading import File, link, node, reload_knet, seconds_until, sent, time_to_go_down
from tests.unit.engines.watchdog_bench import Guarded


@pytest.fixture
def file(tmp_path):
    return File(tmp_path)


def declared(on_reload):
    sections = schema.SECTIONS.items()
    return {f"{path}.{name}" for path, each in sections for name, key in each.settings().items() if key.on_reload is on_reload}


def test_every_live_setting_has_a_test():
    import_module("tests.unit.daemon.test_live_extensions")
    import_module("tests.interop.test_live_settings")
    import_module("tests.interop.test_segment_offload")
    assert declared(OnReload.LIVE) == OBSERVED


def test_reload_keeps_restart_only_settings(file):
    running = file.keys | {"totem.transport": text("udp")}
    for name in declared(OnReload.RESTART):
        key = name.replace("interface.", "interface.0.").replace("engines.", "system.engines.0.")
        unset = {each: value for each, value in running.items() if each != key} | {"runtime.config.resources": text(key)}
        one, two = (unset | {key: uint64(value)} for value in (1, 2))
        for before, after in ((unset, one), (one, two), (one, unset)):
            assert plan(before, after) == ([], [], [key])


@pytest.mark.extensive
def test_a_change_of_each_refused_setting_rejects_the_file(file):
    first, second = node(1, range(8)), node(2, range(8))
    nodelist = {"node": [first, second]}
    file.reload(nodelist=nodelist)
    of_node = {"nodeid": 9} | {f"ring{link}_addr": "10.9.9.9" for link in range(8)}
    edits = {f"nodelist.node.{key}": {"nodelist": {"node": [first, second | {key: value}]}} for key, value in of_node.items()}
    edits["totem.version"] = {"totem": {"version": 3}}
    edits["totem.interface.knet_transport"] = {"totem": {"interface": {"knet_transport": "sctp"}}}
    edits["totem.transport"] = {"totem": {"transport": "udpu"}, "nodelist": {"node": [node(1, [0])]}}
    assert {key for key, edit in edits.items() if file.refusals(file.load(**edit))} == declared(OnReload.REFUSED)


def test_a_quorum_section_that_could_not_start_rejects_the_file(file):
    (reason,) = file.refusals(file.load(quorum={"expected_votes": 5, "device": {"model": "net"}}))
    assert "quorum.device.votes must be specified" in reason


def test_a_quorum_device_that_conflicts_with_a_running_option_rejects_the_file(file):
    file.keys = dict(file.load(quorum={"last_man_standing": 1}).keys)
    (reason,) = file.refusals(file.load(quorum={"device": {"model": "net"}}))
    assert reason.endswith("not compatible with last_man_standing (the running quorum options stay in force until a restart)")


def test_replacing_the_only_link_of_udpu_rejects_the_file(file):
    old, new = (file.load(totem={"transport": "udpu"}, nodelist={"node": [node(1, [link])]}) for link in (0, 1))
    file.outcome, file.keys = old, dict(old.keys)
    assert "cannot replace the only link of the udpu transport" in file.refusals(new)[0]


@pytest.mark.parametrize(("link", "port"), [(0, 5405), (1, 6000)], ids=["the default port", "a new link"])
def test_a_port_that_moves_no_running_link_needs_no_restart(link, port):
    running = {"nodelist.node.0.ring0_addr": text("10.0.0.1")}
    name = f"totem.interface.{link}.mcastport"
    changes = plan(running, running | {"nodelist.node.0.ring1_addr": text("10.1.0.1"), name: uint64(port)})
    assert changes.after_restart == []
    assert (name, uint64(port)) in changes.changed


# Totem


def longest_gap(times):
    return max(later - earlier for earlier, later in pairwise(times))


def duration(cluster, condition):
    start = cluster.now
    cluster.run_until(condition)
    return cluster.now - start


def lose_token(cluster):
    cluster[1].send(b"busy")
    cluster.run_until(lambda: cluster[3].messages)
    cluster.run(0.001)
    cluster.kill(2)


def detection_time(cluster):
    lose_token(cluster)
    return duration(cluster, lambda: cluster[1].ring.state is State.GATHER)


def warning_time(cluster):
    lose_token(cluster)
    cluster[1].notices.clear()
    return duration(cluster, lambda: cluster[1].notices)


def retransmit_interval(cluster):
    detection_time(cluster)
    return longest_gap(sent(cluster, FrameType.ORF_TOKEN)[-3:])


def consensus_time(cluster):
    cluster.kill(3)
    cluster.kill(2)
    cluster.run_until(lambda: cluster[1].ring.state is State.GATHER)
    return duration(cluster, lambda: cluster.formed((1,)))


def join_interval(cluster):
    consensus_time(cluster)
    return longest_gap(sent(cluster, FrameType.MEMB_JOIN))


def joins_are_delayed(cluster):
    start = cluster.now
    consensus_time(cluster)
    return int(sent(cluster, FrameType.MEMB_JOIN)[0] > start)


def idle_interval(kind):
    def measure(cluster):
        cluster.run(5)
        return longest_gap(sent(cluster, kind)[-4:])

    return measure


def rotations_until_idle(cluster):
    cluster[1].send(b"one")
    cluster.run(0.2)
    return len(sent(cluster, FrameType.ORF_TOKEN))


def largest_burst(cluster):
    for each in cluster.nodes.values():
        each.send(*[bytes(1300)] * 200)
    cluster.run_until(lambda: len(cluster[1].messages) > 300)
    times = sent(cluster, FrameType.MCAST)
    return max(times.count(at) for at in sorted(set(times))[1:])


def deafen(cluster, number=2):
    cluster.passes = lambda _sender, receiver, frame: receiver != number or frame[3] != FrameType.MCAST
    cluster[1].send(b"lost")


def rotations_until(condition):
    def measure(cluster):
        deafen(cluster)
        cluster.run_until(lambda: condition(cluster))
        return len(sent(cluster, FrameType.ORF_TOKEN))

    return measure


def holds_despite_loss(cluster):
    deafen(cluster, 3)  # Its retransmit requests reach the representative.
    cluster.run(0.02)
    return int(cluster.now - sent(cluster, FrameType.ORF_TOKEN)[-1] > 0.005)


HEARTBEAT = {"heartbeat_failures_allowed": 1}
TOTEM = [
    ({"token": 1000}, detection_time, 1.65),
    ({"token_coefficient": 2000}, detection_time, 5.0),
    (HEARTBEAT, detection_time, 0.919),
    (HEARTBEAT | {"max_network_delay": 1000}, detection_time, 1.869),
    ({"token_warning": 20}, warning_time, 0.73),
    ({"token_retransmit": 300}, retransmit_interval, 0.3),
    ({"token_retransmits_before_loss_const": 10}, retransmit_interval, 0.357),
    ({"consensus": 8000}, consensus_time, 8.0),
    ({"join": 200}, join_interval, 0.2),
    ({"send_join": 40}, joins_are_delayed, 1),
    ({"hold": 100}, idle_interval(FrameType.ORF_TOKEN), 0.1),
    ({"hold": 20, "merge": 900}, idle_interval(FrameType.MERGE_DETECT), 0.9),
    ({"seqno_unchanged_const": 100}, rotations_until_idle, 100),
    ({"max_messages": 5}, largest_burst, 5),
    ({"window_size": 300, "max_messages": 60}, largest_burst, 60),
    ({"miss_count_const": 25}, rotations_until(lambda cluster: sent(cluster, FrameType.MCAST, 3)), 25),
    ({"fail_recv_const": 50}, rotations_until(lambda cluster: cluster[2].ring.state is State.GATHER), 52),
    ({"cancel_token_hold_on_retransmit": "no"}, holds_despite_loss, 1),
    ({"cancel_token_hold_on_retransmit": "yes"}, holds_despite_loss, 0),
]


def settings_id(value):
    return ",".join(value) if isinstance(value, dict) else ""


@pytest.mark.extensive
@observes("totem", *(name for settings, *_ in TOTEM for name in settings))
@pytest.mark.parametrize(("settings", "measure", "expected"), TOTEM, ids=settings_id)
def test_totem(file, settings, measure, expected):
    cluster = totem_cluster.formed(3)
    parameters = file.reload(totem=settings)
    for each in cluster.nodes.values():
        each.ring.set_parameters(parameters)
    cluster.run(1)
    for each in cluster.nodes.values():
        each.sent.clear()
    assert measure(cluster) == pytest.approx(expected, rel=0.1)


# knet


def datagrams(network):
    """What node 1 sends to node 2 for a compressible frame of 9 kB, by link."""
    network.nodes[1].send([], 2, knet_network.frame(b"".join(b"%d," % (n * n % 97) for n in range(3000))))
    return {each.link: each.packets for each in network.nodes[1].datagrams}


def bytes_sent(network):
    return sum(map(len, datagrams(network)[0]))


def pings_in_ten_seconds(network):
    link(network).clear()
    network.run(10)
    return link(network).counters["tx_ping_packets"]


def pongs_to_come_up(network):
    time_to_go_down(network)
    network.lose = lambda *_: False
    link(network).clear()
    seconds_until(network, lambda: link(network).connected)
    return link(network).counters["rx_pong_packets"]


def latency_after_one_slow_pong(network):
    link(network).pong(network.now - 0.1, network.now)
    return link(network).latency / 1e6


def time_to_find_a_larger_mtu(network):
    network.interface_mtu = 9000
    return seconds_until(network, lambda: link(network).path.mtu > 1500)


ZLIB = {"knet_compression_model": "zlib"}
KNET = [
    ({"link_mode": "active"}, lambda network: len(datagrams(network)), 2, 2),
    ({"knet_mtu": 900}, lambda network: len(datagrams(network)[0][0]) + 28, 880, 900),
    ({"knet_pmtud_interval": 3}, time_to_find_a_larger_mtu, 0, 3.2),
    (ZLIB, bytes_sent, 100, 400),
    (ZLIB | {"knet_compression_threshold": 20_000}, bytes_sent, 8000, 10_000),
    ({"knet_compression_model": "lz4", "knet_compression_level": 1}, bytes_sent, 100, 500),
    ({"knet_compression_model": "lz4", "knet_compression_level": 60_000}, bytes_sent, 8000, 10_000),
]
LINK = [
    ({"linknumber": 0, "knet_link_priority": 0}, lambda network: min(datagrams(network)), 0, 0),
    ({"linknumber": 1, "knet_link_priority": 2}, lambda network: min(datagrams(network)), 1, 1),
    ({"knet_ping_interval": 550}, pings_in_ten_seconds, 16, 18),
    ({"knet_ping_timeout": 8000}, time_to_go_down, 7, 8.4),
    ({"knet_pong_count": 6}, pongs_to_come_up, 7, 7),
    ({"knet_ping_precision": 2}, latency_after_one_slow_pong, 0.05, 0.052),
]


@pytest.mark.extensive
@observes("totem", *(name for settings, *_ in KNET for name in settings))
@observes("totem.interface", *(name for settings, *_ in LINK for name in settings))
@pytest.mark.parametrize(
    ("settings", "measure", "low", "high"), [*KNET, *(({"interface": each}, *rest) for each, *rest in LINK)], ids=settings_id
)
def test_knet(file, settings, measure, low, high):
    network = knet_network.Network(2, links=2)
    network.run(12)
    reload_knet(file, network, settings)
    network.run(1)
    assert low <= measure(network) <= high


def test_shorter_ping_timers_do_not_take_a_healthy_link_down(file):
    network = knet_network.Network(2, links=2)
    network.run(12)
    for token in (30_000, 500):
        reload_knet(file, network, {"token": token})
        network.run(5)
    assert link(network).up_count == 1


@observes("totem", "downcheck")
def test_downcheck(file):
    transport = UdpTransport(1, {1: "127.0.0.1"}, 20_000 + os.getpid() % 10_000, MulticastConfig("239.192.7.7", 0), lambda: 0.0)
    try:
        published = file.reload(totem={"downcheck": 7000}).published
        UdpControl(transport).apply_settings(file.outcome, file.keys, published)
        transport.handle_timer(1.0)
        assert transport.next_timer == 8.0
    finally:
        transport.close()


# Quorum device, watchdog, log


@observes("quorum.device", "model", "votes", "timeout", "sync_timeout")
def test_quorum_device(file, monkeypatch):
    cluster = QuorumCluster((1, 2, 3), file.keys)
    file.reload(quorum={"device": {"model": "net", "votes": 4, "timeout": 7000, "sync_timeout": 9000}})
    for number in (1, 2, 3):
        cluster.change(number, file.keys)
    timers = []
    monkeypatch.setattr(cluster[1].host, "after", lambda seconds, _token: timers.append(seconds))
    poll = messages.QdevicePollRequest("Q", True, *cluster.vote_count(1).votes.ring_id)
    for request in (messages.QdeviceRegisterRequest("Q"), poll):
        cluster[1].request(cluster[1].connect(), encode(request))
        cluster.run()
    assert cluster.info().total_votes == 7
    cluster[1].engine.configuration_changed((1,), (1,), cluster.vote_count(1).votes.ring_id)
    assert timers == [7, 9]


@observes("resources", "watchdog_timeout")
def test_watchdog_timeout_follows_the_file_and_returns_to_its_default(file):
    guarded = Guarded({"resources.watchdog_device": text("/dev/watchdog")})
    guarded.executive_answers()
    for resources, seconds in (({"watchdog_timeout": 40}, 40), ({}, 6)):
        file.reload(resources=resources)
        guarded.set("resources.watchdog_timeout", file.keys["resources.watchdog_timeout"])
        assert guarded.machine.watchdog.timeout == seconds


@observes("resources.system", "memory_used.recovery", "load_15min.recovery")
@pytest.mark.parametrize("name", ["memory_used", "load_15min"])
def test_recovery(file, name):
    prefix = f"resources.system.{name}."
    guarded = Guarded({prefix + "state": text("running"), prefix + "last_updated": uint64(1), prefix + "recovery": text("none")})
    file.reload(resources={"system": {name: {"recovery": "reboot"}}})
    guarded.set(prefix + "recovery", file.keys[prefix + "recovery"])
    guarded.host.expire(guarded.engine, prefix)
    assert guarded.machine.ended == ["restart"]


def log_output(file, logging):
    """Return what reaches each target from an info and a debug record after a reload."""
    stderr, syslog, path = [], Mock(), file.folder / "out.log"
    sink = Sink(from_keys(file.keys.items(), str(file.folder))[0], stderr.extend, syslog)
    file.reload(logging=logging, system={"log_dir": str(file.folder)})
    sink.apply(from_keys(file.keys.items(), str(file.folder))[0])
    for priority in (Priority.INFO, Priority.DEBUG):
        sink.write(Record(1, 0.0, "CFG", priority, "text"))
    sink.close()
    facilities = [call.args[1] for call in syslog.write.call_args_list]
    return {"stderr": len(stderr), "syslog": facilities, "file": len(path.read_text().splitlines()) if path.exists() else 0}


PER_SUBSYSTEM = [
    ({"to_logfile": "yes", "logfile": "out.log"}, "file", 1),
    ({"to_file": "yes", "logfile": "out.log"}, "file", 1),
    ({"syslog_facility": "local0"}, "syslog", [16]),
    ({"syslog_priority": "err"}, "syslog", []),
    ({"syslog_level": "err"}, "syslog", []),
    ({"logfile_priority": "err"}, "stderr", 0),
    ({"debug": "on"}, "stderr", 2),
]
SUBSYSTEM_KEYS = {name for settings, *_ in PER_SUBSYSTEM for name in settings}


@observes("logging", "to_stderr", "to_syslog", *SUBSYSTEM_KEYS)
@pytest.mark.parametrize(
    ("settings", "target", "expected"), [*PER_SUBSYSTEM, ({"to_stderr": "no"}, "stderr", 0), ({"to_syslog": "no"}, "syslog", [])]
)
def test_logging(file, settings, target, expected):
    assert log_output(file, settings)[target] == expected


@pytest.mark.extensive
@observes("logging.logger_subsys", "subsys", *SUBSYSTEM_KEYS)
@observes("logging.logging_daemon", "subsys", "name", *SUBSYSTEM_KEYS)
@pytest.mark.parametrize(("section", "keys"), [("logger_subsys", {}), ("logging_daemon", {"name": "corosync"})])
@pytest.mark.parametrize(("settings", "target", "expected"), PER_SUBSYSTEM)
def test_logging_of_one_subsystem(file, section, keys, settings, target, expected):
    assert log_output(file, {section: keys | settings | {"subsys": "CPG"}})[target] != expected
    assert log_output(file, {section: keys | settings | {"subsys": "CFG"}})[target] == expected
