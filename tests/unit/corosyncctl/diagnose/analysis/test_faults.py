"""Diagnoses from the present state and recent events. tests/interop/test_incidents.py has them on real daemons."""

import json
import tarfile

import pytest

from corosyncctl.__main__ import main
from corosyncctl.diagnose.analysis.absence import why
from corosyncctl.diagnose.analysis.answer import links_down
from corosyncctl.diagnose.analysis.vote_advice import quorum_advice
from corosyncctl.diagnose.collect.events import parse
from corosyncctl.diagnose.history.explanation import Cause
from corosyncctl.diagnose.model.observations import Network, Observations
from tests.support.observations import ALL, BACK, LEFT, NAMES, SAME, case, ids, pings, record, view

DOWN = "link 0 to node 3 (n3) (192.0.2.3) is down: no response for 1.8 s"
PAUSED = "Process pause detected for 5000 ms, flushing membership messages."
LOSSY = "link 0 to node 3 (n3) (192.0.2.3) is losing packets"
LATE = "20 frames from node 3 in 0.8 s reached node 1 (this node) only as retransmits."


@pytest.mark.parametrize(
    ("lines", "kinds"),
    [
        ([(90, DOWN)], []),
        ([(90, DOWN), (89.5, DOWN.replace("link 0", "link 1"))], []),
        ([(90, DOWN), (60, DOWN)], ["packet-loss"]),
        ([(900, DOWN), (60, DOWN)], []),
        ([(90, PAUSED), (90, DOWN), (60, PAUSED), (60, DOWN)], []),
        ([(90, DOWN), (80, LEFT), (70, BACK), (60, DOWN), (50, LEFT), (40, BACK)], []),
        ([(900, LOSSY)], ["packet-loss"]),
        ([(90, LOSSY), (30, LOSSY.replace("is losing", "no longer loses"))], []),
        ([(90, LATE)], ["packet-loss"]),
        ([(900, LATE)], []),
        ([(91, LATE), (90, DOWN)], []),
        ([(90, SAME), (80, SAME), (70, SAME)], ["ring-unstable"]),
        ([(90, LOSSY), (80, "Corosync Cluster Engine 3.1.7 starting up")], []),
    ],
)
def test_history_counts_only_while_it_indicates_trouble(lines, kinds):
    assert ids(case(view(), (1000, ALL), *lines)) == kinds


@pytest.mark.parametrize(
    ("mtu", "interface", "narrow"), [(1397, 1500, 0), (1093, 1500, 1), (1173, 1280, 0), (1397, 9000, 1), (469, 1500, 0)]
)
def test_the_path_mtu_is_judged_against_the_interface(mtu, interface, narrow):
    assert ids(case(view(mtu=mtu), network=Network(mtus={0: interface}))) == ["path-mtu"] * narrow


@pytest.mark.parametrize(("age", "kind"), [(1, "link-down"), (60, "link-blocked")])
def test_a_firewall_is_blamed_only_for_a_link_that_stays_down(age, kind):
    assert ids(case(view(up=(1, 2)), (age, DOWN), network=pings(3))) == [kind]


@pytest.mark.parametrize(
    ("snapshot", "text"),
    [
        (view(128, [1], [1]), "with any 64 more nodes. Only if"),
        (view(4, [1], [1], weights=[1, 2, 2, 1]), "with 3 more votes."),
        (view(3, [1], [1], weights=[1, 1, 3]), "with n3."),
        (view(3, [1], [1, 2]), "n2 still answers: do not lower"),
    ],
)
def test_the_way_back_to_quorum(snapshot, text):
    assert text in quorum_advice(snapshot).text
    assert ("quorum expect" in quorum_advice(snapshot).text) == ("answers" not in text)
    assert "quorum expect" not in quorum_advice(snapshot, None).text + quorum_advice(snapshot, snapshot.missing[:1]).text


def test_loss_that_ends_in_a_lower_mtu_is_an_mtu_fault():
    lowered = (80, "link_mtu_low", {"node": 3, "link": 0})
    assert ids(case(view(), (90, LATE), lowered)) == ["path-mtu"]


def test_failed_attempts_to_join_do_not_make_the_ring_unstable():
    assert ids(case(view(members=(1, 2), up=(1, 2, 3)), (90, SAME), (80, SAME), (70, SAME))) == ["not-joining"]


def test_an_old_record_without_link_up_calls_no_healed_link_broken():
    records = {2: record((99, ALL), (91, LEFT), (90, DOWN), (60, BACK))}
    assert list(links_down(Observations(1, NAMES, view(), records))) == []


