"""Fixtures for the tests of ``explain``, and of the commands that change a cluster."""

import os
import time
from contextlib import nullcontext
from datetime import datetime
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest

from corosyncctl import terminal
from corosyncctl.__main__ import main
from corosyncctl.agent import session
from corosyncctl.change import retirement
from corosyncctl.cluster import pacemaker_presence
from corosyncctl.commands import administration, dry_run, key, key_rotation, local_guard, quorum
from corosyncctl.commands import map as map_command
from corosyncctl.config_files.file_keys import all_keys_of
from corosyncctl.diagnose.collect import observe
from corosyncctl.guard.facts import Dependents, Sbd
from corosyncctl.host import cloud
from corosyncctl.logs import system_log
from corosyncctl.pacemaker import host_files, stored_cib
from corosyncctl.ssh import TargetHost
from tests.unit.corosyncctl.scripted_cluster import FILE, PATH, Cluster, scripted
from tests.unit.corosyncctl.scripted_stack import Stacks


@pytest.fixture(autouse=True)
def no_system_log(monkeypatch):
    """Keep this machine's own system log out of the tests."""
    monkeypatch.setattr(system_log, "JOURNALCTL", "false")
    monkeypatch.setattr(system_log, "SYSLOGS", ())


@pytest.fixture(autouse=True)
def no_cloud(monkeypatch):
    """Keep this machine's provider from choosing the timers."""
    monkeypatch.setattr(cloud, "DMI", Path(os.devnull))


@pytest.fixture(autouse=True)
def no_default_key(monkeypatch):
    """Keep a test that removes a node from deleting this machine's key."""
    monkeypatch.setattr(retirement, "KEY_FILE", "/nonexistent/authkey")


@pytest.fixture(autouse=True)
def no_cib(monkeypatch):
    """Keep the commands from moving or deleting this machine's CIB, and Pacemaker's key."""
    monkeypatch.setattr(host_files, "KEY_FILE", Path("/nonexistent/pacemaker/authkey"))
    monkeypatch.setattr(stored_cib, "FILE", Path("/nonexistent/cib/cib.xml"))
    monkeypatch.setattr(stored_cib.publication, "HAD_RESOURCES", Path("/nonexistent/had-resources"))


@pytest.fixture
def explain(tmp_path, capsys):
    """Return a function that writes files, and runs ``explain`` on them in UTC."""

    def run(files, *words, status=0):
        for name, content in files.items():
            Path(name).parent.mkdir(parents=True, exist_ok=True)
            Path(name).write_bytes(content if isinstance(content, bytes) else content.encode())
            os.utime(name, (datetime(2025, 7, 1).timestamp(),) * 2)
        assert main(["explain", *(words or ["."])]) == status
        return capsys.readouterr()

    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(tmp_path)
        patch.setattr(observe, "take_probed", lambda: pytest.fail("the local daemon was asked"))
        patch.setenv("TZ", "UTC0")
        time.tzset()
        yield run
    time.tzset()


@pytest.fixture
def cluster(monkeypatch):
    return scripted(monkeypatch, Cluster)


@pytest.fixture
def changes(monkeypatch, tmp_path):
    """Give the local commands a node with diskless sbd. Return a mock that records what they change."""
    keys, done, cmap = all_keys_of({PATH: FILE}), MagicMock(), MagicMock()
    view = scripted(monkeypatch, Cluster).view(1, keys)
    for module in (administration, local_guard, quorum):
        monkeypatch.setattr(module, "take", lambda: view)
    monkeypatch.setattr(local_guard, "keys_in_force", lambda: keys)
    monkeypatch.setattr(local_guard.dependents, "read", lambda: Dependents(sbd=Sbd(timeout=15)))
    monkeypatch.setattr(dry_run, "planned_keys", lambda _path: keys)
    for name in ("Cfg", "shut_down", "reload_cluster"):
        monkeypatch.setattr(administration, name, done)
    monkeypatch.setattr(pacemaker_presence, "Cpg", MagicMock())
    monkeypatch.setattr(quorum, "Votequorum", done)
    values = [(name, SimpleNamespace(value=value.python())) for name, value in keys.items()]
    cmap.__enter__.return_value = SimpleNamespace(items=lambda _prefix: values, set=done, delete=done)
    monkeypatch.setattr(map_command, "_connect", lambda _: cmap)
    (tmp_path / "key").write_bytes(b"key")
    monkeypatch.setattr(key, "_hosts", lambda: [TargetHost(f"n{node}", node, "", node == 1) for node in (1, 2, 3)])
    monkeypatch.setattr(key, "_rotatable", lambda _: (f"{tmp_path}/key", SimpleNamespace(knet_key=b"key"), []))
    monkeypatch.setattr(key_rotation, "_prepare", done)
    monkeypatch.setattr(key_rotation, "_INTERRUPTS", ())
    return done


@pytest.fixture
def new_cluster(monkeypatch):
    monkeypatch.setattr(session, "POLL_SECONDS", 0)
    monkeypatch.setattr(terminal, "progress", lambda *_: nullcontext(lambda *line: print(*line)))  # rich is slow.
    return lambda: scripted(monkeypatch, Stacks)
