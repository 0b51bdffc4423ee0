"""Common log storage formats all yield the same events, and skipped input is reported."""

import bz2
import gzip
import json
import lzma
import os
import sys
import time
from datetime import UTC, datetime
from pathlib import Path

import pytest

from corosyncctl.__main__ import main
from corosyncctl.commands import events as command
from corosyncctl.diagnose.collect.events import events_in, parse, read, reported
from corosyncctl.diagnose.log_files import LogFiles
from corosyncctl.logs import files
from corosyncctl.logs.reader import Reader, read_file
from corosyncctl.logs.skipped import Reason
from corosyncctl.tool import Failed
from tests.support.checkout import ROOT

if sys.version_info >= (3, 14):
    from compression import zstd
else:
    import zstandard as zstd

DATA = ROOT / "tests/data"
RING = "A new membership (1.d) was formed. Members left: 3"
AT = datetime(2025, 10, 12, 10, 0, 1, tzinfo=UTC)
FILE = "Oct 12 10:00:01.000 [77] node1 corosync notice  [TOTEM ] "
SYSLOG = "node1 corosync[77]:   [TOTEM ] "
LINE = f"{FILE}{RING}\n".encode()
JOURNAL = {
    "__REALTIME_TIMESTAMP": f"{AT.timestamp():.0f}000000",
    "SYSLOG_IDENTIFIER": "corosync",
    "MESSAGE": f"  [TOTEM ] {RING}",
}


def read_named(paths):
    """Read files as ``corosyncctl events`` does."""
    return events_in(reported(path, read_file(path)) for path in paths)


@pytest.fixture(autouse=True)
def zone():
    with pytest.MonkeyPatch.context() as patch:

        def enter(name):
            patch.setenv("TZ", name)
            time.tzset()

        enter("UTC0")
        yield enter
    time.tzset()


@pytest.fixture
def saved(tmp_path):
    def save(content, name="log", written=datetime(2025, 11, 1, tzinfo=UTC)):
        path = tmp_path / name
        path.write_bytes(content if isinstance(content, bytes) else content.encode())
        os.utime(path, (written.timestamp(),) * 2)
        return path

    return save


def stamped(*stamps):
    return "".join(f"{stamp} {SYSLOG}line {number}\n" for number, stamp in enumerate(stamps))


@pytest.mark.parametrize(
    "head",
    [
        FILE,
        f"{FILE}memb_state_operational_enter ",
        f"{FILE}totemsrp.c:memb_state_operational_enter:2133 ",
        f"Oct 12 10:00:01 {SYSLOG}",
        f"Okt 12 10:00:01.000000 {SYSLOG}",
        f"oct. 12 10:00:01 {SYSLOG}",
        f"10月 12 10:00:01 {SYSLOG}",
        "Oct 12 10:00:01 corosync[77]:   [TOTEM ] ",
        "Oct 12 10:00:01 node1 daemon.notice corosync[77]:   [TOTEM ] ",
        "Sun Oct 12 10:00:01 2025 daemon.notice corosync[77]:   [TOTEM ] ",
        f"2025-10-12T12:00:01+0200 {SYSLOG}",
        f"2025-10-12T05:00:01.000000-05:00 {SYSLOG}",
        f"Sun 2025-10-12 12:00:01 CEST {SYSLOG}",
        "Sun 2025-10-12 13:00:01 +03 node1 corosync.service[77]:   [TOTEM ] ",
        f"{AT.timestamp():.6f} {SYSLOG}",
        f"<29>Oct 12 10:00:01 {SYSLOG}",
        '<29>1 2025-10-12T10:00:01Z node1 corosync 77 - [meta a="]\\""][b] \ufeff  [TOTEM ] ',
        "<29>1 2025-10-12T10:00:01Z node1 corosync 77 - -   [TOTEM ] ",
        "[   12.345678] node1 corosync[77]: Oct 12 10:00:01.000 notice  [TOTEM ] ",
        "2025-10-12T10:00:01.000000000Z Oct 12 12:00:01 notice  [TOTEM ] ",
        "Oct 12 10:00:01 node1 corosync[77]: \x1b[0;1;39m  [TOTEM ] \x1b[0m",
    ],
)
def test_line_layouts(saved, head, capsys):
    (event,) = read_named([saved(head + RING)])
    assert (event.time, event.subsystem, event.level, event.text, event.ring) == (AT, "TOTEM", "notice", RING, "1.d")
    assert capsys.readouterr().err == ""


def exported(message):
    return b"__CURSOR=s\n__REALTIME_TIMESTAMP=%s\n%s\n\n" % (JOURNAL["__REALTIME_TIMESTAMP"].encode(), message)


