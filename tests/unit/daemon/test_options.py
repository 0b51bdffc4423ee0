"""The daemon's command line."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from corosyncd.daemon.startup.options import Options, parse


def test_nothing_given_is_a_daemon_in_the_background_with_the_default_file() -> None:
    assert parse([]) == Options(file="", foreground=False, test=False, version=False, strict=False, lock_file=None)


def test_files_are_absolute_since_the_daemon_changes_its_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    options = parse(["-f", "-c", "a.yaml", "-l", "pid", "--strict"])
    assert options == Options(file=os.path.join(tmp_path, "a.yaml"), foreground=True, strict=True, lock_file=tmp_path / "pid")


@pytest.mark.parametrize("wrong", ["-h", "-x"])
def test_help_and_a_wrong_option_end_with_upstreams_status(wrong: str, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit) as end:
        parse([wrong])
    assert end.value.code == 1
    assert "usage: corosyncd" in capsys.readouterr().err


@pytest.mark.parametrize("line", ["start -f", "-f start", "-f -- start -x"])
def test_operands_are_ignored_with_a_warning(line, capsys):
    assert parse(line.split()) == Options(foreground=True)
    assert "warning: ignoring 'start" in capsys.readouterr().err
