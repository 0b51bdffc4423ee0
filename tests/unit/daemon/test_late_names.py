"""Names that resolve after the start, and the wait of a node that cannot start without them."""

from __future__ import annotations

import asyncio
import os
import signal
import subprocess
import sys
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from corosyncd.config.helper import in_child
from corosyncd.daemon.runtime import late_names
from corosyncd.daemon.runtime.knet_control import _config
from corosyncd.daemon.runtime.late_names import LateNames, with_address
from corosyncd.daemon.runtime.reload import Reload
from corosyncd.daemon.startup import waiting
from corosyncd.daemon.startup.early_log import EarlyLog
from corosyncd.executive.node_list_change import NodeListChange
from corosyncd.log.api import make_logger
from corosynclab import DEADLINE
from tests.support.config_files import MINIMAL, QUORUM, FakeResolver, load_text
from tests.support.descriptors import baseline_descriptors

TWO_LINKS = f"""\
totem: {{version: 2, crypto_cipher: none}}
nodelist:
  node:
    - {{ring0_addr: a0, ring1_addr: a1, name: node1, nodeid: 1}}
    - {{ring0_addr: b0, ring1_addr: b1, name: node2, nodeid: 2}}
{QUORUM}"""
NAMES = {"a0": ["10.0.0.1"], "a1": ["10.1.0.1"], "b0": ["10.0.0.2"], "b1": ["10.1.0.2"]}


def without(tmp_path, *names):
    resolver = FakeResolver({name: found for name, found in NAMES.items() if name not in names})
    return load_text(tmp_path, TWO_LINKS, resolver=resolver, starting=True)


@pytest.mark.parametrize("missing", [["a0"], ["a1"], ["b0"], ["b0", "b1"], ["a0", "b0"], ["a1", "b0", "b1"]])
def test_late_addresses_lead_to_the_configuration_of_a_complete_start(tmp_path, missing):
    outcome, complete = without(tmp_path, *missing), without(tmp_path)
    for late in outcome.unresolved:
        config = _config(outcome, outcome.knet)
        assert config.links.keys() == outcome.local.links.keys()
        assert all(links.keys() <= config.links.keys() for links in config.hosts.values())
        outcome = with_address(outcome, late, NAMES[late.host][0])
    assert outcome.unresolved == []
    assert (outcome.keys, outcome.local, outcome.nodes) == (complete.keys, complete.local, complete.nodes)
    assert _config(outcome, outcome.knet) == _config(complete, complete.knet)


def test_a_node_waits_while_it_shares_no_resolved_link_with_a_peer(tmp_path):
    assert waiting.must_wait(without(tmp_path, "a0", "b1"))


def test_a_peer_is_left_out_until_it_shares_a_resolved_link(tmp_path):
    outcome = without(tmp_path, "a0", "b0", "b1")
    a0, b0, b1 = outcome.unresolved
    with pytest.raises(ValueError, match="no resolved link in common"):
        with_address(outcome, b0, "10.0.0.2")
    for first in (a0, b1):
        assert with_address(with_address(outcome, first, NAMES[first.host][0]), b0, "10.0.0.2").addresses[2] == "10.0.0.2"


@pytest.mark.parametrize(("address", "words"), [("10.0.0.1", "also has"), ("fd00::2", "families"), ("224.0.0.1", "not the")])
def test_a_late_address_is_checked_like_any_other(tmp_path, address, words):
    outcome = without(tmp_path, "b0")
    with pytest.raises(ValueError, match=words):
        with_address(outcome, outcome.unresolved[0], address)


@pytest.mark.parametrize("link_comes_up", [True, False])
def test_the_ring_learns_of_a_peer_when_its_link_is_up_or_after_a_token_timeout(tmp_path, monkeypatch, link_comes_up):
    outcome = without(tmp_path, "b0", "b1")
    ring, control, executive = Mock(members=(1,)), Mock(), Mock()
    ring.config.token, ring.config.consensus, control.reaches.return_value = 3.0, 3.6, False
    executive.keys.config_map.items.return_value = []
    monkeypatch.setattr(Reload, "apply_settings", Mock())
    node_list = NodeListChange(ring, outcome.addresses, Mock(), control.reaches)
    reload = Reload(outcome, None, node_list, ring, control, executive, None, Mock())
    reload.add_addresses(with_address(outcome, outcome.unresolved[0], "10.0.0.2"), 0.0)
    control.set_links.assert_called_once_with(reload.outcome)
    ring.set_nodes.assert_not_called()
    now, control.reaches.return_value = (node_list.due, True) if link_comes_up else (3.0, False)
    node_list.handle_timer(now)
    ring.set_nodes.assert_called_once_with({1: "10.0.0.1", 2: "10.0.0.2"}, now)


@pytest.mark.extensive
def test_a_child_process_resolves_the_name_and_the_status_is_cleared(tmp_path, monkeypatch):
    text = MINIMAL.replace("10.84.0.2", "localhost").replace("udpu", "udpu\n  ip_version: ipv4")
    reload = SimpleNamespace(outcome=load_text(tmp_path, text, starting=True))
    reload.add_addresses = lambda outcome, _now: setattr(reload, "outcome", outcome)
    notices, events = [], []
    monkeypatch.setattr(late_names, "notify", notices.append)

    async def run():
        await LateNames(reload, make_logger(events.append), Mock()).start(asyncio.get_running_loop())

    asyncio.run(run())
    assert reload.outcome.addresses == {1: "10.84.0.1", 2: "127.0.0.1"}
    assert notices == ["STATUS=Running; waiting for localhost (node 2, link 0) to resolve", "STATUS="]
    assert (events[0].name, events[-1].name) == ("names_unresolved", "name_resolved")


