"""The choice of configuration file and format, including when both formats are present."""

from __future__ import annotations

from pathlib import Path

import pytest

from corosyncd.config.load import load
from corosyncd.config.source import FILE_VARIABLE, choose, is_corosync_conf
from tests.support.config_files import MINIMAL, errors
from tests.unit.config.files import conf, host


def test_a_named_file_decides_then_the_environment_then_what_exists(
    defaults: tuple[Path, Path], monkeypatch: pytest.MonkeyPatch
) -> None:
    yaml, conf_file = defaults
    assert choose() == (str(yaml), "")
    conf_file.touch()
    assert choose() == (str(conf_file), "")
    yaml.touch()
    assert choose() == (str(yaml), str(conf_file))
    monkeypatch.setenv(FILE_VARIABLE, "/x")
    assert choose() == ("/x", "")
    assert choose("/y") == ("/y", "")


@pytest.mark.parametrize(
    ("path", "content", "expected"),
    [
        ("corosync.conf", "", True),
        ("corosync.conf", "totem:\n", True),
        ("corosync.yaml", "totem {\n}\n", False),
        ("/etc/corosync/uidgid.d/pacemaker", "# x\nuidgid {\n  gid: haclient\n}\n", True),
        ("/proc/self/fd/3", "totem: {\n  version: 2\n}\n", False),
        ("x", "", False),
    ],
)
def test_the_name_tells_the_format_else_the_content(path: str, content: str, expected: bool) -> None:
    assert is_corosync_conf(path, content.encode()) is expected


def test_two_files_that_say_the_same_are_fine(defaults: tuple[Path, Path], tmp_path: Path) -> None:
    yaml, conf_file = defaults
    yaml.write_text(MINIMAL)
    conf_file.write_text(conf())
    loaded = load(host=host(tmp_path))
    assert loaded.errors == []
    assert loaded.settings["file"] == str(yaml)


def test_two_files_that_differ_are_refused_with_the_first_difference(defaults: tuple[Path, Path], tmp_path: Path) -> None:
    yaml, conf_file = defaults
    yaml.write_text(MINIMAL)
    conf_file.write_text(conf("  token: 5000\n").replace("10.84.0.2", "10.84.0.3"))
    assert errors(load(host=host(tmp_path))) == [
        f'{yaml}: nodelist.node.node2.ring0_addr: "10.84.0.2" here, but "10.84.0.3" in {conf_file}; remove the unused file, '
        "or select one with -c"
    ]
    assert load(str(conf_file), host=host(tmp_path)).errors == []


def test_a_second_file_that_cannot_be_read_is_a_difference(defaults: tuple[Path, Path], tmp_path: Path) -> None:
    yaml, conf_file = defaults
    yaml.write_text(MINIMAL)
    conf_file.write_text("totem {\n")
    (problem,) = load(host=host(tmp_path)).errors
    assert f"in {conf_file}; remove the unused file" in problem.message


def test_without_any_file_the_next_step_is_told(defaults: tuple[Path, Path], tmp_path: Path) -> None:
    (problem,) = load(host=host(tmp_path)).errors
    assert (
        problem.message == "there is no configuration; create one with 'corosyncctl config new', or specify another file with -c"
    )
