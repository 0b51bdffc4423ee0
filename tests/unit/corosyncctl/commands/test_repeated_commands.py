"""Each command that the manual calls safe to repeat says so, and leaves the hosts alone, when it has nothing to do."""

from copy import deepcopy

import pytest

from corosyncctl.agent import client, session
from corosyncctl.change.command import NOTHING_TO_DO
from corosyncctl.commands import nodes
from corosyncctl.device.server import Server
from corosyncctl.tool import Failed
from tests.unit.corosyncctl.scripted_device import ADD, DeviceCluster, installed, node_add, run
from tests.unit.corosyncctl.scripted_stack import OLD, Stacks

SETUP = "setup --name test n1=192.0.2.1,198.51.100.1 n2=192.0.2.2,198.51.100.2 n3=192.0.2.3,198.51.100.3"
COMMANDS = [
    "config set totem.join=60",
    "config sync",
    node_add(4),
    "start n4",
    "stop n3",
    "start n3",
    "node set n2=192.0.2.22,198.51.100.22",
    "stop n4",
    "node remove n4",
    "link remove 1",
    "link add n1=198.51.100.1 n2=198.51.100.2 n3=198.51.100.3",
]


class Hosts(Stacks, DeviceCluster):
    """Four hosts with Pacemaker and corosync-qdevice installed, and no cluster yet."""

    def __init__(self):
        super().__init__()
        self.files, self.members, self.in_force = {}, set(), ""
        for node in (1, 2, 3, 4):
            self.services[node], self.permanent[node], self.transient[node] = [], {}, {}
            self.installed[node] = self.version[node] = OLD
        self.pacemaker_nodes = {1, 2, 3, 4}

    def retire(self, node, request):
        self.services[node] = []
        return super().retire(node, request)

    def everything(self):
        """Return all that a command could have changed."""
        return deepcopy({name: value for name, value in vars(self).items() if name not in ("calls", "most_down")})


@pytest.fixture
def hosts(monkeypatch, new_cluster):
    monkeypatch.setattr(nodes, "interface_addresses", lambda: ["192.0.2.1"])
    hosts = installed(monkeypatch, Hosts)
    monkeypatch.delenv("COROSYNC_INSTANCE", raising=False)
    monkeypatch.setattr(session, "SETTLE_SECONDS", 10)  # Removing a node from Pacemaker takes several polls.
    return hosts


@pytest.mark.extensive
@pytest.mark.parametrize("device", [False, True], ids=["plain", "with a device"])
def test_the_second_run_of_a_command_has_nothing_to_do(hosts, capsys, device):
    lines = [SETUP, "start --all", *COMMANDS]
    if device:
        lines = [SETUP, "start --all", f"{ADD} --algorithm lms", *COMMANDS, "device remove"]
    for line in lines:
        if line == "config sync":
            hosts.files[1] += "# An edit by hand.\n"
        assert run(line) == 0, line
        assert NOTHING_TO_DO not in capsys.readouterr().out, line
        before = hosts.everything()
        hosts.calls.clear()
        assert run(line) == 0, line
        assert NOTHING_TO_DO in capsys.readouterr().out.splitlines(), line
        assert hosts.everything() == before, line
        assert {"write", "reload"}.isdisjoint(name for name, _ in hosts.calls), line


@pytest.fixture
def with_device(monkeypatch, new_cluster, capsys):
    cluster = installed(monkeypatch)
    assert run(ADD) == 0
    capsys.readouterr()
    return cluster


def interrupt(*_):
    raise Failed("interrupted by SIGINT")


@pytest.mark.parametrize("fault", ["a host fails", "interrupted on a node", "interrupted on the server"])
def test_a_step_without_a_reply_may_have_changed_its_host(with_device, monkeypatch, capsys, fault):
    if fault == "a host fails":
        with_device.failing = {("device-start", 2)}
    elif fault == "interrupted on a node":
        with_device.device_start = interrupt
    else:
        monkeypatch.setattr(Server, "start", interrupt)
    assert run(ADD) == 1
    assert "The change is incomplete." in capsys.readouterr().err


@pytest.mark.parametrize("before", [{"port": None}, {"admits_plain_clients": True}, {"enabled": False}], ids=str)
def test_setting_up_only_the_server_is_a_change(with_device, monkeypatch, capsys, before):
    with_device.server = with_device.server._replace(enabled=True)
    monkeypatch.setattr(Server, "inspect", lambda _: with_device.server._replace(**before))
    assert run(ADD) == 0
    assert NOTHING_TO_DO not in capsys.readouterr().out


@pytest.mark.parametrize("line", [ADD, "device remove"])
def test_an_agent_that_does_not_report_changes_to_the_device_is_not_asked(with_device, monkeypatch, capsys, line):
    def ask(agents, operation, requests, done=None):
        if operation.name in ("device-start", "device-stop"):
            assert set(requests) <= set(agents._needing_copy)
        return with_device.ask(operation, requests, done)

    with_device.extra = {"pacemaker_files": None}
    monkeypatch.setattr(client.Agents, "ask", ask)
    assert run(line) == 0
