"""When the background reader runs the scheduler, and when its file counts as current."""

import os
import threading
from types import SimpleNamespace
from xml.etree.ElementTree import fromstring

import pytest

from corosyncctl.diagnose.collect import observe
from corosyncctl.guard.verdict import NodeLoss
from corosyncctl.monitor import publisher
from corosyncctl.pacemaker import publication, reader, tools
from corosyncctl.pacemaker.publication import CURRENT_SECONDS, FAILING_SECONDS
from corosyncctl.tool import Failed
from tests.support.observations import case, ids, view

RING = publication.ring_id(view().representative, view().sequence)
CIB = """<cib epoch="{}"><configuration><crm_config><cluster_property_set><nvpair name="dc-version" value="3.0.0"/>
<nvpair name="site-password" value="hunter2"/></cluster_property_set></crm_config><resources>
<primitive id="web"><instance_attributes><nvpair name="password" value="hunter2"/></instance_attributes></primitive>
<primitive id="power" class="stonith"><instance_attributes><nvpair name="pcmk_host_check" value="none"/></instance_attributes>
</primitive></resources></configuration></cib>"""
MONITOR = """<result><summary><current_dc present="true" name="n1" with_quorum="true"/></summary><nodes>
<node name="n1" id="1" online="true" type="member"/><node name="n2" id="2" online="true" type="member"/></nodes><resources>
<resource id="web" active="true"><node name="n1"/></resource><resource id="power" resource_agent="stonith:fence_x"/>
</resources></result>"""


@pytest.fixture
def host(tmp_path, monkeypatch):
    """A host with a clock, a CIB version and a scheduler that the test controls."""
    host = SimpleNamespace(time=1000.0, epoch=1, runs=0, reads=0, error="", may_finish=threading.Event())
    host.may_finish.set()

    def placements(state, *_):
        host.runs += 1
        assert host.may_finish.wait(60)
        if host.error:
            raise Failed(host.error)
        return [NodeLoss(name, state.id_of(name)) for name in state.hosts]

    def read_cib(_):
        host.reads += 1
        return fromstring(CIB.format(host.epoch))

    monkeypatch.delenv("COROSYNC_INSTANCE", raising=False)
    monkeypatch.setattr(publication, "FILE", tmp_path / "run/state.json")
    monkeypatch.setattr(publication, "HAD_RESOURCES", tmp_path / "had-resources")
    for module in (publication, publisher):
        monkeypatch.setattr(module, "now", lambda: host.time)
    monkeypatch.setattr(publisher, "_ring", lambda: RING)
    monkeypatch.setattr(publisher, "output_of", lambda *_: str(host.epoch))
    monkeypatch.setattr(publisher, "WAIT_SECONDS", 60)
    monkeypatch.setattr(reader, "placements", placements)
    monkeypatch.setattr(reader, "own_id", lambda: 1)
    monkeypatch.setattr(tools, "read_cib", read_cib)
    monkeypatch.setattr(tools, "read_monitor", lambda _: fromstring(MONITOR))
    monkeypatch.setattr(observe, "runs_pacemaker", lambda: True)
    host.publisher = publisher.Publisher()
    yield host
    host.may_finish.set()
    if host.publisher._file:
        host.publisher._file.close()


def poll(host, seconds=5):
    host.time += seconds
    host.publisher.poll()


def verdicts():
    found = publication.read(view()).workload
    return found.unknown or {loss.verdict for loss in found.failover.losses}


def findings():
    return ids(observe.read_pacemaker(view(), may_ask=False).added_to(case(view())))


def test_the_scheduler_runs_only_after_a_change_or_the_recheck_interval(host):
    for _ in range(3):
        poll(host)
    assert (host.reads, host.runs, verdicts()) == (1, 1, {"ready"})
    host.epoch += 1
    poll(host)
    assert (host.reads, host.runs) == (2, 2)
    poll(host, publisher.RECHECK_SECONDS + 1)
    assert (host.reads, host.runs) == (3, 3)


