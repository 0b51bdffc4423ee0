"""What the guard says about the loss of n1."""

from dataclasses import replace

import pytest

from corosyncctl.guard.facts import Dependents, Dlm, Sbd, assumed_alike
from corosyncctl.guard.judge import judge
from corosyncctl.guard.steps import Lose
from corosyncctl.guard.verdict import NodeLoss, Obstacle
from tests.unit.corosyncctl.guarded_nodes import ONLINE, cluster

N1 = NodeLoss("n1", 1)
GUIDE = {"stonith-watchdog-timeout": "90", "stonith-timeout": "90", "fence-reaction": "panic"}
DISKLESS, DISK = Sbd(timeout=35), Sbd(diskless=False, timeout=15, msgwait=30)


def with_sbd(sbd=DISKLESS, changes=None, count=3, **options):
    return cluster(count, sbd=sbd, pacemaker=replace(ONLINE, properties=GUIDE | (changes or {})), **options)


@pytest.mark.parametrize(
    ("nodes", "rule"),
    [
        (with_sbd(), ""),
        (with_sbd(DISK, {"stonith-watchdog-timeout": "0", "fence-reaction": "stop"}, 2, two_node=True), ""),
        (with_sbd(Sbd(timeout=5, name="host"), {"stonith-watchdog-timeout": "0", "fence-reaction": "stop"}), ""),
        (with_sbd(Sbd(running=False, timeout=35), {"fence-reaction": "stop"}), ""),
        (with_sbd(count=2, two_node=True), "sbd-two-node"),
        (with_sbd(changes={"fence-reaction": "stop"}), "sbd-reaction"),
        (with_sbd(replace(DISKLESS, name="host")), "sbd-name"),
        (with_sbd(replace(DISK, name="host"), {"stonith-watchdog-timeout": "0"}), "sbd-name"),
        (with_sbd(replace(DISK, timeout=5, msgwait=6)), "sbd-timeouts"),
        (with_sbd(changes={"stonith-watchdog-timeout": "36"}), "sbd-early-fence"),
        (with_sbd(changes={"stonith-timeout": "60"}), "sbd-timeouts"),
        (cluster(proxmox_ha=True), ""),
        (cluster(proxmox_ha=True, keys={"totem.token": 30000}), "proxmox-timers"),
        (cluster(keys={"totem.token": 30000}), ""),
    ],
)
def test_a_watchdog_must_reset_the_lost_node_and_no_other(nodes, rule):
    verdict = judge(nodes, [Lose(N1)])
    assert ({(each.id, each.is_failure) for each in verdict.obstacles}, verdict.unknown) == (
        {(rule, True)} if rule else set(),
        "",
    )


@pytest.mark.parametrize(
    ("nodes", "is_ignored"),
    [
        (cluster(2), True),
        (with_sbd(DISK, count=2), True),
        (with_sbd(count=2), False),
        (cluster(2, dlm=Dlm(["shared"]), pacemaker=ONLINE), False),
        (cluster(2, proxmox_ha=True), False),
    ],
)
def test_only_pacemaker_can_ignore_quorum(nodes, is_ignored):
    assert judge(nodes, [Lose(N1, ignores_quorum=True)]).predicts("quorum") != is_ignored


@pytest.mark.parametrize(
    ("nodes", "reason"),
    [
        (with_sbd(Sbd()), "timeouts cannot be read"),
        (with_sbd(replace(DISKLESS, name="host", unit_edited=True)), "has been edited"),
        (cluster(dlm=Dlm(["shared"])), "DLM runs without Pacemaker"),
    ],
)
def test_a_fence_that_cannot_be_examined_is_unknown(nodes, reason):
    verdict = judge(nodes, [Lose(N1)])
    assert (verdict.obstacles, reason in verdict.unknown) == ([], True)


def test_the_name_in_this_nodes_sbd_is_not_assumed_for_the_others():
    own = with_sbd()[2]
    nodes = assumed_alike(own.view, own.keys, {2: Dependents(own.dependents.pacemaker, sbd=replace(DISKLESS, name="n2"))})
    assert not judge(nodes, [Lose(N1)]).obstacles


def test_a_fence_and_a_move_are_promised_only_if_they_can_happen():
    nodes, moving = cluster(pacemaker=ONLINE), replace(N1, moves={"web": ["n2"]}, tied=["tape"])
    assert judge(nodes, [Lose(moving)]).lines() == ["Pacemaker will fence n1.", "Without n1: web moves to n2; tape stops."]
    unfenced = replace(moving, obstacles=[Obstacle("no-fence", "n1 has no fence device")])
    assert judge(nodes, [Lose(unfenced)]).lines() == ["Warning: n1 has no fence device."]
