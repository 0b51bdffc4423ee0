"""On two hosts with systemd, a monitoring user, the page and the metrics get the same answer as root."""

import json
import os
import re
import signal
from contextlib import ExitStack
from http.client import HTTPConnection
from random import Random

import pytest

from corosyncctl.pacemaker.publication import FILE, UNIT
from corosynclab import wait_until
from devtools.campaigns.plugs.administrator import Administrator
from devtools.campaigns.plugs.site import PASSWORD_FILE, site
from tests.support.browser import chromium

pytestmark = [pytest.mark.interop, pytest.mark.extensive, pytest.mark.timeout(1800)]

AS_MONITOR = "setpriv --reuid=nobody --regid=nogroup --groups=corosync-monitor --inh-caps=-all"
AGREE_SECONDS = 90
READINESS = {"1.0": "ready", "0.0": "not ready", "-1.0": "unknown"}


class Views:
    """What each kind of reader sees on node1: the health, the findings, and the verdict by node."""

    def __init__(self, hosts, page):
        self.hosts, self.host, self.page = hosts, hosts.hosts[1], page

    def status(self, user=""):
        output = self.hosts.shell(self.host, f"set +e; {user} corosyncctl status --json; echo $?", quiet=True)
        text, status = output.splitlines()
        found = json.loads(text)
        verdicts = {loss["name"]: loss["verdict"] for loss in found["failover"]}
        return int(status), {finding["id"] for finding in found["diagnosis"]}, verdicts

    def metrics(self):
        with self.host.node.network():
            connection = HTTPConnection("127.0.0.1", 9665, timeout=30)
            connection.request("GET", "/metrics")
            return connection.getresponse().read().decode()

    def scrape(self):
        text = self.metrics()
        verdicts = re.findall(r'corosync_failover_ready{.*peer="(\w+)".*} (\S+)', text)
        health = int(re.search(r"(?m)^corosync_health{.*} (\d)", text)[1])
        return health, set(re.findall(r'corosync_finding{.*id="([a-z-]+)"', text)), {name: READINESS[it] for name, it in verdicts}

    def agree(self, health, findings, verdicts, *on_page):
        """Wait until all have this answer. Findings about the lab's ring itself vary, and are left out."""
        seen = []

        def do_agree():
            seen[:] = self.status(), self.status(AS_MONITOR), self.scrape()
            shown = self.page.text()
            own = [(status, found & {*findings, *OF_PACEMAKER}, losses) for status, found, losses in seen]
            return own == [(health, {*findings}, verdicts)] * 3 and all(text in shown for text in on_page)

        wait_until(do_agree, "agreement", lambda: f"{seen}\n{self.page.text()}", AGREE_SECONDS, interval=1)


OF_PACEMAKER = ("failover-at-risk", "resource-down", "failover-blocked", "pacemaker-stopped", "resources-unknown")
READY = {"node1": "ready", "node2": "ready"}


@pytest.fixture
def cluster(tmp_path):
    """Yield the administrator and the views of two nodes. The service runs on node2."""
    with site(print, tmp_path) as hosts, ExitStack() as stack:
        for host in (hosts.hosts[1], hosts.hosts[2]):
            host.install_reader()
        administrator = Administrator(hosts, Random(0))
        administrator.set_up("two_node")
        administrator.settle()
        administrator.run(
            "crm_resource -r service --move --node node2 || :; crm_resource --wait; crm_resource -r service --clear"
        )
        first = hosts.hosts[1]
        server = first.node.popen("env", f"PATH={hosts.cluster.path}", *AS_MONITOR.split(), "corosyncctl", "serve")
        stack.callback(server.kill)
        first.poll("ss -Hltn sport = 9665", bool, "the server")
        with first.node.network():
            page = stack.enter_context(chromium(tmp_path / "profile"))
        page.call("Page.navigate", url="http://127.0.0.1:9665/")
        yield administrator, Views(hosts, page)


def test_all_readers_agree_through_ordinary_faults(cluster, tmp_path):
    administrator, views = cluster
    hosts, first, second = administrator.site, *administrator.site.members
    spare_is_needed = READY | {"node2": "not ready"}
    views.agree(0, [], READY, "Failover: ready for the loss of any node.", "service on node2")
    views.page.screenshot(tmp_path / "ready.png", 1200, 500)
    assert PASSWORD_FILE not in first.output(f"cat {FILE}")
    assert first.run(*AS_MONITOR.split()[:3], "--clear-groups", "cat", FILE, check=False).returncode

    administrator.run("crm_standby --node node1 --update on")
    views.agree(0, [], spare_is_needed, "node1 is in standby")
    assert 'id="outage",is_failure="false"} 1' in views.metrics()
    administrator.run("crm_standby --node node1 --delete")

    hosts.shell(first, f"mv {PASSWORD_FILE} /run/password")
    administrator.run("crm_resource -r fence-node2 --move --node node1 || :; crm_resource -r fence-node2 --restart || :")
    views.agree(1, ["failover-at-risk"], spare_is_needed, "no other node can fence node2")
    hosts.shell(first, f"mv /run/password {PASSWORD_FILE}; crm_resource --cleanup")
    views.agree(0, [], READY)

    for host in (first, second):
        hosts.shell(host, "touch /run/broken")
    administrator.run("crm_resource -r service --restart || :")
    views.agree(2, ["resource-down"], dict.fromkeys(READY, "not ready"), "Resource down")
    assert 'resource="service"} 1' in views.metrics()
    views.page.screenshot(tmp_path / "down.png", 1200, 500)
    for host in (first, second):
        hosts.shell(host, "rm /run/broken")
    administrator.run("crm_resource --cleanup; crm_resource --wait")
    views.agree(0, [], READY)

    hosts.power_off(second)
    views.agree(1, [], {"node1": "not ready"}, "node1 is the only member", "service on node1")

    hosts.shell(first, "systemctl stop pacemaker")
    # The lab's systemd is a user instance, which tells no other user whether Pacemaker is masked or starting.
    assert (views.status()[0], views.status(AS_MONITOR)[2]) == (2, {"node1": "not ready"})
    wait_until(lambda: first.show("ActiveState", UNIT) == "inactive", "the reader to stop")
    assert first.show("ActiveState", "pacemaker") == "inactive"


def test_a_dead_reader_gives_unknown_and_returns(cluster):
    administrator, views = cluster
    first = administrator.site.hosts[1]
    views.agree(0, [], READY)
    unknown = 0, set(), dict.fromkeys(READY, "unknown")
    first.run("kill", "-STOP", str(next(pid for pid, line in first.processes().items() if "--unit=basic.target" in line)))
    try:  # systemd must not restart the reader yet.
        os.kill(next(pid for pid, line in first.processes().items() if "monitor.publisher" in line), signal.SIGKILL)
        wait_until(lambda: not any("monitor.publisher" in line for line in first.processes().values()), "its exit")
        assert views.status(AS_MONITOR) == unknown
        assert views.status() == (0, set(), READY)
    finally:
        first.run("kill", "-CONT", str(next(pid for pid, line in first.processes().items() if "--unit=basic.target" in line)))
    views.agree(0, [], READY)
    first.systemctl("stop", UNIT)
    assert views.status(AS_MONITOR) == unknown
