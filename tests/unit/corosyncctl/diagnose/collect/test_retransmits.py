"""``doctor`` watches whether frames are still being lost."""

from types import SimpleNamespace
from unittest.mock import MagicMock

from corosyncctl.diagnose.collect import retransmits
from tests.support.observations import view


def test_idle_ring_is_given_frames_to_lose(monkeypatch):
    probe, cmap = MagicMock(), MagicMock()
    cmap().__enter__().items = lambda prefix: [
        (prefix + name, SimpleNamespace(value=probe().start.call_count)) for name in ("tx", "retx")
    ]
    monkeypatch.setattr(retransmits, "Probe", probe, raising=False)
    monkeypatch.setattr(retransmits, "Cmap", cmap)
    monkeypatch.setattr(retransmits, "WATCH_SECONDS", 0.2)
    assert all(retransmits.watch(view()._replace(frames_sent=0, frames_resent=0)))
