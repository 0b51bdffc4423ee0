"""``node add`` and ``start`` with a node that has never run Pacemaker, against scripted hosts."""

import pytest

from corosyncctl.__main__ import main
from tests.unit.corosyncctl.scripted_stack import OLD, ONLINE, take_down

WATCHDOG = {"stonith-watchdog-timeout": "40"}
DISKLESS = {"sbd": {"timeout": 15}}
DISK = {"sbd": {"diskless": False, "timeout": 15, "msgwait": 30}}
EXAMPLE = {"stored_properties": {"cluster-name": "debian"}}
EXAMPLE_CIB = {"exists": True, "nodes": ["node1"]}
USED_CIB = {"exists": True, "nodes": ["n1", "n2", "n3"], "has_resources": True}


@pytest.fixture
def cluster(new_cluster):
    """n3 is the new node."""
    cluster = new_cluster()
    cluster.services[3], cluster.reported[3] = [], {"configured": [], "pacemaker_installed": True}
    return cluster


def stop_all(cluster):
    for node in (1, 2, 3):
        take_down(cluster, node)


@pytest.mark.extensive
@pytest.mark.parametrize("uses_pacemaker", [True, False])
def test_node_add_says_how_to_join_pacemaker(cluster, capsys, uses_pacemaker):
    cluster.services[4], cluster.installed[4], cluster.version[4] = [], OLD, OLD
    if not uses_pacemaker:
        inspect = cluster.inspect
        cluster.inspect = lambda *call: inspect(*call) | {"dependents": {}, "has_pacemaker": False}
    assert main(["node", "add", "n4=192.0.2.4,198.51.100.4"]) == 0
    assert capsys.readouterr().out.endswith("corosyncctl start n4\n") is uses_pacemaker


def test_a_new_node_follows_the_running_ones(cluster):
    assert (main(["start", "n3"]), cluster.services) == (0, ONLINE)


def test_a_new_node_never_begins_with_an_empty_cib_alone(cluster):
    stop_all(cluster)
    assert (main(["start", "n3"]), cluster.services[3]) == (1, [])
    assert (main(["start", "--all"]), cluster.services) == (0, ONLINE)


def test_an_installed_pacemaker_that_no_node_uses_stays_stopped(cluster):
    stop_all(cluster)
    inspect = cluster.inspect
    cluster.inspect = lambda *call: inspect(*call) | {"has_pacemaker": False}
    cluster.reported = dict.fromkeys((1, 2, 3), cluster.reported[3])
    assert (main(["start", "--all"]), any(cluster.services.values())) == (0, False)


@pytest.mark.parametrize(("masked", "text"), [(False, "not installed on n3"), (True, "masked on n3")])
def test_a_node_without_pacemaker_is_reported_and_still_votes(cluster, capsys, masked, text):
    stop_all(cluster)
    cluster.reported[3] |= {"pacemaker_installed": False, "pacemaker_masked": masked}
    assert (main(["start", "--all", "--dry-run"]), cluster.changes()) == (0, [])
    assert (main(["start", "--all"]), cluster.members, cluster.services) == (0, {1, 2, 3}, ONLINE | {3: []})
    assert text in "".join(capsys.readouterr())


@pytest.mark.extensive
def test_giving_up_a_restart_reports_that_pacemaker_stays_stopped(cluster):
    cluster.failing_command = {3}
    assert main(["restart", "n3", "--run", "false"]) == 1
    assert (main(["start", "n3"]), cluster.members, cluster.services[3]) == (1, {1, 2, 3}, [])
    assert (main(["start", "n3"]), cluster.services) == (0, ONLINE)


