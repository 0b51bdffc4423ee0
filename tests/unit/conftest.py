"""Fixtures for all unit tests."""

import pytest


@pytest.fixture(autouse=True)
def no_key_of_this_host():
    """A key in the default place makes a corosync.conf without a cipher invalid."""
    with pytest.MonkeyPatch.context() as patch:  # The fixture monkeypatch would then be torn down after all others.
        patch.setattr("corosyncd.config.knet.KEY_FILE", "/nonexistent/authkey")
        yield
