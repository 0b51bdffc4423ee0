"""No command opens a key to other users, or leaves it on a host that it has removed."""

import os
import stat

import pytest

from corosyncctl.__main__ import main
from corosyncctl.change import inspection
from corosyncctl.change.retirement import remove_files
from corosyncctl.config_files.files import replace_file
from tests.unit.corosyncctl.scripted_cluster import FILE, PATH

KEY = "Invented" * 20
INLINE = FILE.replace("totem:\n", f"totem:\n  key: {KEY}\n")
HARMLESS = FILE + "# key: see corosync-keygen" + ", and the runbook" * 8 + "\nshop:\n  key: value\n"


@pytest.fixture(autouse=True)
def usual_umask(monkeypatch):
    monkeypatch.delenv("COROSYNC_INSTANCE", raising=False)
    before = os.umask(0o022)
    yield
    os.umask(before)


def written(path, text, mode=0o644):
    path.write_text(text)
    path.chmod(mode)
    return path


def mode_of(path):
    return stat.S_IMODE(os.stat(path).st_mode)


@pytest.mark.parametrize("exists", [False, True])
@pytest.mark.parametrize(
    ("text", "mode", "expected"), [(INLINE, 0o600, 0o600), (INLINE, 0o644, 0o600), (FILE, 0o640, 0o600), (HARMLESS, 0o644, 0o644)]
)
def test_a_converted_file_is_private_if_it_has_a_key_or_the_original_is(tmp_path, exists, text, mode, expected):
    output = written(tmp_path / "b.conf", "") if exists else tmp_path / "b.conf"
    assert main(["config", "convert", str(written(tmp_path / "a.yaml", text, mode)), "-o", str(output), "--force"]) == 0
    assert mode_of(output) == expected


@pytest.mark.parametrize(
    ("old", "mode", "new", "expected"),
    [
        (FILE, 0o644, INLINE, (0o600, 0o644)),
        (INLINE, 0o644, INLINE + "\n", (0o600, 0o600)),
        (INLINE, 0o644, FILE, (0o644, 0o600)),
        (INLINE, 0o640, INLINE + "\n", (0o640, 0o640)),
        (FILE, 0o644, FILE + f"# key: {KEY}\n", (0o600, 0o644)),
        (FILE, 0o644, HARMLESS, (0o644, 0o644)),
    ],
)
def test_neither_a_replaced_file_nor_its_backup_shows_a_key_to_everyone(tmp_path, old, mode, new, expected):
    path = written(tmp_path / "corosync.yaml", old, mode)
    replace_file(str(path), new.encode())
    assert (mode_of(path), mode_of(f"{path}.bak")) == expected


@pytest.mark.extensive
@pytest.mark.parametrize(
    ("text", "private", "line", "expected"),
    [
        (INLINE, False, "config sync --force", {2: 0o600, 3: 0o600}),
        (HARMLESS, True, "config sync --force", {2: None, 3: None}),
        (FILE, True, "node add n4=192.0.2.4,198.51.100.4", {1: None, 2: None, 3: None, 4: 0o600}),
        (FILE, False, "node add n4=192.0.2.4,198.51.100.4", dict.fromkeys((1, 2, 3, 4))),
    ],
)
def test_a_copy_is_as_private_as_it_needs_to_be(cluster, text, private, line, expected):
    modes, write = {}, cluster.write

    def recording(node, request):
        modes[node] = request["files"][PATH].get("mode")
        return write(node, request)

    cluster.write = recording
    cluster.files[1], cluster.extra = text, {"private": private}
    assert main(line.split()) == 0
    assert modes == expected


def with_key_file(folder, key):
    for suffix in ("", ".old", ".new"):
        written(key.with_name(key.name + suffix), KEY)
    return written(folder / "corosync.yaml", FILE.replace("totem:\n", f"totem:\n  keyfile: {key}\n"))


def test_a_removed_node_loses_its_key_file_and_those_of_a_rotation(tmp_path):
    file = with_key_file(tmp_path, tmp_path / "key")
    written(tmp_path / "key.bak", "the key that --force has replaced")
    assert not remove_files(str(file)).has_key
    assert sorted(os.listdir(tmp_path)) == ["corosync.yaml.removed", "key.bak"]


def test_a_removed_node_loses_its_inline_key(tmp_path, monkeypatch):
    monkeypatch.setattr(inspection, "KEY_FILE", f"{tmp_path}/authkey")
    file = written(tmp_path / "corosync.yaml", INLINE, 0o600)
    written(tmp_path / "corosync.yaml.bak", INLINE, 0o600)
    assert not remove_files(str(file)).has_key
    kept = {path.name: path.read_text() for path in tmp_path.iterdir()}
    assert kept == dict.fromkeys(("corosync.yaml.removed", "corosync.yaml.bak"), INLINE.replace(KEY, "(redacted)"))


def test_an_inline_key_in_a_linked_file_stays_and_is_reported(tmp_path):
    shared = written(tmp_path / "shared", INLINE)
    (tmp_path / "corosync.yaml").symlink_to(shared)
    assert remove_files(f"{tmp_path}/corosync.yaml").has_key
    assert shared.read_text() == INLINE


@pytest.mark.parametrize("how", ["elsewhere", "link", "instance"])
def test_a_key_file_that_other_nodes_may_share_stays_and_is_reported(tmp_path, monkeypatch, how):
    (tmp_path / "shared").mkdir()
    key = tmp_path / ("key" if how == "instance" else "shared/key")
    file = with_key_file(tmp_path, key)
    if how == "link":
        (tmp_path / "key").symlink_to(key)
        file.write_text(file.read_text().replace("shared/", ""))
    if how == "instance":
        monkeypatch.setenv("COROSYNC_INSTANCE", "one-of-several")
    assert remove_files(str(file)).has_key
    assert remove_files(str(file)).has_key  # As after an interruption.
    assert key.read_text() == KEY


@pytest.mark.extensive
@pytest.mark.parametrize("has_key", [False, True])
def test_node_remove_says_whether_the_key_is_still_there(cluster, capsys, has_key):
    retire = cluster.retire
    cluster.retire = lambda *request: retire(*request) | {"has_key": has_key}
    assert main(["node", "remove", "n3"]) == 0
    assert ("still has the cluster's key" in capsys.readouterr().out) == has_key


def test_a_removed_node_loses_a_key_that_only_a_backup_has(tmp_path):
    file = with_key_file(tmp_path, tmp_path / "key")
    backup = written(tmp_path / "corosync.yaml.bak", INLINE, 0o600)
    assert not remove_files(str(file)).has_key
    assert KEY not in backup.read_text()


@pytest.mark.extensive
def test_sync_keeps_a_private_file_private(cluster):
    modes, write, inspect = {}, cluster.write, cluster.inspect
    cluster.inspect = lambda node, request: inspect(node, request) | {"private": node != 3}
    cluster.write = lambda node, request: modes.update({node: request["files"][PATH].get("mode")}) or write(node, request)
    cluster.files[1] = HARMLESS
    assert main(["config", "sync", "--force"]) == 0
    assert modes == {2: None, 3: 0o600}
