"""``corosyncctl explain PATH...`` gives the same answer however the logs are stored, and accounts for every file."""

import bz2
import gzip
import io
import json
import lzma
import os
import re
import subprocess
import sys
import tarfile
import textwrap
import tracemalloc
import zipfile
from datetime import UTC, datetime
from pathlib import Path

import pytest

from coroipc.errors import AccessDenied
from corosyncctl.commands import explain_input
from corosyncctl.diagnose import log_files
from corosyncctl.diagnose.collect import observe
from corosyncctl.diagnose.model.observations import Observations
from corosyncctl.logs import archives, formats
from tests.support.checkout import ROOT
from tests.support.journals import ALL, REST, Journals
from tests.support.observations import view
from tests.unit.corosyncctl.explanations import journal

SYSLOG = "%b %d %H:%M:%S"


def fenced(**arguments):
    return Journals(**arguments).split(REST, [3]).condemn().fence().boot(3).restart()


LOGS = fenced()
FILES = LOGS.files()
ANSWER = (
    "fir left at 2025-06-02 09:00:08 and was back at 2025-06-02 09:01:46: the network between fir and the others failed. "
    'fir was fenced by Pacemaker at 09:00:10 ("peer is no longer part of the cluster").\n'
    "fir lost quorum at 2025-06-02 09:00:08.\n"
    "This is certain.\n"
)


def encoded(content):
    return content if isinstance(content, bytes) else content.encode()


def tarred(files):
    with tarfile.open(fileobj=(buffer := io.BytesIO()), mode="w") as archive:
        for name, content in files.items():
            entry = tarfile.TarInfo(name)
            entry.size = len(encoded(content))
            archive.addfile(entry, io.BytesIO(encoded(content)))
    return buffer.getvalue()


def zipped(files, method=zipfile.ZIP_DEFLATED):
    with zipfile.ZipFile(buffer := io.BytesIO(), "w", method) as archive:
        for name, content in files.items():
            archive.writestr(name, content)
    return buffer.getvalue()


def each_line(change):
    return {name: "".join(f"{change(line)}\n" for line in text.splitlines()) for name, text in FILES.items()}


def under(folder, files):
    return {f"{folder}/{name}": content for name, content in files.items()}


FIR = LOGS.lines(3)
FORMS = {
    "plain": FILES,
    "one file": {"all": "".join(FILES.values())},
    "central syslog": {"all": "".join(sorted("".join(FILES.values()).splitlines(True), key=lambda line: line[:19]))},
    "no year": LOGS.files(stamp=SYSLOG),
    "reversed": {name: "".join(text.splitlines(True)[::-1]) for name, text in FILES.items()},
    "json": each_line(lambda line: json.dumps(journal(line))),
    "json-pretty": each_line(lambda line: json.dumps(journal(line), indent="\t", separators=(",", " : "))),
    "export": each_line(lambda line: "".join(f"{name}={value}\n" for name, value in journal(line).items())),
    "RFC 5424": each_line(lambda line: "<29>1 " + re.sub(r"(?:\[(\d+)\])?: ", lambda m: f" {m[1] or '-'} - - ", line, count=1)),
    "Pacemaker 2": each_line(lambda line: re.sub(r"(pacemaker-\w+)(\[\d+\]): ", r"\1  \2 (function) \t", line)),
    "Pacemaker 1": each_line(
        lambda line: re.sub(r"(\w+) pacemaker-\w+(\[\d+\]): ( \w+:)", r"\2 \1    crmd: \3 function:\t", line)
    ),
    "quoted mail": each_line(lambda line: "\n".join(f"> > {part}\r" for part in textwrap.wrap(line, 72, break_on_hyphens=False))),
    "grep -n": each_line(lambda line: f"/var/log/messages:12:{line}"),
    "every line twice": each_line(lambda line: f"{line}\n{line}"),
    "copies": FILES | under("syslog", LOGS.files(stamp=SYSLOG)),
    "copies in local time": FILES | under("syslog", LOGS.files(stamp=SYSLOG, ahead=19800)),
    "rotated": FILES | {"fir.log.2.gz": gzip.compress("".join(FIR[:8]).encode()), "fir.log": "".join(FIR[8:])},
    "overlapping": FILES | {"fir.old": "".join(FIR[:10]), "fir.log": "".join(FIR[6:])},
    "only the incident": {str(node): "".join(LOGS.lines(node)[5:]) for node in ALL},
    "without host names": each_line(lambda line: re.sub(r" \w+ ", " ", line, count=1)),
    "report": {"report.tar.bz2": bz2.compress(tarred(under("../report", FILES) | {"core": bytes(range(256))}))},
    "nested": {
        "all.zip": zipped({f"{name}.txz": lzma.compress(tarred({"messages": text}), preset=0) for name, text in FILES.items()})
    },
    "zip in tar": {"all.tar": tarred({"logs.zip": zipped(FILES)})},
}


