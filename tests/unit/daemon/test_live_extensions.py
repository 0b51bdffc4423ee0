"""A reload turns each difference from Corosync off, and on again."""

from itertools import pairwise

import pytest

from corosyncd.config.ring_parameters import EXTENSIONS
from corosyncd.link.messages import Multicast
from corosyncd.totem.ring import State
from corosyncd.totem.traffic.pacing import PERIOD
from corosyncd.totem.wire import FrameType, encode_memb_join, memb_join
from tests.support import knet_network
from tests.support.executive_cluster import idle_node, let_time_pass
from tests.support.live_settings import observes
from tests.support.totem_cluster import addresses, formed, inject, last_token, voting
from tests.unit.daemon.reloading import File, link, reload_knet, sent, time_to_go_down

pytestmark = pytest.mark.extensive

TIMERS = {"token": 500, "token_coefficient": 0}


def exceeds_max_messages(cluster):
    cluster[1].send(*[bytes(1300)] * 200)
    cluster.run_until(lambda: len(cluster[2].messages) == 200)
    times = sent(cluster, FrameType.MCAST)
    return max(map(times.count, times)) > cluster.parameters.max_messages


def prepares_an_exit_notice_on_the_next_ring(cluster):
    cluster[1].ring.force_gather(cluster.now)
    cluster[1].act()
    cluster.run(0.3)
    return bool(cluster[2].ring.exit_notice())


def retransmits_a_token_early(cluster):
    cluster[1].send(b"busy")
    cluster.run_until(lambda: cluster[3].messages)
    cluster.run(0.001)
    cluster.kill(2)
    cluster[1].sent.clear()
    cluster[1].send(b"waiting")  # An idle ring leaves the token to Corosync's timer.
    cluster.run(0.05)
    return len(sent(cluster, FrameType.ORF_TOKEN)) > 1


def excludes_an_end_of_a_broken_pair(cluster):
    cluster.passes = lambda sender, receiver, _frame: {sender, receiver} != {1, 3}
    cluster.run(8.0)
    return bool(cluster[2].ring.broken_pairs(cluster.now))


def refuses_an_unlisted_node(cluster):
    cluster[1].ring.set_nodes(addresses({1: 1, 2: 2, 3: 3}), cluster.now)
    cluster[1].ring.receive(encode_memb_join(memb_join(sender=9, ring_seq=1, proc=(9,))), 0, cluster.now)
    return cluster[1].ring.state is State.OPERATIONAL


def recovers_from_a_false_sequence_number(cluster):
    voting(cluster).run(0.3)
    token = last_token(cluster, 1)
    inject(cluster, 1, token._replace(nodeid=2, seq=token.seq + 1, token_seq=token.token_seq + 100))
    cluster.run(0.01)
    cluster[3].send(b"after")
    cluster.run(1.0)
    return (3, b"after") in cluster[1].messages


def holds_the_token_for_a_stream(cluster):
    for _ in range(400):
        cluster[2].send(b"one", b"two")
        cluster.run(0.00005)
    return max(later - earlier for earlier, later in pairwise(sent(cluster, FrameType.ORF_TOKEN, 2))) > 0.9 * PERIOD


EFFECTS = {
    "adaptive_window": exceeds_max_messages,
    "early_gather_wait": prepares_an_exit_notice_on_the_next_ring,
    "fast_failover": prepares_an_exit_notice_on_the_next_ring,
    "loss_adaptation": retransmits_a_token_early,
    "nodelist_check": refuses_an_unlisted_node,
    "quarantine": excludes_an_end_of_a_broken_pair,
    "stall_recovery": recovers_from_a_false_sequence_number,
    "token_pacing": holds_the_token_for_a_stream,
}


def reload(cluster, file, **totem):
    parameters = file.reload(totem=TIMERS | totem)
    for node in cluster.nodes.values():
        node.ring.set_parameters(parameters)
        node.act()
        node.sent.clear()


@observes("totem", *EXTENSIONS)
@pytest.mark.parametrize("values", [["no"], ["no", "yes"]], ids=["off", "on again"])
@pytest.mark.parametrize("setting", EXTENSIONS)
def test_ring(tmp_path, setting, values):
    cluster, file = formed(3, TIMERS), File(tmp_path)
    for value in values:
        reload(cluster, file, **{setting: value})
    assert EFFECTS[setting](cluster) == (values[-1] == "yes")


