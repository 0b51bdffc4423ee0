"""How node 2 finds the node with which no ring can form, because its large packets are lost."""

import pytest

from corosyncd.totem.protections.quarantine.wire import Probe
from corosyncd.totem.protections.view import Cause
from tests.unit.totem.scripted_peers import ALL, OTHERS, Local


def failing_to_form(local, seconds, small=lambda probe: True, passing=(1, 4, 5)):
    """Keep a gather going in which every member agrees. ``small`` says which of node 3's small probes are echoed."""
    for step in range(int(seconds * 4)):
        local.clear()
        local.wait(0.25)
        for target, probe in zip(local.targets(Probe), local.sent(Probe), strict=True):
            if target in passing or (probe.size == 32 and small(step)):
                local.echo(target, probe.size)
        local.agree(1, 3, 4, 5)


def lose_commit_token(local):
    local.commit(ALL)
    local.join(1, age=-4)


@pytest.mark.parametrize(
    ("seconds", "arguments", "quarantined"),
    [
        pytest.param(5.75, {}, True, id="twelve large probes are lost"),
        pytest.param(5.5, {}, False, id="eleven"),
        pytest.param(5.75, {"small": lambda step: step % 4}, True, id="a quarter of the small ones too"),
        pytest.param(5.75, {"small": lambda step: step % 3}, False, id="a third"),
    ],
)
def test_a_member_that_echoes_only_small_probes_is_failed_after_the_next_attempt(seconds, arguments, quarantined):
    local = Local()
    local.gather(1, 3, 4, 5)
    failing_to_form(local, seconds, **arguments)
    before = local.quarantined()
    lose_commit_token(local)
    assert (before, local.quarantined(), local.failed) == (({}, {3: Cause.STALLED}, {3}) if quarantined else ({}, {}, set()))


def test_an_echo_from_before_the_size_check_does_not_pass_it():
    local = Local()
    local.gather(1, 3, 4, 5)
    local.echo(3, 9000)
    failing_to_form(local, 5.75)
    lose_commit_token(local)
    assert local.quarantined() == {3: Cause.STALLED}


@pytest.mark.parametrize("why", ["no majority", "a ring has formed"])
def test_no_size_check_runs(why):
    local = Local()
    local.need(0 if why == "no majority" else 3)
    local.gather(1, 3, 4, 5)
    if why == "a ring has formed":
        local.install(ALL)
    local.wait(3.0)
    assert local.sent(Probe) == []


@pytest.mark.parametrize("echoes", [False, True])
def test_each_size_check_starts_afresh(echoes):
    local = Local()
    local.gather(1, 3, 4, 5)
    failing_to_form(local, 5.75)
    local.install(ALL)
    local.gather(1, 3, 4, 5)
    failing_to_form(local, 5.75, small=lambda step: echoes)
    lose_commit_token(local)
    assert (3 in local.quarantined()) is echoes


@pytest.mark.parametrize(("members", "waits"), [(ALL, True), (OTHERS, False)], ids=["member", "joining"])
def test_a_missing_commit_token_ends_the_check_and_the_next_ring_waits_only_for_a_member_to_leave(members, waits):
    local = Local(members)
    local.join(3, ALL)
    local.agree(1, 4, 5)
    failing_to_form(local, 5.75)
    local.wait(0.25)
    local.report(3, source=4)  # Only a lossy node's report shows that it has left.
    assert (local.quarantined(), local.accepts_ring(OTHERS)) == ({3: Cause.STALLED}, not waits)


def test_only_the_nodes_that_have_not_passed_are_probed_and_ever_more_slowly():
    local = Local()
    local.gather(1, 3, 4, 5)
    failing_to_form(local, 11.0, small=lambda step: False)
    local.clear()
    local.wait(1.0)
    assert local.targets(Probe) == [3, 3]
