"""The user's environment neither misleads the programs that corosyncctl starts, nor is withheld from those that need it."""

import ast
import os
import re
import subprocess
import time
from datetime import UTC, datetime
from pathlib import Path

import pytest

import corosyncctl
import corosyncd
from corosyncctl.agent.protocol import Message
from corosyncctl.cluster import programs
from corosyncctl.host import shutdown
from corosyncctl.logs import system_log
from corosyncctl.pacemaker import tools
from corosyncctl.ssh import Ssh, TargetHost
from corosyncctl.stack import node, operations
from corosyncd.environment import for_tools

MISLEADING = (
    *(
        "CIB_shadow",
        "CIB_file",
        "CIB_port",
        "CIB_user",
        "PCMK_schema_directory",
        "HA_cluster_type",
        "OCF_RESKEY_CRM_meta_on_node",
    ),
    *("SYSTEMD_OFFLINE", "SYSTEMD_COLORS", "SYSTEMCTL_FORCE_BUS", "DBUS_SYSTEM_BUS_ADDRESS", "RC_NODEPS", "EINFO_QUIET"),
)
FOR_THE_USER = ("SSH_AUTH_SOCK", "KRB5CCNAME", "AWS_PROFILE", "https_proxy", "TZ")
FOR_ALL = ("COROSYNC_INSTANCE", "PCMK_ipc_buffer", "LD_LIBRARY_PATH", "PYTHONPATH")


@pytest.fixture
def seen_by(tmp_path, monkeypatch):
    """Set all those variables. Return a function that installs a program, calls ``start``, and returns the ones that it saw."""
    variables = {*MISLEADING, *FOR_THE_USER, *FOR_ALL}
    for name in variables:
        monkeypatch.setenv(name, os.environ.get(name, "UTC0"))
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")

    def seen(program, start):
        install(tmp_path / program, f"env >{tmp_path}/seen")
        start()
        return variables.intersection(line.partition("=")[0] for line in (tmp_path / "seen").read_text().splitlines())

    return seen


def install(path, script):
    path.write_text(f"#!/bin/sh\n{script}\n")
    path.chmod(0o755)


@pytest.mark.parametrize(
    ("program", "start"),
    [
        ("cibadmin", tools.read_cib),
        ("systemctl", shutdown._stop_unit),
        ("systemctl", lambda: programs.reply_of(["systemctl"], 20)),
        ("crm_attribute", lambda: programs.run("crm_attribute")),
    ],
)
def test_a_tool_gets_only_the_listed_variables(seen_by, program, start):
    assert seen_by(program, start) == set(FOR_ALL)


def test_ssh_gets_the_whole_environment(seen_by):
    assert seen_by("ssh", lambda: Ssh().run({TargetHost("node2"): ["true"]})) == {*MISLEADING, *FOR_THE_USER, *FOR_ALL}


@pytest.mark.parametrize("local", [True, False])
def test_a_command_on_a_node_gets_no_misleading_variable_from_its_login(seen_by, tmp_path, local):
    install(tmp_path / "id", "echo 0")
    install(tmp_path / "ssh", 'while [ "$1" != -- ]; do shift; done; sh -c "$3"')
    assert seen_by("journalctl", lambda: Ssh().run({TargetHost("node2", local=local): ["journalctl"]})) == {
        *FOR_THE_USER,
        *FOR_ALL,
    }


def test_the_command_of_a_restart_keeps_the_logins_proxy(seen_by, monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(os, "setsid", lambda: None)
    monkeypatch.setattr(node, "_adapt", lambda *_: ())
    assert "https_proxy" in seen_by("upgrade", lambda: node._run("", operations.Command("upgrade", None)))


def test_the_configuration_is_tested_with_the_variables_that_the_daemon_will_get(monkeypatch, tmp_path):
    install(tmp_path / "corosyncd", f'[ $1 = -v ] && echo corosyncd 1.2.0 || [ "$STATE_DIRECTORY" = {tmp_path} ]')
    monkeypatch.setenv("STATE_DIRECTORY", str(tmp_path))
    monkeypatch.setattr(node.inspection, "daemon", lambda: ("stopped", None))
    monkeypatch.setattr(node.versions, "daemon_command", lambda _: (str(tmp_path / "corosyncd"),))
    assert node._test("", Message()) == operations.Done("corosyncd 1.2.0 accepts the configuration")


def test_syslog_is_read_in_the_hosts_zone_not_in_the_users(monkeypatch, tmp_path):
    now, here = datetime.now(UTC).replace(microsecond=0), TargetHost("node1", local=True)
    stamp = subprocess.check_output(["date", "-d", f"@{now.timestamp():.0f}", "+%b %e %T"], env=for_tools(), text=True).strip()
    (tmp_path / "messages").write_text(f"{stamp} {os.uname().nodename} kernel: Out of memory: Killed process 7 (corosync)\n")
    install(tmp_path / "id", "echo 0")
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    monkeypatch.setattr(system_log, "JOURNALCTL", "false")
    monkeypatch.setattr(system_log, "SYSLOGS", [str(tmp_path / "messages")])
    with monkeypatch.context() as patch:
        patch.setenv("TZ", "XXX-17")
        time.tzset()
        log = system_log.fetch(Ssh(), {here: [(now, now)]})[here]
    time.tzset()
    assert [line.entry.time for part in log.parts for line in part.lines] == [now]


def test_no_program_inherits_the_environment_by_accident():
    files = [file for package in (corosyncctl, corosyncd) for file in Path(package.__file__).parent.rglob("*.py")]
    texts = {file: text for file in files if "subprocess." in (text := file.read_text())}
    calls = [(file, each) for file, text in texts.items() for each in ast.walk(ast.parse(text)) if isinstance(each, ast.Call)]
    starts = [(file, call) for file, call in calls if re.fullmatch(r"subprocess\.\w+", ast.unparse(call.func))]
    assert starts
    inheriting = {f"{file.parent.name}/{file.name}" for file, call in starts if "env" not in (each.arg for each in call.keywords)}
    assert not inheriting
