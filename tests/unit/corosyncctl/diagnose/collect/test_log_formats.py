"""The diagnosis reads fields where a record has them, and text where it does not."""

import json

import pytest

from corosyncctl.diagnose.collect.events import parse, read
from corosyncctl.diagnose.history.event import members_changed
from corosyncctl.diagnose.history.explanation import Cause
from tests.support.checkout import ROOT
from tests.support.departures import why_left

OLD_RECORD = ROOT / "tests/data/stored/flight_record_without_fields.jsonl"
"""Written by node 1 at commit 2941238: node 3 was killed with SIGKILL, then node 2 was expelled."""
RING = "A new membership (1.d) was formed. Members left: 3"


def entry(text, **fields):
    return json.dumps({"time": "2026-03-01T10:00:00+00:00", "subsystem": "TOTEM", "level": "notice", "text": text, **fields})


def test_flight_record_without_fields_is_read_whole_and_explained():
    events = read([OLD_RECORD])
    assert len(events) == len(OLD_RECORD.read_text().splitlines())
    expelled = why_left({1: events}, 1, 2)
    assert (expelled.cause, expelled.culprits, expelled.detail) == (Cause.KILLED, (1,), "maintenance")
    assert [each.fields for each in events if each.name in ("link_down", "peer_exited")] == [{"link": 0, "node": 3}, {"node": 2}]


@pytest.mark.parametrize(
    "line",
    [
        entry("any wording", event="membership_formed", ring="1.d", joined=[], left=[3]),
        entry(RING, event="membership_formed", ring="1.d", joined=[], left="malformed"),
        entry(RING),
        f"Mar 01 10:00:00.123 notice  [TOTEM ] {RING}",
        f"Mar 01 10:00:00.123 [812] node1 corosync notice  [TOTEM ] totemsrp.c:2120 {RING}",
        f"Mar  1 10:00:00 node1 corosync[812]:   [TOTEM ] {RING}",
    ],
    ids=["fields", "malformed fields", "no fields", "stderr", "log file with fileline", "syslog"],
)
def test_every_format_yields_the_same_event(line):
    (event,) = parse([line])
    (exported,) = parse([event.as_json()])
    for each in (event, exported):
        assert (each.kind, each.ring, members_changed(each)) == ("ring", "1.d", (set(), {3}))


def test_text_of_a_named_event_is_not_interpreted():
    (event,) = parse([entry(RING, event="line_delivered")])
    assert (event.name, event.ring) == ("line_delivered", None)
