"""Fixtures for all unit tests."""

import pytest


@pytest.fixture(autouse=True)
def no_key_of_this_host(monkeypatch):
    """A key in the default place makes a corosync.conf without a cipher invalid."""
    monkeypatch.setattr("corosyncd.config.knet.KEY_FILE", "/nonexistent/authkey")
