"""A node's side of ``start``, ``stop`` and ``restart``, against scripted init systems and Pacemaker's output."""

import os
import socket
import time
from unittest.mock import Mock
from xml.etree import ElementTree

import pytest

from coroipc.errors import LibraryError
from corosyncctl.__main__ import main
from corosyncctl.agent.operations import Done, Inspect
from corosyncctl.agent.protocol import Message
from corosyncctl.change import inspection
from corosyncctl.change.uploads import ADDED_MARK
from corosyncctl.cluster import init_system, restart_record
from corosyncctl.cluster.codec import encode
from corosyncctl.guard.facts import Pacemaker, PacemakerNode, Role
from corosyncctl.host import dlm, shutdown
from corosyncctl.pacemaker.state import State as PacemakerState
from corosyncctl.pacemaker.view import of as view_of
from corosyncctl.stack import node
from corosyncctl.stack.operations import Record, Services, Stage, Store
from corosyncctl.tool import Failed
from tests.support.checkout import ROOT

INIT_SYSTEMS = {
    "systemctl": """case $1 in
        is-active) if [ -e $2 ]; then echo active; else echo inactive; exit 3; fi;;
        start) touch $2;;
        stop) echo $2 >>stopped; rm $2; [ $2 != corosync ] || [ -e sbd-hangs ] || rm -f sbd;;
    esac""",
    "rc-service": """case $2 in
        status) if [ -e $1 ]; then echo ' * status: started'; else echo ' * status: stopped'; exit 3; fi;;
        start) touch $1;;
        stop) echo $1 >>stopped; rm $1; [ $1 != corosync ] || [ -e sbd-hangs ] || rm -f sbd;;
    esac""",
}
ALL = Services(["pacemaker", "dlm", "corosync-qdevice", "corosync"])


@pytest.fixture(params=INIT_SYSTEMS)
def host(request, tmp_path, monkeypatch):
    """A directory in which each active service is a file."""
    program = tmp_path / "bin" / request.param
    program.parent.mkdir()
    program.write_text(f"#!/bin/sh\nPATH=/usr/bin:/bin; cd {tmp_path}\n{INIT_SYSTEMS[request.param]}\n")
    program.chmod(0o755)
    for service in ("corosync", "corosync-qdevice", "pacemaker", "sbd"):
        (tmp_path / service).touch()
    monkeypatch.setenv("PATH", str(program.parent))
    monkeypatch.delenv("COROSYNC_INSTANCE", raising=False)
    for client in ("Cfg", "Cmap"):
        monkeypatch.setattr(shutdown, client, Mock(side_effect=LibraryError("no daemon")))
    monkeypatch.setattr(node, "FOLLOWERS", tmp_path / "followers")
    monkeypatch.setattr(dlm, "LOCKSPACES", tmp_path / "lockspaces")
    monkeypatch.setattr(inspection, "daemon", lambda: ("running" if (tmp_path / "corosync").exists() else "stopped", None))
    init_system._is_systemd.cache_clear()
    yield tmp_path
    init_system._is_systemd.cache_clear()


@pytest.mark.extensive
def test_services_stop_and_start_in_order_and_repeatably(host):
    assert node._stop("", ALL) == Done("stopped pacemaker, corosync-qdevice and corosync")
    assert node._stop("", ALL) == Done("already stopped", changed=False)
    assert (host / "stopped").read_text().split() == ["pacemaker", "corosync-qdevice", "corosync"]
    assert node._start("", Services(["corosync"])) == Done("started corosync")
    assert node._start("", Services(["corosync"])) == Done("already running", changed=False)


def test_the_daemon_is_never_stopped_under_pacemaker(host):
    with pytest.raises(Failed, match="Pacemaker is still running"):
        node._stop("", Services(["corosync"]))
    assert not (host / "stopped").exists()


def test_the_daemon_is_never_stopped_under_a_lockspace(host):
    (host / "lockspaces/gfs").mkdir(parents=True)
    with pytest.raises(Failed, match="lockspace gfs is still in use"):
        node._stop("", ALL)
    assert (host / "stopped").read_text().split() == ["pacemaker"]


def test_a_stop_is_complete_only_when_sbd_has_stopped(host, monkeypatch):
    (host / "sbd-hangs").touch()
    monkeypatch.setattr(shutdown, "EXIT_SECONDS", 0)
    with pytest.raises(Failed, match="sbd has not stopped"):
        node._stop("", ALL)


def test_a_record_is_stored_whole_and_a_damaged_one_is_reported(tmp_path):
    config, record = (
        f"{tmp_path}/corosync.yaml",
        Record("restart", Stage.STARTING, ["pacemaker"], None, ["a"], {}, {"b": "c"}, []),
    )
    assert (node._store(config, Store(record)), node._read_record(config)[0]) == (Message(), record)
    (tmp_path / restart_record.FILE).write_text('{"stage": 1}')
    with pytest.raises(Failed, match="is damaged"):
        node._read_record(config)
    node._store(config, Store())
    assert node._read_record(config)[0] is None


