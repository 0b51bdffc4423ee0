"""Finding a group in the group file, and a peer's groups."""

import os
import socket

import pytest

from coroipc.server.local_group import LocalGroup, peer_groups


@pytest.mark.parametrize(
    ("text", "gid"),
    [
        (b"root:x:0:\nwatch:x:77:ann,bob\n", 77),
        (b"watch::77:", 77),
        (b"watch:x:77:\nwatch:x:78:\n", 77),
        (b"\xff\xfe:x:1:\nwatch:x:77:\n", 77),
        (b"", None),
        (b"watchers:x:1:watch\nno-watch:x:2:\n#watch:x:3:\n+watch:x:4:\n", None),
        (b"watch:x::\n", None),
        (b"watch:x:-1:\n", None),
        (b"watch:x\n:77:\n", None),
    ],
)
def test_only_a_well_formed_entry_of_that_name_counts(tmp_path, text, gid):
    (tmp_path / "group").write_bytes(text)
    assert LocalGroup("watch", str(tmp_path / "group")).gid() == gid


def test_changes_are_followed_and_the_last_answer_outlasts_an_unreadable_file(tmp_path):
    path = tmp_path / "group"
    group = LocalGroup("watch", str(path))
    assert group.gid() is None
    for text, gid in (("watch:x:77:\n", 77), ("other:x:77:\n", None), ("watch:x:78:\n", 78)):
        (tmp_path / "group+").write_text(text)
        (tmp_path / "group+").rename(path)  # As groupadd does.
        assert group.gid() == gid
    path.unlink()
    assert group.gid() == 78


def test_peer_groups_are_the_supplementary_groups():
    one, other = socket.socketpair()
    with one, other:
        assert sorted(peer_groups(one)) == sorted(os.getgroups())