def test_each_attempt_extends_the_start_timeout_but_the_log_is_limited(tmp_path, monkeypatch, capsys):
    monkeypatch.setenv("JOURNAL_STREAM", "0:0")  # Nothing goes to this host's syslog.
    unready, ready = without(tmp_path, "a0", "a1"), without(tmp_path)
    unready.settings["log_dir"] = str(tmp_path)
    notices = []
    monkeypatch.setattr(waiting, "notify", notices.append)
    monkeypatch.setattr(waiting, "time", SimpleNamespace(sleep=lambda _seconds: None))
    monkeypatch.setattr("corosyncd.daemon.startup.early_log.time", SimpleNamespace(monotonic=lambda: 0.0, time=lambda: 1e9))
    log = EarlyLog(unready, "", tmp_path / "pid")
    assert waiting.wait(unready, iter([unready, unready, ready]).__next__, log, None) is ready
    reason = 'the name "a0" to resolve, the name "a1" to resolve'
    assert notices == [f"STATUS=Waiting for {reason}\nEXTEND_TIMEOUT_USEC=600000000"] * 3 + ["STATUS="]
    assert capsys.readouterr().err == f"corosyncd: waiting for {reason}\n"
    assert not log.pid_file.exists()


def test_the_wait_keeps_the_evidence_of_a_crash(tmp_path, monkeypatch):
    monkeypatch.setattr(waiting, "time", SimpleNamespace(sleep=lambda _seconds: None))
    pid_file = tmp_path / "pid"
    pid_file.write_text("4242\n")
    unready = without(tmp_path, "a0", "a1")
    unready.settings["log_dir"] = str(tmp_path)
    waiting.wait(unready, lambda: without(tmp_path), Mock(pid_file=pid_file), None)
    assert pid_file.exists()


def test_a_stopped_unit_does_not_claim_to_be_waiting(tmp_path, monkeypatch):
    notices = []
    monkeypatch.setattr(waiting, "notify", notices.append)
    monkeypatch.setattr(waiting, "time", SimpleNamespace(sleep=Mock(side_effect=waiting.Stopped)))
    unready = without(tmp_path, "a0", "a1")
    unready.settings["log_dir"] = str(tmp_path)
    with pytest.raises(waiting.Stopped):
        waiting.wait(unready, Mock(), Mock(pid_file=tmp_path / "pid"), None)
    assert notices[-1] == "STATUS="


@pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning")
def test_a_stop_signal_handled_inside_a_finaliser_ends_the_wait(tmp_path, monkeypatch):
    class Garbage:
        def __del__(self):
            signal.raise_signal(signal.SIGTERM)

    def read():
        Garbage()
        return next(outcomes)

    monkeypatch.setattr(waiting, "time", SimpleNamespace(sleep=lambda _seconds: None))
    unready = without(tmp_path, "a0", "b1")
    outcomes = iter([unready])

    with pytest.raises(waiting.Stopped):
        waiting.wait(unready, read, Mock(pid_file=tmp_path / "pid"), None)


SIGNAL_DURING_FORK = """
import os, signal, sys
from corosyncd.config.helper import in_child
signal.signal(signal.SIGTERM, lambda *_: sys.exit(7))
os.register_at_fork(after_in_parent=lambda: signal.raise_signal(signal.SIGTERM))
in_child(lambda: b"")
"""


@pytest.mark.extensive
def test_stop_signal_survives_helper_fork():
    done = subprocess.run([sys.executable, "-c", SIGNAL_DURING_FORK], capture_output=True, timeout=DEADLINE, check=False)
    assert (done.returncode, done.stderr) == (7, b"")


@pytest.mark.parametrize("step", ["block", "fork", "unblock"])
def test_an_interrupted_helper_start_restores_the_signal_mask_and_closes_its_pipe(step, monkeypatch):
    set_mask = signal.pthread_sigmask

    def interrupted_mask(how, signals):
        # Pending handlers run after the mask has changed.
        previous = set_mask(how, signals)
        if (step == "block" and how == signal.SIG_BLOCK and signals) or (step == "unblock" and how == signal.SIG_SETMASK):
            raise SystemExit
        return previous

    def interrupted_fork():
        raise SystemExit

    before = set_mask(signal.SIG_BLOCK, ()), baseline_descriptors()
    monkeypatch.setattr(signal, "pthread_sigmask", interrupted_mask)
    if step == "fork":
        monkeypatch.setattr(os, "fork", interrupted_fork)
    try:
        with pytest.raises(SystemExit):
            in_child(lambda: b"")
    finally:
        mask = set_mask(signal.SIG_SETMASK, before[0])
    assert (mask, os.listdir("/proc/self/fd")) == before


@pytest.mark.extensive
def test_a_lookup_that_never_returns_ends_the_process_so_that_it_is_replaced():
    program = """
import os, threading
from corosyncd.daemon.children import name_lookup
name_lookup.STUCK_SECONDS = 0.01
name_lookup.lookup = lambda *_: threading.Event().wait()
name_lookup.main(os.getppid(), "ipv4", ["late"])
"""
    assert subprocess.run([sys.executable, "-c", program], timeout=DEADLINE, check=False).returncode == -signal.SIGALRM