CONTAINERS = {
    "gzip": gzip.compress(LINE[:30]) + gzip.compress(LINE[30:]),
    "gzip twice": gzip.compress(gzip.compress(LINE)),
    "xz": lzma.compress(LINE, preset=0),
    "zstd": zstd.compress(LINE[:30]) + zstd.compress(LINE[30:]),
    "bzip2": bz2.compress(LINE),
    "CRLF and BOM": b"\xef\xbb\xbf" + LINE.replace(b"\n", b"\r\n"),
    "CR": b"\r" + LINE.replace(b"\n", b"\r"),
    "no-break spaces": LINE.decode().replace(" ", "\xa0"),
    "UTF-16": LINE.decode().encode("utf-16"),
    "copytruncate": bytes(2 * files.LONGEST_LINE) + LINE,
    "crash": b"Oct 12 09:\0\0\0" + LINE,
    "bad bytes": b"\xc3\x28\xff\n" + LINE,
    "json": json.dumps(JOURNAL),
    "json-pretty": json.dumps(JOURNAL, indent="\t"),
    "json-seq": f"\x1e{json.dumps(JOURNAL)}",
    "json with bytes": json.dumps(JOURNAL | {"MESSAGE": list(JOURNAL["MESSAGE"].encode())}),
    "export": exported(b"MESSAGE=" + JOURNAL["MESSAGE"].encode()),
    "binary export": exported(b"MESSAGE\n" + (len(RING) + 10).to_bytes(8, "little") + f"[TOTEM ] {RING}\n".encode()),
    "repeated": f"Oct 12 10:00:01 node1 corosync[77]: message repeated 2 times: [   [TOTEM ] {RING}]",
    "stderr and syslog": f"Oct 12 10:00:01 {SYSLOG}{RING}\nOct 12 10:00:02 node1 corosync[77]: notice  [TOTEM ] {RING}",
}


@pytest.mark.parametrize("form", CONTAINERS)
def test_containers(saved, form):
    assert [(each.time, each.text) for each in read([saved(CONTAINERS[form])])] == [(AT, RING)]


def test_the_journal_and_the_log_file_of_one_upstream_run_agree():
    """Corosync 3.1.7 wrote both, with ``function_name: on``. The journal's short format has no levels."""
    log, journal = (read([DATA / f"upstream_with_function_names.{kind}"]) for kind in ("log", "journal"))
    assert [(each.level, each.text) for each in journal] == [(each.level, each.text) for each in log]
    assert (len(log), [each.ring for each in log if each.ring]) == (72, ["2.5", "1.9", "1.d"])


def test_a_lower_case_word_is_a_function_name_only_in_a_log_that_has_them():
    texts = ["knet_handle_crypto failed: -2", RING]
    for prefix in ("", "main "):
        assert [each.text for each in parse(FILE + prefix + text for text in texts)] == texts


def test_a_message_of_unknown_level_is_shown():
    found = parse(f"Oct 12 10:00:01 {SYSLOG}{text}" for text in ("Unheard of", "parse error in config: x", "Members[1]: 1"))
    assert [(each.level, each.is_notable()) for each in found] == [("unknown", True), ("error", True), ("notice", False)]


@pytest.mark.parametrize(
    ("days", "years"),
    [
        (["Dec 31", "Jan 01"], [2024, 2025]),
        (["Mar 01", "Sep 01", "Feb 01", "Oct 01"], [2024, 2024, 2025, 2025]),
        (["Jan 02", "Dec 30", "Jan 01"], [2025, 2024, 2025]),
        (["Oct 20", "Oct 01", "Oct 21"], [2025, 2025, 2025]),
        (["Feb 29"], [2024]),
        (["Nov 20"], [2024]),
    ],
)
def test_years_are_counted_back_from_the_modification_time(saved, days, years):
    found = read([saved(stamped(*(f"{day} 10:00:00" for day in days)))])
    assert [each.time.year for each in sorted(found, key=lambda each: each.text)] == years


def test_order_survives_the_end_of_daylight_saving_time_rotation_and_reversal(saved, zone):
    zone("CET-1CEST,M3.5.0,M10.5.0/3")
    lines = stamped("Oct 26 02:50:00", "Oct 26 02:10:00", "Oct 26 03:00:00", "Oct 26 03:00:00", "Oct 26 04:00:00").splitlines(
        True
    )
    texts = [f"line {number}" for number in range(5)]
    assert [each.text for each in read([saved("".join(lines[3:])), saved("".join(lines[:3]), "log.1")])] == texts
    assert [each.text for each in read([saved("".join(lines[:1:-1]))])] == texts[2:]


def test_monotonic_times_of_the_running_system_are_dated():
    boot = Path("/proc/sys/kernel/random/boot_id").read_text().strip()
    line, before = f"[{time.monotonic():.6f}] {SYSLOG}{RING}", time.time()
    (event,) = parse([line, f"-- Boot {boot.replace('-', '')} --", line])
    assert event.boot == boot
    assert abs(event.time.timestamp() - before) < 60


