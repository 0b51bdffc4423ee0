"""Keeps this machine's own system log out of the tests."""

import pytest

from corosyncctl.logs import system_log


@pytest.fixture(autouse=True)
def no_system_log(monkeypatch):
    monkeypatch.setattr(system_log, "JOURNALCTL", "false")
    monkeypatch.setattr(system_log, "SYSLOGS", ())