@observes("totem", "extensions")
@pytest.mark.parametrize("overridden", [False, True])
@pytest.mark.parametrize("setting", sorted(set(EXTENSIONS) - {"early_gather_wait"}))
def test_all_off_unless_overridden(tmp_path, setting, overridden):
    cluster = formed(3, TIMERS)
    prerequisites = {"quarantine": "yes"} if setting == "stall_recovery" else {}
    reload(cluster, File(tmp_path), extensions="no", **prerequisites, **{setting: "yes"} if overridden else {})
    assert EFFECTS[setting](cluster) == overridden


def test_turning_exclusion_off_releases_an_excluded_node(tmp_path):
    cluster = formed(3, TIMERS)
    assert excludes_an_end_of_a_broken_pair(cluster)
    cluster.passes = lambda *_: True
    reload(cluster, File(tmp_path), quarantine="no")
    assert cluster[2].ring.broken_pairs(cluster.now) == []
    cluster.run_until(lambda: cluster.formed((1, 2, 3)), 2.0)


@observes("totem", "quarantine_hold")
@pytest.mark.parametrize(("value", "back"), [("0", True), ("500", True), ("60000", False)])
def test_a_reload_shortens_or_ends_a_hold_down(tmp_path, value, back):
    cluster = formed(3, TIMERS | {"quarantine_hold": 110_000})
    for node in cluster.nodes.values():
        node.ring.set_majority({1: 1, 2: 1, 3: 1}, 2, cluster.now)
    for _ in range(2):
        cluster.passes = lambda sender, receiver, _frame: 3 not in (sender, receiver)
        cluster.run_until(lambda: cluster.formed((1, 2)), 5.0)
        cluster.passes = lambda *_: True
        cluster.run(2.0)
    assert cluster.formed((1, 2))
    reload(cluster, File(tmp_path), quarantine_hold=value)
    cluster.run(2.0)
    assert cluster.formed((1, 2, 3)) is back


@observes("totem", "knet_fast_ping")
@pytest.mark.parametrize(("value", "pings"), [("yes", range(6, 12)), ("no", range(1, 4))])
@pytest.mark.parametrize("setting", ["knet_fast_ping", "extensions"])
def test_knet_fast_ping(tmp_path, setting, value, pings):
    network = knet_network.Network(2, links=2)
    network.run(12)
    reload_knet(File(tmp_path), network, {setting: value})
    link(network).clear()
    time_to_go_down(network)
    assert link(network).counters["tx_ping_packets"] in pings
    network.run(1.0)
    network.lose = lambda number, *_: number != 0
    network.run(0.25)
    assert link(network).connected == (value == "yes")
    network.run(5.0)
    assert link(network).connected


def reload_executive(node, folder, section, setting, value):
    file = File(folder)
    file.reload(**{section: {setting: value}})
    node.config_map.set(f"{section}.{setting}", file.keys[f"{section}.{setting}"], client=False)


@observes("system", "engine_restart")
@pytest.mark.parametrize(("value", "statuses"), [("yes", []), ("no", [15])])
def test_engine_restart(tmp_path, value, statuses):
    cluster, node = idle_node()
    reload_executive(node, tmp_path, "system", "engine_restart", value)
    node.kill(node.engines["cfg"])
    cluster.settle()
    let_time_pass(node, 1.0)
    cluster.settle()
    assert [exit_.status for exit_ in node.exits()] == statuses


@observes("system", "drain_on_stop")
@pytest.mark.parametrize("value", ["yes", "no"])
def test_drain_on_stop(tmp_path, value):
    cluster, node = idle_node()
    reload_executive(node, tmp_path, "system", "drain_on_stop", value)
    node.ring.hold_normal = True
    node.send(node.engines["cpg"], Multicast(0, [node.engines["cpg"].message(1, b"goodbye")]))
    node.executive.shutdown("a signal", node.now)
    cluster.settle()
    let_time_pass(node, 0.5)
    assert node.ring.left == (value == "no")
