"""New clusters get YAML, unless pcs, crmsh or pmxcfs is installed and the user has not chosen a file."""

import os

import pytest

from corosyncctl.__main__ import main
from corosyncctl.agent import client
from corosyncctl.agent.session import ClusterSession
from corosyncctl.change import inspection
from corosyncctl.cluster import programs
from corosyncctl.cluster.codec import decode
from corosyncctl.commands import agent
from corosyncd.config import source
from tests.support.packaged_example import EXAMPLE, record_in_dpkg

NODES = ["n1=192.0.2.1", "n2=192.0.2.2"]


@pytest.fixture
def etc(tmp_path, monkeypatch):
    folder = tmp_path / "etc"
    folder.mkdir()
    monkeypatch.setattr(source, "DEFAULT_FILES", (f"{folder}/corosync.yaml", f"{folder}/corosync.conf"))
    monkeypatch.setattr(programs, "SYSTEM_DIRECTORIES", (str(tmp_path),))
    monkeypatch.setenv("PATH", str(folder))
    return folder


def install(etc, command):
    (etc.parent / command).touch(0o755)


def new(etc, *options):
    return main(["config", "new", *NODES, "-k", f"{etc.parent}/key", *options])


def test_yaml_is_the_default(etc):
    assert new(etc) == 0
    assert os.listdir(etc) == ["corosync.yaml"]


@pytest.mark.parametrize(("options", "said"), [([], "the loss of either costs quorum"), (["--two-node"], "configure fencing")])
def test_config_new_writes_two_node_only_on_request(etc, capsys, options, said):
    assert new(etc, *options) == 0
    assert ("two_node: 1" in (etc / "corosync.yaml").read_text()) == bool(options)
    assert said in capsys.readouterr().out


@pytest.mark.parametrize(("command", "name"), [("pcs", "pcs"), ("crm", "crmsh"), ("pmxcfs", "pmxcfs")])
def test_config_new_writes_corosync_conf_and_says_why(etc, capsys, command, name):
    install(etc, command)
    assert new(etc) == 0
    assert os.listdir(etc) == ["corosync.conf"]
    assert "\ntotem {\n" in (etc / "corosync.conf").read_text()
    assert f"because {name} cannot read YAML" in capsys.readouterr().out


def test_a_chosen_file_wins_and_is_not_replaced_unasked(etc, capsys):
    install(etc, "pcs")
    assert new(etc, "-o", f"{etc}/corosync.yaml") == 0
    assert "Warning: pcs cannot read YAML" in capsys.readouterr().out
    assert new(etc) == 1
    assert os.listdir(etc) == ["corosync.yaml"]
    assert new(etc, "--force") == 0
    assert sorted(os.listdir(etc)) == ["corosync.conf", "corosync.yaml.bak"]


def setup(monkeypatch, tools, *options, files=None, has_only_example=False, default=0):
    """Run ``setup`` on two stopped hosts, of which the second has ``tools``. Return the write requests."""
    written = {}

    def ask(_self, operation, requests, done=None):
        if operation.name == "write":
            written.update({host.name: request for host, request in requests.items()})
        state = {"version": "", "daemon": "stopped", "snapshot": None, "node": None, "files": files or {}, "proxmox": False}
        state |= {"default_file": source.DEFAULT_FILES[default], "key_file": "key", "key_digest": None}
        state |= {name: [] for name in ("errors", "pending", "needs_restart")}
        state |= {"how": "started", "has_only_example": has_only_example, "dependents": {}, "cib": {}}
        return {host: decode(operation.reply, state | {"needing_corosync_conf": tools * (host.id == 2)}) for host in requests}

    monkeypatch.setattr(client.Agents, "ask", ask)
    monkeypatch.setattr(ClusterSession, "lock", lambda *_: None)
    monkeypatch.setattr(ClusterSession, "wait_connected", lambda *_: None)
    assert main(["setup", *NODES, *options]) == 0
    return written