@pytest.mark.parametrize(
    ("last", "status", "cause"),
    [
        ("Received config version (5) is different than my config version (4)! Exiting", "normally", Cause.CONFIG_VERSION),
        ("An error with the state directory", "with status 21", Cause.START_FAILED),
    ],
)
def test_the_last_error_before_an_exit_is_quoted(last, status, cause):
    lines = (99, "Corosync Cluster Engine 3.1.7 starting up"), (98, last), (97, f"Corosync Cluster Engine exiting {status}")
    found = why(Observations(3, NAMES, None, {3: record(*lines)}), 3)
    assert (found.cause, last in [each.text for _, each in found.evidence]) == (cause, True)


def test_a_missing_node_whose_links_are_up_is_not_a_network_failure():
    records = {1: record((99, ALL), (95, "Token has not been received in 750 ms"), (90, LEFT))}
    assert why(Observations(1, NAMES, view(members=(1, 2), up=(1, 2, 3)), records), 3).cause is Cause.NOT_JOINING


@pytest.mark.parametrize(
    "head",
    [
        "Nov 22 10:56:59.418 [4711] node1 corosync notice  ",
        "2026-11-22T10:56:59.418123+00:00 node1 corosync[4711]:   ",
        "2026-11-22T10:56:59+0100 node1 corosync[4711]:  ",
        "Feb 29 10:56:59 node1 corosync[4711]:   ",
    ],
)
def test_log_files_syslog_and_the_journal_are_read(head):
    assert [each.ring for each in parse([f"{head}[TOTEM ] {ALL}"])] == ["1.9"]


def test_a_file_without_events_is_an_error_and_escapes_stay_text(tmp_path, capsys):
    log = tmp_path / "log"
    log.write_text(f"notice  [TOTEM ] {ALL}\n")
    assert main(["events", str(log)]) == 1
    log.write_text("Nov 22 10:56:59 warning [TOTEM ] \x1b[7m\n")
    assert main(["events", str(log)]) == 0
    assert capsys.readouterr().out.endswith("\\x1b[7m\n")


@pytest.mark.extensive
def test_a_report_without_a_daemon_has_no_key_and_can_be_explained(tmp_path, monkeypatch, capsys):
    secret, file, bundle = "0123456789abcdef" * 8, tmp_path / "corosync.yaml", tmp_path / "report.tar.gz"
    log = tmp_path / "log"
    log.write_text(f"the key is {secret}\n")
    file.write_text(
        f"totem: {{version: 2, cluster_name: x, crypto_cipher: aes256, crypto_hash: sha256, key: {secret}}}\n"
        f"nodelist: {{node: [{{name: n3, nodeid: 3, ring0_addr: 127.0.0.1}}]}}\nsystem: {{state_dir: {tmp_path}}}\n"
        f"logging: {{to_logfile: yes, logfile: {log}}}\n"
    )
    events = record((9, "Corosync Cluster Engine 3.1.7 starting up"), (8, "Killed by node 3 : sick"))
    (tmp_path / "fdata-events-0.jsonl").write_text("\n".join(each.as_json() for each in events))
    monkeypatch.setenv("COROSYNC_INSTANCE", "none-that-runs")
    assert main(["report", "-c", str(file), "-o", str(bundle)]) == 0
    with tarfile.open(bundle) as archive:
        contents = {member.name.rpartition("/")[2]: archive.extractfile(member).read().decode() for member in archive}
    assert contents["corosync.log"] == "the key is (redacted)\n"
    assert secret[:20] not in json.dumps(contents)
    assert bundle.stat().st_mode & 0o777 == 0o600
    assert main(["explain", "--report", str(bundle)]) == 0
    assert "n3 killed its daemon (sick)" in capsys.readouterr().out
    bundle.write_bytes(bundle.read_bytes()[:200])
    assert main(["explain", "--report", str(bundle)]) == 1
    assert "is not a bundle" in capsys.readouterr().err


@pytest.mark.extensive
def test_doctor_does_without_an_unreadable_flight_record(tmp_path, monkeypatch, capsys):
    file = tmp_path / "corosync.yaml"
    file.write_text(
        "totem: {version: 2, cluster_name: x, crypto_cipher: none}\n"
        f"nodelist: {{node: [{{name: n3, nodeid: 3, ring0_addr: 127.0.0.1}}]}}\nsystem: {{state_dir: {tmp_path}}}\n"
    )
    (tmp_path / "fdata-events-0.jsonl").mkdir()  # Not even root can read that.
    monkeypatch.setenv("COROSYNC_INSTANCE", "none-that-runs")
    main(["doctor", "-c", str(file)])
    output = capsys.readouterr()
    assert ("PASS" in output.out, "the flight record was not read" in output.err) == (True, True)
