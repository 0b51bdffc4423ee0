"""A support bundle shows the cluster's own settings and messages, and nothing that only happens to stand beside them."""

import io

import pytest

from corosyncctl.cluster.reload_preview import Change, DryRun
from corosyncctl.config_files.edits import copy_for, settings_of
from corosyncctl.device import heuristic
from corosyncctl.diagnose import privacy
from corosyncctl.diagnose.collect import files
from corosyncctl.diagnose.excerpts import excerpt
from corosyncctl.logs.files import lines_of
from corosyncctl.logs.reader import Reader
from corosyncd.config import source
from corosyncd.config.load import load
from corosyncd.config.problems import LoadedConfiguration
from tests.support.checkout import ROOT
from tests.support.journals import Journals
from tests.support.observations import view
from tests.unit.corosyncctl.layouts import FILES, layouts
from tests.unit.corosyncctl.scripted_cluster import file_of

PING = " ".join((*heuristic.COMMAND, "203.0.113.9"))
PEERS = heuristic.peer_command(["1", "2"])
FILE = f"""\
# The fence device's login is PRIVATE.
totem: {{version: 2, cluster_name: web, key: {"PRIVATE0" * 16}}}
nodelist:
  node:
    - {{name: n1, nodeid: 1, ring0_addr: 192.0.2.1, ipmi: PRIVATE}}
quorum:
  device:
    model: net
    net: {{host: arbiter, tls: required}}
    heuristics:
      mode: sync
      exec_packet_loss: {PING}
      exec_peer_seen: {PEERS}
      exec_db: /usr/bin/mysqladmin -pPRIVATE ping
      exec_disk: /usr/local/bin/check
      exec_shell: TOKEN=PRIVATE check
      exce_web: /usr/bin/curl -u PRIVATE
      exec_long: >-
        /usr/bin/psql
        token: PRIVATE
resources: {{shop: {{password: PRIVATE}}}}
shop: {{token: PRIVATE, name: PRIVATE}}
"""


@pytest.mark.parametrize("name", ["corosync.yaml", "corosync.conf"])
def test_the_file_and_the_map_show_only_the_cluster_s_settings(name):
    text = FILE if name.endswith("yaml") else copy_for("n1", "corosync.yaml", FILE, name) + "# PRIVATE\n"
    copy = privacy.configuration(name, text)
    in_map = {key: privacy.map_value(key, value) for key, value in settings_of(name, text).items()}
    assert "PRIVATE" not in copy + "".join(in_map.values())
    for shown in (settings_of(name, copy), in_map):
        assert (shown["totem.cluster_name"], shown["quorum.device.net.host"]) == ("web", "arbiter")
        commands = [shown[f"quorum.device.heuristics.exec_{each}"] for each in ("packet_loss", "peer_seen", "db", "disk")]
        assert commands == [PING, PEERS, "/usr/bin/mysqladmin (redacted)", "/usr/local/bin/check"]


@layouts
def test_an_ordinary_file_keeps_all_of_its_settings(name):
    assert settings_of(name, privacy.configuration(name, FILES[name])) == settings_of(name, FILES[name])


def test_the_example_keeps_all_of_its_settings():
    text = (ROOT / "etc/corosync.yaml.example").read_text()
    assert settings_of("a.yaml", privacy.configuration("a.yaml", text)) == settings_of("a.yaml", text) != {}


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("a.yaml", "quorum:\n  exec_db: '/bin/db -pPRIVATE\n"),
        ("a.conf", "quorum {\n  exec_db /bin/db -pPRIVATE\n}\n"),
        ("a.conf", "quorum {\n  exec_db /bin/db -pPRIVATE http://db\n}\n"),
    ],
)
def test_a_typo_reveals_nothing(name, text):
    assert "PRIVATE" not in privacy.configuration(name, text)


@pytest.mark.parametrize("program", ["postgres[7]", "crm-shop[8]", "systemd[1]", "kernel", "pacemaker-execd[9]"])
def test_only_the_time_and_the_program_of_a_last_line_are_kept(program):
    logs = Journals().quiet().say([3], program, "diagnosis PRIVATE").boot(3).say([3], "kernel", "Command line: ds=PRIVATE")
    reader = Reader(remarks=True)
    text = excerpt(reader.read(lines_of(io.BytesIO("".join(logs.lines(3)).encode()), "journal", reader.skipped)))
    assert "PRIVATE" not in text
    assert f"2025-06-02T09:00:00+00:00 fir {program.partition('[')[0]}: " in text


@pytest.mark.parametrize("key", ["quorum.device.heuristics.exec_db", "shop.token"])
def test_a_pending_change_shows_the_values_of_the_daemon_s_settings_only(monkeypatch, key):
    changes = (Change("totem.token", "3000", "5000"), Change(key, "PRIVATE1", "PRIVATE2"), Change("nodelist", "", "n4"))
    monkeypatch.setattr(files, "predict", lambda *_, **__: DryRun(at_once=changes))
    assert files.files_of(LoadedConfiguration(), view()).pending == ["totem.token (3000 → 5000)", key, "nodelist (+ n4)"]


def test_two_files_that_differ_in_a_heuristic_do_not_quote_it(tmp_path, monkeypatch):
    paths = tmp_path / "corosync.yaml", tmp_path / "corosync.conf"
    monkeypatch.setattr(source, "DEFAULT_FILES", tuple(map(str, paths)))
    text = file_of(1, 2).replace("quorum:", "quorum:\n  device: {heuristics: {exec_db: /bin/db -pPRIVATE1}}")
    paths[0].write_text(text)
    paths[1].write_text(copy_for("n1", "a.yaml", text.replace("PRIVATE1", "PRIVATE2"), "a.conf"))
    errors = "\n".join(map(str, load("").errors))
    assert ("exec_db" in errors, "PRIVATE" in errors) == (True, False)


def test_the_error_for_a_heuristic_without_its_colon_does_not_quote_it(tmp_path):
    text = copy_for("n1", "a.yaml", file_of(1, 2), "a.conf")
    line = "quorum {\n device {\n heuristics {\n exec_db /bin/db -pPRIVATE -h db:3306\n }\n }\n"
    (tmp_path / "a.conf").write_text(text.replace("quorum {\n", line))
    errors = repr(load(f"{tmp_path}/a.conf").errors)
    assert ("exec_db" in errors, "PRIVATE" in errors) == (True, False)
