"""On hosts with systemd and Pacemaker, the diagnosis reports what endangers a failover, and raises no other alarm."""

import re
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from random import Random

import pytest

from devtools.campaigns.plugs.administrator import Administrator
from devtools.campaigns.plugs.site import PASSWORD_FILE, site

pytestmark = [pytest.mark.interop, pytest.mark.extensive, pytest.mark.timeout(1800)]


@pytest.fixture
def administrator(request, tmp_path):
    with site(print, tmp_path) as hosts:
        administrator = Administrator(hosts, Random(0))
        administrator.set_up(request.param)
        administrator.settle()
        yield administrator


@contextmanager
def polled(hosts, observers):
    """Run ``status`` on these hosts each second. Yield a set that receives the severity and the id of each finding."""
    ended, found = threading.Event(), set()

    def poll(host):
        while not ended.wait(1):
            _, text = hosts.cluster.ctl(host.node.number, "status")  # It has no JSON if the daemon exits meanwhile.
            found.update(re.findall(r"(?m)^(WARN|FAIL|CRITICAL) ([a-z-]+):", text))

    with ThreadPoolExecutor(len(observers)) as pool:
        polls = pool.map(poll, observers)
        try:
            yield found
        finally:
            ended.set()
        list(polls)


@pytest.mark.parametrize("administrator", ["device", "three"], indirect=True)
def test_a_rolling_restart_and_a_failover_raise_no_alarm(administrator):
    hosts = administrator.site
    with polled(hosts, hosts.members) as during_restart:
        administrator.restart_all()
    victim = hosts.holder()
    with polled(hosts, [host for host in hosts.members if host is not victim]) as during_failover:
        hosts.power_off(victim)
        administrator.settle()
    print(during_restart, during_failover)
    assert hosts.holder()
    assert during_restart
    assert during_failover
    names = {name for _, name in during_restart | during_failover}
    assert names.isdisjoint({"pacemaker-stopped", "failover-at-risk", "resource-down", "failover-blocked"})


@pytest.mark.parametrize("administrator", ["two_node"], indirect=True)
def test_what_only_a_host_can_see_is_reported(administrator):
    hosts = administrator.site
    first, second = hosts.members

    def complaints():
        checks = (check for check in hosts.json(first, "doctor --ssh")["findings"] if check["result"] != "pass")
        return [(check["rule"], check["nodes"]) for check in checks if check["rule"] in ("failover", "fencing", "boot")]

    def findings(host, options=""):
        return [(finding["id"], finding["severity"]) for finding in hosts.json(host, f"status {options}")["diagnosis"]]

    assert complaints() == []
    administrator.run("crm_resource --resource service --move --node node1 || :; crm_resource --wait")
    for device in ("fence-node1", "fence-node2"):  # Pacemaker then records nothing about node2.
        administrator.run(f"crm_resource --resource {device} --move --node node1 || :; crm_resource --wait")
    hosts.shell(second, f"rm {PASSWORD_FILE}; systemctl disable pacemaker")
    assert complaints() == [("failover", ["node1", "node2"]), ("fencing", ["node2"]), ("boot", ["node1", "node2"])]
    assert (hosts.history().running("service"), hosts.duplicates()) == ({hosts.holder().name}, [])
    assert hosts.history().find("off") == []

    hosts.shell(second, "systemctl stop pacemaker")
    hosts.wait(lambda: findings(first) == [("failover-at-risk", "warn")], "the finding", first)
    assert findings(second) == findings(first, "--ssh") == [("pacemaker-stopped", "warn")]
    hosts.shell(first, "systemctl stop pacemaker")
    assert findings(first) == findings(second) == [("pacemaker-stopped", "critical")]
    hosts.shell(second, "systemctl mask pacemaker")
    assert findings(second) == []
