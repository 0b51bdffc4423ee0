"""The executive's own read of the configuration: what it looks up, and how long it can take."""

import gc
import os
import pwd
import select
import signal
import socket
import threading
from unittest.mock import Mock

import pytest

from corosyncd.config import resolver
from corosyncd.config.load import load
from corosyncd.daemon.children import lookups
from corosyncd.daemon.runtime import rereader
from corosyncd.daemon.runtime.rereader import Rereader
from tests.support.config_files import QUORUM

PATIENT = 120.0
"""A token timeout whose limits no test reaches."""


@pytest.fixture
def names(monkeypatch):
    """The name server's records. It never responds for any other name."""
    records, query = {"one": "10.0.0.1", "two": "10.0.0.2"}, resolver._query

    def answer(name, family):
        if resolver.is_numeric(name) or name in records:
            return query(records.get(name, name), family)
        one, _other = socket.socketpair()
        return one.recv(1)

    monkeypatch.setattr(resolver, "_query", answer)
    return records


@pytest.fixture
def node(tmp_path, names):
    class Node:
        file = tmp_path / "corosync.yaml"
        loop = Mock()
        reader = Rereader(loop, str(file), False, 1, Mock())

        def write(self, more="", **nodes):
            listed = ", ".join(
                f"{{ring0_addr: {name}, nodeid: {number}}}" for name, number in {"one": 1, "two": 2, **nodes}.items()
            )
            head = f"totem: {{version: 2, transport: udpu}}\nsystem: {{state_dir: {tmp_path}}}\n"
            self.file.write_text(f"{head}nodelist: {{node: [{listed}]}}\n{QUORUM}{more}")

        def read(self, members=(1, 2)):
            return self.reader.read(self.running, members, PATIENT)

        def resume(self):
            assert select.select([self.loop.add_reader.call_args.args[0]], [], [], PATIENT)[0]
            return self.read()

    node = Node()
    node.write()
    node.running = load(str(node.file), hint="1")
    handler = signal.getsignal(signal.SIGPROF)
    yield node
    node.reader.close()
    assert signal.getitimer(signal.ITIMER_PROF) == (0, 0)
    signal.signal(signal.SIGPROF, handler)


def test_the_members_names_need_no_name_server(node, names):
    names.clear()
    assert node.read() == node.running
    assert node.running.addresses == {1: "10.0.0.1", 2: "10.0.0.2"}


@pytest.mark.extensive
def test_new_names_are_looked_up(node, names):
    names["three"] = "10.0.0.3"
    node.write("uidgid: {uid: root, gid: root}", three=3)
    outcome = node.read()
    assert outcome.addresses[3] == "10.0.0.3"
    assert {"uidgid.config.uid.0", "uidgid.config.gid.0"} <= dict(outcome.keys).keys()


@pytest.mark.extensive
def test_the_name_of_an_absent_node_is_looked_up_again(node, names):
    names["two"] = "10.0.0.9"
    node.write(two=9)
    assert node.read(members=[1]).addresses == {1: "10.0.0.1", 9: "10.0.0.9"}


@pytest.mark.extensive
def test_an_unknown_user_is_an_error(node):
    node.write("uidgid: {uid: no-such-user}")
    assert 'there is no user "no-such-user"' in str(node.read().errors[0])


@pytest.mark.extensive
def test_a_slow_lookup_postpones_the_reload(node, monkeypatch, tmp_path):
    os.mkfifo(server := tmp_path / "server")
    monkeypatch.setattr(rereader, "LOOKUP_FRACTION", 0.0)
    monkeypatch.setattr(pwd, "getpwnam", lambda _name: Mock(pw_uid=int(server.read_text())))
    node.write("uidgid: {uid: [remote, remote]}")
    assert node.read() is None
    server.write_text("4242")
    assert "uidgid.config.uid.4242" in dict(node.resume().keys)


@pytest.mark.extensive
def test_a_silent_name_server_is_waited_for_once_and_a_corrected_file_needs_no_answer(node, monkeypatch):
    waits = []
    monkeypatch.setattr(lookups.Lookups, "wait", lambda _self, seconds: waits.append(seconds))
    node.write(three=3)
    assert [node.read() for _ in range(3)] == [None] * 3
    assert sum(waits) == 0.15 * PATIENT
    node.write()
    assert node.read() == node.running


@pytest.mark.extensive
def test_a_silent_name_server_refuses_the_file_in_the_end(node, monkeypatch):
    monkeypatch.setattr(resolver, "TIMEOUT_SECONDS", 0.01)
    node.write(three=3)
    assert 'no name server has responded for "three"' in str(node.read().errors[0])


def test_a_lookup_that_never_returns_refuses_the_file(node, monkeypatch):
    monkeypatch.setattr(lookups, "TIMEOUT_SECONDS", 0.01)
    node.write(three=3)
    with pytest.raises(ValueError, match="does name resolution work"):
        node.read()


def test_a_huge_file_is_refused(node, monkeypatch, request):
    gc.disable()  # As in the executive. Python would discard an interrupt that arrives in a callback of the collector.
    request.addfinalizer(gc.enable)
    monkeypatch.setattr("corosyncd.daemon.runtime.rereader.CPU_FRACTION", 0.01 / PATIENT)
    node.write("extra:\n" + "".join(f" k{number}: 1\n" for number in range(10_000)))
    assert "more than 0.01 s of CPU time" in str(node.read().errors[0])


@pytest.mark.extensive
def test_a_read_that_blocks_for_the_token_timeout_still_loads_the_file(node, monkeypatch):
    monkeypatch.setattr(rereader, "CPU_FRACTION", PATIENT)
    token, content = 0.3, node.file.read_text()
    node.file.unlink()
    os.mkfifo(node.file)
    slow_disk = threading.Timer(token, node.file.write_text, [content])
    slow_disk.daemon = True
    slow_disk.start()
    assert node.reader.read(node.running, (1, 2), token) == node.running
    slow_disk.join()


def test_a_library_that_crashes_only_refuses_the_file(node, monkeypatch):
    monkeypatch.setattr("corosyncd.knet.compression.why_unusable", lambda *_: os.kill(os.getpid(), signal.SIGKILL))
    node.file.write_text(node.file.read_text().replace("transport: udpu", "crypto_cipher: none, knet_compression_model: zlib"))
    with pytest.raises(ValueError, match="has crashed"):
        node.read()
