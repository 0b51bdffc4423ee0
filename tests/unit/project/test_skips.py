"""CI forbids every kind of skip."""

import shutil
import subprocess
import sys

import pytest

from tests.support.checkout import ROOT

SKIPS = {
    "module": "pytest.importorskip('no_such_module')",
    "mark": "@pytest.mark.skip\ndef test(): pass",
    "call": "def test(): pytest.skip()",
}


@pytest.mark.extensive
@pytest.mark.parametrize(("forbid", "status", "summary"), [("", 0, "3 skipped"), ("1", 1, "1 failed, 2 errors")])
def test_skips_fail_only_when_forbidden(forbid, status, summary, tmp_path, monkeypatch):
    shutil.copy(ROOT / "tests/conftest.py", tmp_path)
    for name, source in SKIPS.items():
        (tmp_path / f"test_{name}.py").write_text(f"import pytest\n{source}\n")
    monkeypatch.setenv("PYTHONPATH", str(ROOT))
    monkeypatch.setenv("COROSYNCD_FORBID_SKIPS", forbid)
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    command = [sys.executable, "-m", "pytest", "--continue-on-collection-errors"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert summary in done.stdout
    assert done.returncode == status
