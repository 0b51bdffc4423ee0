"""``expel`` under the distribution's Pacemaker, where the guard has trouble asking it."""

import sys

import pytest

from devtools.lab.operated import operated
from devtools.stack.installation import write_cib
from tests.interop.pacemaker_cluster import MONITOR, online, pacemaker_host, wait_members

pytestmark = [pytest.mark.interop, pytest.mark.timeout(300)]


def test_expel_finds_pacemaker_or_refuses():
    with operated(3, links=1) as cluster, pacemaker_host(cluster[1]) as first, pacemaker_host(cluster[2]) as second:
        first.start("corosync")
        second.start("corosync")
        cluster[3].start()
        cluster[3].wait_members({1, 2, 3})
        wait_members(first, {1, 2, 3})

        def expel(number, path):
            words = ("env", f"PATH={path}", sys.executable, "-m", "corosyncctl", "expel", "node2", "--dry-run")
            done = cluster[number].run(*words, check=False)
            return done.returncode, done.stderr

        assert expel(1, "/usr/bin:/bin") == (0, "")
        for host in (first, second):
            write_cib(host)
            host.start("pacemaker")
        first.poll(MONITOR, lambda output: len(online(output)) == 2, "two nodes online")
        first.run("crm_attribute", "--name=stonith-enabled", "--update=true")

        assert expel(1, "/usr/bin:/bin") == (0, "Pacemaker will fence node2.\n")
        status, text = expel(3, "/usr/bin:/bin")
        assert (status, "it runs there, but cannot be asked here" in text) == (1, True), text
        cluster.install("cibadmin", "exit 1")
        status, text = expel(1, cluster.path)
        assert (status, "it is running but does not respond" in text) == (1, True), text
