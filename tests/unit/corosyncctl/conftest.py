"""Fixtures for the tests of ``explain``."""

import os
import time
from datetime import datetime
from pathlib import Path

import pytest

from corosyncctl.__main__ import main
from corosyncctl.diagnose.collect import observe
from corosyncctl.logs import system_log


@pytest.fixture(autouse=True)
def no_system_log(monkeypatch):
    """Keep this machine's own system log out of the tests."""
    monkeypatch.setattr(system_log, "JOURNALCTL", "false")
    monkeypatch.setattr(system_log, "SYSLOGS", ())


@pytest.fixture
def explain(tmp_path, capsys):
    """Return a function that writes files, and runs ``explain`` on them in UTC."""

    def run(files, *words, status=0):
        for name, content in files.items():
            Path(name).parent.mkdir(parents=True, exist_ok=True)
            Path(name).write_bytes(content if isinstance(content, bytes) else content.encode())
            os.utime(name, (datetime(2025, 7, 1).timestamp(),) * 2)
        assert main(["explain", *(words or ["."])]) == status
        return capsys.readouterr()

    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(tmp_path)
        patch.setattr(observe, "take_probed", lambda: pytest.fail("the local daemon was asked"))
        patch.setenv("TZ", "UTC0")
        time.tzset()
        yield run
    time.tzset()