@pytest.mark.extensive
@pytest.mark.parametrize("form", FORMS)
def test_storage_does_not_change_the_answer(explain, form):
    out, err = explain(FORMS[form])
    assert (out[: len(ANSWER)], "Incidents" in out, err) == (ANSWER, False, "")
    assert all(name in out.partition("Files used:")[2] for name in FORMS[form])
    assert {path.as_posix() for path in Path().rglob("*") if path.is_file()} == set(FORMS[form])


@pytest.mark.parametrize("words", ["fir .", "3 oak elm fir", "fir oak elm", "FIR.example --until 09:00 oak elm fir"])
def test_node_is_told_from_a_folder_of_the_same_name(explain, words):
    assert explain({f"{name[:3]}/messages": text for name, text in FILES.items()}, *words.split()).out.startswith(ANSWER)


@pytest.mark.extensive
def test_standard_input_needs_only_the_standard_library():
    program = "import corosyncctl.diagnose.bundle, corosyncctl.diagnose.collect.remote, corosyncctl.__main__ as m; m.main()"
    command = [sys.executable, "-S", "-c", program, "explain", "-"]
    out = subprocess.check_output(command, input="".join(FILES.values()), text=True, cwd=ROOT, env={"TZ": "UTC0"})
    assert out.startswith(ANSWER)


@pytest.mark.extensive
def test_timeline_points_to_the_lines_that_it_quotes(explain):
    logs = Journals().say([3], "kernel", "e1000e eno1: Detected Hardware Unit Hang: \x1b[2J").split(REST, [3]).condemn("{0}\a")
    noise = "2025-06-02T08:00:00+0000 oak sshd[1]: Linux version 6\n" * 300
    files = {name: noise.join(text.splitlines(True)) for name, text in logs.files().items()}
    timeline = json.loads(explain(files, ".", "--json").out)["timeline"]
    assert len(timeline) > 8
    assert all(files[each["file"]].split("\n")[each["line"] - 1].endswith(each["text"]) for each in timeline)
    out = explain({}).out
    assert "09:00:00  fir  fir.log:1506  kernel: e1000e eno1: Detected Hardware Unit Hang: \\x1b[2J\n" in out
    assert '("{0}\\x07"); the logs do not show the final result' in out


@pytest.mark.parametrize("node", [1, 3])
@pytest.mark.parametrize(
    ("ahead", "note"), [(7200, "time zones or clocks .* 2:00:00 ahead"), (-200, "The clocks .* 0:03:20 behind")]
)
def test_odd_clock_is_corrected_and_reported(explain, node, ahead, note):
    out = explain(FILES | LOGS.files([node], ahead=ahead)).out
    assert out.startswith(ANSWER)
    assert re.search(note, out)


@pytest.mark.parametrize("ahead", [7200, -7200])
def test_wrong_clock_after_the_boot_does_not_move_the_incident(explain, ahead):
    assert explain(FILES | {"fir.log": "".join(FIR[:11] + LOGS.lines(3, ahead=ahead)[11:])}).out.startswith(ANSWER)


def test_time_zone_is_found_without_a_common_ring(explain):
    out = explain({"a": "".join(LOGS.lines(1)[5:10]), "b": "".join(LOGS.lines(3, ahead=3600)[5:11])}).out
    assert ("1:00:00 ahead" in out, "Incidents" in out) == (True, False)


def test_log_without_years_takes_them_from_another_across_new_year(explain):
    logs = fenced(begin=datetime(2021, 12, 31, 22, 59, 30, tzinfo=UTC))
    out = explain(logs.files(stamp=SYSLOG) | logs.files([2])).out
    assert out.startswith("fir left at 2021-12-31 23:59:38 and was back at 2022-01-01 00:01:16: the network")
    assert "disagree" not in out


@pytest.mark.extensive
def test_later_restarts_hide_nothing_and_each_incident_can_be_chosen(explain):
    logs = fenced()
    for _ in range(12):
        logs.wait(600).stop().restart()
    out = explain(logs.files()).out
    assert out.startswith(ANSWER)
    assert "* 2025-06-02 09:00:08  fir: lost contact, then fenced\n" in out
    incidents = json.loads(explain({}, ".", "--json").out)["incidents"]
    assert [each["planned"] for each in incidents] == [False] + [True] * 12
    assert "shut down cleanly" in explain({}, ".", "--until", incidents[3]["time"]).out
    assert explain({}, ".", "--until", "2025-06-02").out.startswith(ANSWER)
    assert explain({}, "fir", ".", "--until", "08:30", status=1).out.startswith("No departure or fence of fir")


