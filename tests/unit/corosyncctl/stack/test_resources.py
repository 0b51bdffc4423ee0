"""What ``stop`` and ``restart`` do about Pacemaker's resources, against scripted hosts."""

import pytest

from corosyncctl.__main__ import main
from corosyncctl.agent import session
from corosyncctl.stack import resources
from tests.unit.corosyncctl.scripted_stack import NEW, OLD, ONLINE, READDRESS, UPGRADE, take_down

WEB, PRIMARY = ("web", False), ("db", True)
STOPPING_N2 = [["stop", "n2"], ["restart", "n2"], READDRESS]


@pytest.fixture
def cluster(new_cluster):
    return new_cluster()


@pytest.fixture(autouse=True)
def no_grace(monkeypatch):
    monkeypatch.setattr(resources, "GRACE_SECONDS", 0)


def failure(resource, node, when=""):
    return {"resource": resource, "node": f"n{node}", "text": f"{resource} on n{node}{when}"}


def after(cluster, operation, action):
    original = getattr(cluster, operation)
    setattr(cluster, operation, lambda node, request: (original(node, request), action(node))[0])


@pytest.mark.extensive
@pytest.mark.parametrize("line", STOPPING_N2)
def test_the_only_host_of_a_resource_stops_only_if_its_outage_is_allowed(cluster, capsys, line):
    cluster.candidates[WEB] = [2]
    assert (main(line), main([*line, "--allow-outage", "wbe"]), cluster.changes()) == (1, 1, [])
    assert "web would have nowhere to run" in capsys.readouterr().err
    assert main([*line, "--allow-outage", "web"]) == 0


@pytest.mark.parametrize("line", [*STOPPING_N2, ["stop", "--all"]])
@pytest.mark.parametrize("forecast", [{"blocked": ["n2"]}, {"error": "no crm_simulate"}])
def test_a_shutdown_that_may_hang_is_not_requested(cluster, line, forecast):
    cluster.forecast = forecast
    assert (main(line), cluster.changes()) == (1, [])


@pytest.mark.extensive
def test_stopped_resources_and_old_failures_need_no_option(cluster, capsys):
    cluster.candidates["broken", False], cluster.failures = [], [failure("broken", 2)]
    assert main([*UPGRADE, "--dry-run"]) == 0
    assert "Without n1: web moves to n2." in capsys.readouterr().out
    assert main(UPGRADE) == 0
    assert capsys.readouterr().out.endswith(f"n1, n2 and n3: {OLD} → {NEW}.\n")


@pytest.mark.extensive
def test_a_bad_upgrade_spares_the_last_good_node(cluster, capsys):
    after(cluster, "stack_run", cluster.broken.add)
    assert main(UPGRADE) == 1
    assert (cluster.commands, cluster.services, cluster.records[1]) == ([2, 3], ONLINE, None)
    assert "n1 was brought back unchanged, and every resource runs again" in capsys.readouterr().err
    assert (main(["start", "--all"]), any(cluster.records.values())) == (0, False)


def test_a_stop_is_undone_if_no_node_takes_over(cluster):
    cluster.broken = {2, 3}
    assert (main(["stop", "n1"]), cluster.services, cluster.members) == (1, ONLINE, {1, 2, 3})
    assert (main(["stop", "n1", "--force"]), cluster.members) == (0, {2, 3})


@pytest.mark.extensive
@pytest.mark.parametrize("options", [["--allow-outage", "web"], ["--maintenance"]])
def test_a_resource_that_does_not_return_ends_the_restart_and_its_reruns(cluster, capsys, options):
    cluster.candidates[WEB] = [2]
    cluster.candidates[PRIMARY] = [1, 3]  # So that a node is still to come.
    after(cluster, "stack_run", cluster.broken.add)
    assert [main([*UPGRADE, *options]) for _ in range(2)] == [1, 1]
    assert (cluster.commands, cluster.in_maintenance) == ([3, 2], "--maintenance" in options)
    assert "web no longer runs anywhere" in capsys.readouterr().err
    after(cluster, "stack_run", cluster.broken.discard)
    assert (main([*UPGRADE[:-1], OLD, *options]), cluster.in_maintenance) == (0, False)


def test_a_lost_instance_of_a_clone_ends_the_restart(cluster, capsys):
    cluster.reported_by_pacemaker["roles"] = [clone := {"resource": "fs", "promoted": False, "nodes": ["n1", "n2", "n3"]}]
    after(cluster, "stack_run", lambda node: clone["nodes"].remove(f"n{node}"))
    assert (main(UPGRADE), cluster.commands) == (1, [2])
    assert "fs no longer runs on n2" in capsys.readouterr().err


@pytest.mark.extensive
def test_a_resource_that_is_disabled_meanwhile_is_not_lost(cluster):
    after(cluster, "stack_run", lambda _: cluster.candidates.clear())
    assert main(UPGRADE) == 0


