"""Files that the first version of each format wrote still open whole. The samples must never be regenerated.

The other samples in that directory are opened by the tests of ``explain`` and of the restart record.
"""

import json
import shutil

import pytest

from corosyncctl.__main__ import main
from corosyncctl.cluster import restart_record
from corosyncctl.diagnose.collect.events import read
from corosyncctl.guard.facts import Role
from corosyncctl.stack import node
from corosyncctl.stack.operations import Record, Stage
from corosyncd.config.load import HostFacts, load
from corosyncd.daemon.children.persistent_counter import highest_expected_votes, ring_sequence
from tests.support.checkout import ROOT

STORED = ROOT / "tests/data/stored"


@pytest.mark.parametrize("name", ["corosync.yaml", "corosync.conf"])
def test_configuration_and_key(tmp_path, name):
    """NAME.json has the keys that the first version loaded from the file."""

    def stored(name):  # The loader checks the log's directory, which only root can write on a real host.
        return (STORED / name).read_text().replace("/var/log/corosync", str(tmp_path))

    (tmp_path / "authkey").write_bytes(key := (STORED / "authkey").read_bytes())
    (tmp_path / "authkey").chmod(0o400)
    (tmp_path / name).write_text(stored(name).replace("totem {", f"totem {{\n  keyfile: {tmp_path}/authkey"))
    host = HostFacts(addresses=lambda: ["192.0.2.11", "198.51.100.11"], state_directory=lambda: str(tmp_path))
    loaded = load(str(tmp_path / name), strict=True, hint="1", host=host)
    assert (loaded.errors, loaded.warnings) == ([], [])
    expected, keys = json.loads(stored(f"{name}.json")), dict(loaded.keys)
    assert {each: keys[each].python() for each in expected} == expected
    assert loaded.knet_key == (key if name == "corosync.conf" else b"")


def test_ring_id_and_tracked_votes():
    assert (ring_sequence(STORED, 1).read(), highest_expected_votes(STORED).read()) == (10, 3)


def test_flight_record_with_fields():
    path = STORED / "flight_record_with_fields.jsonl"
    lines, events = [json.loads(line) for line in path.read_text().splitlines()], read([path])
    assert [(each.name, each.text) for each in events] == [(line["event"], line["text"]) for line in lines]
    assert [each.fields["left"] for each in events if each.name == "membership_formed"][-1] == [3]


def test_first_support_bundle(capsys):
    """``report`` wrote it on node1, after the daemon of node3 was killed."""
    assert main(["explain", "--json", str(STORED / "bundle-0.1.0.tar.gz")]) == 0
    answer = json.loads(capsys.readouterr().out)
    (found,) = answer["explanations"]
    assert (answer["records"], answer["quorate"], found["name"], found["cause"]) == ([1], True, "node3", "daemon failed")


def test_versioned_restart_record(tmp_path):
    shutil.copy(STORED / "restart_record_2.json", tmp_path / restart_record.FILE)
    assert node._read_record(f"{tmp_path}/corosync.yaml")[0] == Record(
        '["restart", [], "true"]',
        Stage.STARTING,
        ["corosync-qdevice", "pacemaker"],
        enabled=True,
        faults=["link 1 to node2"],
        permanent={"site": "a"},
        transient={"standby": "on"},
        roles=[Role("db", True, ["node1"], ["db-clone"])],
    )
