"""The executive's own read of the configuration: what it looks up, and how long it can take."""

import os
import pwd
import signal
import socket

import pytest

from corosyncd.config import lookups, resolver
from corosyncd.config.load import load
from corosyncd.config.reloading import Rereader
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
        reader = Rereader(str(file), False, 1)

        def write(self, more="", **nodes):
            listed = ", ".join(
                f"{{ring0_addr: {name}, nodeid: {number}}}" for name, number in {"one": 1, "two": 2, **nodes}.items()
            )
            head = f"totem: {{version: 2, transport: udpu}}\nsystem: {{state_dir: {tmp_path}}}\n"
            self.file.write_text(f"{head}nodelist: {{node: [{listed}]}}\n{QUORUM}{more}")

        def read(self, token=PATIENT):
            return self.reader.read(self.running, token)

    node = Node()
    node.write()
    node.running = load(str(node.file), hint="1")
    handlers = {number: signal.getsignal(number) for number in (signal.SIGALRM, signal.SIGPROF)}
    yield node
    assert signal.getitimer(signal.ITIMER_REAL) == signal.getitimer(signal.ITIMER_PROF) == (0, 0)
    for number, handler in handlers.items():
        signal.signal(number, handler)


def test_unchanged_names_need_no_name_server(node, names):
    names.clear()
    assert node.read() == node.running
    assert node.running.addresses == {1: "10.0.0.1", 2: "10.0.0.2"}


def test_new_names_are_looked_up(node, names):
    names["three"] = "10.0.0.3"
    node.write("uidgid: {uid: root, gid: root}", three=3)
    outcome = node.read()
    assert outcome.addresses[3] == "10.0.0.3"
    assert {"uidgid.config.uid.0", "uidgid.config.gid.0"} <= dict(outcome.keys).keys()


def test_a_name_with_a_new_node_id_is_looked_up_again(node, names):
    names["two"] = "10.0.0.9"
    node.write(two=9)
    assert node.read().addresses == {1: "10.0.0.1", 9: "10.0.0.9"}


def test_an_unknown_user_is_an_error(node):
    node.write("uidgid: {uid: no-such-user}")
    assert 'there is no user "no-such-user"' in str(node.read().errors[0])


@pytest.mark.extensive
def test_a_silent_name_server_refuses_a_new_name_and_is_not_waited_for_again(node, monkeypatch):
    limits, init = [], lookups.Lookups.__init__
    monkeypatch.setattr(lookups.Lookups, "__init__", lambda *given: limits.append(given[1]) or init(*given))
    node.write(three=3)
    for _ in range(2):
        (error,) = node.read(4.0).errors
        assert 'no name server has responded for "three"' in str(error)
    assert limits == [1.0, 0.08]


@pytest.mark.extensive
def test_a_silent_directory_server_refuses_a_user_name(node, monkeypatch):
    monkeypatch.setattr(pwd, "getpwnam", lambda _name: signal.pause())
    node.write("uidgid: {uid: remote}")
    assert 'the lookup of "remote" has timed out' in str(node.read(4.0).errors[0])


def test_a_huge_file_is_refused(node, monkeypatch):
    monkeypatch.setattr("corosyncd.config.reloading.CPU_FRACTION", 0.01 / PATIENT)
    node.write("extra:\n" + "".join(f" k{number}: 1\n" for number in range(10_000)))
    assert "more than 0.01 s of CPU time" in str(node.read().errors[0])


def test_a_read_that_blocks_is_abandoned(node, monkeypatch):
    monkeypatch.setattr("corosyncd.config.reloading.ELAPSED_FRACTION", 0.01 / PATIENT)
    node.file.unlink()
    os.mkfifo(node.file)
    assert "could not be read within 0.01 s" in str(node.read().errors[0])


def test_a_library_that_crashes_only_refuses_the_file(node, monkeypatch):
    monkeypatch.setattr("corosyncd.knet.compression.why_unusable", lambda *_: os.kill(os.getpid(), signal.SIGKILL))
    node.file.write_text(node.file.read_text().replace("transport: udpu", "crypto_cipher: none, knet_compression_model: zlib"))
    assert "compression model crashes" in str(node.read().errors[0])
