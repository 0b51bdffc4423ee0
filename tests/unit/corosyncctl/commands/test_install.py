"""The files that ``corosyncctl install`` creates, preserves and removes."""

from __future__ import annotations

import hashlib
import io
import json
import os
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from coroipc.handshake import debian_address
from coroipc.server.local_group import MONITOR_GROUP
from corosyncctl.__main__ import main
from corosyncctl.agent.protocol import PROTOCOL
from corosyncctl.commands import install as install_command
from corosyncctl.commands.install import COMMANDS, Item, items, next_steps, package_of
from corosyncctl.config_files.conversion import convert
from corosyncd import VERSION
from corosyncd.config import packaged_example
from tests.support.packaged_example import EXAMPLE
from tests.unit.corosyncctl.scripted_cluster import FILE


@pytest.mark.extensive
def test_everything_is_put_in_place_and_removed_again(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    install = ["install", "--root", str(tmp_path), "--yes"]
    assert main(install) == 0
    unit = (tmp_path / "usr/lib/systemd/system/corosync.service").read_text()
    assert f"ExecStart={sys.prefix}/bin/corosyncd -f $COROSYNC_OPTIONS\n" in unit
    assert "\nLogsDirectory=corosync cluster\n" in unit
    serve = (tmp_path / "usr/lib/systemd/system/corosync-serve.service").read_text()
    assert f"ExecStart={sys.prefix}/bin/corosyncctl serve " in serve
    accounts = (tmp_path / "usr/lib/sysusers.d/corosyncd.conf").read_text()
    for setting, kind, name in (("User", "u", "corosync-serve"), ("SupplementaryGroups", "g", MONITOR_GROUP)):
        assert f"\n{setting}={name}\n" in serve
        assert f"\n{kind} {name} " in accounts
    assert {path.name for path in (tmp_path / "usr/sbin").iterdir()} == set(COMMANDS)
    assert "corosyncctl quorum" in (tmp_path / "usr/share/man/man8/corosyncctl.8").read_text()
    assert main(install) == 0  # again, over itself
    output = capsys.readouterr().out
    assert ("keep" in output, output.endswith("There is nothing to do.\n")) == (False, True)
    assert main([*install, "--remove"]) == 0
    assert [path for path in tmp_path.rglob("*") if not path.is_dir()] == []


@pytest.mark.extensive
def test_a_strict_umask_does_not_hide_the_files_from_other_users(tmp_path):
    before = os.umask(0o077)
    try:
        assert main(["install", "--root", str(tmp_path), "--yes"]) == 0
    finally:
        assert os.umask(before) == 0o077
    modes = {(path.is_dir(), path.stat().st_mode & 0o777) for path in tmp_path.rglob("*") if path.parent.name != "sbin"}
    assert modes == {(True, 0o755), (False, 0o644)}
    assert {path.stat().st_mode & 0o777 for path in tmp_path.glob("usr/sbin/*")} == {0o755}


@pytest.mark.extensive
def test_what_others_have_made_stays(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    theirs = tmp_path / "usr/sbin/corosync-cfgtool"
    theirs.parent.mkdir(parents=True)
    theirs.write_text("#!/bin/sh\n")
    for remove in ([], ["--remove"]):
        assert main(["install", "--root", str(tmp_path), "--yes", *remove]) == 0
    assert theirs.read_text() == "#!/bin/sh\n"
    assert f"keep    {theirs}  (not installed by corosyncctl)" in capsys.readouterr().out


@pytest.mark.extensive
def test_nothing_is_done_without_a_yes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("builtins.input", lambda _question: "")
    assert main(["install", "--root", str(tmp_path)]) == 1
    assert list(tmp_path.iterdir()) == []


@pytest.mark.extensive
@pytest.mark.parametrize("stdin", [io.StringIO(), None], ids=["empty", "closed"])
def test_without_a_terminal_the_error_names_the_option(tmp_path, monkeypatch, capsys, stdin):
    monkeypatch.setattr(sys, "stdin", stdin)
    assert main(["install", "--root", str(tmp_path)]) == 1
    assert "pass --yes" in capsys.readouterr().err
    assert list(tmp_path.iterdir()) == []


def test_a_link_to_an_older_environment_is_replaced_without_writing_through_it(tmp_path: Path) -> None:
    script, link = tmp_path / "bin/corosyncctl", tmp_path / "corosyncctl"
    script.parent.mkdir()
    script.write_text("old")
    link.symlink_to(script)
    item = Item(link, "new")
    assert item.is_ours()
    item.put()
    assert (link.is_symlink(), link.read_text(), script.read_text()) == (False, "new", "old")


@pytest.mark.extensive
def test_the_commands_and_their_children_ignore_the_python_of_their_caller(tmp_path: Path) -> None:
    assert main(["install", "--root", str(tmp_path), "--yes"]) == 0
    (tmp_path / "argparse.py").write_text("raise SystemExit(9)")
    foreign = os.environ | {"PYTHONHOME": str(tmp_path), "PYTHONPATH": str(tmp_path), "PYTHONVERBOSE": "1"}

    def run(name, *words):
        command = [tmp_path / "usr/sbin" / name, *words]
        return subprocess.run(command, env=foreign, capture_output=True, text=True, timeout=60, check=False)

    for name in COMMANDS:
        done = run(name, "-v" if name in ("corosync", "corosyncd") else "-h")
        assert (name, done.returncode, done.stderr) == (name, 0, "")
    # Without a running daemon, the agent starts the installed one to learn its version.
    request = json.dumps({"protocol": PROTOCOL, "installed": True})
    agent = [tmp_path / "usr/sbin/corosyncctl", "--instance", "absent", "agent", "inspect"]
    reply = subprocess.run(agent, input=request, env=foreign, capture_output=True, text=True, timeout=60, check=True)
    assert json.loads(reply.stdout)["installed"] == f"corosyncd {VERSION}"


@pytest.mark.extensive
def test_the_script_for_openrc_can_be_executed(tmp_path: Path) -> None:
    assert main(["install", "--root", str(tmp_path), "--openrc", "--yes"]) == 0
    assert os.access(tmp_path / "etc/init.d/corosync", os.X_OK)


@pytest.mark.extensive
def test_a_file_that_no_package_owns(tmp_path: Path) -> None:
    (tmp_path / "mine").touch()
    assert package_of(tmp_path / "mine") is None
    assert package_of(tmp_path / "none") is None


def test_a_page_that_a_package_has_compressed_belongs_to_it(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    program = tmp_path / "dpkg-query"
    program.write_text('#!/bin/sh\necho "corosync: $2"\n')
    program.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    (tmp_path / "corosync.8.gz").touch()
    assert package_of(tmp_path / "corosync.8") == "corosync"


@pytest.mark.extensive
def test_missing_directories_are_created_and_existing_ones_keep_their_mode(tmp_path):
    (tmp_path / "etc/corosync").mkdir(mode=0o700, parents=True)
    assert main(["install", "--root", str(tmp_path), "--openrc", "--yes"]) == 0
    names = ("etc/corosync", "etc/corosync/uidgid.d", "var/lib/corosync", "var/log/corosync")
    assert [(tmp_path / name).stat().st_mode & 0o777 for name in names] == [0o700, 0o755, 0o755, 0o755]


@pytest.mark.extensive
@pytest.mark.parametrize(("output", "has_it"), [("logrotate 3.18.0\n", False), ("logrotate 3.21.0\n", True), (None, True)])
def test_older_logrotate_gets_only_directives_that_it_knows(monkeypatch, output, has_it):
    monkeypatch.setattr("corosyncctl.cluster.programs.output_of", lambda _command: output)
    (rule,) = (item.content for item in items(Path("/"), openrc=False) if item.path.parent.name == "logrotate.d")
    assert ("\tignoreduplicates\n" in rule) == has_it


@pytest.mark.extensive
def test_conffiles_are_the_same_in_every_environment(tmp_path):
    """Otherwise dpkg would stop at a prompt when the package replaces a virtual environment."""
    assert main(["install", "--root", str(tmp_path), "--yes"]) == 0
    files = [path for path in tmp_path.glob("etc/**/*") if path.is_file()]
    assert {path.name: f"{sys.prefix}/bin" in path.read_text() for path in files} == {
        "00-corosyncd": False,
        "corosyncd.conf": False,
    }


@pytest.mark.parametrize(
    ("exists", "example", "command"), [(False, False, "setup"), (True, True, "setup"), (True, False, "restart")]
)
def test_only_an_unconfigured_host_is_advised_to_run_setup(tmp_path, monkeypatch, exists, example, command):
    file = tmp_path / "corosync.conf"
    if exists:
        file.touch()
    monkeypatch.setattr("corosyncctl.commands.install.DEFAULT_FILES", [str(file)])
    monkeypatch.setattr("corosyncctl.commands.install.is_packaged_example", lambda _: example)
    advice = next_steps(openrc=False)
    assert [each for each in ("setup", "restart") if f"corosyncctl {each}" in advice] == [command]


@pytest.fixture
def host(tmp_path, monkeypatch):
    """Return a host's /etc/corosync, which is also its state directory. corosyncctl has installed one file there, ``unit``."""
    (tmp_path / "unit").write_text(install_command.MARK)
    monkeypatch.setenv("STATE_DIRECTORY", str(tmp_path))
    monkeypatch.setattr(install_command, "DEFAULT_FILES", [f"{tmp_path}/corosync.yaml", f"{tmp_path}/corosync.conf"])
    monkeypatch.setattr(install_command, "items", lambda *_, **__: [Item(tmp_path / "unit", "")])
    monkeypatch.setattr(install_command, "package_of", lambda _path: None)
    monkeypatch.setattr(install_command.shutil, "which", lambda _name: None)
    monkeypatch.setattr(packaged_example, "KNOWN_DIGESTS", {hashlib.md5(EXAMPLE.encode()).hexdigest()})
    return tmp_path


REMOVE = ["install", "--remove", "--yes"]


@pytest.mark.parametrize("other", [None, EXAMPLE, EXAMPLE.replace("debian", "edited")], ids=["none", "example", "edited"])
def test_a_removal_leaves_corosync_the_same_cluster(host, other):
    (host / "corosync.yaml").write_text(FILE)
    (host / "corosync.yaml").chmod(0o600)
    if other:
        (host / "corosync.conf").write_text(other)
    assert main(REMOVE) == main(REMOVE) == 0
    assert main(["config", "diff", f"{host}/corosync.conf", f"{host}/corosync.yaml.bak"]) == 0
    assert (host / "corosync.conf").stat().st_mode & 0o777 == 0o600
    assert {path.name for path in host.iterdir()} == {"corosync.conf", "corosync.yaml.bak", *["corosync.conf.bak"] * bool(other)}


def test_a_removal_keeps_the_comments_of_an_equivalent_corosync_conf(host):
    (host / "corosync.yaml").write_text(FILE)
    (host / "corosync.conf").write_text(text := f"# Ours.\n{convert(f'{host}/corosync.yaml', on_this_host=False).text}")
    assert (main(REMOVE), (host / "corosync.conf").read_text()) == (0, text)


def test_nothing_is_removed_if_the_configuration_cannot_be_converted(host, capsys):
    (host / "corosync.yaml").write_text("totem: [")
    assert (main(REMOVE), sorted(path.name for path in host.iterdir())) == (1, ["corosync.yaml", "unit"])
    assert "Nothing was removed" in capsys.readouterr().err


def test_nothing_is_converted_while_our_package_stays(host, monkeypatch):
    (host / "corosync.yaml").write_text(FILE)
    monkeypatch.setattr(install_command, "package_of", lambda _path: "corosyncd")
    assert (main(REMOVE), (host / "corosync.yaml").exists()) == (0, True)


@pytest.mark.parametrize(("trace", "stays"), [("configured", False), ("ringid_2", False), ("ringid_1", True)])
def test_a_former_node_is_not_left_with_the_example(host, trace, stays):
    (host / "corosync.conf").write_text(EXAMPLE)
    (host / trace).touch()
    assert (main(REMOVE), (host / "corosync.conf").exists()) == (0, stays)


def test_the_cleaning_of_tmp_spares_the_link_of_every_service():
    (rules,) = (item.content for item in items(Path("/"), openrc=False) if item.path.parent.name == "tmpfiles.d")
    links = {debian_address(f"/run/{service}") for service in ("cfg", "cmap", "cpg", "quorum", "votequorum")}
    assert {line[2:] for line in rules.splitlines() if line.startswith("x ")} == links


def test_a_command_collects_garbage_although_its_launcher_has_disabled_that():
    program = "import gc; gc.disable(); from corosyncctl.startup import command_line; command_line(None); print(gc.isenabled())"
    assert subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True).stdout == "True\n"


@pytest.mark.parametrize(("remove", "verb"), [(False, "try-restart"), (True, "stop")])
def test_a_running_server_does_not_outlast_its_software(monkeypatch, remove, verb):
    commands = []
    monkeypatch.setattr(install_command, "_plan", lambda *_, **__: [])
    monkeypatch.setattr(install_command, "load", lambda: SimpleNamespace(unclear_encryption=""))
    monkeypatch.setattr(install_command, "create_accounts", lambda **_: None)
    monkeypatch.setattr(install_command.shutil, "which", str)
    monkeypatch.setattr(install_command.subprocess, "run", lambda command, **_: commands.append(command[-2:]))
    assert main(["install", "--yes", *(["--remove"] if remove else [])]) == 0
    assert [verb, "corosync-serve.service"] in commands
