"""A restarted daemon waits for a pending reset unless the host is known to have booted since."""

import signal
from unittest.mock import Mock

import pytest

from corosyncd.daemon.system import watchdog_marker


@pytest.mark.parametrize(("armed_in", "now", "waits"), [("a", "a", True), ("a", "b", False), ("", "a", True), ("a", "", True)])
def test_unknown_boot_does_not_cancel_the_reset(tmp_path, monkeypatch, armed_in, now, waits):
    marker, wait = watchdog_marker.WatchdogMarker(str(tmp_path)), Mock(return_value=None)
    monkeypatch.setattr(signal, "sigtimedwait", wait)
    monkeypatch.setattr(watchdog_marker, "boot_id", lambda: armed_in)
    marker.write(6)
    monkeypatch.setattr(watchdog_marker, "boot_id", lambda: now)
    assert marker.wait_for_reset(Mock()) == waits
    assert wait.called == waits
