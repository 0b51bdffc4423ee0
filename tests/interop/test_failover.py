"""Failure detection by exit notice, or by timeout in mixed rings; rejecting firewalls; and paused daemons."""

from __future__ import annotations

import time

import pytest

from corosynclab import Lab, Node, wait_until
from corosynclab.overrides import SHORT_TOKEN
from tests.interop.labs import running_lab, statistic, wait_links_up
from tests.support.series import series

pytestmark = [pytest.mark.interop, pytest.mark.timeout(240)]

ALL = (1, 2, 3)
EARLY = "reports that its daemon has exited"
PAUSE_SECONDS = 1.8
"""More than a fifth and less than the whole of the default token timeout of three nodes, 3.65 s."""
COUNTERS = ("operational_entered", "operational_token_lost", "consensus_timeouts")


def ring_counters(node: Node) -> tuple[int, ...]:
    return tuple(statistic(node, f"srp.{name}") for name in COUNTERS)


def check_death(lab: Lab, target: int) -> None:
    """Kill a node's daemon: the survivors have one more configuration, and no timer of theirs has expired for it."""
    survivors = [number for number in ALL if number != target]
    before = {number: ring_counters(lab[number]) for number in survivors}
    lab[target].kill()
    lab.wait_ring(survivors)
    assert sum(statistic(lab[number], "totem.early_suspicions") for number in survivors) >= 1
    wait_until(lambda: any(lab[number].logged(f"node {target} {EARLY}") for number in survivors), "the log line", lab.logs)
    for number in survivors:
        entered, lost, timeouts = before[number]
        assert ring_counters(lab[number]) == (entered + 1, lost, timeouts), lab[number].log()


@pytest.mark.parametrize("transport", series(["udpu", "udp"]))
def test_killed_daemons_are_found_through_their_exit_notices(transport: str) -> None:
    """First the last node, then the representative."""
    with running_lab(3, totem={"transport": transport}) as lab:
        check_death(lab, 3)
        lab[3].start()
        lab.wait_ring(ALL)
        check_death(lab, 1)


def test_on_knet_a_killed_daemon_is_found_through_its_sealed_exit_notice() -> None:
    with running_lab(3, links=2) as lab:
        wait_links_up(lab, 2)
        check_death(lab, 2)


@pytest.mark.parametrize("upstream", series([1, 2]), ids=["upstream-represents", "upstream-in-the-middle"])
def test_no_exit_notice_is_sent_while_an_upstream_node_is_a_member(upstream: int) -> None:
    """Upstream would exclude another, silent member a token timeout before that member gives up."""
    other = 3 - upstream
    with running_lab(3, upstream=[upstream], totem=SHORT_TOKEN) as lab:
        lab[3].kill()
        lab.wait_ring((1, 2))
        assert statistic(lab[other], "totem.early_suspicions") == 0
        assert statistic(lab[other], "srp.consensus_timeouts") + statistic(lab[upstream], "srp.consensus_timeouts") >= 1
        lab[3].start()
        lab.wait_ring(ALL)
        lab[upstream].stop()
        lab.wait_ring((other, 3))
        lab[3].kill()
        lab.wait_ring((other,))
        assert statistic(lab[other], "totem.early_suspicions") == 1


def check_told(node: Node, pauses: int = 1) -> None:
    """The node has noticed and said it, and took nothing of it out on its engines."""
    wait_until(lambda: "can get this node evicted" in node.log(400), f"node {node.number}: the warning", explain=node.log)
    assert statistic(node, "totem.pauses") >= pauses
    assert "made no progress" not in node.log(400)
    assert "has died" not in node.log(400)


def test_a_pause_shorter_than_the_token_timeout_is_told_and_changes_no_configuration() -> None:
    with running_lab(3) as lab:
        before = [ring_counters(lab[other]) for other in ALL]
        with lab[1].faults.pause():
            time.sleep(PAUSE_SECONDS)
        check_told(lab[1])
        assert [ring_counters(lab[other]) for other in ALL] == before
        lab[1].wait_members(ALL)


def test_long_pause_and_firewall_evict_nobody_early() -> None:
    with running_lab(3, totem=SHORT_TOKEN) as lab:
        sleeper = lab[2]
        _, lost, timeouts = ring_counters(sleeper)
        with sleeper.faults.pause():
            lab.wait_ring((1, 3))
        lab.wait_ring(ALL)
        check_told(sleeper)
        assert statistic(sleeper, "totem.early_suspicions") == 0
        assert statistic(sleeper, "srp.consensus_timeouts") == timeouts
        assert statistic(sleeper, "srp.operational_token_lost") == lost + 1

        first, middle, last = (lab[number] for number in ALL)
        last.faults.block(1, reject=True)
        first.faults.block(3, reject=True)
        wait_until(lambda: "cannot reach each other" in middle.log(400), "the broken pair's name", explain=middle.log)
        assert [statistic(node, "totem.early_suspicions") for node in lab] == [0, 0, 0]