CENTRAL = "".join(f"Oct 12 10:00:01 {host} corosync[77]:   [TOTEM ] of {host}\n" for host in ("node1", "Node2.example", "node10"))


@pytest.mark.parametrize(("name", "host"), [("node1", "node1"), ("node2", "Node2.example"), ("node10.example", "node10")])
def test_a_node_gets_only_its_own_lines(saved, name, host):
    log = read_file(saved(CENTRAL), [name])
    assert ([line.entry.text for line in log.lines], log.skipped.counts[Reason.OTHER_HOST]) == ([f"of {host}"], 2)


def test_record_of_another_node_is_refused(saved):
    nodes = {1: ["node1"], 3: ["node3"]}
    with pytest.raises(Failed, match=r"several hosts \(node1, node10 and node2\)"):
        LogFiles(nodes).add(str(saved(CENTRAL)), "node3")
    with pytest.raises(Failed, match="the log of another node, node1"):
        LogFiles(nodes).add(str(saved(LINE)), "node3")


def test_events_names_and_selects_hosts(saved, capsys):
    assert main(["events", "--json", str(saved(CENTRAL))]) == 0
    again = str(saved(capsys.readouterr().out))
    assert main(["events", "--host", "node1", "--host", "node10", again]) == 0
    assert [line.split()[2] for line in capsys.readouterr().out.splitlines()] == ["node1", "node10"]
    assert main(["events", "--host", "node3", again]) == 1


@pytest.mark.parametrize(
    ("line", "note"),
    [
        ("x" * (files.LONGEST_LINE + 1), "over the length limit"),
        (f"notice  [TOTEM ] {RING}", "without a timestamp"),
        (f"[    1.000000] {SYSLOG}{RING}", "with only the time since boot"),
        (f"Sun 2025-10-12 10:00:01 IST {SYSLOG}{RING}", "with an ambiguous time zone"),
        (f"Feb 30 10:00:01 {SYSLOG}{RING}", "with an invalid date"),
        (f"0001-01-01T00:00:00+14:00 {SYSLOG}{RING}", "with an invalid date"),
        (f"12.10.2025 {SYSLOG}{RING}", "in an unknown format"),
        ('{"__REALTIME_TIMESTAMP": [], "MESSAGE": 1}', "in an unknown format"),
        (f"Oct 12 10:00:01 node1 corosync-qdevice[9]: {RING}", "not from Corosync"),
    ],
    ids=lambda value: value[:30],
)
def test_skipped_lines_are_reported(saved, capsys, line, note):
    assert len(read_named([saved(LINE + f"{line}\n".encode() + LINE)])) == 2
    (message,) = capsys.readouterr().err.splitlines()
    assert f"skipped 1 line {note}" in message
    assert message.endswith("(first: line 2)")
    with pytest.raises(Failed, match=note):
        read_named([saved(line)])


def test_unsupported_damaged_and_endless_files(saved, monkeypatch):
    with pytest.raises(Failed, match="compressed with lz4; decompress it first"):
        read([saved(b"\x04\x22\x4d\x18" + LINE)])
    log = read_file(saved(gzip.compress(LINE * 3)[:-6]))
    assert len(log.lines) == 3
    assert "damaged" in log.skipped.notes()[0]
    monkeypatch.setattr(files, "LARGEST_LOG", 1 << 20)
    with pytest.raises(Failed, match="extract the lines of interest"):
        read([Path("/dev/zero")])


def test_an_empty_file_is_mentioned(saved, capsys):
    assert read_named([saved("")]) == []
    assert capsys.readouterr().err.endswith("has no entries\n")


def test_a_pipe_without_events_is_an_error():
    reading, writing = os.pipe()
    with open(reading, "rb"):
        with open(writing, "wb") as pipe:
            pipe.write(b"something else\n")
        assert main(["events", f"/dev/fd/{reading}"]) == 1


def test_a_flood_displaces_only_its_own_kind():
    texts = [RING, *(f"Retransmit List: {number}" for number in range(1000))]
    log = Reader(kept_bytes=10_000).read(enumerate(FILE + text for text in texts))
    kept = [line.entry.text for line in log.lines]
    assert 2 < len(kept) < 20
    assert kept == [RING, *texts[1 - len(kept) :]]
    assert log.skipped.counts == {Reason.OVER_LIMIT: len(texts) - len(kept)}


def test_following_prints_each_line_once_across_a_rotation(saved, monkeypatch, capsys):
    one, two, three = stamped(*["Oct 12 10:00:01"] * 3).splitlines(True)
    states = iter([one + two, one + two, three])
    monkeypatch.setattr(command.time, "sleep", lambda _: saved(next(states)))
    with pytest.raises(StopIteration):
        main(["events", "--follow", str(saved(one))])
    assert [line[-6:] for line in capsys.readouterr().out.splitlines()] == ["line 0", "line 1", "line 2"]
