"""Reloads beside upstream nodes and under Pacemaker, and with every number at its bound."""

import json
import sys
from contextlib import ExitStack
from itertools import cycle
from random import Random

import pytest

from corosynclab import Lab, wait_until
from devtools.campaigns.reconfigure import bounds, differential
from devtools.campaigns.reconfigure.edits import PERMANENT, Configuration
from devtools.campaigns.reconfigure.ring import started, write
from tests.interop.labs import ring_id
from tests.interop.pacemaker_cluster import DAEMONS, pacemaker_on
from tests.support.series import series

pytestmark = [pytest.mark.interop, pytest.mark.timeout(600)]

CTL = (sys.executable, "-m", "corosyncctl")
WAITS = ("token", "token_coefficient", "token_retransmit", "token_retransmits_before_loss_const", "join", "consensus")
"""Each is tested alone by the campaign. At their bounds together, they leave no way to recover from one late packet."""


@pytest.mark.parametrize("upstream", series([(2, 4), (3,), ()]))
def test_removing_a_running_node_evicts_no_other(upstream):
    four, three = Configuration(votes=dict.fromkeys((1, 2, 3, 4), 1)), Configuration()
    with started(upstream, four) as ring:
        ring.prepare(three)
        assert ring.reload(three, requester=2)  # Its traffic fails if a remaining node leaves.
        wait_until(
            lambda: {ring.observe(node).get("expected_votes") for node in (1, 2, 3)} == {"3"}, "three votes", ring.lab.logs
        )


def test_ring_survives_switches_to_a_hash_alone_and_the_mtu_changes_after_them():
    """The differential test omits these, because Corosync can then drop all of its links."""
    hash_alone = {"crypto_cipher": "none", "crypto_hash": "sha384"}
    clear = {"crypto_cipher": "none", "crypto_hash": "none"}
    steps = [(hash_alone, 1), (hash_alone | {"knet_mtu": 1200}, 1), (hash_alone, 1), (clear, 2), (hash_alone, 3), ({}, 4)]
    with started((), Configuration()) as ring:
        before = ring.lab[1].membership()
        for (totem, key), requester in zip(steps, cycle(PERMANENT)):
            new = Configuration(totem=Configuration().totem | totem, key=Random(key).randbytes(256))
            ring.prepare(new)
            assert ring.reload(new, requester)  # Its traffic fails if a message is lost or a node leaves.
            expected = {f"totem.{name}": str(value) for name, value in new.totem.items()} | differential.required(new)
            wait_until(
                lambda expected=expected: all(expected.items() <= ring.observe(node).items() for node in PERMANENT),
                f"the settings {totem}",
                ring.lab.logs,
            )
        assert ring.lab[1].membership() == before


@pytest.mark.parametrize("bound", series(["smallest", "largest"], 0))
def test_numbers_at_their_bounds_start_reload_and_carry_a_large_message(bound):
    values = {"totem.knet_compression_model": "zlib"}
    for key, (_low, high) in bounds.NUMERIC.items():
        if key.removeprefix("totem.") not in (*WAITS, "interface.linknumber"):
            values[key] = bounds.extreme(key, high if bound == "largest" else 1, values)
    bounds.check(values)


@pytest.mark.parametrize("upstream", [(), (3,)], ids=["corosyncd", "mixed"])
@pytest.mark.extensive
def test_a_pacemaker_cluster_moves_to_a_new_network_without_a_membership_change(upstream):
    """Follows "Moving to a new network" in docs/howto/reconfiguration.md."""
    with Lab(3, namespaces=True, links=2, upstream=upstream) as lab, ExitStack() as stack:
        write(lab, Configuration())
        cluster = stack.enter_context(pacemaker_on(lab))

        def state():
            return cluster.holder(), [(ring_id(host.node), host.processes(DAEMONS)) for host in cluster.hosts]

        before = state()
        for networks in ({0: 0, 1: 1}, {1: 1}, {0: 1, 1: 1}, {0: 1}):
            write(lab, Configuration(networks=networks))
            assert "Warning" not in lab[1].run(*CTL, "reload", "--dry-run").stdout
            results = json.loads(lab[1].run(*CTL, "reload", "--json").stdout)["nodes"]
            assert [each["status"] for each in results] == ["unknown" if node.upstream else "applied" for node in lab]
            links = 2 * len(networks)
            for host in cluster.hosts:
                host.poll("corosync-cfgtool -n", lambda text, links=links: text.count(" connected") == links, f"{links} links")
        for node in lab:
            node.run("ip", "address", "delete", f"{node.address}/24", "dev", "eth0")
        assert state() == before
        target = cluster.others(before[0])[0]
        cluster.send(target)
        assert state() == (target, before[1])
