"""Live changes: each is applied completely, is rejected without any effect, or crashes the node."""

from __future__ import annotations

import asyncio
import errno
import os
import socket
import sys
import time
from contextlib import closing, contextmanager
from dataclasses import replace
from inspect import CO_COROUTINE, CO_GENERATOR
from itertools import count
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from coroipc.errors import Status
from corosyncd.config.problems import UnresolvedLink
from corosyncd.config.ring_parameters import derive
from corosyncd.daemon.runtime import reload as module
from corosyncd.daemon.runtime.late_names import LateNames
from corosyncd.daemon.runtime.transports import open_transport
from corosyncd.executive.actions import SettingsChanged
from corosyncd.executive.executive import Executive
from corosyncd.executive.node_list_change import NodeListChange
from corosyncd.icmap.config_map import ConfigMap
from corosyncd.icmap.values import text, uint32
from corosyncd.log.api import make_logger
from corosyncd.totem.ring import Ring
from tests.support.config_files import QUORUM, errors, load_text
from tests.support.executive_cluster import ScriptedHooks

ADDRESS = f"127.83.{os.getpid() % 250}"
PORT = 20_000 + os.getpid() % 10_000
KNET = f"crypto_cipher: aes256, key: {'k' * 128}"
OLD = {"knet": f"{KNET}, crypto_hash: sha256", "udpu": "transport: udpu"}
NEW = {"knet": f"{KNET}, crypto_hash: sha512, knet_compression_model: zlib", "udpu": "transport: udpu"}


@pytest.fixture
def file(tmp_path):
    def load(totem, hosts=(1, 2), token=3000, debug="off"):
        nodes = ", ".join(f"{{ring0_addr: {ADDRESS}.{host}, name: node{n}, nodeid: {n}}}" for n, host in enumerate(hosts, 1))
        totem = f"totem: {{version: 2, token: {token}, interface: {{mcastport: {PORT}}}, {totem}}}\n"
        return load_text(tmp_path, f"{totem}nodelist: {{node: [{nodes}]}}\nlogging: {{debug: {debug}}}\n{QUORUM}")

    return load


class Node:
    """A real ring, executive and transport, which are never started."""

    def __init__(self, outcome):
        assert not errors(outcome)
        self.events = []
        self.log = SimpleNamespace(logger=make_logger(self.events.append), settings=None)
        self.log.apply = lambda settings: setattr(self.log, "settings", settings)
        self.ring = Ring(1, derive(outcome.settings["totem"], 2), 0, 0.0)
        self.control = open_transport(outcome)
        self.close = self.control.transport.close
        self.map = ConfigMap(())
        self.executive = Executive(1, self.ring, self.map, [], outcome.addresses, ScriptedHooks().forwarding(), 0.1, 3.0)
        self.executive.keys.publish(outcome.keys)
        self.change = self.control.key_change(outcome, time.monotonic, self.ring, self.log.logger)
        parts = (self.ring, self.control, self.executive, self.change, self.log)
        node_list = NodeListChange(self.ring, outcome.addresses, self.control.transport.set_members, self.control.reaches)
        self.reload = module.Reload(outcome, None, node_list, *parts)
        self.step()

    def step(self):
        for action in self.executive.actions():
            if isinstance(action, SettingsChanged):
                self.reload.apply_settings(action.keys)

    def parameters(self):
        return self.ring.config, self.control.settings_in_force(self.ring.config.published)

    def state(self):
        keys = {name: value for name, value in self.map.items() if not name.startswith("config.")}
        nodes = (dict(self.reload.node_list.addresses), self.control.transport.node_ids)
        return keys, nodes, self.parameters(), self.log.settings, self.reload.outcome, self.change and self.change.complete

    def load(self, outcome):
        """Reload, and return the status, or None if the error reaches the crash handler."""
        self.reload.read = lambda *_: replace(outcome, knet_key=bytearray(outcome.knet_key))
        try:
            self.problems = self.reload.run(0.0)
            self.step()
        except Exception:
            return None
        return Status.INVALID_PARAM if self.problems else Status.OK


@contextmanager
def failing(step, error):
    """Raise ``error`` in call number ``step`` of the reload module. Yield a list that receives the callee's name."""
    calls, struck = count(), []

    def trace(frame, *_):
        code, caller = frame.f_code, frame.f_back.f_code
        resumable = code.co_flags & (CO_COROUTINE | CO_GENERATOR)
        if caller.co_filename == module.__file__ and not resumable and next(calls) == step:
            struck.append(code.co_name)
            raise error

    previous = sys.gettrace()
    sys.settrace(trace)
    try:
        yield struck
    finally:
        sys.settrace(previous)


