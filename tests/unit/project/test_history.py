"""The detector of a resource that runs twice, on which every test with Pacemaker relies."""

import pytest

from devtools.stack.history import History


@pytest.mark.parametrize(
    ("events", "duplicates"),
    [
        ("a start web, a stop web, b start web", []),
        ("a start web, a off, b start web", []),
        ("a start web, b start db, a start clone, b start clone", []),
        ("a start web, b start web", ["web"]),
        ("a start web, b start web, a off", ["web"]),
        ("a start web, a stop db, a daemon-down, b off, b start web", ["web"]),
    ],
)
def test_a_resource_runs_on_a_host_until_it_stops_there_or_the_host_is_off(tmp_path, events, duplicates):
    (tmp_path / "history").write_text("".join(f"{time} {event}\n" for time, event in enumerate(events.split(", "))))
    assert History.read(tmp_path).duplicates(clones=["clone"]) == duplicates
