"""A rollback that overlaps the installation of a key leaves only the old key behind."""

import os
import subprocess
from contextlib import suppress
from types import SimpleNamespace

import pytest

from corosyncctl.change.key_files import KeyFiles, checksum


@pytest.fixture
def files(tmp_path):
    def run(commands, stdin):
        (words,) = commands.values()
        subprocess.run(words, input=stdin, capture_output=True, check=True, timeout=30)
        return {}

    (tmp_path / "key").write_bytes(b"old")
    files = KeyFiles(SimpleNamespace(run=run), ["host"], str(tmp_path / "key"), lambda: None)
    files.stage(b"new")
    return files


def keys(folder):
    return {file.name: file.read_bytes() for file in folder.glob("key*")}


def test_installation_that_was_killed_halfway(files, tmp_path):
    os.link(tmp_path / "key", tmp_path / "key.old")
    files.roll_back([checksum(b"new")])
    assert keys(tmp_path) == {"key": b"old"}


def test_installation_that_the_rollback_has_overtaken(files, tmp_path, monkeypatch):
    (tmp_path / "ln").write_text(f'#!/bin/sh\nrm {tmp_path}/key.new\nlink "$@"\n')
    (tmp_path / "ln").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    with suppress(subprocess.CalledProcessError):
        files.install(b"new")
    assert keys(tmp_path) == {"key": b"old"}