@pytest.mark.extensive
@pytest.mark.parametrize(
    ("tools", "chosen", "name", "notice"),
    [
        ([], False, "corosync.yaml", ""),
        (["pcs"], False, "corosync.conf", "because pcs cannot read YAML"),
        (["pcs"], True, "corosync.yaml", "Warning: pcs cannot read YAML"),
    ],
)
def test_setup_considers_every_node(etc, monkeypatch, capsys, tools, chosen, name, notice):
    written = setup(monkeypatch, tools, *(["-c", f"{etc}/corosync.yaml"] if chosen else []))
    assert [list(request.files) for request in written.values()] == [["key", f"{etc}/{name}"]] * 2
    assert notice in capsys.readouterr().out


@pytest.mark.parametrize(("tools", "default"), [(["pcs"], 0), ([], 1)], ids=["pcs", "Corosync"])
def test_setup_with_force_moves_another_cluster_s_yaml_aside(etc, monkeypatch, tools, default):
    (etc / "corosync.yaml").write_text(old := "totem: {cluster_name: old}\n")
    request = setup(monkeypatch, tools, "--force", files={f"{etc}/corosync.yaml": old}, default=default)["n1"]
    del request.files["key"]
    agent._write("", request)
    assert sorted(os.listdir(etc)) == ["corosync.conf", "corosync.yaml.bak"]


def test_config_sync_gives_a_host_with_pcs_a_corosync_conf(etc):
    assert inspection._default_file("", None) == f"{etc}/corosync.yaml"
    install(etc, "pcs")
    assert inspection._default_file("", None) == f"{etc}/corosync.conf"
    assert inspection._default_file("chosen.yaml", None) == "chosen.yaml"


@pytest.mark.parametrize(("installed", "name"), [("Corosync 3.1.7", "corosync.conf"), ("corosyncd 3.0.0", "corosync.yaml")])
def test_a_host_gets_a_file_that_its_init_system_s_daemon_can_read(etc, installed, name):
    assert inspection._default_file("", installed) == f"{etc}/{name}"
    assert inspection._default_file("chosen.yaml", installed) == "chosen.yaml"


@pytest.fixture
def example(etc):
    (etc / "corosync.conf").write_text(EXAMPLE)
    record_in_dpkg(etc / "corosync.conf", etc)
    return etc / "corosync.conf"


def test_config_new_takes_no_notice_of_a_packaged_example(etc, example, capsys):
    assert new(etc) == 0
    assert (etc / "corosync.yaml").exists()
    assert "Remove" not in capsys.readouterr().out
    assert new(etc, "-o", str(example)) == 0
    assert new(etc, "-o", str(example)) == 1


def test_convert_replaces_a_packaged_example_but_nothing_else(etc, example):
    assert new(etc) == 0
    convert = ["config", "convert", str(etc / "corosync.yaml"), "-o", str(example)]
    assert (main(convert), main(convert)) == (0, 1)


@pytest.mark.extensive
@pytest.mark.parametrize(("tools", "name"), [([], "corosync.yaml"), (["pcs"], "corosync.conf")])
def test_setup_needs_no_force_for_a_packaged_example(etc, example, monkeypatch, tools, name):
    assert inspection._default_file("", None) == f"{etc}/corosync.yaml"
    written = setup(monkeypatch, tools, files={str(example): EXAMPLE}, has_only_example=True)
    assert list(written["n1"].files) == ["key", f"{etc}/{name}"]


def test_setup_replaces_a_packaged_example_beside_another_cluster_s_yaml(etc, example, monkeypatch):
    (etc / "corosync.yaml").write_text(old := "totem: {cluster_name: old}\n")
    request = setup(monkeypatch, ["pcs"], "--force", files={f"{etc}/corosync.yaml": old})["n1"]
    del request.files["key"]
    agent._write("", request)
    assert "cluster_name: cluster" in example.read_text()


def test_removed_node_cannot_fall_back_on_the_example(etc, example, monkeypatch):
    monkeypatch.setattr(agent.shutdown, "shut_down_and_wait", lambda ask_clients: None)
    monkeypatch.setattr(agent.init_system, "retire", lambda _service: None)
    assert new(etc) == 0
    agent._retire("", None)
    assert sorted(path.name for path in etc.glob("corosync.*")) == ["corosync.conf.removed", "corosync.yaml.removed"]