@pytest.mark.extensive
@pytest.mark.parametrize("catches_up", [True, False])
def test_the_primary_waits_for_its_replica(cluster, monkeypatch, capsys, catches_up):
    monkeypatch.setattr(session, "FIRST_EXPLAIN_SECONDS", -1)
    cluster.candidates[PRIMARY], polls = [1, 2], []

    def poll(_node):
        polls.extend(cluster.commands[1:])
        if len(polls) == 5:
            assert len(cluster.stops) == 2
            cluster.candidates[PRIMARY] += [2] * catches_up
            cluster.failures += [failure("db", 2)] * (not catches_up)

    after(cluster, "stack_run", lambda node: node == 2 and cluster.candidates[PRIMARY].remove(2))
    after(cluster, "pacemaker_forecast", poll)
    assert (main(UPGRADE), len(cluster.stops)) == ((0, 3) if catches_up else (1, 2))
    assert "no replica of db can be promoted yet" in capsys.readouterr().out


def test_a_fence_is_reported_as_a_fence(cluster, capsys):
    def fence(node):
        take_down(cluster, node)
        cluster.fences[node], cluster.failures, cluster.failing = 1, [failure("web", 2)], {("stack-inspect", node)}

    cluster.fences[3] = 4
    after(cluster, "stack_stop", fence)
    assert main(["restart", "n2"]) == 1
    output = capsys.readouterr()
    assert output.err.startswith("corosyncctl: n2 was fenced")
    assert "Failed action: web on n2" in output.out


@pytest.mark.extensive
@pytest.mark.parametrize(("known", "upgraded"), [([], [2]), ([failure("web", 2, " last week")], [2, 3, 1])])
def test_a_resource_that_begins_to_crash_on_an_upgraded_node_ends_the_restart(cluster, capsys, known, upgraded):
    cluster.failures = known
    after(cluster, "stack_run", lambda _: setattr(cluster, "failures", [failure("web", 2)]))
    assert (main(UPGRADE), cluster.commands) == (int(not known), upgraded)
    assert "Failed action: web on n2" in capsys.readouterr().out


@pytest.mark.extensive
@pytest.mark.parametrize(("line", "status"), [(["start", "n2"], 1), ([*UPGRADE, "--force"], 0)])
def test_a_lost_resource_is_reported_when_giving_up_and_accepted_by_a_forced_rerun(cluster, line, status):
    cluster.candidates[WEB] = [2]
    after(cluster, "stack_run", cluster.broken.add)
    assert (main([*UPGRADE, "--force"]), main(line), any(cluster.records.values())) == (1, status, False)


def test_an_instance_on_a_node_that_has_left_service_is_not_lost(cluster):
    cluster.reported_by_pacemaker["roles"] = [clone := {"resource": "fs", "promoted": False, "nodes": ["n1", "n2", "n3"]}]
    after(cluster, "stack_run", lambda _: (clone["nodes"].remove("n3"), cluster.services[3].clear()))
    assert main(["restart", "n2", "--run", NEW]) == 0


@pytest.mark.extensive
def test_a_failed_replica_is_restarted_before_its_primary(cluster):
    cluster.dc, cluster.candidates[PRIMARY], cluster.failures = 2, [1], [failure("db", 2)]
    after(cluster, "stack_start", lambda node: node == 2 and cluster.candidates[PRIMARY].append(2))
    assert (main(["restart", "--all"]), [node for node, _ in cluster.stops]) == (0, [3, 2, 1])


def role(name, *nodes, promoted=False):
    return {"resource": name, "promoted": promoted, "nodes": list(nodes)}


@pytest.mark.parametrize(
    ("roles", "options", "order"),
    [
        ([role("db", "n1", "n2", "n3"), role("db", "n2", promoted=True)], [], "n3, n1 and n2"),
        ([role("web", "n2")], ["--maintenance"], "n3, n1 and n2"),
        ([role("db", "n2", promoted=True), role("a", "n3"), role("b", "n3")], [], "n1, n3 and n2"),
        ([role("db", "bundle-0", promoted=True)], [], "n3, n1 and n2"),
        ([role("fs", "n2", "n3")], [], "n1, n2 and n3"),
        ([role("web", "n2"), role("tape", "n3")], ["--allow-outage", "tape"], "n1, n3 and n2"),
    ],
    ids=["primary", "maintenance", "primary after services", "bundle", "clone", "pinned"],
)
def test_passive_nodes_go_first_even_if_they_are_local_or_the_dc(cluster, capsys, roles, options, order):
    cluster.reported_by_pacemaker = {"roles": roles, "guests": {"bundle-0": "n2"}}
    assert main([*UPGRADE, *options, "--dry-run"]) == 0
    assert f"in this order, {order}." in capsys.readouterr().out


def test_the_plan_states_its_assumption_and_only_what_changes(cluster, capsys):
    cluster.forecast = {"before": [role("fs", "n1", "n2"), role("web", "n1")], "after": [role("fs", "n2"), role("web", "n2")]}
    assert main([*UPGRADE, "--dry-run"]) == 0
    output = capsys.readouterr().out
    assert "Without n1: web moves to n2.\n" in output
    assert "assumes the present placement" in output
