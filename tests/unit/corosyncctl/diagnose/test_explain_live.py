"""A live ``explain`` reads the system logs, and gives the same cause as their files. Only the daemons and ssh are faked."""

import json
import re
import subprocess
from dataclasses import replace
from datetime import timedelta
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from corosyncctl.diagnose import bundle
from corosyncctl.diagnose.collect import observe, remote
from corosyncctl.diagnose.collect.events import parse
from corosyncctl.diagnose.model.observations import Observations
from corosyncctl.logs import system_log
from corosyncctl.ssh import Reply, Ssh
from corosyncctl.tool import Failed
from tests.support.journals import ALL, REST, Journals
from tests.support.observations import view
from tests.unit.corosyncctl.explanations import ABORTED, EXPIRED, summary

pytestmark = pytest.mark.extensive
JOURNALCTL = """#!/bin/sh
while [ $# -gt 0 ]; do
    case $1 in --since) since=$(date -d $2 +%FT%T);; --until) until=$(date -d $2 +%FT%T);; esac
    shift
done
awk -v since="$since" -v until="$until" '$1 != "--" { shown = $1 >= since && $1 <= until } shown' journal
"""
MANUAL = "notice: Client stonith_admin.9 wants to fence (reboot) fir using any device"


def running():
    return Journals().idle(60)


def failed_stop():
    return running().condemn("db failed there").fence().split(REST)


FENCES = {
    "it stopped responding": lambda: running().split(REST).condemn().fence(),
    "the network between fir": lambda: running().split(REST, [3]).condemn().fence(),
    "its daemon crashed": lambda: running().say([3], "systemd[1]", ABORTED).split(REST).condemn().fence(),
    "db failed there": failed_stop,
    "its own watchdog-mux": lambda: running().say([3], "watchdog-mux[5]", EXPIRED).split(REST),
    "stonith_admin": lambda: running().say([2], "pacemaker-fenced[4]", MANUAL).fence().split(REST),
}


@pytest.fixture
def live(explain, monkeypatch, tmp_path):
    """Return a function that asks node 1, days after the incident. Each host is a folder."""

    def run_on_hosts(_ssh, commands, script, _seconds):
        shells = {host: words[words.index("sh") :] for host, words in commands.items()}  # TZ stands for every host's zone.
        outputs = {host: subprocess.check_output(words, input=script, cwd=host.name) for host, words in shells.items()}
        return {host: Reply(output.decode(), "") for host, output in outputs.items()}

    def ask(logs, *words, members=ALL, file="journal", ahead=0, **observed):
        nodes = ALL if "--ssh" in words else [1]
        lines = {node: logs.lines(node, ahead=ahead if node == 3 else 0) for node in nodes}
        records = {node: list(parse(own)) for node, own in lines.items()}
        now = logs.now + timedelta(days=3)
        case = Observations(1, logs.hosts, view(members=members), records, asked=len(nodes) > 1, now=now, **observed)
        monkeypatch.setattr(observe, "thoroughly", lambda _: case)
        monkeypatch.setattr(remote, "everywhere", lambda _: case)
        return explain({f"{logs.hosts[node]}/{file}": "".join(own) for node, own in lines.items()}, *words)

    (tmp_path / "journalctl").write_text(JOURNALCTL)
    (tmp_path / "journalctl").chmod(0o755)
    monkeypatch.setattr(system_log, "JOURNALCTL", str(tmp_path / "journalctl"))
    monkeypatch.setattr(system_log, "SYSLOGS", ["messages"])
    monkeypatch.setattr(Ssh, "run", run_on_hosts)
    monkeypatch.delenv("COROSYNC_INSTANCE", raising=False)
    return ask


@pytest.mark.parametrize("is_back", [True, False])
@pytest.mark.parametrize("cause", FENCES)
def test_live_and_files_agree(live, explain, cause, is_back):
    logs = FENCES[cause]().boot(3)
    output = live(logs.restart(), "3", "--ssh") if is_back else live(logs, "3", "--ssh", members=REST, stopped=[3])
    assert cause in summary(output)
    assert re.sub(r" \[[a-z-]+\]", "", summary(output)).startswith(summary(explain({}, ".")))