def test_root_uses_the_forecast_only_for_the_same_input(host):
    poll(host)
    known = publication.read(view()).placements
    assert (reader.read(known=known).running, host.runs) == ({"web": ["n1"]}, 1)
    host.epoch += 1
    reader.read(known=known)
    assert host.runs == 2


def test_the_file_has_no_parameter_and_is_closed_to_other_users(host):
    poll(host)
    assert ("web" in publication.FILE.read_text(), "hunter2" in publication.FILE.read_text()) == (True, False)
    assert (publication.FILE.stat().st_mode & 0o027, publication.HAD_RESOURCES.exists()) == (0, True)


def test_a_slow_forecast_is_unknown_and_delays_no_reading(host, monkeypatch):
    poll(host)
    host.may_finish.clear()
    monkeypatch.setattr(publisher, "WAIT_SECONDS", 0)
    host.epoch += 1
    poll(host)
    assert (verdicts(), publication.read(view()).workload.running) == ({"unknown"}, {"web": ["n1"]})
    host.may_finish.set()
    host.publisher._running.result()
    poll(host)
    assert (verdicts(), host.runs) == ({"ready"}, 2)


def test_a_forecast_that_keeps_failing_is_a_finding_until_it_succeeds(host):
    host.error = "crm_simulate failed"
    poll(host)
    assert (verdicts(), findings()) == ({"unknown"}, [])
    poll(host, FAILING_SECONDS + 1)
    assert findings() == ["resources-unknown"]
    host.error = ""
    poll(host, publisher.RETRY_SECONDS + 1)
    assert (verdicts(), findings()) == ({"ready"}, [])


def test_nothing_stale_is_current(host):
    assert ("is not running" in verdicts(), findings()) == (True, [])
    poll(host)
    assert "since the membership changed" in publication.read(view(sequence=0xFF)).workload.unknown
    host.time += CURRENT_SECONDS + 1
    assert ("for 31 s" in verdicts(), findings()) == (True, [])
    poll(host)
    host.publisher._file.close()
    assert ("has exited" in verdicts(), findings()) == (True, [])
    host.time += FAILING_SECONDS + 1
    assert findings() == ["resources-unknown"]


def test_a_reader_that_never_gets_as_far_as_its_file_is_a_finding(host):
    publication.FILE.parent.mkdir()
    assert findings() == []
    os.utime(publication.FILE.parent, (0, 0))
    assert findings() == ["resources-unknown"]


def test_a_reader_that_crashes_during_each_forecast_is_a_finding(host, monkeypatch):
    host.may_finish.clear()
    monkeypatch.setattr(publisher, "WAIT_SECONDS", 0)
    for _ in range(3):
        host.publisher = publisher.Publisher()
        poll(host, FAILING_SECONDS / 2 + 1)
        host.publisher._file.close()
    assert findings() == ["resources-unknown"]


def test_the_file_has_no_message_of_an_agent(host, monkeypatch):
    failure = '<failures><failure op_key="power_start_0" node="n2" task="start" exitreason="no reply from bmc7"/></failures>'
    monkeypatch.setattr(tools, "read_monitor", lambda _: fromstring(MONITOR.replace("</result>", f"{failure}</result>")))
    poll(host)
    assert ("power_start_0 on n2" in publication.FILE.read_text(), "bmc7" in publication.FILE.read_text()) == (True, False)


def test_a_forecast_expires_when_a_rule_about_the_time_changes(host, monkeypatch):
    monkeypatch.setattr(publisher, "seconds_until_rules_change", lambda *_: 20)
    for seconds, runs in ((0, 1), (19, 1), (2, 2)):
        poll(host, seconds)
        assert host.runs == runs


def test_a_hung_pacemakerd_gives_unknown(host, monkeypatch):
    poll(host)
    monkeypatch.setattr(publisher, "output_of", lambda command, _: None if command[0] == "crmadmin" else str(host.epoch))
    monkeypatch.setattr(tools, "read_monitor", lambda _: None)
    poll(host)
    assert "crm_mon failed" in verdicts()