CIB = """<cib><configuration>
<crm_config><cluster_property_set><nvpair name="maintenance-mode" value="on"/></cluster_property_set></crm_config>
<nodes><node id="2"><instance_attributes><nvpair name="standby" value="off"/></instance_attributes>
<utilization><nvpair name="cpu" value="2"/></utilization></node></nodes></configuration>
<status><node_state id="2" uname="b">
<transient_attributes><instance_attributes><nvpair name="standby" value="on"/></instance_attributes>
</transient_attributes></node_state><node_state id="7"/><node_state id="remote1"/></status></cib>"""
MONITOR = """<pacemaker-result><summary><current_dc present="true" name="b"/>
<cluster_options maintenance-mode="true"/></summary><nodes>
<node name="a" id="1" online="true" pending="true" type="member" maintenance="false" resources_running="1"/>
<node name="b" id="2" online="true" pending="false" type="member" maintenance="true" resources_running="2"/>
<node name="c" id="3" online="false" unclean="true" type="member"/>
<node name="remote1" id="remote1" online="true" type="remote"/></nodes>
<resources><clone id="c">
<resource id="dlm" resource_agent="ocf::pacemaker:controld" active="true"/></clone></resources></pacemaker-result>"""


def test_pacemakers_status_is_parsed():
    view = view_of(PacemakerState(ElementTree.fromstring(CIB), ElementTree.fromstring(MONITOR)), True, "2 b member\n9 x lost\n")
    nodes = {
        1: PacemakerNode("a", resources=1),
        2: PacemakerNode("b", True, False, True, 2, {"standby": "off"}, {"standby": "on"}),
        3: PacemakerNode("c", unclean=True),
    }
    expected = Pacemaker(
        nodes, "b", True, True, {"maintenance-mode": "on"}, ["remote1"], ["dlm"], [2, 7, 9], [Role("dlm", False, [], ["c"])]
    )
    assert encode(view) == encode(expected)


def test_a_record_of_version_1_is_read_and_a_later_version_is_refused(tmp_path):
    config, path = f"{tmp_path}/corosync.yaml", tmp_path / restart_record.FILE
    path.write_bytes((ROOT / "tests/data/stored/restart_record_1.json").read_bytes())
    record = node._read_record(config)[0]
    assert record == Record('["restart", [], "true"]', Stage.STOPPING, ["pacemaker"], True, [], {}, {"standby": "on"})
    node._store(config, Store(record))
    path.write_text(path.read_text().replace('"version": 2', '"version": 3'))
    with pytest.raises(Failed, match="written by a later corosyncctl"):
        node._read_record(config)


@pytest.mark.parametrize(
    ("stage", "days", "reported"), [(Stage.STOPPING, 9, True), (Stage.DONE, 0, True), (Stage.DONE, 2, False)]
)
def test_status_reports_a_record_that_a_rerun_would_use(tmp_path, monkeypatch, capsys, stage, days, reported):
    config = f"{tmp_path}/corosync.yaml"
    monkeypatch.setenv("COROSYNC_INSTANCE", "absent")
    node._store(config, Store(Record("restart", stage, [], None)))
    os.utime(tmp_path / restart_record.FILE, (time.time() - days * 86400,) * 2)
    main(["status", "--json", "-c", config])
    assert ("restart-unfinished" in capsys.readouterr().out) is reported


@pytest.mark.extensive
def test_start_knows_the_other_units_that_stop_took_down(host, monkeypatch):
    monkeypatch.setattr(init_system, "has", lambda name: name != "uninstalled")
    monkeypatch.setattr(inspection, "inspect", lambda *_: Mock(daemon="stopped", files={}))
    node._stop("", Services(ALL.names, ["corosync-notifyd", "uninstalled"]))
    node._stop("", ALL)
    assert node._inspect(f"{host}/corosync.yaml", Inspect(details=True)).configured[-1] == "corosync-notifyd"


@pytest.mark.parametrize("action", ["my_db_start_0", "my_db:1_monitor_10000", "my_db_migrate_to_0"])
def test_a_failed_action_names_its_resource(action):
    monitor = ElementTree.fromstring(f'<result><failures><failure op_key="{action}" node="b"/></failures></result>')
    (failure,) = PacemakerState(ElementTree.fromstring(CIB), monitor).failures
    assert (failure.resource, failure.node) == ("my_db", "b")


@pytest.mark.parametrize(("instance", "is_unit"), [("", True), ("lab-1", False)])
def test_hidden_daemon_is_taken_for_that_of_the_running_unit(monkeypatch, tmp_path, instance, is_unit):
    hidden = 4194305  # No process can have this pid.
    monkeypatch.setenv("COROSYNC_INSTANCE", instance)
    monkeypatch.setattr(shutdown, "reply_of", lambda *_: f"MainPID={hidden}")
    monkeypatch.setattr(shutdown, "listener_of", lambda _: (hidden, 0))
    with socket.socket(socket.AF_UNIX) as connection:
        assert shutdown._is_run_by_systemd(connection) is is_unit
        monkeypatch.setattr(shutdown, "SYSTEMD_DIRECTORY", tmp_path)
        assert shutdown._is_in_unit(connection) is is_unit
        monkeypatch.setattr(shutdown, "SYSTEMD_DIRECTORY", tmp_path / "absent")
        assert not shutdown._is_in_unit(connection)


def test_enabling_ends_the_time_in_which_a_host_is_just_added(host, monkeypatch):
    config, enabled = f"{host}/corosync.yaml", {"pacemaker": False}
    monkeypatch.setattr(inspection, "inspect", lambda *_: Mock(daemon="running", files={}))
    monkeypatch.setattr(init_system, "is_enabled", enabled.get)
    monkeypatch.setattr(init_system, "enable", enabled.__setitem__)
    (host / ADDED_MARK).touch()
    before = node._inspect(config, Inspect(details=True))
    node._enable(config, Services(["pacemaker"]))
    after = node._inspect(config, Inspect(details=True))
    assert [(stack.just_added, stack.at_boot) for stack in (before, after)] == [(True, {"pacemaker": False}), (False, enabled)]
    assert enabled == {"pacemaker": True}
