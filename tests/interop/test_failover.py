"""Deaths found through exit notices, beside upstream nodes too; a firewall that rejects; daemons that are not scheduled."""

from __future__ import annotations

import signal
import time
from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager
from types import MappingProxyType

import pytest

from corosynclab import Lab, Node, wait_until

pytestmark = [pytest.mark.interop, pytest.mark.timeout(240)]

ALL = (1, 2, 3)
EARLY = "reports that its daemon has exited"
KNET = {"transport": "knet", "crypto_cipher": "aes256", "crypto_hash": "sha256"}
SHORT = {"token": 1000, "token_coefficient": 0}
PAUSE_SECONDS = 1.8
"""More than a fifth and less than the whole of the default token timeout of three nodes, 3.65 s."""
COUNTERS = ("operational_entered", "operational_token_lost", "consensus_timeouts")


def statistic(node: Node, key: str) -> int:
    return int(node.run("corosync-cmapctl", "-m", "stats", "-q", "-g", f"stats.{key}").stdout)


def ring_counters(node: Node) -> tuple[int, ...]:
    return tuple(statistic(node, f"srp.{name}") for name in COUNTERS)


@contextmanager
def ring(corosyncd: Collection[int], totem: Mapping[str, object] = MappingProxyType({}), links: int = 1) -> Iterator[Lab]:
    """Three nodes, some with corosyncd, the others with upstream's daemon."""
    with Lab(len(ALL), namespaces=True, links=links, upstream=set(ALL).difference(corosyncd), totem=totem) as lab:
        lab.start()
        yield lab


def check_death(lab: Lab, target: int, corosyncd: Collection[int]) -> None:
    """Kill a node's daemon: the survivors have one more configuration, and no timer of theirs has expired for it."""
    survivors = [number for number in ALL if number != target]
    before = {number: ring_counters(lab[number]) for number in survivors}
    lab[target].kill()
    lab.wait_ring(survivors)
    if reporters := [number for number in survivors if number in corosyncd]:
        assert sum(statistic(lab[number], "totem.early_suspicions") for number in reporters) >= 1
        wait_until(lambda: any(lab[number].logged(f"node {target} {EARLY}") for number in reporters), "the log line", lab.logs)
    for number in survivors:
        entered, lost, timeouts = before[number]
        assert ring_counters(lab[number]) == (entered + 1, lost, timeouts), lab[number].log()


@pytest.mark.parametrize(
    ("corosyncd", "targets"),
    [
        pytest.param((1, 2, 3), (3, 1), id="corosyncd"),
        pytest.param((1, 3), (3, 1), id="two-of-corosyncd-and-one-upstream"),
        pytest.param((1,), (1, 1), id="one-of-corosyncd-and-two-upstream"),
    ],
)
def test_killed_daemons_are_found_through_their_exit_notices(corosyncd: tuple[int, ...], targets: tuple[int, int]) -> None:
    """First one in the middle or at the end, then the representative."""
    other, representative = targets
    with ring(corosyncd, {"transport": "udpu"}) as lab:
        check_death(lab, other, corosyncd)
        lab[other].start()
        lab.wait_ring(ALL)
        check_death(lab, representative, corosyncd)


def test_on_knet_a_killed_daemon_is_found_through_its_sealed_exit_notice() -> None:
    """The third node is upstream's, and told by the others."""
    with ring((1, 2), KNET, links=2) as lab:
        for number in (1, 2):
            lab[number].poll(("corosync-cfgtool", "-s"), lambda text: text.count("\tconnected") == 4, "both links are up")
        check_death(lab, 2, (1, 2))


def pause(node: Node, seconds: float) -> None:
    """The daemon's main process is not scheduled for so long."""
    assert node.process is not None
    node.process.send_signal(signal.SIGSTOP)
    try:
        time.sleep(seconds)
    finally:
        node.process.send_signal(signal.SIGCONT)


def check_told(node: Node, pauses: int = 1) -> None:
    """The node has noticed and said it, and took nothing of it out on its engines."""
    wait_until(lambda: "Process pause detected for " in node.log(400), f"node {node.number}: the warning", explain=node.log)
    assert statistic(node, "totem.pauses") >= pauses
    assert "made no progress" not in node.log(400)
    assert "has died" not in node.log(400)


def test_a_pause_shorter_than_the_token_timeout_is_told_and_changes_no_configuration() -> None:
    with ring(ALL) as lab:
        before = [ring_counters(lab[other]) for other in ALL]
        pause(lab[1], PAUSE_SECONDS)
        check_told(lab[1])
        assert [ring_counters(lab[other]) for other in ALL] == before
        lab[1].wait_members(ALL)


def test_who_was_away_for_longer_comes_back_and_suspects_nobody_and_a_firewall_evicts_nobody_early() -> None:
    with ring(ALL, SHORT) as lab:
        sleeper = lab[2]
        _, lost, timeouts = ring_counters(sleeper)
        assert sleeper.process is not None
        sleeper.process.send_signal(signal.SIGSTOP)
        try:
            lab.wait_ring((1, 3))
        finally:
            sleeper.process.send_signal(signal.SIGCONT)
        lab.wait_ring(ALL)
        check_told(sleeper)
        assert statistic(sleeper, "totem.early_suspicions") == 0
        assert statistic(sleeper, "srp.consensus_timeouts") == timeouts
        assert statistic(sleeper, "srp.operational_token_lost") == lost

        first, middle, last = (lab[number] for number in ALL)
        last.faults.block(1, reject=True)
        first.faults.block(3, reject=True)
        wait_until(lambda: "cannot reach each other" in middle.log(400), "the broken pair's name", explain=middle.log)
        assert [statistic(node, "totem.early_suspicions") for node in lab] == [0, 0, 0]
