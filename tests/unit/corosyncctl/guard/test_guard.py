"""The conditions of sbd, DLM, Proxmox VE and Pacemaker. Those on votes are in test_quorum.py."""

from dataclasses import replace

import pytest

from corosyncctl.cluster.prediction import keys_from
from corosyncctl.cluster.timers import Timers
from corosyncctl.guard.facts import Dlm, Forecast, Role, Sbd
from corosyncctl.guard.judge import judge
from corosyncctl.guard.sbd import seconds_of
from corosyncctl.guard.steps import Continue, Expect, How, Reconfigure, Start, Stop
from tests.unit.corosyncctl.guarded_nodes import ONLINE, cluster, expect

DEVICE = {"quorum.device.model": "net", "quorum.device.votes": 1}
GFS2 = Dlm(["shared"], [["/mnt"]])
WITH_DLM = replace(ONLINE, dlm_resources=["dlm"])


def change(nodes, keys=None, *, without="none"):
    planned = {key: value for key, value in nodes[1].keys.items() if not key.endswith(without)} | keys_from(keys or {})
    return judge(nodes, [Reconfigure(dict.fromkeys(nodes, planned))])


@pytest.mark.parametrize(
    ("sbd", "reason"),
    [
        (Sbd(timeout=15), "stonith-timeout and stonith-watchdog-timeout to 90, then SBD_WATCHDOG_TIMEOUT to 35"),
        (Sbd(timeout=29), "sbd would reset n1"),
        (Sbd(timeout=30), ""),
        (Sbd(running=False, timeout=15), "sbd would not start on n1"),
        (Sbd(timeout=35, outdated=True), "Restart sbd first"),
        (Sbd(), "cannot be read"),
        (Sbd(diskless=False, timeout=15, msgwait=30), ""),
    ],
)
def test_a_device_needs_a_watchdog_that_outlasts_its_sync_timeout(sbd, reason):
    expect(change(cluster(sbd=sbd), DEVICE), reason)


@pytest.mark.parametrize(("sync_timeout", "reason"), [(35999, ""), (36000, "sbd would reset")])
def test_sync_timeout_is_compared_in_whole_seconds(sync_timeout, reason):
    expect(change(cluster(keys=DEVICE, sbd=Sbd(timeout=35)), {"quorum.device.sync_timeout": sync_timeout}), reason)


def test_a_cluster_whose_sbd_cannot_start_can_be_repaired():
    nodes = cluster(stopped=[1, 2, 3], keys=DEVICE, sbd=Sbd(running=False, timeout=15))
    expect(judge(nodes, [Start(nodes)]), "sbd cannot start")
    expect(change(nodes, {"quorum.device.sync_timeout": 20000}), "")


def test_a_restart_is_refused_if_pacemaker_would_reject_the_new_watchdog_timeout():
    pacemaker = replace(ONLINE, properties={"fencing-watchdog-timeout": "30s"})
    expect(judge(cluster(sbd=Sbd(timeout=35), pacemaker=pacemaker), [Stop([2], How.RESTART)]), "Pacemaker cannot start on n2")


@pytest.mark.parametrize("how", How)
@pytest.mark.parametrize(("diskless", "reason"), [(True, "sbd would reset n1"), (False, "")])
def test_diskless_sbd_with_two_node_needs_both_nodes(how, diskless, reason):
    nodes = cluster(2, two_node=True, sbd=Sbd(diskless=diskless, timeout=15))
    expect(judge(nodes, [Stop([2], how)]), reason)
    expect(judge(nodes, [Stop([1, 2], How.STOP)]), "")


def test_two_node_must_be_turned_off_before_it_is_deleted_under_sbd():
    nodes = cluster(2, two_node=True, sbd=Sbd(timeout=35))
    expect(change(nodes, without="two_node"), "config set quorum.two_node=0")
    expect(change(nodes, {"quorum.two_node": 0}), "")


def test_a_watchdog_rule_is_mentioned_only_by_the_change_that_breaks_it():
    assert "SBD_WATCHDOG_TIMEOUT to 70" in change(cluster(sbd=Sbd(timeout=15)), {"totem.token": 30000}).lines()[0]
    assert change(cluster(sbd=Sbd(timeout=5)), {"logging.debug": "on"}).lines() == []


