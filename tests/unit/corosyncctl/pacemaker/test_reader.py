"""When a fence counts as blocked, and what the commands say about Pacemaker's resources."""

import json
import os
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext
from itertools import chain, repeat
from math import inf
from types import SimpleNamespace
from xml.etree.ElementTree import fromstring

import pytest

from corosyncctl.cluster.codec import decode, encode
from corosyncctl.commands import status
from corosyncctl.diagnose.analysis.diagnosis import diagnose
from corosyncctl.diagnose.analysis.resources import placement
from corosyncctl.diagnose.model.findings import exit_status
from corosyncctl.pacemaker import controller, reader, state, tools
from corosyncctl.pacemaker.workload import Outage, UncleanNode, Workload
from tests.support.observations import case, pings, view

MONITOR = """<result><summary><current_dc present="{dc}" name="n1" with_quorum="{quorum}"/><cluster_options {options}/></summary>
<nodes><node name="n1" id="1" online="true" is_dc="true"/><node name="n3" id="3" online="false" unclean="{unclean}"/></nodes>
<resources><resource id="db" active="true" managed="true"><node name="n3"/></resource></resources>
<fence_history>{history}</fence_history></result>"""
CIB = """<cib><configuration><resources>{}</resources></configuration>
<status><node_state uname="n3"><lrm_rsc_op last-rc-change="1799150400"/></node_state></status></cib>"""
"""The node was last in service at 12:00 UTC."""
BLOCKED = Workload(unclean=[UncleanNode("n3", 3, True, 2, resources=["db"])])


def fence(result, at="12:05:00Z", action="reboot", client="pacemaker-controld.9"):
    return f'<fence_event target="n3" action="{action}" client="{client}" status="{result}" completed="2027-01-05 {at}"/>'


FAILED, PENDING = fence("failed"), fence("pending")


@pytest.fixture
def clock(monkeypatch):
    """A clock that advances only while the reader sleeps."""
    clock = SimpleNamespace(start=time.time(), slept=0)
    clock.time = clock.monotonic = lambda: clock.start + clock.slept
    clock.sleep = lambda seconds: setattr(clock, "slept", clock.slept + seconds)
    monkeypatch.setattr(reader, "time", clock)
    monkeypatch.setattr(controller, "time", clock)
    return clock


@pytest.fixture
def read(monkeypatch, tmp_path, clock):
    def read(*history, idle=False, until=inf, device=True, later=None, ring=0, **changes):
        (tmp_path / "ringid_1").touch()
        os.utime(tmp_path / "ringid_1", (ring, ring))
        monkeypatch.setattr(reader, "Cmap", lambda timeout: nullcontext({"system.state_dir": tmp_path}))
        values = {"dc": "true", "quorum": "true", "options": "", "unclean": "true", "history": "".join(history)} | changes
        monitors = iter(fromstring(MONITOR.format(**each)) for each in chain([values], repeat(values | (later or {}))))
        monkeypatch.setattr(tools, "read_monitor", lambda _: next(monitors))
        monkeypatch.setattr(tools, "read_cib", lambda _: fromstring(CIB.format('<primitive class="stonith"/>' * device)))
        monkeypatch.setattr(tools, "is_idle", lambda *_: idle and clock.slept < until)
        with ThreadPoolExecutor(1) as pool:  # As in status --watch, where no signal can limit a call.
            return pool.submit(reader.read).result()

    return read


@pytest.mark.parametrize(
    ("history", "blocked"),
    [
        ([], False),
        ([PENDING], False),
        ([PENDING, FAILED], False),
        ([PENDING, FAILED, FAILED], True),
        ([fence("failed", "13:05:00.123456 +01:00")] * 2, True),
        ([PENDING, fence("success"), FAILED, FAILED], False),
        ([PENDING, *[fence("failed", "12:55:00 +01:00")] * 2], False),
        ([PENDING, *[fence("failed", client="stonith_admin.7")] * 2], False),
        ([PENDING, *[fence("failed", action="on")] * 2], False),
    ],
)
def test_only_repeated_failures_in_this_incident_block_a_busy_controller(read, history, blocked):
    assert read(*history).is_blocked == blocked


def test_failures_before_the_ring_last_changed_belong_to_an_earlier_incident(read):
    recent, ten_past = fence("failed", "12:10:00Z"), 1799151000
    assert read(PENDING, recent, FAILED, FAILED, ring=ten_past).unclean == [UncleanNode("n3", 3, False, 1, "", ["db"])]
    assert read(PENDING, recent, recent, FAILED, ring=ten_past).unclean == [UncleanNode("n3", 3, True, 2, "", ["db"])]
    assert read(FAILED, FAILED, ring=ten_past, idle=True).is_blocked


@pytest.mark.parametrize(("age", "delay", "blocked"), [(4, "0", False), (7, "0", True), (60, "1min", False), (67, "1min", True)])
def test_a_controller_that_delays_its_first_attempt_has_not_given_up(read, clock, monkeypatch, age, delay, blocked):
    clock.start = 1799150400 + age
    monkeypatch.setattr(state, "properties", lambda _: {"transition-delay": delay})
    assert read(ring=1799150400, idle=True).is_blocked == blocked
    assert read(FAILED, ring=1799150400, idle=True).is_blocked


