"""Event names, fields and source locations reach the JSON log and the flight record of a real daemon."""

import json

import pytest

from corosyncctl.cluster.flight_record import FILES
from corosyncctl.diagnose.collect.events import parse, read
from corosynclab import Lab


@pytest.mark.extensive
def test_link_failure_can_be_filtered_by_node_and_link():
    with Lab(2, logging={"format": "json", "fileline": "on"}) as lab:
        lab.start()
        lab[2].kill()
        lab[1].wait_logged('"link_down"')
        assert lab[1].stop() == 0
        lines = [line for line in lab[1].written().splitlines() if line.startswith("{")]
        recorded = read(lab[1].folder.rglob(FILES))
    entries = {entry["event"]: entry for entry in map(json.loads, lines)}
    assert [entries["link_down"][field] for field in ("node", "link", "reachable")] == [2, 0, False]
    origins = {
        "link_down": "monitor.py",
        "membership_formed": "commit.py",
        "engine_loaded": "executive.py",
        "quorum_gained": "engine.py",
    }
    assert {event: entries[event]["file"] for event in origins} == origins
    for events in (recorded, parse(lines)):
        assert {(each.fields["node"], each.fields["address"]) for each in events if each.name == "link_down"} == {
            (2, lab[2].address)
        }
