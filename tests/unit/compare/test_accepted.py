"""The accepted differences cover their own cases, and nothing else."""

import re
from pathlib import Path

import pytest

from devtools.campaigns.compare.accepted import ACCEPTED
from devtools.campaigns.compare.campaign import decide
from devtools.campaigns.compare.generator import draw
from devtools.campaigns.compare.metrics import Metric
from devtools.campaigns.compare.record import Event, NodeRecord, Record
from devtools.campaigns.compare.ring import Outcome
from devtools.campaigns.compare.scenario import Ring
from devtools.campaigns.compare.single_faults import scenarios

SINGLE = {each.name: each for each in scenarios()}
CRASH = {"scenario": draw(14), "excess": {Metric.QUORUM_LOSSES: 1}, "views": {2: "9 view 1 1 2; 11.8 view 0 2"}}
PATH = {
    "scenario": SINGLE["broken-path.three.2"],
    "excess": {Metric.EVICTIONS: 1, Metric.QUORUM_LOSSES: 1},
    "views": {1: "9 view 1 1 3", 2: "9 view 0 2"},
    "quarantined": {1, 2, 3},
}
MTU_AND_CRASH = PATH | {
    "scenario": draw(1429),  # Node 1 loses large packets, and node 5 crashes.
    "views": {1: "58 view 0 1", 2: "58 view 1 2 3 4", 5: "54 lost"},
    "quarantined": {1},
}
FLAPS = {"scenario": draw(1003), "excess": {Metric.STALL: 9, Metric.NO_QUORUM: 8}}
LOSS = {"scenario": SINGLE["heavy-loss.three.1"], "excess": {Metric.STALL: 20}}
OVERLAP = LOSS | {"excess": {Metric.TWO_QUORUMS: 5}, "views": {2: "9 view 1 2 3", 1: "14 view 0 1"}}
RETURN = OVERLAP | {"excess": {Metric.RECOVERY: 6}, "quarantined": {1}}


def judge(folder, case):
    seen = case.get("views", {}).items()
    nodes = {node: NodeRecord([Event.parse(line.split(), 0) for line in text.split(";")]) for node, text in seen}
    record = Record(nodes, 60, frozenset(case.get("quarantined", ())))
    theirs = dict.fromkeys(Metric, 0) | {Metric.STALL: case.get("their stall", 18)}
    ours = {metric: value + case["excess"].get(metric, 0) for metric, value in theirs.items()}

    def rings(_scenario, logs, _names):
        logs.mkdir()
        return {Ring.UPSTREAM: Outcome(theirs, [], 0), case.get("ring", Ring.COROSYNCD): Outcome(ours, [], 0, record)}

    return decide(case["scenario"], rings, folder)


def test_the_manual_lists_the_same_differences():
    page = (Path(__file__).parents[3] / "docs/internals/verification.md").read_text()
    section = page.split("### Comparison with Corosync\n")[1].split("\n## ")[0]
    assert re.findall(r"\*(\w[^*]+)\*", section) == [name.lower() for name in ACCEPTED]


@pytest.mark.parametrize(
    ("case", "name"),
    [
        (CRASH, "Fast failover"),
        (PATH, "The quarantine"),
        (MTU_AND_CRASH, "The quarantine"),
        (OVERLAP, "Fast pings"),
        (RETURN, "A lossy node"),
    ],
)
def test_an_accepted_difference_passes_and_is_named(tmp_path, case, name):
    result = judge(tmp_path, case)
    assert not result.findings
    assert sum(f"accepted: {name}" in line for line in result.excused) == len(case["excess"])


@pytest.mark.parametrize("case", [CRASH, PATH, MTU_AND_CRASH, OVERLAP, RETURN])
def test_every_other_metric_still_fails(tmp_path, case):
    others = set(Metric) - {Metric.UNDUE_OVERLAP, Metric.OLD_QUORUM, Metric.THROUGHPUT, *case["excess"]}
    result = judge(tmp_path, case | {"excess": case["excess"] | dict.fromkeys(others, 9)})
    assert set(result.findings) == {f"{metric} (corosyncd against upstream)" for metric in others}


UNACCEPTED = {
    "a mixed ring has no fast failover": CRASH | {"ring": Ring.MIXED},
    "quorum is lost later": CRASH | {"views": {2: "9 view 1 1 2; 15 view 0 2"}},
    "the vote is not needed": CRASH | {"views": {2: "9 view 1 1 2 3; 11.8 view 0 2 3"}},
    "another node leaves too": CRASH | {"views": {2: "9 view 1 1 2 3; 11.8 view 0 2"}},
    "quorum is lost twice": CRASH | {"excess": {Metric.QUORUM_LOSSES: 2}},
    "both ends are evicted": PATH | {"views": {1: "9 view 1 1 3; 18 view 1 1 2"}, "excess": {Metric.EVICTIONS: 2}},
    "a bystander is evicted": PATH | {"views": {2: "9 view 1 2 3", 1: "9 view 0 1"}},
    "the other end loses quorum": PATH | {"views": {1: "9 view 1 1 3", 3: "9 view 0 3"}},
    "the node is not quarantined": PATH | {"quarantined": {3}},
    "Corosync keeps delivering": PATH | {"their stall": 1},
    "no path is broken": PATH | {"scenario": SINGLE["overload.three.2"]},
    "a crash costs a healthy node too": MTU_AND_CRASH | {"views": {1: "58 view 0 1", 2: "58 view 1 2 3"}},
    "a crash costs a healthy node instead": MTU_AND_CRASH | {"views": {2: "58 view 1 1 2 3"}, "quarantined": {1, 4}},
    "a crash costs a healthy node its quorum": MTU_AND_CRASH | {"views": {2: "58 view 1 2 3 4", 3: "58 view 0 3"}},
    "a node is evicted before its crash": MTU_AND_CRASH | {"excess": {Metric.EVICTIONS: 2}},
    "a port flaps": FLAPS,
    "a healthy node is the second quorum": OVERLAP | {"views": {2: "9 view 1 1 2", 3: "14 view 0 3"}},
    "two quorums outlast the timeouts": OVERLAP | {"excess": {Metric.TWO_QUORUMS: 9}},
    "the loss is light": OVERLAP | {"scenario": SINGLE["loss.three.1"]},
    "the return takes longer than the timeouts": RETURN | {"excess": {Metric.RECOVERY: 9}},
    "a node that is not quarantined returns late": RETURN | {"quarantined": set()},
    "a healthy node returns late": RETURN | {"views": {2: "9 view 1 1 2"}, "quarantined": {1, 3}},
    "the ring recovers late with all its nodes": RETURN | {"views": {}},
    "a node returns late after light loss": RETURN | {"scenario": SINGLE["loss.three.1"]},
    "a node returns late after an outage": RETURN | {"scenario": SINGLE["unplug.three.1"]},
}


@pytest.mark.parametrize("name", UNACCEPTED)
def test_a_similar_excess_without_the_cause_fails(tmp_path, name):
    assert judge(tmp_path, UNACCEPTED[name]).findings


def test_a_longer_stall_under_heavy_loss_is_not_accepted(tmp_path):
    assert judge(tmp_path, LOSS).findings
