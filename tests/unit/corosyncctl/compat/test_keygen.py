"""corosync-keygen's file, output and exit status match upstream's."""

from __future__ import annotations

from pathlib import Path

import pytest

from corosyncctl.compat.keygen import main


def test_a_key_is_random_and_for_its_owner_alone(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    path = tmp_path / "authkey"
    path.write_bytes(b"an older key" * 50)
    assert main(["-l", "-k", str(path)]) == 0
    assert (path.stat().st_mode & 0o777, path.stat().st_size) == (0o400, 256)
    assert b"older" not in path.read_bytes()
    assert capsys.readouterr().out.splitlines() == [
        "Corosync Cluster Engine Authentication key generator.",
        "Gathering 2048 bits for key from /dev/urandom.",
        f"Writing corosync key to {path}.",
    ]


@pytest.mark.parametrize(
    ("arguments", "status", "complaint"),
    [
        (["-s", "127"], 1, "corosync-keygen: Unsupported key size (supported <128,4096>)\n\n"),
        (["-r", "/no/source"], 1, "corosync-keygen: Failed to open random source: No such file or directory\n"),
        (["-r", "/dev/null"], 1, "corosync-keygen: Unexpected end of /dev/null\n"),
        (["-k", "/no/folder/key"], 2, "corosync-keygen: Could not create /no/folder/key: No such file or directory\n"),
    ],
)
def test_each_failure_has_its_status(
    arguments: list[str], status: int, complaint: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    path = tmp_path / "authkey"
    assert main(["-k", str(path), *arguments]) == status
    assert capsys.readouterr().err == complaint
    assert not path.exists()


def test_an_unknown_option_is_told(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit) as ended:
        main(["--no-such-option"])
    assert ended.value.code == 1
    assert capsys.readouterr().out == "Error parsing command line options.\n"
