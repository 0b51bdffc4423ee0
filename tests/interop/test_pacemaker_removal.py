"""The agent removes a node from the distribution's Pacemaker with one request."""

import contextlib
import os
import sys

import pytest

from tests.interop.labs import running_lab
from tests.interop.pacemaker import Pacemaker
from tests.interop.pacemaker_cluster import MONITOR, online

pytestmark = [pytest.mark.interop, pytest.mark.timeout(600)]

FORGET = "from corosyncctl.stack import operations, pacemaker; pacemaker._forget('', operations.Forget(2))"


def test_one_request_removes_a_node_from_a_controller_that_is_slower_than_its_client():
    with running_lab(2) as lab, contextlib.ExitStack() as stack:
        survivor, leaver = (stack.enter_context(contextlib.closing(Pacemaker(node))) for node in lab)
        survivor.start()
        leaver.start()
        survivor.wait(MONITOR, lambda output: len(online(output)) == 2, "both nodes online")
        leaver.stop()
        leaver.node.stop()
        survivor.wait("crm_node --list", lambda output: "2 node2 lost" in output, "the departure")
        survivor.wait("crmadmin --status node1", lambda output: "S_IDLE" in output, "an idle controller")

        # On their common CPU, the controller now runs only while the client waits.
        (controller,) = (pid for pid, name in survivor.processes().items() if name == "pacemaker-contr")
        cpu = min(os.sched_getaffinity(0))
        os.sched_setaffinity(controller, {cpu})
        survivor.run("taskset", "--cpu-list", str(cpu), "chrt", "--fifo", "1", sys.executable, "-c", FORGET)

        assert survivor.run("crm_node", "--list") == "1 node1 member\n"
        assert 'uname="node2"' not in survivor.run("cibadmin", "--query")
