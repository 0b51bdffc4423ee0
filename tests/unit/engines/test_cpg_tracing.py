"""The cpg engine logs joins, leaves and multicast requests only when the log level asks for them."""

import pytest

from corosyncd.engines.cpg.engine import CpgEngine
from corosyncd.engines.engine import KeyChange
from corosyncd.engines.testing import Cluster
from corosyncd.icmap.values import text, uint32
from libcpg.messages import Fragment
from tests.unit.engines.cpg_program import Program

ADDRESS = "r(0) ip(10.0.0.2) "


def cluster_with(**logging):
    keys = {f"logging.{key}": text(value) for key, value in logging.items()}
    keys |= {"nodelist.node.0.nodeid": uint32(2), "nodelist.node.0.ring0_addr": text("10.0.0.2")}
    return Cluster(CpgEngine, [1, 2], {1: keys})


def test_joins_and_leaves_name_the_node_the_process_and_the_escaped_group():
    cluster, group = cluster_with(debug="on"), b"a\n\\\xff{}"
    program = Program(cluster[2], 812)
    program.join(group)
    cluster.run()
    cluster.form([1])
    cluster.form([1, 2])
    program.leave(group)
    cluster.run()
    name = r"group:a\x0A\\\xFF{}"
    assert [(each.level, each.text) for each in cluster[1].host.logged] == [
        ("debug", f"got procjoin message from cluster node 2 ({ADDRESS}) for pid 812, {name}"),
        ("debug", f"left_list[0] {name}, ip:{ADDRESS}, pid:812, node:2"),
        ("debug", f"joinlist_messages[0] {name}, ip:{ADDRESS}, pid:812, node:2"),
        ("debug", f"got procleave message from cluster node 2 ({ADDRESS}) for pid 812, {name}"),
    ]
    assert cluster[2].host.logged == []


@pytest.mark.parametrize(
    ("logging", "levels"),
    [
        ({"logfile_priority": "debug"}, ["debug"]),
        ({"logger_subsys.CPG.debug": "trace"}, ["debug", "trace"]),
        ({"logger_subsys.QUORUM.debug": "trace"}, []),
        ({"debug": "trace", "logger_subsys.CPG.debug": "off"}, []),
    ],
)
def test_the_level_is_that_of_the_subsystem(logging, levels):
    cluster = cluster_with(**logging)
    program = Program(cluster[1], 812)
    program.join()
    cluster.run()
    program.send(b"x")
    assert [each.level for each in cluster[1].host.logged] == levels


def test_tracing_follows_a_live_change():
    cluster = cluster_with()
    node, program = cluster[1], Program(cluster[1], 812)
    program.join()
    cluster.run()
    for level in ("on", "trace", "off"):
        _, change = node.host.map.set("logging.debug", text(level), client=False)
        node.engine.keys_changed([KeyChange(*change)])
        program.send(b"x")
        program.send_fragment(b"x", 2, Fragment.FIRST)
    assert [each.text for each in node.host.logged] == [
        "got mcast request on 0x1, pid:812, group:g",
        "got fragmented mcast request on 0x1, pid:812, group:g",
    ]
