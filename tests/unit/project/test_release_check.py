"""The release check's ledger, on a small repository whose steps only log that they have run."""

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.release.__main__ import missing
from tests.release.inputs import git
from tests.release.steps import VARIABLES, Step, pieces

pytestmark = [pytest.mark.extensive, pytest.mark.skipif(not shutil.which("git"), reason="needs git")]

FILES = {
    ".gitignore": "ran\nbehaviour\n__pycache__",
    "corosyncd/ring.py": "",
    "corosyncctl/status.py": "",
    "docs/index.md": "",
    "tests/release/__init__.py": "",
    "tests/one/run.py": "'''See docs/index.md.'''\nopen('ran', 'a').write('1')",
    "tests/two/run.py": "from tests.support import tool\nopen('ran', 'a').write('2')\nexec(open('behaviour').read())",
    "tests/support/tool.py": "COMMAND = 'corosyncctl status'",
}
PROGRAM = """
import pathlib, sys
from tests.release.__main__ import main
from tests.release.steps import Step
sys.exit(main(pathlib.Path(sys.argv.pop(1)), {"a": Step(["python -m tests.one.run", "python -m tests.two.run"])}))
"""


@pytest.fixture
def check(tmp_path):
    for name, text in FILES.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    for command in ("init", "add .", "-c user.name=test -c user.email=test@example.org commit -m test"):
        git(tmp_path, *command.split())

    def run(*options, second=""):
        """Return the exit status and the pieces that ran. ``second`` is code for the second piece."""
        (tmp_path / "ran").write_text("")
        (tmp_path / "behaviour").write_text(f"import os, time; {second}")
        command = [sys.executable, "-c", PROGRAM, tmp_path, *options]
        status = subprocess.call(command, cwd=Path(__file__).parents[3], env={})
        return status, (tmp_path / "ran").read_text()

    return run


@pytest.mark.parametrize(("signal", "status"), [(15, 3), (9, -9)])
def test_interrupted_check_continues(check, signal, status):
    assert check(second=f"os.kill(os.getppid(), {signal})") == (status, "12")
    assert [check("--status"), check(), check(), check("--again", "a/1")] == [(3, ""), (0, "2"), (0, ""), (0, "1")]
    assert [check("--again", second=f"os.kill(os.getppid(), {signal})"), check()] == [(status, "12"), (0, "2")]


def test_only_affected_pieces_run_again(check, tmp_path, capfd):
    check()
    for name, ran in {
        "docs/index.md": "",
        "corosyncctl/status.py": "2",
        "tests/one/helper.py": "1",
        "new.py": "12",
        "nohup.out": "",
    }.items():
        (tmp_path / name).write_text("# changed")
        assert check() == (0, ran)
    assert "a/2 (stale: corosyncctl/status.py changed since" in capfd.readouterr().out
    (tmp_path / "corosyncd/ring.py").unlink()
    assert check() == (0, "12")


def test_failure_runs_again_and_is_remembered(check, capfd):
    assert [check(second="1 / 0"), check("--status"), check()] == [(1, "12"), (1, ""), (0, "2")]
    assert "failed before on the same inputs" in capfd.readouterr().out


def test_status_still_shows_a_failure_after_an_edit(check, tmp_path, capfd):
    check(second="1 / 0")
    (tmp_path / "corosyncd/ring.py").write_text("# changed")
    capfd.readouterr()
    assert check("--status") == (3, "")
    assert [line.split()[0] for line in capfd.readouterr().out.splitlines() if "its last run failed" in line] == ["a/2"]


def test_piece_is_not_recorded_after_a_timeout_or_an_edit(check, tmp_path):
    assert check("a/2", "--minutes", "0.01", second="time.sleep(60)")[0] == 3
    assert check("a/2", second="open('corosyncd/ring.py', 'w').write('#')") == (3, "2")
    assert not (tmp_path / "tests/release/ledger.jsonl").exists()


def test_a_variable_that_names_no_file_is_a_missing_requirement(monkeypatch, tmp_path):
    due = pieces({"a": Step(["true"], ("PVE_CLUSTER",))})
    monkeypatch.setattr("os.geteuid", lambda: 0)
    monkeypatch.setattr("shutil.which", str)
    monkeypatch.delenv("PVE_CLUSTER", raising=False)
    assert missing(due) == [f"set PVE_CLUSTER to {VARIABLES['PVE_CLUSTER']}"]
    monkeypatch.setenv("PVE_CLUSTER", str(tmp_path / "absent"))
    assert len(missing(due)) == 1
    monkeypatch.setenv("PVE_CLUSTER", str(tmp_path))
    assert len(missing(due)) == 1
    (tmp_path / "pve-cluster.deb").touch()
    monkeypatch.setenv("PVE_CLUSTER", str(tmp_path / "pve-cluster.deb"))
    assert missing(due) == []