@pytest.mark.extensive
@pytest.mark.pure
@pytest.mark.parametrize(("transport", "error"), [("knet", MemoryError), ("udpu", ValueError)])
def test_reload_fails_at_each_step(file, transport, error):
    old, new = file(OLD[transport]), file(NEW[transport], hosts=(1, 2, 3), token=5000, debug="on")
    refused, crashed = set(), set()
    for step in range(1000):
        with closing(Node(old)) as node:
            before = node.state()
            with failing(step, error) as struck:
                status = node.load(new)
            if not struck:
                break
            if status is None:
                crashed.update(struck)
            else:
                assert (status, node.state(), crashed) == (Status.INVALID_PARAM, before, set()), struck
                refused.update(struck)
    assert (status, node.ring.config.token, len(node.control.transport.node_ids)) == (Status.OK, 5.65, 3)
    assert {"refusals", "plan", "derive", "from_keys", "check_settings"} <= refused - crashed
    assert ("prepare" in refused) == (transport == "knet")


@pytest.mark.extensive
@pytest.mark.pure
def test_client_change_fails_at_each_step(file):
    old, refused = file(OLD["knet"]), set()
    for step in range(1000):
        with closing(Node(old)) as node:
            logging, parameters = node.log.settings, node.parameters()
            node.executive.keys.publish([("totem.token", uint32(5000)), ("logging.debug", text("on"))])
            try:
                with failing(step, MemoryError) as struck:
                    node.step()
            except MemoryError:
                continue
            if not struck:
                break
            assert [event.name for event in node.events] == ["config_invalid"]
            assert (node.log.settings == logging) != (node.parameters() == parameters), struck
            refused.update(struck)
    assert node.ring.config.token == 5
    assert {"derive", "from_keys", "check_settings"} <= refused


@pytest.mark.extensive
@pytest.mark.pure
@pytest.mark.parametrize("error", [OSError, ValueError])
def test_late_address_fails_at_each_step(file, error):
    old = file(OLD["udpu"])
    old.unresolved = [late := UnresolvedLink(position=2, node_id=3, name="node3", link=0, host="late")]

    async def add(node):
        LateNames(node.reload, node.log.logger, Mock())._add(late, f"{ADDRESS}.3")

    for step in range(1000):
        with closing(Node(old)) as node:
            try:
                with failing(step, error) as struck:
                    asyncio.run(add(node))
            except (RuntimeError, ValueError):  # An OSError would not reach the crash handler.
                continue
            assert (node.events[-1].name, node.control.transport.node_ids) == ("name_resolved", {1, 2, 3}), struck
            if not struck:
                break
    assert step
    assert not struck


LIBRARIES = {
    "cryptography.hazmat.primitives.hmac.HMAC": "totem.crypto_hash: sha512",
    "cryptography.hazmat.primitives.ciphers.Cipher": "totem.crypto_cipher: aes256",
    "zlib.compress": "totem.knet_compression_model: zlib",
}


@pytest.mark.pure
@pytest.mark.parametrize("function", LIBRARIES)
def test_broken_library_is_refused(file, monkeypatch, function):
    """The executive may have loaded an older library than the helper that checks the file, so both try it."""
    new = file(NEW["knet"], token=5000)
    with closing(Node(file(OLD["knet"]))) as node:
        before = node.state()
        monkeypatch.setattr(function, Mock(side_effect=RuntimeError("disabled")))
        assert (node.load(new), node.state()) == (Status.INVALID_PARAM, before)
        assert "disabled" in node.problems[-1]
    (error,) = errors(file(NEW["knet"]))
    assert f"{LIBRARIES[function]} does not work on this host (disabled)" in error


@pytest.mark.extensive
@pytest.mark.parametrize(
    ("transport", "hosts"),
    [("udpu", (1, 2, 3, 4)), ("knet", [f"{n}, ring1_addr: {ADDRESS}.1{n}" for n in (1, 2)])],
    ids=["new nodes", "new link"],
)
def test_socket_option_fails(file, monkeypatch, transport, hosts):
    old, new = file(OLD[transport]), file(OLD[transport], hosts)
    real = socket.socket.setsockopt

    def setsockopt(*arguments):
        if next(calls) == step:
            raise OSError(errno.ENOMEM, "Cannot allocate memory")
        real(*arguments)

    for step in range(100):
        with closing(Node(old)) as node, monkeypatch.context() as patch:
            before, calls = node.state(), count()
            patch.setattr(socket.socket, "setsockopt", setsockopt)
            status = node.load(new)
            if next(calls) <= step:
                break
            if status == Status.OK:
                assert node.reload.outcome.links == new.links
            else:
                assert (status, node.state()) == (Status.INVALID_PARAM, before)
    assert step
    assert status == Status.OK


@pytest.mark.parametrize(
    ("totem", "hosts", "complaint"),
    [
        ("transport: udpu", (1, 2), "cannot change its transport from knet to udpu"),
        ("transport: udp, cluster_name: a", (1, 2), "cannot change its transport from knet to udp;"),
        (NEW["knet"], (9, 2), "new config has different address for link 0"),
    ],
    ids=["udpu", "udp", "address"],
)
def test_a_refused_file_changes_nothing_not_even_the_key(file, totem, hosts, complaint):
    with closing(Node(file(OLD["knet"]))) as node:
        before = node.state()
        assert (node.load(file(totem, hosts)), node.state()) == (Status.INVALID_PARAM, before)
    assert node.events == []
    (problem,) = node.problems
    assert complaint in problem