@pytest.mark.parametrize(("text", "seconds"), [("15", 15), (" 2min", 120), ("1500ms", 1), ("-1", -1), ("9 s", 9), ("soon", None)])
def test_durations_are_read_as_pacemaker_does(text, seconds):
    assert seconds_of(text) == seconds


def test_only_nodes_on_link_0_lengthen_the_token_timeout():
    on_link = [keys_from({f"nodelist.node.{node}.ring{link}_addr": "a" for node in range(4)}) for link in (0, 1)]
    assert [Timers.of(keys).ring_ms for keys in on_link] == [9460, 6600]


@pytest.mark.parametrize(("token", "reason"), [(22000, ""), (23000, "resets every host")])
def test_a_failover_must_end_before_the_proxmox_watchdog_expires(token, reason):
    expect(change(cluster(proxmox_ha=True), {"totem.token": token}), reason)


@pytest.mark.parametrize("how", [How.STOP, How.RESTART, How.LEAVE, How.REMOVE])
def test_no_node_stops_under_a_lockspace_or_an_armed_watchdog(how):
    expect(judge(cluster(dlm=GFS2), [Stop([1], how)]), "uses the DLM lockspace shared")
    expect(judge(cluster(proxmox_ha=True), [Stop([1], how)]), "HA watchdog is armed")
    expect(judge(cluster(dlm=Dlm()), [Stop([1], how)]), "" if how in (How.STOP, How.RESTART) else "systemctl stop dlm")


@pytest.mark.parametrize(
    ("mounts", "left", "reason"),
    [
        ([["/mnt"]], [], ""),
        ([["/mnt"], ["/backup"]], [], "no resource has mounted /backup"),
        ([["/mnt"]], ["dlm", "fs"], "would leave DLM running"),
    ],
)
def test_pacemaker_must_be_able_to_release_every_lockspace(mounts, left, reason):
    nodes = cluster(dlm=Dlm(["shared"], mounts), pacemaker=WITH_DLM)
    expect(judge(nodes, [Stop([2], How.RESTART, Forecast(left_running=left))]), reason)


@pytest.mark.parametrize(
    ("dlm", "link", "reason"),
    [(GFS2, 0, "link 0"), (Dlm(), 0, "link 0"), (GFS2, 1, ""), (Dlm(sctp=True), 1, "link 1"), (None, 0, "")],
)
def test_a_link_that_dlm_uses_cannot_be_removed(dlm, link, reason):
    expect(change(cluster(dlm=dlm), without=f"ring{link}_addr"), reason)


@pytest.mark.parametrize(("lockspaces", "reason"), [(["shared"], ""), (["lvm_global", "shared"], "uses the DLM lockspace")])
def test_pacemaker_may_mount_on_a_dlm_that_it_does_not_manage(lockspaces, reason):
    expect(judge(cluster(dlm=Dlm(lockspaces, [["/mnt"]]), pacemaker=ONLINE), [Stop([2], How.STOP, Forecast())]), reason)


def test_a_new_link_must_not_come_before_the_one_that_dlm_uses():
    nodes = cluster(dlm=GFS2)
    view = nodes[1].view
    nodes[1] = nodes[1]._replace(view=view._replace(nodes=tuple(each._replace(links=each.links[1:]) for each in view.nodes)))
    expect(change(nodes), "a restarted node would use link 0")


def test_the_cluster_of_a_mounted_file_system_cannot_be_renamed():
    expect(change(cluster(dlm=GFS2), {"totem.cluster_name": "other"}), "could not be mounted")


def test_an_allowed_outage_covers_only_its_own_resources():
    before = [Role("ip", False, ["n2"], ["group"]), Role("db", True, ["n2"], ["dbs"]), Role("idle", False, [])]
    forecast, nodes = Forecast(before, [replace(role, nodes=[]) for role in before]), cluster(pacemaker=ONLINE)
    step = Stop([2], How.RESTART, forecast)
    expect(judge(nodes, [step]), "add --allow-outage group --allow-outage dbs")
    expect(judge(nodes, [replace(step, allowed_outages=["group"])]), "n2, db (promoted) would have nowhere")
    step = replace(step, allowed_outages=["group", "db"])
    expect(judge(nodes, [step]), "")
    expect(judge(nodes, [replace(step, forecast=replace(forecast, blocked=["n2"]))]), "shutdown would hang")
    expect(judge(cluster(stopped=[3], pacemaker=ONLINE), [step]), "would lose quorum")


