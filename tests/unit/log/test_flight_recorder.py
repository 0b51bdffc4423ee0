"""The flight recorder: the records that survive a reset, and the impact of a failing disk."""

from __future__ import annotations

import json
import os
import threading
from pathlib import Path
from typing import Any

import pytest

from corosyncd.log import flight_files, flight_recorder
from corosyncd.log.flight_recorder import FILES, FlightRecorder
from corosyncd.log.levels import Priority
from corosyncd.log.records import Record, pack
from corosyncd.log.settings import Settings
from corosyncd.log.sink import Sink
from corosyncd.log.targets import Syslog


def record(text: str, priority: int = Priority.NOTICE) -> Record:
    return Record(7, 1_700_000_000.25, "TOTEM", priority, text, dropped=3)


def entries(folder: Path, file: int = 0) -> list[dict[str, Any]]:
    return [json.loads(line) for line in (folder / FILES[file]).read_text().splitlines()]


def test_a_record_says_when_where_and_what(tmp_path: Path) -> None:
    recorder = FlightRecorder(str(tmp_path))
    recorder.take(record("a \udcff b"))
    recorder.close()
    (entry,) = entries(tmp_path)
    assert (entry["time"], entry["subsystem"], entry["level"]) == ("2023-11-14T22:13:20.250+00:00", "TOTEM", "notice")
    assert (entry["text"], entry["dropped"]) == ("a \udcff b", 3)
    assert entry["boot"] == Path("/proc/sys/kernel/random/boot_id").read_text().strip()


def test_notable_records_are_kept_whatever_the_log_settings_say(tmp_path: Path) -> None:
    quiet = Settings(to_stderr=False, to_syslog=False, state_directory=str(tmp_path))
    assert quiet.threshold("TOTEM") == Priority.NOTICE
    sink = Sink(quiet, lambda _lines: None, Syslog(str(tmp_path / "none")))
    for priority in (Priority.INFO, Priority.NOTICE, Priority.CRIT):
        sink.take(pack(record(priority.name, priority)))
    sink.close()
    assert [entry["text"] for entry in entries(tmp_path)] == ["NOTICE", "CRIT"]


def test_link_changes_are_recorded_but_retransmit_lists_are_not() -> None:
    records = Settings(state_directory="state").records
    assert (records("link_down", Priority.INFO), records("best_link", Priority.INFO)) == (True, False)
    assert not records("retransmit_list", Priority.NOTICE)


def test_without_blackbox_nothing_is_recorded(tmp_path: Path) -> None:
    settings = Settings(to_stderr=False, to_syslog=False, blackbox=False, state_directory=str(tmp_path))
    assert settings.threshold("TOTEM") == -1
    sink = Sink(settings, lambda _lines: None, Syslog(str(tmp_path / "none")))
    sink.take(pack(record("x")))
    sink.close()
    assert list(tmp_path.iterdir()) == []


def test_two_files_take_turns_and_a_new_recorder_goes_on_in_the_newest(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(flight_files, "FILE_LIMIT", 100)
    for number in range(5):
        recorder = FlightRecorder(str(tmp_path))
        recorder.take(record(f"{number}"))
        recorder.close()
        # Files that were written within one tick of the clock have the same time.
        for file in range(2):
            if (tmp_path / FILES[file]).exists():
                newest = entries(tmp_path, file)[-1]["text"]
                os.utime(tmp_path / FILES[file], (0, int(newest) + 1))
    assert sorted(entry["text"] for file in range(2) for entry in entries(tmp_path, file)) == ["3", "4"]


def test_a_line_that_a_reset_cut_short_spoils_no_other(tmp_path: Path) -> None:
    (tmp_path / FILES[0]).write_text('{"text": "cut sho')
    recorder = FlightRecorder(str(tmp_path))
    recorder.take(record("next"))
    recorder.close()
    torn, whole = (tmp_path / FILES[0]).read_text().splitlines()
    assert torn == '{"text": "cut sho'
    assert json.loads(whole)["text"] == "next"


def test_a_disk_that_hangs_costs_records_and_no_time(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    hanging, reached = threading.Event(), threading.Event()

    def hang(_descriptor: int) -> None:
        reached.set()
        hanging.wait()

    monkeypatch.setattr(flight_recorder, "QUEUE_LIMIT", 3)
    monkeypatch.setattr(flight_recorder.os, "fdatasync", hang)
    recorder = FlightRecorder(str(tmp_path))
    recorder.take(record("first"))
    reached.wait()
    for number in range(5):
        recorder.take(record(f"waits {number}"))
    hanging.set()
    recorder.close()
    assert [entry["text"] for entry in entries(tmp_path)] == ["first", "waits 0", "waits 1", "waits 2"]


def test_a_full_disk_is_no_error(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def full(_descriptor: int) -> None:
        raise OSError(28, "No space left on device")

    recorder = FlightRecorder(str(tmp_path))
    monkeypatch.setattr(flight_recorder.os, "fdatasync", full)
    recorder.take(record("lost"))
    recorder.close()
    assert not recorder._thread.is_alive()


def test_the_file_with_room_is_the_current_one_whatever_the_clock_did(tmp_path: Path) -> None:
    (tmp_path / FILES[0]).write_text("x" * (flight_files.FILE_LIMIT + 1))
    (tmp_path / FILES[1]).write_text("x")
    os.utime(tmp_path / FILES[1], (1, 1))
    assert flight_recorder.newest(tmp_path) == 1
