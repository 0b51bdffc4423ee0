"""The output, refusals and exit status of ``corosyncctl`` as a cluster loses its nodes one by one."""

from __future__ import annotations

import json
import os
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from corosyncctl.cluster.snapshot import take
from corosyncctl.tool import Failed
from corosynclab import DEADLINE, Lab, Node, wait_until
from devtools.json_outputs.shapes import checked
from libcpg import Cpg
from tests.cluster.steps import ctl
from tests.support.groups import join_when_synchronised

NODES = [("node1", True, 1), ("node2", True, 1), ("node3", True, 1)]
NO_KEY = "corosyncctl: there is no key example.answer; corosyncctl map list shows all\n"
NEXT_STEP = """\
  Next: Quorum returns with node2 or with node3. \
Only if you have confirmed that node2 and node3 are powered off (risk of split brain):
    corosyncctl quorum expect 1
"""


@pytest.fixture
def minority() -> Iterator[Lab]:
    """A new cluster of three in which only node 1 runs."""
    with Lab(3) as lab:
        lab.start(1)
        yield lab


@pytest.mark.extensive
def test_json_output_is_as_documented(cluster: Lab) -> None:
    node = cluster[1]
    other = node.folder / "other.yaml"
    other.write_text(node.file.read_text().replace("totem:\n", "totem:\n  join: 60\n"))
    typo = node.folder / "typo.yaml"
    typo.write_text(node.file.read_text().replace("totem:\n", "totem:\n  join: x\n"))
    commands = ["quorum --without node3 --json", "quarantine --json", "groups --json", "map --json get totem.cluster_name"]
    commands += ["reload --json", f"reload --dry-run --config {other} --json"]
    commands += [f"config {words} --json" for words in (f"check {typo}", f"show {node.file}", f"diff {node.file} {other}")]
    with node.connect(Cpg) as cpg:
        join_when_synchronised(cpg, "documented")
        cpg.next_event(DEADLINE)
        for command in commands:
            checked(command, ctl(node, command)[1].splitlines()[0])


def test_status_of_a_healthy_cluster(cluster: Lab) -> None:
    node = cluster[1]
    assert ctl(node, "wait --quorate --members all --timeout 30") == (0, "")
    status, text = ctl(node, "status")
    assert status == 0
    assert "3 of 3 nodes · quorate: 3 votes of 3, 2 needed" in text
    assert "● node1 (here)      1  127.0.0.1" in text
    assert "● node3             1  127.0.0.3  up" in text
    status, text = ctl(node, "status --json")
    snapshot = json.loads(text)
    assert (status, snapshot["schema"], snapshot["quorate"], snapshot["problems"]) == (0, 1, True, [])
    assert [(each["name"], each["member"], each["votes"]) for each in snapshot["nodes"]] == NODES
    assert ctl(node, "quorum --without node3") == (
        0,
        "now            3 votes of 3, 2 needed   quorate\n"
        "without node3  2 votes of 3, 2 needed   quorate; one more failure loses quorum\n",
    )
    assert ctl(node, "quorum --without 2 3")[0] == 2
    assert ctl(node, "quorum --without node9") == (1, "corosyncctl: unknown node node9; the nodes are node1, node2, node3\n")
    assert ctl(node, "leave --check") == (0, "This node may leave: the others stay quorate.\n")
    assert ctl(node, "expel node1") == (1, "corosyncctl: node1 is this node; corosyncctl leave shuts it down cleanly\n")
    assert ctl(node, "wait --members node9") == (1, "corosyncctl: unknown node node9; the nodes are node1, node2, node3\n")
    assert ctl(node, "quorum expect 9") == (1, "corosyncctl: 9 is not valid with the 3 votes present; expect 3 to 5\n")
    assert ctl(node, "groups") == (0, "No client has joined a group.\n")


