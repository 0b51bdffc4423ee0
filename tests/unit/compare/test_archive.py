"""Which runs the archive reuses."""

from dataclasses import replace
from pathlib import Path

import pytest

from tests.campaigns.compare import archive, ring
from tests.campaigns.compare.build import Build
from tests.campaigns.compare.generator import draw
from tests.campaigns.compare.record import NodeRecord, Record
from tests.campaigns.compare.scenario import Ring

BUILD = Build(Path(), {}, Path(), Path(), "ours", "theirs")


@pytest.mark.parametrize(
    ("name", "change", "label", "lag", "runs"),
    [
        (Ring.MIXED, {}, "run1", 0, 1),
        (Ring.MIXED, {}, "run2", 0, 2),
        (Ring.MIXED, {}, "run1", 1, 2),
        (Ring.MIXED, {"digest": "new"}, "run1", 0, 2),
        (Ring.UPSTREAM, {"digest": "new"}, "run1", 0, 1),
        (Ring.UPSTREAM, {"upstream_digest": "new"}, "run1", 0, 2),
    ],
)
def test_only_the_same_undisturbed_run_of_the_same_daemons_is_reused(tmp_path, monkeypatch, name, change, label, lag, runs):
    played = []

    def play(_scenario, _name, _build, logs):
        logs.mkdir(parents=True)
        played.append(logs)
        return ring.Outcome({}, [], lag, Record({1: NodeRecord()}, 20))

    monkeypatch.setattr(ring, "run", play)
    archive.run(tmp_path, draw(14), name, BUILD, tmp_path / "first/run1/ring")
    archive.run(tmp_path, draw(14), name, replace(BUILD, **change), tmp_path / "second" / label / "ring")
    assert len(played) == runs
