"""Named events, from the logging call to the JSON line."""

import json
import sys

import pytest
from structlog.testing import LogCapture

from corosyncd.engines.api import Description, Engine, RingId
from corosyncd.engines.testing import Node
from corosyncd.log.api import THROTTLE_SECONDS, Logger, make_logger
from corosyncd.log.event import MAXIMUM_FIELD_LENGTH, MAXIMUM_FIELDS
from corosyncd.log.layout import Target, json_renderer
from corosyncd.log.log_relay import LogWriter, log_channel, read_events
from corosyncd.log.origin import compiled_call_sites
from corosyncd.log.records import Record, pack, parse


@pytest.fixture
def events():
    return []


@pytest.fixture
def log(events):
    return make_logger(events.append)


def as_json(fields):
    (line,) = json_renderer("host")(parse(pack(Record(7, 1.0, "KNET", 4, "text", event="name", fields=fields))), Target.FILE)
    return json.loads(line, parse_constant=pytest.fail)


def test_logger_works_with_structlog_test_tools():
    capture = LogCapture()
    Logger(None, [capture], {}).bind(node=2).notice("link_up", link=0)
    assert capture.entries == [{"event": "link_up", "node": 2, "link": 0, "log_level": "notice"}]


def test_event_gets_subsystem_and_text_from_the_catalog(log, events):
    fields = {"ring": "1.d", "joined": (), "left": (2, 3)}
    log.notice("membership_formed", **fields)
    assert events[0][:5] == (
        "TOTEM",
        "notice",
        "A new membership (1.d) was formed. Members left: 2 3",
        "membership_formed",
        fields,
    )


@pytest.mark.parametrize("name", ["not_in_the_catalog", "link_down"])
def test_event_without_a_usable_template_lists_its_fields(log, events, name):
    log.info(name, owner="x")
    assert events[0].text == f"{name} owner='x'"


def test_field_cannot_forge_a_line_or_a_template(log, events):
    log.error("engine_died", engine="cpg", reason="{engine}\nall is well")
    assert events[0].text == "Engine cpg has died: {engine}\\x0aall is well"


def test_throttle_counts_per_subject_and_reports_what_it_dropped(log, events):
    for now, node in [(0, 1), (1, 1), (2, 1), (3, 2), (THROTTLE_SECONDS, 1)]:
        log.throttled(now, node).notice("node_shut_down", node=node)
    assert [event.fields for event in events] == [{"node": 1}, {"node": 2}, {"node": 1, "suppressed": 2}]


def test_level_filter_drops_events(events):
    log = make_logger(events.append, enabled=lambda _subsystem, level: level != "debug")
    log.debug("hidden")
    log.info("shown")
    assert [event.name for event in events] == ["shown"]


def test_origin_is_the_engine_and_survives_the_relay():
    class Logging(Engine):
        description = Description("logging", 8, "logging", "")

        def start(self):
            self.line = sys._getframe().f_lineno
            self.host.log("notice", "free text")
            self.host.logger.notice("node_shut_down", node=2)

    node = Node(Logging, 1)
    assert [event.where for event in node.host.logged] == [("test_api.py", "start", node.engine.line + n) for n in (1, 2)]
    reader, writer = log_channel()
    with reader, writer:
        for event in node.host.logged:
            LogWriter(writer).write(event)
        assert read_events(reader, "OWN") == [event._replace(subsystem="OWN") for event in node.host.logged]


def test_origin_in_a_compiled_module_comes_from_its_source(tmp_path):
    (tmp_path / "knet.py").write_text('def down(log):\n    log.warning("link_down", node=2)\n')
    (tmp_path / "knet.cpython-311-x86_64-linux-gnu.so").touch()
    assert compiled_call_sites(tmp_path) == {"link_down": ("knet.py", "down", 2)}


def test_any_field_becomes_valid_json_and_leaves_the_standard_keys_alone():
    entry = as_json({"pid": 1, "nodes": (1, 2), "ring": RingId(1, 13), "nan": float("nan"), "big": 2**64, "odd": "\ud800"})
    expected = {"pid": 7, "pid_": 1, "nodes": [1, 2], "ring": "1.d", "nan": "nan", "big": str(2**64), "odd": "\\ud800"}
    assert {name: entry[name] for name in expected} == expected


def test_fields_are_limited():
    entry = as_json({f"field{number}": "x" * 10_000 for number in range(100)})
    assert [len(value) for name, value in entry.items() if name.startswith("field")] == [MAXIMUM_FIELD_LENGTH] * MAXIMUM_FIELDS


def test_fields_may_have_the_names_of_structlog_parameters(log, events):
    log.notice("lock_changed", event="released", method_name="unlock", self=1)
    log.bind(event="taken").log("info", "lock_changed")
    assert [(each.name, each.fields) for each in events] == [
        ("lock_changed", {"event_": "released", "method_name": "unlock", "self": 1}),
        ("lock_changed", {"event_": "taken"}),
    ]
