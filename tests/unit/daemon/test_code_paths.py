"""The directories from which a confined process may read code."""

import sys

from corosyncd.confinement.policy import _code_paths


def test_no_path_to_a_directory_with_a_secret_is_readable(tmp_path, monkeypatch):
    for name in ("etc/keys", "etc/code", "other"):
        (tmp_path / name).mkdir(parents=True)
    (tmp_path / "link").symlink_to("etc")
    (tmp_path / "other/authkey").symlink_to("../etc/keys/not-yet-created")
    monkeypatch.setattr(sys, "path", [str(tmp_path / name) for name in ("", "etc", "etc/keys", "etc/code", "link", "link/keys")])
    paths = _code_paths([str(tmp_path / "other/authkey")], [])
    assert [path for path in paths if path.startswith(str(tmp_path))] == [str(tmp_path / "etc/code")]