@pytest.mark.extensive
@pytest.mark.parametrize("host", ["workstation", "denied", "member"])
def test_every_record_is_read_and_json_still_has_the_last_departure(explain, monkeypatch, host):
    def observed(_):
        if host == "denied":
            raise AccessDenied
        return Observations(1, LOGS.hosts, view()) if host == "member" else Observations(0, {0: "desk"}, None)

    monkeypatch.setattr(observe, "thoroughly", observed)
    logs = fenced().wait(600).stop().restart()
    files = logs.files(REST) | {"a": "".join(logs.lines(3)[:11]), "b": "".join(logs.lines(3)[11:])}
    words = ["--record", "fir=a", "fir=b", "--record", "oak=oak.log", "2=elm.log"]
    assert ANSWER in explain(files, *words).out
    assert [each["cause"] for each in json.loads(explain({}, *words, "--json").out)["explanations"]] == ["stopped"]


def test_workstation_is_not_called_a_missing_member(explain, monkeypatch):
    monkeypatch.setattr(observe, "thoroughly", lambda _: Observations(0, {0: "desk"}, None))
    out, err = explain({}, "mesages", status=1)
    assert (out, "there is no file mesages" in err) == ("", True)


def test_configuration_among_the_files_names_the_nodes(explain):
    conf = "nodelist {\nnode {\nnodeid: 3\nring0_addr: fir-ring\n}\n}\n"
    assert explain(Journals().split(REST).files([1]) | {"etc/corosync.conf": conf}).out.startswith("fir-ring left at")
    assert "typo.conf: No such file" in explain({}, ".", "-c", "typo.conf", status=1).err


def test_logs_of_two_clusters_are_refused(explain):
    other = FILES["oak.log"].replace("oak", "ash").replace("[701]", "[9]")
    assert "ash and oak both have the node id 1" in explain(FILES | {"other": other}, status=1).err