@pytest.mark.parametrize(
    ("view", "others", "own", "reason"),
    [
        ({"properties": WATCHDOG}, DISKLESS, {}, "n3 has no sbd"),
        ({"properties": {"fencing-watchdog-timeout": "-1"}}, DISKLESS, {"stored_properties": {}}, "fencing-watchdog-timeout is"),
        ({"properties": WATCHDOG}, DISKLESS, {"sbd": {"timeout": 60}}, "Pacemaker cannot start on n3"),
        ({"properties": WATCHDOG}, DISKLESS, DISKLESS, ""),
        ({"properties": WATCHDOG}, DISKLESS, {"sbd": {"timeout": 15, "running": False}}, ""),
        ({"properties": WATCHDOG, "watchdog_nodes": ["n1", "n2"]}, DISKLESS, {}, ""),
        ({"properties": {"stonith-watchdog-timeout": "0"}}, {}, {}, ""),
        ({}, DISK, {}, "cannot be fenced"),
        ({}, DISK, {"sbd": {"timeout": 15, "running": False}}, "has no disk"),
        ({}, DISK, DISK, ""),
        ({"properties": WATCHDOG}, DISK, DISKLESS, ""),
        ({}, DISK, EXAMPLE, "cannot be fenced"),
        ({}, DISK, {"stored_properties": {}}, ""),
        ({"properties": {"cluster-name": "new"}}, DISK, {"stored_properties": {"cluster-name": "old"}}, ""),
    ],
)
def test_pacemaker_starts_only_with_the_sbd_that_the_cluster_needs(cluster, capsys, view, others, own, reason):
    cluster.reported_by_pacemaker, cluster.dependents = view, {1: others, 2: others, 3: own}
    cluster.cibs[3] = EXAMPLE_CIB if own is EXAMPLE else USED_CIB if "stored_properties" in own else {}
    assert (main(["start", "n3"]), cluster.services[3]) == ((1, []) if reason else (0, ["pacemaker"]))
    assert reason in capsys.readouterr().err


@pytest.mark.parametrize("name", ["test", "debian"])
@pytest.mark.parametrize("has_example", [False, True])
def test_a_new_node_of_a_stopped_cluster_needs_sbd_too(cluster, capsys, name, has_example):
    stop_all(cluster)
    established = {"sbd": {"timeout": 15, "running": False}, "stored_properties": WATCHDOG | {"cluster-name": name}}
    cluster.dependents = {1: established, 2: established, 3: EXAMPLE if has_example else {}}
    cluster.cibs = {1: USED_CIB, 2: USED_CIB, 3: EXAMPLE_CIB if has_example else {}}
    assert (main(["start", "--all"]), cluster.changes()) == (1, [])
    assert "n3 has no sbd" in capsys.readouterr().err


@pytest.mark.parametrize("others", [{}, DISK])
def test_a_mask_outweighs_a_leftover_cib(cluster, others):
    take_down(cluster, 3)
    cluster.reported[3] |= {"configured": ["pacemaker"], "pacemaker_masked": True}
    cluster.dependents = {1: others, 2: others, 3: EXAMPLE}
    assert (main(["start", "n3"]), cluster.members, cluster.services[3]) == (0, {1, 2, 3}, [])


def test_a_new_nodes_example_cib_does_not_govern_the_others(cluster):
    stop_all(cluster)
    established = {"stored_properties": {}}
    cluster.dependents = {1: established, 2: established, 3: EXAMPLE | {"sbd": {"timeout": 15, "running": False}}}
    cluster.cibs[3] = EXAMPLE_CIB
    assert (main(["start", "--all"]), cluster.services) == (0, ONLINE)


@pytest.mark.parametrize(("cib", "is_used"), [(EXAMPLE_CIB, False), (USED_CIB, True)])
def test_node_add_mentions_a_stopped_pacemaker_only_if_it_has_been_used(cluster, capsys, cib, is_used):
    cluster.services = {node: [] for node in (1, 2, 3, 4)}
    cluster.installed[4], cluster.version[4] = OLD, OLD
    cluster.dependents, cluster.cibs = dict.fromkeys((1, 2, 3), EXAMPLE), dict.fromkeys((1, 2, 3), cib)
    assert main(["node", "add", "n4=192.0.2.4,198.51.100.4"]) == 0
    assert ("Pacemaker" in capsys.readouterr().out) == is_used


ENABLED, DISABLED = {"pacemaker": True}, {"pacemaker": False}


