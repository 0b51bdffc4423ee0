"""Parsing either daemon's log into ordered, classified events."""

from __future__ import annotations

from argparse import ArgumentTypeError
from datetime import datetime, timedelta
from pathlib import Path

import pytest

from corosyncctl.__main__ import main
from corosyncctl.cluster.flight_record import state_directory
from corosyncctl.commands.events import since
from corosyncctl.diagnose.collect.events import parse, read
from corosyncctl.diagnose.history.event import event
from corosyncd import DEFAULT_STATE_DIRECTORY
from corosyncd.config.source import FILE_VARIABLE

TEXTS = {
    "Corosync Cluster Engine 3.1.7 starting up": ("start", "Corosync Cluster Engine 3.1.7 starting up"),
    "Corosync Cluster Engine exiting normally": ("stop", "normally"),
    "A new membership (1.15) was formed. Members left: 3": ("ring", "Members left: 3"),
    "A processor failed, forming new configuration: token timed out (1000ms), waiting 1200ms for consensus.": (
        "token lost",
        "token timed out (1000ms), waiting 1200ms for consensus.",
    ),
    "rx: host: 2 link: 0 is up": ("link up", "rx: host: 2 link: 0 is up"),
    "Process pause detected for 283 ms, flushing membership messages.": ("pause", "283 ms"),
    "Corosync main process was not scheduled (@1700000000000) for 1234.5 ms (threshold is 800 ms).": ("pause", "1234.5 ms"),
    "This node is within the primary component and will provide service.": (
        "quorate",
        "This node is within the primary component and will provide service.",
    ),
    "This node is within the non-primary component and will NOT provide any services.": (
        "no quorum",
        "This node is within the non-primary component and will NOT provide any services.",
    ),
    "link: host: 2 link: 1 is down": ("link down", "link: host: 2 link: 1 is down"),
    "link 1 to node 2 (10.0.0.2) is up": ("link up", "link 1 to node 2 (10.0.0.2) is up"),
    "Killed by node 1 : sick": ("killed", "1 : sick"),
    "Node 2 was shut down by sysadmin": ("left", "2 was shut down by sysadmin"),
    "something else": ("totem", "something else"),
}


@pytest.mark.parametrize("text", TEXTS)
def test_a_text_of_either_daemon_has_a_kind_and_a_detail(text: str) -> None:
    found = event(datetime.now().astimezone(), "TOTEM", "notice", text)
    assert (found.kind, found.detail) == TEXTS[text]


def test_flight_records_log_files_and_syslog_are_read_and_other_lines_skipped() -> None:
    lines = [
        '{"time": "2026-01-02T03:04:05.600+00:00", "subsystem": "TOTEM", "level": "notice", "text": "one"}',
        '{"time": "2026-01-02T03:0',
        "Nov 22 10:56:59.418 notice  [MAIN  ] two",
        "Nov 22 10:56:59 node1 corosync[4711]:   [QUORUM] three",
        "no line of a log",
    ]
    found = list(parse(lines))
    assert [(each.subsystem, each.level, each.text) for each in found] == [
        ("TOTEM", "notice", "one"),
        ("MAIN", "notice", "two"),
        ("QUORUM", "unknown", "three"),
    ]
    assert (found[1].time.month, found[1].time.microsecond) == (11, 418_000)


def test_a_file_that_cannot_be_read_is_named(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["events", str(tmp_path / "none")]) == 1
    assert capsys.readouterr().err == f"corosyncctl: {tmp_path / 'none'}: No such file or directory\n"


def test_people_are_shown_what_matters_and_everything_on_request(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    log = tmp_path / "log"
    ends = "Node 1 ends the daemon of node 3: sick"
    levels = {"Service engine loaded: x": "notice", "packets from node 2 cannot be read": "warning", ends: "notice"}
    log.write_text("".join(f"Nov 22 10:56:59 {level} [TOTEM ] {text}\n" for text, level in levels.items()))
    shown = [f"11-22 10:56:59.0  {kind:12} {text}\n" for kind, text in zip(["totem", "totem", "left"], levels, strict=True)]
    shown[2] = shown[2].replace("Node ", "")
    assert main(["events", str(log)]) == 0
    assert capsys.readouterr().out == "".join(shown[1:])
    assert main(["events", "--all", str(log)]) == 0
    assert capsys.readouterr().out == "".join(shown)


def test_a_moment_is_given_as_people_write_it() -> None:
    now = datetime.now().astimezone()
    assert abs(since("2h") - (now - timedelta(hours=2))) < timedelta(minutes=1)
    assert (since("9:30").date(), since("9:30").hour) == (now.date(), 9)
    assert since("2026-12-17 10:00").year == 2026
    with pytest.raises(ArgumentTypeError, match=r"invalid time .*; expected 10:00"):
        since("yesterday")


@pytest.mark.parametrize(
    ("content", "folder"), [("system: {state_dir: /srv/state}", "/srv/state"), ("totem: {}", DEFAULT_STATE_DIRECTORY)]
)
def test_the_record_of_a_daemon_that_does_not_run_is_where_its_configuration_says(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, content: str, folder: str
) -> None:
    file = tmp_path / "corosync.yaml"
    file.write_text(content)
    monkeypatch.setenv(FILE_VARIABLE, str(file))
    monkeypatch.setenv("COROSYNC_INSTANCE", "none-that-runs")
    assert state_directory() == folder


@pytest.mark.parametrize("rings", [(5, 9, 13, 17), (13, 17, 5, 9)], ids=["clock step", "swapped files"])
def test_events_are_in_the_order_of_writing(tmp_path, rings):
    line = "2026-03-01T{}:00Z n1 corosync[7]: [TOTEM ] A new membership (1.{:x}) was formed.\n"
    (tmp_path / "log").write_text("".join(map(line.format, ("12:00", "12:01", "10:00", "10:01"), rings)))
    assert [each.ring for each in read([tmp_path / "log"])] == ["1.5", "1.9", "1.d", "1.11"]
