"""The catalog agrees with every logging call, including those on error paths that no other test reaches."""

import re
from contextlib import suppress
from string import Formatter

import pytest

from corosyncctl.logs.levels import level_of
from corosyncctl.logs.texts import PATTERNS, recognise
from corosyncd.log.catalog import CATALOG, SECTIONS
from corosyncd.log.event import RESERVED
from corosyncd.log.template import fill
from tests.support.log_calls import SOURCE, calls

DIAGNOSED = {name: set(re.compile(pattern.source).groupindex) for name, pattern in PATTERNS if name != "node_killed"}


def placeholders(name, given=None):
    template = CATALOG[name].template
    text = "".join(
        part if isinstance(part, str) else part.otherwise + part.then * (given is None or part.field in given)
        for part in template
    )
    return {field for _, field, _, _ in Formatter().parse(text) if field}


@pytest.mark.extensive
def test_catalog_has_exactly_the_events_that_are_logged():
    logged = {name for name, *_ in calls()}
    assert sorted(logged) == sorted(name for section in SECTIONS.values() for name in section)


@pytest.mark.extensive
def test_every_call_passes_the_fields_that_its_text_and_the_diagnosis_need():
    for name, fields, _ in calls():
        assert placeholders(name, fields) | DIAGNOSED.get(name, set()) <= fields, name
        assert not fields & RESERVED, name


@pytest.mark.parametrize("name", DIAGNOSED)
def test_text_log_yields_the_same_fields(name):
    samples = {"joined": [1, 2], "left": [3], "nodes": [4, 5], "ring": "1.d", "address": "192.0.2.1"}
    samples |= {"reason": "a reason", "resource": "load", "recovery": "reboot"}
    fields = {field: samples.get(field, number) for number, field in enumerate(sorted(placeholders(name)), 10)}
    assert recognise(fill(CATALOG[name].template, fields)) == (name, {field: fields[field] for field in DIAGNOSED[name]})


SPECIFICATION = SOURCE.parent / "docs/protocol/configuration.md"
EXAMPLE = {"node": 2, "link": 0, "link_priority": 1, "version": "3.1.7", "provider": "corosync_votequorum", "udpu": True}
EXAMPLE |= {
    "long": True,
    "joined": [1, 2, 3],
    "left": [],
    "ring": "1.d",
    "silent": [],
    "disagreeing": [],
    "nodes": [2, 3],
    "transport": "UDP/IP Unicast",
}
NOT_IN_THE_CATALOG = {
    r"Sync \w+\[|Members\[": "the quorum engine formats these lists, as quorum_members",
    r"Another Corosync instance|Killed by node": "these are the reasons of fatal errors",
    r"\(|Members left": "a variant of the preceding text",
}


def specified():
    """The subsystem, level and text of each message in the specification's list."""
    table = SPECIFICATION.read_text().split("### 18.4 ")[1].split("### ")[0]
    for subsystem, level, texts in re.findall(r"^\| ([A-Z]+) (\w+) \| (.*)", table, re.MULTILINE):
        for own_level, text in re.findall(r"(warning )?`([^`]+)`", texts):
            if len(text) > 1 and not re.match("|".join(NOT_IN_THE_CATALOG), text):
                yield subsystem, own_level.strip() or level, text.partition(" at <file>")[0]


@pytest.mark.extensive
@pytest.mark.parametrize(("subsystem", "level", "text"), list(specified()))
def test_upstream_message_has_upstream_text_and_level(subsystem, level, text):
    pattern = re.sub("<[^>]*>|…", ".*", re.escape(text))

    def samples(name):
        fields = dict.fromkeys(placeholders(name), 1) | EXAMPLE
        for changes in ({}, {"status": 0, "link": 1}):
            with suppress(TypeError, ValueError):  # The events that need other kinds of values are corosyncd's own.
                yield fill(CATALOG[name].template, fields | changes)

    (name,) = (name for name in CATALOG if any(re.match(pattern, each) for each in samples(name)))
    assert CATALOG[name].subsystem in (subsystem, "")
    assert {level, "log"} & {method for event, _, method in calls() if event == name}
    assert level_of(next(each for each in samples(name) if re.match(pattern, each))) == level