@pytest.mark.parametrize(
    ("content", "note"),
    [
        ("", "has no entries"),
        ("hello\n", "skipped 1 line not from Corosync"),
        (b"LPKSHHRH" + bytes(range(99)), "is a binary journal"),
        (zipped(FILES)[:-40], "is damaged"),
        (tarred(FILES)[:900], "is damaged"),
        (gzip.compress(tarred(FILES))[:-60], "damage"),
        (tarred({"a": tarred({"b": tarred({"c": tarred(FILES)})})}), "is an archive inside 3 others"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_unusable_file_is_reported_and_the_others_are_used(explain, content, note):
    out, err = explain(FILES | {"bad": content}, *FILES, "bad")
    assert out.startswith(ANSWER)
    assert re.search(f"corosyncctl: bad.*{note}", err)


def test_links_out_of_a_folder_and_pipes_in_it_are_not_read(explain):
    os.mkdir("report")
    os.mkfifo("report/pipe")
    os.symlink("../fir.log", "report/messages")
    assert "report/messages: is a link that leaves the folder" in explain(FILES, "report/", status=1).err


@pytest.mark.parametrize(
    ("module", "limit"),
    [(archives, "MAXIMUM_FILES"), (archives, "LARGEST_INPUT"), (archives, "LARGEST_BUFFERED_ZIP"), (log_files, "MAXIMUM_EVENTS")],
)
def test_limits(explain, monkeypatch, module, limit):
    monkeypatch.setattr(module, limit, 3)
    assert "more than" in explain(FORMS["zip in tar"], status=1).err


def test_progress_appears_only_on_a_terminal(explain, monkeypatch):
    monkeypatch.setattr(explain_input, "PROGRESS_SECONDS", 0)
    assert explain(FILES).err == ""
    monkeypatch.setattr(sys.stderr, "isatty", lambda: True)
    assert explain({}).err.endswith("0 MB read: oak.log\r\x1b[K")


@pytest.mark.extensive
def test_other_programs_lines_are_neither_parsed_nor_kept(explain, monkeypatch):
    noise = "Jun  2 08:00:00 oak kernel: [1.0] IN=eth0 DROP\n2025-06-02T08:00:00Z oak systemd[1]: Started.\n"
    explain(FILES | {"noise": noise * 80_000})
    parsed, parse = [], formats.Parser.parse
    monkeypatch.setattr(formats.Parser, "parse", lambda self, line: parsed.append(line) or parse(self, line))
    tracemalloc.start()
    try:
        explain({})
        assert (len(parsed) < 100, tracemalloc.get_traced_memory()[1] < 4 << 20) == (True, True)
    finally:
        tracemalloc.stop()


def test_hosts_that_differ_only_in_domain(explain):
    logs = Journals().split(REST, [3])
    logs.hosts = {node: f"db.site{node}.example" for node in ALL}
    assert "--record ID=FILE" in explain(logs.files(), status=1).err
    Path("empty").mkdir()
    records = [f"{node}={host}.log" for node, host in logs.hosts.items()]
    assert explain({}, "empty/", "--record", *records).out.startswith("db.site3.example left")


@pytest.mark.parametrize("paths", [["."], ["elm", "fir", "oak"]])
def test_node_that_is_also_a_file(explain, paths):
    files = {name.removesuffix(".log"): text for name, text in fenced().wait(300).split([1, 3]).files().items()}
    assert explain(files, "fir", *paths).out.startswith(ANSWER)


def test_unreadable_log_in_a_folder_is_named(explain):
    files = LOGS.files(REST) | {"fir": "".join(LOGS.lines(3, stamp="%d/%m/%Y %H:%M")), "old.gz": gzip.compress(b"text")[:11]}
    output = explain(files)
    assert "fir: skipped" in output.err
    assert "no relevant lines" not in output.out


@pytest.mark.parametrize("minute", ["0001-01-01T00:00", "9999-12-31T23:59"])
def test_absurd_year_is_skipped(explain, minute):
    assert "invalid date" in explain({name: text.replace("2025-06-02T09:00", minute) for name, text in FILES.items()}).err


def test_absurd_age_is_a_usage_error(explain):
    with pytest.raises(SystemExit, match="2"):
        explain(FILES, ".", "--until", "99999999999d")


@pytest.mark.parametrize("method", [zipfile.ZIP_DEFLATED, zipfile.ZIP_BZIP2, zipfile.ZIP_LZMA])
def test_damaged_member_of_a_zip_is_named(explain, method):
    archive = zipped({"old": FILES["oak.log"]}, method)
    assert "logs.zip/old" in explain(FILES | {"logs.zip": archive[:50] + b"\xff" * 30 + archive[80:]}).err


@pytest.mark.parametrize("magic", [b"7z\xbc\xaf\x27\x1c", b"Rar!\x1a\x07"])
def test_unsupported_archive_in_a_folder_is_named(explain, magic):
    assert "extract it first" in explain(FILES | {"more": magic + bytes(100)}).err


@pytest.mark.parametrize("kind", [tarfile.GNUTYPE_LONGNAME, tarfile.XHDTYPE])
@pytest.mark.parametrize("words", [["big.tar"], ["--report", "big.tar"]])
def test_large_tar_header_is_not_read(explain, monkeypatch, kind, words):
    for reader in ("_proc_gnulong", "_proc_pax"):
        monkeypatch.setattr(tarfile.TarInfo, reader, lambda *_: pytest.fail("the header was read"))
    header = tarfile.TarInfo("name")
    header.type, header.size = kind, 200 << 20
    assert "damaged" in explain({"big.tar": header.tobuf(tarfile.GNU_FORMAT)}, *words, status=1).err


def test_bundle_of_1_0_0_is_explained(explain):
    """``report --ssh`` wrote it after the daemon of node3 was killed."""
    answer = json.loads(explain({}, "--json", str(ROOT / "tests/data/stored/bundle-1.0.0.tar.gz")).out)
    (found,) = answer["explanations"]
    assert (answer["records"], answer["quorate"]) == ([1, 2, 3], True)
    assert (found["name"], found["cause"], found["confidence"]) == ("node3", "daemon failed", "certain")
    assert "did not store it" in answer["notes"][0]


def test_bundle_of_1_1_0_is_explained_with_its_system_logs(explain):
    """``report --ssh`` wrote it after the daemon of node3 was killed."""
    answer = json.loads(explain({}, "--json", str(ROOT / "tests/data/stored/bundle-1.1.0.tar.gz")).out)
    (found,) = answer["explanations"]
    assert (answer["records"], answer["quorate"], answer["notes"]) == ([1, 2, 3], True, [])
    assert (found["name"], found["cause"], found["confidence"]) == ("node3", "daemon failed", "certain")
    assert "status=9/KILL" in found["evidence"][-1]["text"]


def test_bundle_of_2_0_0_is_explained_with_its_resources(explain):
    """``report --ssh`` wrote it on node1, after node2 had lost power and its fence had failed."""
    answer = json.loads(explain({}, "--json", str(ROOT / "tests/data/stored/bundle-2.0.0.tar.gz")).out)
    blocked, silent = answer["diagnosis"]
    assert (blocked["id"], silent["id"], answer["quorate"]) == ("failover-blocked", "node-silent", True)
    assert "will not start service on another node" in blocked["summary"]