def test_a_marked_resource_may_stop_with_its_node():
    forecast = Forecast([Role("tape", False, ["n2"], may_stop=True)], [Role("tape", False, [])])
    assert judge(cluster(pacemaker=ONLINE), [Stop([2], How.STOP, forecast)]).lines() == ["Without n2: tape stops."]


@pytest.mark.parametrize(
    ("starting", "dependents", "reason"),
    [
        ([1, 2], {"stored_properties": {}}, "would fence n3"),
        ([1, 2], {"dlm_fences_at_start": True}, "would fence n3"),
        ([1, 2], {"stored_properties": {"startup-fencing": "off"}}, ""),
        ([1, 2], {"stored_properties": {"stonith-enabled": "false"}}, ""),
        ([1, 2], {}, ""),
        ([1], {"stored_properties": {}}, ""),
        ([1], {"stored_properties": {"no-quorum-policy": "ignore"}}, "would fence n2 and n3"),
        ([1], {"stored_properties": {"no-quorum-policy": "Ignore"}}, "would fence n2 and n3"),
        ([1, 2, 3], {"stored_properties": {}}, ""),
    ],
)
def test_a_partial_start_must_not_fence_the_nodes_that_stay_stopped(starting, dependents, reason):
    expect(judge(cluster(stopped=[1, 2, 3], **dependents), [Start(starting)]), reason)


def test_lowering_the_expected_votes_states_its_risk():
    assert "unless you have powered off n2 and n3" in judge(cluster(stopped=[2, 3]), [Expect(1)]).lines()[0]


@pytest.mark.parametrize(
    ("limit", "warns"), [({}, True), ({"stonith-timeout": "90"}, False), ({"fencing-timeout": "2min"}, False)]
)
def test_a_fence_must_not_time_out_before_the_watchdog_is_assumed_to_have_fired(limit, warns):
    pacemaker = replace(ONLINE, properties={"stonith-watchdog-timeout": "90", **limit})
    lines = judge(cluster(2, keys=DEVICE, sbd=Sbd(timeout=35), pacemaker=pacemaker), [Continue()]).lines()
    assert any("Raise stonith-timeout to 90" in line for line in lines) == warns


@pytest.mark.parametrize(
    ("properties", "remedy"),
    [
        ({"fencing-watchdog-timeout": "40", "stonith-watchdog-timeout": "90"}, "fencing-timeout and fencing-watchdog-timeout"),
        ({"fencing-watchdog-timeout": "30", "stonith-timeout": "60"}, "raise stonith-timeout and fencing-watchdog-timeout"),
        ({"stonith-watchdog-timeout": "90", "fencing-timeout": "60"}, "Raise fencing-timeout to 90"),
    ],
)
def test_a_remedy_names_the_property_that_the_cib_uses(properties, remedy):
    nodes = cluster(2, keys=DEVICE, sbd=Sbd(timeout=35), pacemaker=replace(ONLINE, properties=properties))
    assert any(remedy in line for line in judge(nodes, [Continue()]).lines())


OLD_PACEMAKER, NEW_PACEMAKER = {"dc-version": "3.0.1-3.el10-6a90427"}, {"dc-version": "3.0.2-1b364506e8"}
WATCHDOG = {"stonith-watchdog-timeout": "40"}
DISK = Sbd(diskless=False, timeout=15, msgwait=30)