@pytest.mark.parametrize(("until", "blocked"), [(1, False), (5, False), (inf, True)])
def test_a_controller_without_an_attempt_has_given_up_only_if_it_stays_idle(read, clock, until, blocked):
    """Quorum can be gained in an old ring, and the history of fences can be cleaned up."""
    assert read(idle=True, until=until).is_blocked == blocked
    assert clock.slept == min(until, controller.QUORUM_DELAY_SECONDS)


def test_an_idle_controller_has_given_up_unless_the_fence_has_just_succeeded_or_is_pending(read, clock):
    assert read(FAILED, idle=True).is_blocked
    assert read(idle=True, device=False).unclean == [UncleanNode("n3", 3, True, 0, "no fence device is configured", ["db"])]
    assert not read(PENDING, idle=True, later={"unclean": "false"}).is_blocked
    assert not read(PENDING, idle=True).is_blocked
    assert clock.slept == 0


@pytest.mark.parametrize(
    ("changes", "blocked"),
    [
        ({"dc": "false"}, False),
        ({"quorum": "false"}, False),
        ({"quorum": "false", "options": 'no-quorum-policy="ignore"'}, True),
        ({"options": 'stonith-enabled="false"'}, False),
        ({"options": 'maintenance-mode="true"'}, False),
    ],
)
def test_a_partition_that_is_not_to_fence_is_not_blocked(read, changes, blocked):
    assert read(FAILED, FAILED, idle=True, **changes).is_blocked == blocked


def test_a_resource_on_an_unclean_node_is_not_shown_as_running(read):
    assert placement(read(PENDING)) == "db waiting for a fence; n3 not fenced yet"


def test_a_hung_tool_is_given_up_and_killed(tmp_path, monkeypatch):
    (tmp_path / "crm_mon").write_text(f"#!/bin/sh\necho $$ >{tmp_path}/pid\nexec sleep 60\n")
    (tmp_path / "crm_mon").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    began = time.monotonic()
    assert reader.read(1) == Workload(unknown="Pacemaker did not reply within 1 s")
    assert time.monotonic() - began < 30
    assert not os.path.exists(f"/proc/{(tmp_path / 'pid').read_text().strip()}")


@pytest.mark.extensive
@pytest.mark.parametrize("hung", ["cibadmin", "crmadmin"])
def test_the_further_questions_share_one_deadline_and_end_as_unknown(tmp_path, monkeypatch, hung):
    monitor = MONITOR.format(dc="true", quorum="true", options="", unclean="true", history="")
    for name, script in {"crm_mon": f"echo '{monitor}'", "cibadmin": "echo '<cib/>'", hung: "exec sleep 600"}.items():
        (tmp_path / name).write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / name).chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    monkeypatch.setattr(reader, "_ring_formed", lambda _: 0)
    monkeypatch.setattr(reader, "EXAMINE_SECONDS", 1)
    assert reader.read(600) == Workload(unknown="Pacemaker did not reply within 1 s")


@pytest.mark.parametrize("found", [BLOCKED, Workload(outages=[Outage("db", faults=["n3 is offline"])])])
def test_a_lost_service_exits_with_the_status_that_pages(found):
    assert exit_status(diagnose(case(view(), workload=found)).findings) == 2


@pytest.mark.parametrize("nodes", [2, 16])
def test_fifty_resources_fit_into_a_line(nodes):
    running = {f"resource{number}": [f"node{number % nodes}"] for number in range(50)}
    assert len(placement(Workload(running, [f"spare{number}" for number in range(9)]))) < 180


@pytest.mark.parametrize("answers", [False, True])
def test_a_blocked_failover_comes_first_and_warns_of_a_host_that_answers(answers, capsys):
    observed = case(view(members=(1, 2)), workload=BLOCKED, network=pings(3) if answers else pings(silent=[3]))
    first = diagnose(observed).findings[0]
    assert (first.id, first.remedy, "still running, so do not confirm" in first.next_step) == ("failover-blocked", None, answers)
    assert first.next_step.endswith("Only when it is off, run: stonith_admin --confirm n3")
    status.show(observed.snapshot, BLOCKED)
    assert capsys.readouterr().out.startswith("test · FAILOVER BLOCKED · ")


def test_an_outage_names_the_command_for_its_cause():
    outages = [Outage("db", failures=["db_start_0 on n1"]), Outage("ip", bans=["cli-ban-web-on-n1"])]
    (found,) = diagnose(case(view(), workload=Workload(outages=outages))).findings
    assert [line.partition("run: ")[2] for line in found.next_step.split("\n")] == [
        "crm_resource --cleanup --resource db",
        "crm_resource --clear --resource web",
    ]


def test_a_cluster_without_a_fence_device_is_told_to_configure_one():
    (found,) = diagnose(case(view(), workload=Workload(outages=[Outage("db", needs_fence_device=True)]))).findings
    assert found.next_step.startswith("Configure a fence device")


def test_a_workload_survives_a_reply_or_a_bundle():
    assert encode(decode(Workload, json.loads(json.dumps(encode(BLOCKED))))) == encode(BLOCKED)