def test_group_name_is_shown_as_text(cluster: Lab) -> None:
    with cluster[1].connect(Cpg) as cpg:
        join_when_synchronised(cpg, "grüppe\x1b[7m\0".encode())
        assert cpg.next_event(DEADLINE)
        assert ctl(cluster[1], "groups")[1].startswith("grüppe\\x1b[7m  1 member\n")


def test_map_commands(cluster: Lab) -> None:
    node = cluster[1]
    assert ctl(node, "map get totem.version") == (0, "2\n")
    assert ctl(node, "map set example.answer 42") == (0, "")
    assert ctl(node, "map set example.answer 43") == (0, "")
    assert ctl(node, "map list example.") == (0, "example.answer  43\n")
    assert ctl(node, "map --json list example.") == (0, '{"example.answer": 43}\n')
    assert ctl(node, "map set example.answer many --type u8") == (1, "corosyncctl: many is not valid u8 type value\n")
    assert ctl(node, "map delete example.answer") == (0, "")
    assert ctl(node, "map set totem.version 3")[1].startswith("corosyncctl: totem.version is read-only; ")
    assert ctl(node, "map get example.answer") == (1, NO_KEY)


def findings(node: Node) -> tuple[int, dict[str, dict[str, str]]]:
    """Exit status of ``doctor``, and its findings by rule."""
    status, text = ctl(node, f"doctor --json --config {node.file}")
    return status, {finding["rule"]: finding for finding in json.loads(text)["findings"]}


@pytest.mark.extensive
def test_doctor_compares_file_with_daemon(cluster: Lab) -> None:
    node = cluster[1]
    status, found = findings(node)
    # Whether there is a warning depends on the host, for example on its clock.
    assert status == any(finding["severity"] == "warn" for finding in found.values())
    assert found["cluster"]["measured"] == "quorate: 3 votes of 3, 2 needed"
    assert found["configuration"]["measured"] == f"{node.file} is valid, and in effect"
    assert found["timeouts"]["measured"] == "a failed host stalls the cluster for 8.0 s"
    assert found["encryption"]["severity"] == "pass"
    cluster.configure(node, totem={"token": 2000})
    assert (
        findings(node)[1]["configuration"]["measured"]
        == "The file is not in force: totem.token (unset → 2000). [config-not-in-force]"
    )


FOURTH_NODE = """\
Takes effect immediately
  totem.token        unset → 1000
  nodelist           + node4 (id 4, 127.0.0.4)
Needs a restart of every node
  totem.netmtu       unset → 1400
Consequences
  failure detection  8.0 s → 5.1 s
  votes needed       2 → 3
Nothing was changed.
"""


@pytest.mark.extensive
@pytest.mark.exhaustive
def test_dry_run_predicts_the_reload(expendable: Lab) -> None:
    node = expendable[1]
    dry_run = f"reload --dry-run --config {node.file}"
    assert ctl(node, dry_run) == (0, "A reload would change nothing on this node.\n")
    nodes = [*expendable.configuration(node)["nodelist"]["node"], {"name": "node4", "nodeid": 4, "ring0_addr": "127.0.0.4"}]
    for each in expendable:
        expendable.configure(each, totem={"token": 1000, "netmtu": 1400}, nodelist={"node": nodes})
    assert ctl(node, dry_run) == (0, FOURTH_NODE)
    assert "3 votes of 3, 2 needed" in ctl(node, "quorum")[1]
    assert ctl(node, "reload")[0] == 0
    assert "3 votes of 4, 3 needed" in ctl(node, "quorum")[1]
    assert ctl(node, dry_run)[1].startswith("Needs a restart of every node\n  totem.netmtu  unset → 1400\n")
    for each in expendable:
        expendable.configure(each)
    assert "- node4 (id 4, 127.0.0.4)" in ctl(node, dry_run)[1]
    assert ctl(node, "reload")[0] == 0
    assert "3 votes of 3, 2 needed" in ctl(node, "quorum")[1]


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        ({"totem": {"token": "many"}}, 'got "many"'),
        ({"totem": {"transport": "udp"}}, "cannot change its transport from knet to udp"),
        ({"nodelist": {"node": [{"nodeid": 1, "ring0_addr": "127.0.0.8"}]}}, "addr changed from 127.0.0.1 to 127.0.0.8"),
    ],
)
@pytest.mark.extensive
def test_dry_run_explains_a_refusal(cluster: Lab, changes: dict[str, Any], reason: str) -> None:
    node = cluster[1]
    cluster.configure(node, **changes)
    status, text = ctl(node, f"reload --dry-run --config {node.file}")
    assert status == 1
    assert reason in text
    assert text.endswith("A reload would be refused: this node would keep its settings.\n")
    assert ctl(node, "reload")[0] == 1
    cluster.configure(node)
    assert ctl(node, "reload")[0] == 0