@pytest.mark.parametrize(
    ("properties", "advised"),
    [
        ({}, "fence-reaction"),
        ({"fence-reaction": "Panic"}, ""),
        ({"stonith-watchdog-timeout": "0"}, ""),
        (OLD_PACEMAKER | {"fencing-reaction": "panic"}, "fence-reaction"),
        (NEW_PACEMAKER, "fencing-reaction"),
        (NEW_PACEMAKER | {"fence-reaction": "panic"}, ""),
        (NEW_PACEMAKER | {"fencing-reaction": "panic"}, ""),
        (NEW_PACEMAKER | {"fence-reaction": "panic", "fencing-reaction": "stop"}, "fencing-reaction"),
    ],
)
def test_diskless_sbd_needs_a_node_to_panic_when_it_hears_of_its_fence(properties, advised):
    nodes = cluster(sbd=Sbd(timeout=15), pacemaker=replace(ONLINE, properties=WATCHDOG | properties))
    expect(judge(nodes, [Continue()]), advised and f"--name {advised} --update panic")
    for step in (Start([1], [1]), Stop([1], How.RESTART)):  # A refusal would prolong an outage.
        verdict = judge(nodes, [step])
        expect(verdict, "")
        assert [f"--name {advised} --update panic" in each.text for each in verdict.warnings] == [True] * bool(advised)


def test_sbd_with_a_disk_needs_no_panic():
    expect(judge(cluster(sbd=DISK, pacemaker=replace(ONLINE, properties=WATCHDOG)), [Continue()]), "")


@pytest.mark.parametrize(
    ("sbd", "properties", "reason"),
    [
        (Sbd(timeout=15, name="n1.example.com"), WATCHDOG, "looks for the node n1.example.com instead of n1"),
        (Sbd(timeout=15, name="n2"), WATCHDOG, "Set -n n1 in SBD_OPTS"),
        (replace(DISK, name="n1.example.com"), {}, "instead of n1"),
        (replace(DISK, name="n1.example.com"), None, "instead of n1"),
        (Sbd(timeout=15, name="n1", name_may_be_new=True), WATCHDOG, "edited after sbd started"),
        (Sbd(timeout=15, name="N1"), WATCHDOG, ""),
        (Sbd(timeout=15), WATCHDOG, ""),  # An earlier release has reported it.
        (Sbd(timeout=15, name="n1.example.com", unit_edited=True), WATCHDOG, ""),
        (Sbd(timeout=15, name="n1.example.com"), {}, ""),  # Debian enables sbd beside a power fence.
    ],
)
def test_pacemaker_starts_only_if_sbd_knows_the_node_s_name(sbd, properties, reason):
    nodes = cluster(sbd=sbd, stored_properties=properties)
    expect(judge(nodes, [Start([1], [1])]), reason)
    expect(judge(nodes, [Start([1])]), "")


@pytest.mark.parametrize(("name", "reason"), [("n1", ""), ("renamed", "looks for the node renamed instead of n1")])
def test_a_restart_does_not_give_sbd_a_name_that_pacemaker_lacks(name, reason):
    nodes = cluster(sbd=Sbd(timeout=15, name=name, name_may_be_new=True), pacemaker=replace(ONLINE, properties=WATCHDOG))
    expect(judge(nodes, [Stop([1], How.RESTART)]), reason)


def test_a_new_cluster_is_only_warned_of_an_sbd_that_may_never_be_its_fence():
    verdict = judge(cluster(sbd=Sbd(timeout=15, name="n1.example.com")), [Start([1], [1])])
    assert not verdict.obstacles
    assert any("instead of n1" in warning.text for warning in verdict.warnings)


def test_a_new_node_s_sbd_is_not_taken_for_the_fence_of_an_established_cluster():
    new = cluster(sbd=Sbd(timeout=15, name="n1.example.com"))[1]
    expect(judge(cluster(stored_properties={}) | {1: new}, [Start([1], [1])]), "")


def test_an_address_is_not_the_name_that_sbd_must_know():
    nodes = cluster(sbd=Sbd(timeout=15, name="n1"), stored_properties=WATCHDOG)
    expect(judge(nodes | {1: nodes[1]._replace(name="192.0.2.1")}, [Start([1], [1])]), "")


def test_a_new_node_s_dlm_would_fence_the_nodes_that_stay_stopped():
    nodes = cluster(stopped=[1, 2, 3])
    expect(judge(nodes, [Start([1, 2])]), "")
    expect(judge(nodes, [Start([1, 2], new_dlm=[2])]), "would fence n3")
