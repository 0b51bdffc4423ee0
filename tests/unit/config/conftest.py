"""Fixtures for the configuration tests."""

from __future__ import annotations

from pathlib import Path

import pytest

from corosyncd.config import source
from corosyncd.config.source import FILE_VARIABLE


@pytest.fixture
def defaults(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> tuple[Path, Path]:
    monkeypatch.delenv(FILE_VARIABLE, raising=False)
    files = (tmp_path / "corosync.yaml", tmp_path / "corosync.conf")
    monkeypatch.setattr(source, "DEFAULT_FILES", tuple(map(str, files)))
    return files
