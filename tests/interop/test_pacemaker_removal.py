"""The agent removes a node from the distribution's Pacemaker with one request."""

import os
import sys

import pytest

from devtools.stack.cluster import Cluster
from devtools.stack.installation import write_cib
from tests.interop.labs import new_lab
from tests.interop.pacemaker_cluster import DAEMONS, pacemaker_host, stop

pytestmark = [pytest.mark.interop, pytest.mark.timeout(600)]

FORGET = "from corosyncctl.stack import operations, pacemaker; pacemaker._forget('', operations.Forget(2))"


def test_one_request_removes_a_node_from_a_controller_that_is_slower_than_its_client():
    with new_lab(2) as lab, pacemaker_host(lab[1]) as survivor, pacemaker_host(lab[2]) as leaver:
        for host in (survivor, leaver):
            write_cib(host)
            host.start("pacemaker")
        Cluster([survivor, leaver], lab.folder).settle()
        stop(leaver, "pacemaker", "corosync")
        survivor.poll("crm_node --list", lambda output: "2 node2 lost" in output, "the departure")
        survivor.poll("crmadmin --status node1", lambda output: "S_IDLE" in output, "an idle controller")

        # On their common CPU, the controller now runs only while the client waits.
        (controller,) = survivor.processes(f"{DAEMONS}controld")
        cpu = min(os.sched_getaffinity(0))
        os.sched_setaffinity(controller, {cpu})
        survivor.run("taskset", "--cpu-list", str(cpu), "chrt", "--fifo", "1", sys.executable, "-c", FORGET)

        assert survivor.run("crm_node", "--list").stdout == "1 node1 member\n"
        assert 'uname="node2"' not in survivor.run("cibadmin", "--query").stdout