BUNDLED = FENCES | {
    "reboot": lambda: running().stop().idle(20).say([3], "systemd-journald[2]", "Journal stopped"),
    "boot marker": lambda: running().split(REST).say([3], "", "-- Reboot --"),
}


@pytest.mark.parametrize("cause", BUNDLED)
def test_live_and_bundle_agree(live, explain, monkeypatch, cause):
    logs = BUNDLED[cause]().say(REST, "mail[9]", "private matter").boot(3).restart()
    output, whole = live(logs, "3", "--ssh"), remote.everywhere("")
    monkeypatch.setattr(bundle, "_COMMANDS", {})
    monkeypatch.setattr(bundle, "Cmap", Mock(side_effect=Failed("no daemon")))
    monkeypatch.setattr(bundle.measurements, "gather", lambda *_: SimpleNamespace(running={}, written={}))
    monkeypatch.setattr(bundle, "report", SimpleNamespace(examine=lambda _: {}, report=str))
    members = {"manifest.json": '{"node": 1}'}
    for node in ALL:
        own = replace(whole, here=node, asked=False, records={node: whole.records[node]})
        monkeypatch.setattr(bundle, "thoroughly", Mock(return_value=own))
        members |= {f"node-{node}/{name}": text for name, text in bundle.collect("none.conf").items()}
        Path(logs.hosts[node], "journal").unlink()
    bundle.write_bundle("bundle.tar.gz", members)
    omitted = "[text omitted from the cluster's bundle]"
    assert explain({}, "3", "bundle.tar.gz").out == output.out.replace("nothing to do", omitted)
    assert not re.search("private matter|nothing to do", "".join(members.values()))


@pytest.mark.parametrize("file", ["journal", "messages"])
def test_local_log_names_the_fence_of_a_node_that_is_off(live, file):
    assert "db failed there" in summary(live(failed_stop(), "3", members=REST, file=file))


def test_period_follows_the_clock_of_each_host(live):
    logs = FENCES["its own watchdog-mux"]().boot(3).restart()
    assert "watchdog-mux at 09:01:00" in summary(live(logs, "3", "--ssh", ahead=7200))


def test_host_that_was_off_for_hours(live):
    assert "without a shutdown" in summary(live(running().split(REST).wait(20_000).boot(3).restart(), "3", "--ssh"))


def test_unreadable_log_is_reported(live):
    note = "The system log of oak was not read"
    assert note in live(failed_stop(), "3", members=REST, file="elsewhere").out
    assert note in json.loads(live(failed_stop(), "3", "--json", members=REST, file="elsewhere").out)["notes"][0]


def test_log_over_the_limit_is_reported(live, monkeypatch):
    monkeypatch.setattr(system_log, "_SCRIPT", system_log._SCRIPT.replace(str(system_log.FETCHED_BYTES), "500"))
    assert "was read only in part" in live(failed_stop(), "3", members=REST).out


def test_past_loss_of_quorum(live):
    logs = running().stop().wait(60).stop_second().wait(60).start(2, 3).join(2, 3)
    assert "elm left the ring; fir had left before. It had quorum again at 2025-06-02 09:03:02" in live(logs, "quorum").out


def test_rotated_log_is_reported(live):
    logs = failed_stop()
    Path("oak").mkdir()
    Path("oak/journal").write_text(f"{(logs.now + timedelta(days=3)).isoformat()} oak backup[64]: nothing to do\n")
    assert "may have been rotated" in live(logs, "3", members=REST, file="elsewhere").out


def test_fence_comes_before_a_later_drop_out(live):
    logs = failed_stop().boot(3).restart().wait(7200).split([1, 3], [2]).wait(2).join(2)
    output = live(logs, "--ssh")
    assert "db failed there" in summary(output)
    assert "Later: elm left" in output.out


def test_node_that_was_cut_off_reports_its_own_reset(live):
    told = summary(live(running().split([1], [2, 3]).boot(1).start(1).join(1), ""))
    assert ("oak lost quorum" in told, "without a shutdown on oak" in told) == (True, True)


def test_third_fence_comes_before_the_count_of_drop_outs(live):
    logs = running()
    for _ in range(3):
        logs.condemn("db failed there").fence().split(REST).boot(3).restart().idle(30)
    output = live(logs.wait(-3 * 86400), "3", "--ssh")
    assert "[node-flapping]" in output.out
    assert "db failed there" in summary(output)
