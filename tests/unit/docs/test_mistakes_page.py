"""Each mistake in tests/data/configuration_mistakes.md gets the listed message."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from tests.support.config_files import load_text

pytestmark = pytest.mark.extensive

ROOT = Path(__file__).parents[3]
PAGE = (ROOT / "tests/data/configuration_mistakes.md").read_text()
FILES = re.findall(r"^```(yaml)?\n(.*?)^```\n\n(.*?)(?:\n\n|\Z)", PAGE, re.MULTILINE | re.DOTALL)
ROW = re.compile(r"^\| `(.+?)` \| (?:`(.+?)`|nothing) \| (.+) \|$", re.MULTILINE)
MISTAKES = [
    (f"corosync.{language or 'conf'}", file, *row)
    for language, file, table in FILES
    for row in [("", "", ""), *ROW.findall(table)]
]


def test_the_tables_have_thirty_mistakes() -> None:
    assert [name for name, _, written, *_ in MISTAKES if not written] == ["corosync.yaml", "corosync.conf"]
    assert len(MISTAKES) - 2 >= 30


def test_the_manual_quotes_one_of_the_messages() -> None:
    manual = (ROOT / "docs/reference/configuration_file.md").read_text()
    assert any(f"`{message}`" in manual for *_, message in MISTAKES if message)


@pytest.mark.parametrize(("name", "file", "right", "written", "message"), MISTAKES)
def test_a_mistake_gets_its_message(
    name: str, file: str, right: str, written: str, message: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    key = tmp_path / "authkey"
    key.touch(0o600)
    key.write_bytes(bytes(256))
    monkeypatch.setattr("corosyncd.config.knet.KEY_FILE", str(key))
    assert right in file
    loaded = load_text(tmp_path, file.replace(right, written, 1) if right else file, name=name)
    problem = next(iter([*loaded.errors, *loaded.warnings]), None)
    told = f"{problem}".partition(f"{problem.file}:")[2] if problem else ""
    warning = " (warning)" if problem and not loaded.errors else ""
    assert re.sub(r"^[0-9]+:[0-9]+: | ", "", told, count=1) + warning == message
