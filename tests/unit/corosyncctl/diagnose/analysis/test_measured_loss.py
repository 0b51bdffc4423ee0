"""The finding for loss that the daemon has measured names the port that the lossy links share."""

import pytest

from corosyncctl.commands.status import show
from corosyncctl.diagnose.analysis.diagnosis import diagnose
from tests.support.observations import case, changed, ids, view


def losing(shares, count=3, links=1, age=7):
    """Return node 1's view. ``shares`` has the loss by node and link number; the other links lose nothing."""
    snapshot = view(count, tuple(range(1, count + 1)), links=links)
    for node in snapshot.nodes[1:]:
        lost = ((link, shares.get((node.id, link.number))) for link in node.links)
        own = (link._replace(loss=share or 0.0, last_loss_seconds=None if share is None else age) for link, share in lost)
        snapshot = changed(snapshot, node.id, links=tuple(own))
    return snapshot


@pytest.mark.parametrize(
    ("snapshot", "where", "advice"),
    [
        (losing({(2, 0): 0.15}), "link 0 to n2", "check the port of n2"),
        (losing({(2, 0): 0.15, (3, 0): 0.14}), "link 0 to n2 and n3", "share the port of n1"),
        (losing({(2, 0): 0.15}, count=2), "link 0 to n2", "either port, that of n1 or of n2"),
        (losing({(2, 0): 0.15, (3, 0): 0.017}), "link 0 to n2", "either port"),
        (losing({(2, 0): 0.15, (3, 0): 0.008, (4, 0): 0.004}, count=5), "link 0 to n2", "either port"),
        (losing({(2, 0): 0.15, (3, 0): 0.14, (4, 0): 0.1}, count=5), "link 0 to n2, n3 and n4", "share the port of n1"),
        (losing({(3, 1): 0.15}, links=2), "link 1 to n3", "check the port of n3"),
        (losing({(2, 1): 0.15}, count=2, links=2), "link 1 to n2", "either port"),
    ],
    ids=[
        *("a peer's port", "its own port", "two nodes", "too early to tell", "too early among five", "most links of five"),
        *("one of two links", "two nodes and two links"),
    ],
)
def test_finding_names_the_port(snapshot, where, advice):
    (finding,) = diagnose(case(snapshot)).findings
    assert (finding.id, finding.summary) == (
        "packet-loss",
        f"Packet loss on {where}: about 15 % of the pings, most recently 7 s ago.",
    )
    assert advice in finding.next_step


def test_no_healthy_port_is_blamed_because_a_link_has_just_forgotten_its_loss():
    (finding,) = diagnose(case(losing({(2, 0): 0.15, (3, 0): 0.0}, age=40))).findings
    assert "either port" in finding.next_step


@pytest.mark.parametrize("shares", [{(2, 0): 0.15}, {(2, 0): 0.15, (3, 0): 0.14}], ids=["a peer's port", "its own port"])
def test_no_port_is_suspected_once_the_other_links_may_have_forgotten_a_loss(shares):
    (finding,) = diagnose(case(losing(shares, age=130))).findings
    assert finding.next_step == "The loss has stopped. Unless it returns, this warning ends in 20 s."


@pytest.mark.parametrize(("share", "text"), [(0.0125, ""), (0.19, "19 % loss")])
def test_no_figure_is_shown_while_the_estimate_is_too_low(share, text):
    assert losing({(2, 0): share}).nodes[1].links[0].loss_text == text


def test_stray_losses_are_no_finding():
    assert diagnose(case(losing({(2, 0): 0.025, (3, 0): 0.004}))).findings == []


def test_status_shows_each_links_loss(capsys):
    show(losing({(2, 0): 0.152, (3, 0): 0.004}))
    assert [line.split("  up")[1] for line in capsys.readouterr().out.splitlines() if "  up" in line] == ["  15 % loss", ""]


@pytest.mark.parametrize("name", ["link_down", "frames_retransmitted"])
@pytest.mark.parametrize(("ages", "found"), [((260, 170), []), ((100, 50), ["packet-loss"])], ids=["before", "after"])
def test_logged_loss_counts_only_after_the_repair(name, ages, found):
    fields = {"node": 2, "link": 0, "reason": ""} if name == "link_down" else {"node": 2}
    assert ids(case(losing({(2, 0): 0.0, (3, 0): 0.0}, age=180), *[(age, name, fields) for age in ages])) == found


def test_repair_of_one_link_does_not_hide_the_others_flapping():
    snapshot = losing({}, links=2, age=180)
    first, second = snapshot.nodes[1].links
    snapshot = changed(snapshot, 2, links=(first, second._replace(last_loss_seconds=None)))
    assert ids(case(snapshot, *[(age, "link_down", {"node": 2, "link": 1, "reason": ""}) for age in (260, 200)])) == [
        "packet-loss"
    ]