@pytest.mark.parametrize(
    ("others", "cib", "is_enabled"),
    [
        ((ENABLED, ENABLED), {}, True),
        ((ENABLED, DISABLED), EXAMPLE_CIB, True),
        ((DISABLED, DISABLED), {}, False),
        ((DISABLED, {}), {}, False),
        ((ENABLED, ENABLED), USED_CIB, False),
    ],
)
def test_only_the_first_start_enables_pacemaker_unless_the_others_have_it_disabled(cluster, capsys, others, cib, is_enabled):
    cluster.at_boot, cluster.cibs[3] = dict(enumerate((*others, DISABLED), 1)), cib
    assert (main(["start", "n3", "--dry-run"]), cluster.changes()) == (0, [])
    assert ("This would enable pacemaker at boot on n3" in capsys.readouterr().out) == is_enabled
    assert (main(["start", "n3"]), cluster.at_boot[3]) == (0, {"pacemaker": is_enabled})
    output = capsys.readouterr().out
    assert ("Enabled pacemaker at boot on n3" in output) == is_enabled
    assert ("does not start at boot on n3" in output) == (not is_enabled and cib is not USED_CIB)


@pytest.mark.parametrize("has_daemon_enabled", [True, False])
def test_a_new_cluster_starts_pacemaker_at_boot_if_it_starts_the_daemon(cluster, has_daemon_enabled):
    stop_all(cluster)
    cluster.at_boot = dict.fromkeys((1, 2, 3), DISABLED)
    cluster.reported = {node: cluster.reported.get(node, {}) | {"enabled": has_daemon_enabled} for node in (1, 2, 3)}
    assert main(["start", "--all"]) == 0
    assert cluster.at_boot == {node: {"pacemaker": has_daemon_enabled} for node in (1, 2, 3)}


def test_an_interrupted_first_start_has_already_enabled_pacemaker(cluster):
    cluster.at_boot, cluster.failing = {3: DISABLED}, {("stack-start", 3)}
    assert (main(["start", "n3"]), cluster.at_boot[3]) == (1, ENABLED)


@pytest.mark.extensive
@pytest.mark.parametrize(("others", "own", "follows"), [(True, False, True), (False, False, False), (True, None, False)])
def test_an_added_node_follows_the_others_dlm_once(cluster, others, own, follows):
    cluster.services[4], cluster.installed[4], cluster.version[4] = [], OLD, OLD
    cluster.reported[4], cluster.permanent[4], cluster.transient[4] = {"configured": []}, {}, {}
    cluster.at_boot = {1: {"dlm": others}, 4: {} if own is None else {"dlm": own}}
    assert main(["node", "add", "n4=192.0.2.4,198.51.100.4"]) == main(["start", "n4"]) == 0
    assert (cluster.services[4] == ["dlm"], bool(cluster.at_boot[4].get("dlm"))) == (follows, follows)
    cluster.services[4], cluster.at_boot[4] = [], {"dlm": False}
    assert (main(["start", "n4"]), cluster.services[4], cluster.at_boot[4]) == (0, [], {"dlm": False})


@pytest.mark.parametrize("others", [ENABLED, DISABLED])
def test_an_added_node_that_has_kept_the_last_cib_follows_the_others_at_boot(cluster, others):
    cluster.at_boot, cluster.cibs = {1: others, 2: others, 3: DISABLED}, {3: USED_CIB}
    cluster.reported[3] |= {"just_added": True}
    assert (main(["start", "n3"]), cluster.at_boot[3]) == (0, others)


@pytest.mark.parametrize("others", [True, False])
def test_a_node_that_was_added_to_a_stopped_cluster_follows_the_others_daemon_at_boot(cluster, others):
    stop_all(cluster)
    cluster.at_boot = {1: ENABLED, 2: ENABLED, 3: DISABLED}
    cluster.reported |= {node: {"enabled": others} for node in (1, 2)}
    cluster.reported[3] |= {"just_added": True, "enabled": False}
    assert main(["start", "--all"]) == 0
    assert cluster.at_boot[3] == ({"corosync": True, "pacemaker": True} if others else DISABLED)
