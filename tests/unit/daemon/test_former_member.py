"""A host that has been a cluster node refuses the corosync package's example, and a fresh host does not."""

from unittest.mock import Mock

import pytest

from corosyncd.config import source
from corosyncd.daemon.startup import former_member
from corosyncd.daemon.system.start_error import StartError


@pytest.fixture
def start(tmp_path, monkeypatch):
    monkeypatch.setenv("STATE_DIRECTORY", str(tmp_path))
    monkeypatch.setattr(source, "DEFAULT_FILES", ("corosync.yaml", "corosync.conf"))

    def start(file, *, example="corosync.conf", state_dir=tmp_path):
        monkeypatch.setattr(former_member, "is_packaged_example", example.__eq__)
        settings = {"file": file, "state_dir": str(state_dir)}
        former_member.refuse_example(settings, 1)
        former_member.remember(settings, Mock())
        (tmp_path / "ringid_1").touch()

    return start


def test_a_fresh_host_starts_on_the_example_again_and_again(start, tmp_path):
    start("corosync.conf")
    start("a lab's file", state_dir="/elsewhere")
    start("corosync.conf")
    assert [file.name for file in tmp_path.iterdir()] == ["ringid_1"]


@pytest.mark.parametrize(
    ("file", "options"),
    [
        ("corosync.yaml", {}),
        ("named.yaml", {}),
        ("corosync.yaml", {"state_dir": "/elsewhere"}),
        ("corosync.conf", {"example": ""}),
    ],
)
def test_a_former_member_refuses_the_example_until_the_marker_is_removed(start, tmp_path, file, options):
    start(file, **options)
    with pytest.raises(StartError, match=f"restore its configuration.*remove {tmp_path}/configured$") as refusal:
        start("corosync.conf")
    assert refusal.value.status == 8
    start(file, **options)
    (tmp_path / "configured").unlink()
    start("corosync.conf")


def test_a_ring_id_file_shows_a_former_member_that_left_no_marker(start, tmp_path):
    (tmp_path / "ringid_3").touch()
    with pytest.raises(StartError, match="ringid_3"):
        start("corosync.conf")