@pytest.mark.extensive
def test_hung_daemon_times_out(cluster: Lab, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("COROSYNC_INSTANCE", str(cluster[1].instance))
    take()
    monkeypatch.setattr("corosyncctl.cluster.snapshot.ANSWER_SECONDS", 0.5)
    with cluster[1].faults.pause(), pytest.raises(Failed, match="the daemon has not responded"):
        wait_until(lambda: not take(), "the engines to notice")  # They answer for another 0.25 s.


@pytest.mark.extensive
def test_commands_as_nodes_depart(local_cluster) -> None:
    lab = local_cluster(3)  # Its flight records must hold only this test's events.
    expel_and_leave(lab)
    check_events(lab)
    check_explanations(lab)
    check_without_a_daemon(lab)


def expel_and_leave(cluster: Lab) -> None:
    node = cluster[1]
    assert ctl(node, "expel node3") == (0, "node3 was told to exit.\n")
    cluster[3].wait_end()
    node.wait_members({1, 2}, quorate=True)
    wait_until(lambda: "down" in ctl(node, "status")[1], "knet to take the link down", node.log, interval=0.2)
    status, text = ctl(node, "status")
    assert status == 1
    assert "○ node3             -  127.0.0.3  down" in text
    assert "\n\nFAIL daemon-killed: node3 left at " in text
    assert ctl(node, "wait --members all --timeout 0") == (1, "corosyncctl: after 0 s node3 is missing\n")
    refusal = "Refused: without node1, node2 would lose quorum: 1 vote present, 2 needed. Bring back node3 first.\n"
    assert ctl(node, "leave") == (1, refusal)
    refusal = "Refused: without node1 or node2, the cluster would lose quorum (node3 is missing). Bring back node3.\n"
    assert ctl(node, "expel node2") == (1, refusal)
    assert ctl(node, "quorum --without node3") == (1, "corosyncctl: node3 is not a member; members are node1, node2\n")
    assert ctl(node, "expel node3") == (1, "corosyncctl: node3 is not a member; members are node1, node2\n")
    status, text = ctl(cluster[2], "leave --force")
    assert status == 0
    assert "This node's daemon is shutting down.\n" in text
    assert "Warning: without node2, node1 would lose quorum" in text
    cluster[2].wait_end()
    node.wait_members({1}, quorate=False)
    status, text = ctl(node, "status")
    assert status == 2
    assert "1 of 3 nodes · NO QUORUM: 1 vote of 3, 2 needed" in text
    assert text.endswith(NEXT_STEP)
    assert ctl(node, "quorum expect 1")[0] == 0
    node.wait_members({1}, quorate=True)


def check_events(cluster: Lab) -> None:
    record = cluster[1].state / "fdata-events-0.jsonl"
    wait_until(lambda: record.read_text().count("within the primary component") >= 2, "the last line's record", cluster[1].log)
    status, text = ctl(cluster[1], "events --since 1h --json")
    events = [json.loads(line) for line in text.splitlines()]
    assert status == 0
    assert {event["node"] for event in events if event["kind"] == "link up"} == {2, 3}
    assert [event["kind"] for event in events if event["kind"] in ("start", "quorate", "no quorum")] == [
        "start",
        "quorate",
        "no quorum",
        "quorate",
    ]
    assert [event["text"].partition(". ")[2] for event in events if event["kind"] == "ring"][-2:] == [
        "Members left: 3",
        "Members left: 2",
    ]


def record_of(node: Node) -> str:
    return f"--record node{node.number}={node.state}/fdata-events-0.jsonl"


def check_explanations(cluster: Lab) -> None:
    node = cluster[1]
    status, text = ctl(node, "explain")
    assert status == 0
    assert "node2 left at " in text
    assert ": it was shut down cleanly. [daemon-stopped]\nThis is likely, not certain: there is no record of node2 here" in text
    assert ": node1 killed its daemon (an administrator ran corosyncctl expel). [daemon-killed]\n" in text
    status, text = ctl(node, f"explain node3 {record_of(cluster[3])} --json")
    assert [(each["cause"], each["confidence"]) for each in json.loads(text)["explanations"]] == [("killed", "certain")]
    status, text = ctl(cluster[3], f"explain node3 --config {cluster[3].file}")
    assert "node1 killed its daemon" in text
    assert ctl(node, "explain node9") == (1, "corosyncctl: unknown node node9; the nodes are node1, node2, node3\n")
    assert ctl(node, "explain node3 --record node3") == (1, "corosyncctl: --record needs NODE=FILE, not node3\n")


SSH = """\
#!/bin/sh
while [ "$1" != -- ]; do shift; done
export COROSYNC_INSTANCE={lab}-${{2#node}}
exec sh -c "$3"
"""
"""A node's name leads to its daemon in the lab."""


@pytest.mark.extensive
@pytest.mark.exhaustive
def test_records_are_collected_over_ssh(minority: Lab, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    programs = {
        "ssh": SSH.format(lab=minority.name),
        "corosyncctl": f'#!/bin/sh\nexec {sys.executable} -m corosyncctl "$@"\n',
        "id": "#!/bin/sh\necho 0\n",  # Keeps sudo out of the test.
    }
    for name, script in programs.items():
        (tmp_path / name).write_text(script)
        (tmp_path / name).chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    minority.start(3)
    minority[3].kill()
    minority[1].wait_members({1})
    status, text = ctl(minority[1], "explain node3")
    assert status == 0
    assert "This is likely, not certain" in text
    minority.start(3)
    status, text = ctl(minority[1], "explain node3 --ssh --json")
    assert status == 0
    complaint, text = text.splitlines()
    assert complaint.startswith("corosyncctl: no record of node2: ")
    answer = json.loads(text)
    assert answer["records"] == [1, 3]
    assert [(each["name"], each["cause"], each["confidence"]) for each in answer["explanations"]] == [
        ("node3", "daemon failed", "certain")
    ]
    minority[3].stop()


@pytest.mark.extensive
@pytest.mark.exhaustive
def test_exit_status_with_closed_stdout(minority: Lab) -> None:
    command = f"exec {sys.executable} -m corosyncctl --instance {minority[1].instance} >&-"
    done = minority[1].run("sh", "-c", command, check=False)
    assert (done.returncode, done.stderr) == (2, "")  # No quorum.


def check_without_a_daemon(cluster: Lab) -> None:
    status, text = ctl(cluster[3], f"status --config {cluster[3].file}")
    assert status == 3
    assert f"no daemon for instance {cluster[3].instance} is responding on this host" in text
    assert "systemctl start corosync" in text
    status, found = findings(cluster[3])
    assert status == 3
    assert (found["cluster"]["severity"], found["configuration"]["severity"]) == ("fail", "pass")
    assert ctl(cluster[3], "wait --timeout 0") == (1, "corosyncctl: after 0 s no daemon is responding on this host\n")
