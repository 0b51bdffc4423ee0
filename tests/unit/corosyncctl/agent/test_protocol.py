"""The agent's messages: compatibility with the oldest supported release, and validation.

That release encoded the recorded exchanges. They omit secrets, and ``pacemaker-forget``, which a command sends only to its
own copy of the agent.
"""

import io
import json

import pytest

from corosyncctl import ssh
from corosyncctl.__main__ import main
from corosyncctl.agent import operations
from corosyncctl.agent.client import Agents
from corosyncctl.agent.protocol import HostFailure
from corosyncctl.cluster.codec import decode, encode
from corosyncctl.commands.agent import HANDLERS
from corosyncctl.ssh import TargetHost
from corosyncd import OLDEST_RELEASE
from tests.support.checkout import ROOT

RECORDED = [json.loads(line) for line in (ROOT / "tests/data/agent_exchanges.jsonl").read_text().splitlines()]
RUNNING = next(each["reply"] for each in RECORDED if each["reply"].get("snapshot"))
HOST = TargetHost("n2")


RETIRED = ("encrypts_by_default", "cib.cluster", "copies.cluster")
"""Fields that have a default in the oldest release, and are no longer sent."""


def restricted(new, old, path=""):
    """Return the part of ``new`` that a reader of ``old`` looks at."""
    if isinstance(old, dict):
        paths = {key: f"{path}.{key}" for key in old}
        return {key: restricted(new[key], old[key], paths[key]) for key in old if not paths[key].endswith(RETIRED)}
    return [restricted(*pair, path) for pair in zip(new, old, strict=True)] if isinstance(old, list) else new


@pytest.mark.parametrize("exchange", RECORDED, ids=lambda each: each["operation"])
@pytest.mark.parametrize("part", ["request", "reply"])
def test_released_messages_are_read_and_written_unchanged(exchange, part):
    kind = getattr(HANDLERS[exchange["operation"]].operation, part)
    released = exchange[part]
    assert restricted(json.loads(json.dumps(encode(decode(kind, released)))), released) == restricted(released, released)


def test_the_exchanges_are_those_of_the_oldest_release():
    assert RUNNING["version"] == f"corosyncd {OLDEST_RELEASE}"


def test_check_omits_consequences_without_a_daemon():
    """Released versions take the presence of this field to mean that the daemon is running."""
    assert "consequences" not in encode(operations.Checked([]))


@pytest.mark.parametrize(
    ("operation", "request_", "error"),
    [
        ("key", {}, "invalid request for 'key': key_file is missing"),
        ("key", {"key_file": 5}, "key_file: expected a string, got an integer"),
        ("write", {"files": {"/a": {"data": "", "previous": None, "mode": "0600"}}}, "files['/a'].mode: expected an integer"),
        ("stand-alone", {"on": 1}, "on: expected a boolean, got an integer"),
        ("device-inspect", {"host": "a", "port": True}, "port: expected an integer, got a boolean"),
        ("write", {"files": {}, "lock": {"token": "a"}}, "expected a request from another corosyncctl"),
        ("write", {"files": {}}, "does not hold the cluster lock"),
        ("inspect", {"protocol": 2}, "incompatible version"),
    ],
)
def test_agent_rejects_malformed_request(monkeypatch, capsys, operation, request_, error):
    monkeypatch.setattr("signal.signal", lambda *_: None)
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(json.dumps({"protocol": 1} | request_).encode())))
    assert main(["agent", operation]) == 1
    assert error in capsys.readouterr().err


@pytest.mark.parametrize(
    ("reply", "reason"),
    [
        ([], "the message: expected an object, got an array"),
        (RUNNING | {"pending": "totem.token"}, "pending: expected an array, got a string"),
        (RUNNING | {"snapshot": {"nodes": 3}}, "snapshot: not a valid Snapshot"),
        (RUNNING | {"files": {"\x1b[2J": None}}, r"files['\x1b[2J']: expected a string, got null"),
    ],
)
def test_malformed_reply_fails_its_host(monkeypatch, reply, reason):
    monkeypatch.setattr(
        ssh.Ssh, "run", lambda _self, _commands, _input, _seconds, done: done(HOST, ssh.Reply(json.dumps(reply), ""))
    )
    assert Agents().ask(operations.INSPECT, {HOST: operations.Inspect()}) == {HOST: HostFailure(f"unexpected reply: {reason}")}


def test_fields_of_later_versions_are_ignored():
    assert decode(operations.StandAlone, {"on": True, "later": 1}) == operations.StandAlone(True)
