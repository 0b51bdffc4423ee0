"""``explain`` says that a failed heuristic cost a node the quorum device's vote, and blames no other failure of one."""

import pytest

from tests.support.journals import Journals
from tests.unit.corosyncctl.explanations import summary

PAIR = (1, 3)
NO_QUORUM = "This node is within the non-primary component and will NOT provide any services."
FAILED = "worker: process packet_loss finished with status 1"


class Pair(Journals):
    """Two nodes with a quorum device, which decides who loses quorum."""

    def _ring(self, nodes, members, change, failed=()):
        members, change = [node for node in members if node in PAIR], change.replace(" 2", "")
        self.daemon(nodes, f"A new membership ({min(members, default=2)}.{self._sequence:x}) was formed. Members {change}")
        return self.daemon(nodes if failed else (), f"Failed to receive the leave message. failed: {change.split()[-1]}")

    def heuristic(self, *nodes, text=FAILED):
        return self.wait(1).say(nodes, "corosync-qdevice[90]", text)

    def refuse(self, node):
        return self.daemon([node], NO_QUORUM, "QUORUM")


def split():
    return Pair().idle(60).split([1], [3])


@pytest.mark.parametrize("text", [FAILED, "worker: process packet_loss killed by signal 15"])
@pytest.mark.parametrize(
    ("logs", "loser"),
    [
        (lambda text: split().heuristic(1, text=text).refuse(1), "oak"),
        (lambda text: split().heuristic(3, text=text).refuse(3).condemn().fence().boot(3), "fir"),
        (lambda text: split().heuristic(3, text=text).condemn().fence(), "fir"),
    ],
)
def test_the_failed_heuristic_is_named_and_quoted(explain, logs, loser, text):
    output = explain(logs(text).files(PAIR))
    assert f"heuristic packet_loss failed on {loser} at 2025-06-02 09:01:09, and in a tie" in summary(output)
    assert (text in output.out, f"run corosyncctl doctor on {loser}." in output.out) == (True, True)


def test_a_heuristic_that_fails_on_both_nodes_decides_nothing(explain):
    assert "could not tell which" in summary(explain(split().heuristic(*PAIR).refuse(3).files(PAIR)))


@pytest.mark.parametrize(
    "logs",
    [
        lambda: split().refuse(3),
        lambda: split().heuristic(3).heuristic(3, text="Server didn't send echo reply message on time").refuse(3),
        lambda: Pair().idle(60).split([1]).heuristic(1).condemn().fence(),
        lambda: Pair().heuristic(3).idle(60).split([1], [3]).refuse(3),
        lambda: split().refuse(3).wait(20).start(3).heuristic(3, text="worker: process peer_seen finished with status 1"),
    ],
    ids=["none fails", "a pulled cable", "a lone survivor", "long before", "a starting node"],
)
def test_a_heuristic_that_cost_no_vote_is_not_blamed(explain, logs):
    assert "heuristic" not in explain(logs().files(PAIR)).out
