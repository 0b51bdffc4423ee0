"""Logs of Corosync nodes reach ``explain --ssh`` and support bundles."""

import gzip
import json
import os
from datetime import UTC, datetime, timedelta, timezone

import pytest

from corosyncctl.__main__ import main
from corosyncctl.diagnose import bundle
from corosyncctl.diagnose.collect import observe, remote
from corosyncctl.diagnose.history.event import event
from corosyncctl.diagnose.model.observations import Observations

START = "Corosync Cluster Engine 3.1.7 starting up"
KILLED = "Killed by node 1 : sick"
NOW = datetime.now(UTC).replace(microsecond=0)


@pytest.fixture
def peer(tmp_path, monkeypatch):
    """Make this host node 2, five hours east; the function installs a command there."""

    def install(name, script):
        (tmp_path / name).write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / name).chmod(0o755)

    install("ssh", 'while [ $# -gt 1 ]; do shift; done; TZ=XXX-5 exec sh -c "$1"')
    install("sudo", 'shift 2; exec "$@"')
    install("corosyncctl", "exit 127")
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    monkeypatch.setenv("COROSYNC_MAIN_CONFIG_FILE", str(tmp_path / "conf"))
    (tmp_path / "conf").write_text(
        f"logging {{\n\tto_logfile: yes\n\tlogfile: {tmp_path}/a log\n\t# logfile: /old\n"
        "\tlogger_subsys {\n\t\tlogfile: /other\n\t}\n}\n"
    )
    return install


def logged(text, moment=NOW):
    return f"{moment.astimezone(timezone(timedelta(hours=5))):%b %d %H:%M:%S} notice  [MAIN  ] {text}\n"


def fetched():
    case = Observations(1, {1: "node1", 2: "node2"}, None)
    return remote.records_of(case, remote.Ssh())[2]


@pytest.mark.extensive
def test_the_configured_file_and_its_predecessor_are_read_past_a_flood(peer, tmp_path):
    (tmp_path / "a log.1.gz").write_bytes(gzip.compress(logged(START).encode()))
    (tmp_path / "a log").write_text("\0" * 100 + logged(KILLED) + logged("Retransmit List: 1a") * 20_000)
    assert [(each.time, each.text) for each in fetched()] == [(NOW, START), (NOW, KILLED)]


@pytest.mark.extensive
def test_the_journal_is_read_if_there_is_no_file(peer):
    entry = {"__REALTIME_TIMESTAMP": f"{NOW.timestamp():.0f}000000", "PRIORITY": "3", "MESSAGE": f"  [CFG   ] {KILLED}"}
    peer("journalctl", f"echo '{json.dumps(entry)}'")
    assert [(each.time, each.level, each.name) for each in fetched()] == [(NOW, "error", "node_killed")]


@pytest.mark.extensive
@pytest.mark.parametrize(("age", "source"), [(1, "flight record"), (3600, "log")])
def test_a_flight_record_is_used_unless_corosync_has_started_since(peer, tmp_path, age, source):
    recorded = event(NOW - timedelta(seconds=age), "MAIN", "notice", f"{START}: flight record")
    peer("corosyncctl", f"[ $1 = events ] && echo '{recorded.as_json()}'")
    (tmp_path / "a log").write_text(logged(f"{START}: log"))
    assert [each.text for each in fetched()] == [f"{START}: {source}"]


def test_a_bundle_gets_the_newest_events_and_keeps_those_that_matter(monkeypatch):
    monkeypatch.setattr(bundle, "LOG_BYTES", 2000)
    texts = [KILLED, *(f"routine {number}" for number in range(100))]
    written = bundle._exported([event(NOW, "MAIN", "notice", text) for text in texts])
    kept = [json.loads(line)["text"] for line in written.splitlines()]
    assert 1800 < len(written) <= 2000
    assert kept == [KILLED, *texts[1 - len(kept) :]]


def test_an_older_bundle_with_a_whole_log_opens(tmp_path, monkeypatch):
    monkeypatch.setattr(bundle, "LARGEST_MEMBER", 1000)
    observed = {"node": 1, "names": {1: "node1"}, "time": NOW.isoformat(), "boot": "", "hung": False}
    observed |= {"snapshot": None, "heard": [], "network": [None, {}, None]}
    events = [event(NOW, "MAIN", "notice", f"routine {number}") for number in range(100)]
    members = {"node-1/observed.json": json.dumps(observed), "node-1/events.jsonl": "\n".join(each.as_json() for each in events)}
    bundle.write_bundle(str(tmp_path / "bundle"), members | {"manifest.json": '{"node": 1}'})
    assert bundle.read_bundle(str(tmp_path / "bundle")).records == {1: events}


def test_explain_takes_a_nodes_lines_from_a_central_syslog_file(tmp_path, monkeypatch, capsys):
    lines = {"node1": "A new membership (1.d) was formed. Members left: 2", "10.0.0.2": KILLED, "node3": "Killed by node 3 : no"}
    log = tmp_path / "syslog"
    log.write_text("".join(f"{NOW.isoformat()} {host} corosync[7]:   [MAIN  ] {lines[host]}\n" for host in sorted(lines)[::-1]))
    case = Observations(1, {1: "node1", 2: "node2"}, None, addresses={2: "10.0.0.2"})
    monkeypatch.setattr(observe, "thoroughly", lambda *_, **__: case)
    assert main(["explain", "node2", "--record", f"node1={log}", f"node2={log}"]) == 0
    assert "node1 killed its daemon (sick)" in capsys.readouterr().out


@pytest.mark.extensive
def test_the_local_log_is_read_when_corosync_is_down(tmp_path):
    (tmp_path / "log").write_text(f"{NOW.astimezone():%b %d %H:%M:%S} error   [CFG   ] {KILLED}\n")
    (tmp_path / "corosync.conf").write_text(
        f"totem {{\nversion: 2\ncluster_name: a\n}}\nsystem {{\nstate_dir: {tmp_path}\n}}\n"
        f"logging {{\nto_logfile: yes\nlogfile: {tmp_path}/log\n}}\n"
        "nodelist {\nnode {\nnodeid: 2\nring0_addr: 127.0.0.1\n}\n}\n"
    )
    case = observe.without_daemon(str(tmp_path / "corosync.conf"), thorough=True)
    assert [each.text for each in case.records[2]] == [KILLED]
