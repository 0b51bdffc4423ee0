"""The released exit statuses, on which scripts depend. A line without a command's name is one of corosyncctl."""

import subprocess
import sys
import tomllib
from pathlib import Path
from pkgutil import resolve_name

import pytest

from corosyncctl.commands.arguments import COMMANDS
from corosynclab import Lab

SCRIPTS = tomllib.loads((Path(__file__).parents[2] / "pyproject.toml").read_text())["project"]["scripts"]
MODULES = {"corosyncd": "corosyncd.daemon", "corosynclab": "corosynclab"}
"""Commands that need their own process."""
TOOLS = [f"corosync-{name}" for name in ("cfgtool", "cmapctl", "cpgtool", "keygen", "quorumtool")]

STATES = ("never started", "healthy", "degraded", "inquorate", "stopped")
# One digit per state; "-" is not run. "[--json]" runs the line with and without that option.
BY_STATE = {
    "status [--json]": "30123",
    "quorum [--json]": "30023",
    "quorum --without node2 [--json]": "30213",
    "quorum expect 0": "11111",
    "quarantine [--json]": "30003",
    "quarantine release node3": "31113",
    "groups [--json]": "30003",
    "events [--json]": "10000",
    "explain [--json]": "1-0-0",
    "explain node3": "11--0",
    "explain node3 --json": "10--0",
    "explain 9 [--json]": "1---1",
    "explain quorum [--json]": "3---3",
    "explain links [--json]": "3---3",
    "doctor [--json]": "3--23",
    "config check [--json]": "00000",
    "config show [--json]": "00000",
    "reload --dry-run [--json]": "30003",
    "reload [--json]": "30-03",
    "map list": "30003",
    "map get missing": "31113",
    "map delete missing": "31113",
    "map set totem.version 3": "31113",
    "metrics": "00000",
    "report": "----0",
    "leave --check": "30103",
    "expel 9": "31113",
    "reopen-logs": "30003",
    "wait --quorate --timeout 0.1": "1--11",
    "wait --quorate --timeout 30": "-00--",
    "corosyncd -t": "-0--0",
    "corosync-cfgtool -s": "10001",
    "corosync-cfgtool -n": "10001",
    "corosync-cfgtool -a 9": "11111",
    "corosync-cmapctl": "10001",
    "corosync-cmapctl -g missing": "11111",
    "corosync-cpgtool": "10001",
    "corosync-quorumtool -s": "10021",
    "corosync-quorumtool -l": "10001",
}
OFFLINE = {
    **{f"{command} -h": 0 for command in (*COMMANDS, *TOOLS, "corosync-blackbox")},
    **{f"{command} --unknown": 2 for command in (*COMMANDS, "corosynclab")},
    **{f"{command} --unknown": 1 for command in (*TOOLS, "corosyncd")},
    "corosyncd -h": 1,
    "corosyncd -v": 0,
    "corosyncd -t -c missing": 8,
    "corosync-keygen -k first": 0,
    "corosync-keygen -k first -s 1": 1,
    "key generate -k second": 0,
    "key generate -k empty": 1,
    "config new 127.0.0.1 127.0.0.2 -o new -k third": 0,
    "config new 127.0.0.1 -o empty -k third": 1,
    "config check missing [--json]": 1,
    "config show missing [--json]": 1,
    "config convert missing": 1,
    "config convert empty": 0,
    "config diff empty missing": 1,
    "config diff empty empty": 0,
    "events missing [--json]": 1,
    "events empty [--json]": 0,
    "explain -c missing [--json]": 1,
    "explain --record node1=empty [--json]": 1,
    "explain --report missing [--json]": 1,
    "doctor token": 0,
    "wait --timeout 0.1": 1,
}


@pytest.fixture
def lab(tmp_path, monkeypatch):
    with Lab(3) as lab:
        own = {"COROSYNC_MAIN_CONFIG_FILE": str(lab[1].file), "STATE_DIRECTORY": str(lab[1].state)}
        for name, value in (lab[1].environment() | own).items():
            monkeypatch.setenv(name, value)
        monkeypatch.setattr("corosyncctl.diagnose.collect.observe.DEFAULT_STATE_DIRECTORY", str(tmp_path))
        monkeypatch.chdir(tmp_path)
        Path("empty").touch()
        yield lab


def status_of(line):
    command, *words = (line if line.startswith("corosync") else f"corosyncctl {line}").split()
    if command in MODULES:
        return subprocess.call([sys.executable, "-m", MODULES[command], *words])
    try:
        return resolve_name(SCRIPTS[command])(words)
    except SystemExit as error:
        return error.code


def check(statuses):
    expected = {line.replace(" [--json]", option): status for line, status in statuses.items() for option in ("", " --json")}
    assert {line: status_of(line) for line in expected} == expected


def check_state(state):
    column = STATES.index(state)
    check({line: int(digits[column]) for line, digits in BY_STATE.items() if digits[column] != "-"})


@pytest.mark.extensive
def test_statuses_before_first_start(lab):
    check_state("never started")


@pytest.mark.extensive
def test_statuses_for_usage_and_file_errors(lab):
    check(OFFLINE)


@pytest.mark.extensive
@pytest.mark.timeout(300)  # It runs nearly 200 commands.
@pytest.mark.exhaustive
def test_statuses_as_nodes_stop(lab):
    lab.start()
    check_state("healthy")
    for number, state in zip((3, 2, 1), STATES[2:], strict=True):
        lab[number].stop()
        lab.wait_ring(range(1, number))
        check_state(state)
