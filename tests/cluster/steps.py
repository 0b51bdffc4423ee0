"""Steps and settings that several cluster tests use."""

import io
import json
import os
import signal
import sys
from contextlib import redirect_stderr, redirect_stdout
from unittest.mock import patch

from corosyncctl.__main__ import main
from corosynclab import DEADLINE, wait_until
from corosynclab.faults import kill
from devtools.json_outputs.shapes import checked
from libcpg import ConfigurationChange, Cpg, Deliver
from tests.support.groups import join_when_synchronised


def ctl(node, command):
    """Run corosyncctl in this process, and return its exit status and output. JSON must have its documented shape."""
    timeout = signal.getitimer(signal.ITIMER_REAL)
    with patch.dict(os.environ, node.environment()), redirect_stdout(io.StringIO()) as output, redirect_stderr(output):
        status = main(command.split())
    signal.setitimer(signal.ITIMER_REAL, *timeout)  # The command's time limit has cancelled the test's.
    for line in output.getvalue().splitlines() if "--json" in command else ():
        if line.startswith("{"):
            checked(command, line)
    return status, output.getvalue()


def replace_process(node, role, number=signal.SIGKILL):
    """Send a fatal signal to one of a node's processes, and wait for its successor."""
    first = node.pid_of(role)
    os.kill(first, number)
    wait_until(lambda: node.pid_of(role) != first, f"another {role}", node.log)


def crash_three_times(node, engine):
    for deaths in range(3):
        node.wait_logged(f"Engine {engine} is back", deaths)
        kill(node.pid_of(engine))


def joined_cpg(stack, node, group):
    cpg = stack.enter_context(node.connect(Cpg))
    join_when_synchronised(cpg, group)
    return cpg


def wait_group(cpg, nodes):
    """Wait until the group's members are on exactly these nodes. Return the messages delivered meanwhile."""
    before = []
    for event in cpg.events(DEADLINE):
        if isinstance(event, Deliver):
            before.append(event)
        elif isinstance(event, ConfigurationChange) and {address.nodeid for address in event.members} == nodes:
            return before
    raise AssertionError(f"the group never was on {nodes}")


def start_load(nodes, messages):
    """Start a sender on each node. They begin once their group has three members."""
    return [node.popen(sys.executable, "-m", "tests.cluster.cpg_load", 3, len(nodes), messages) for node in nodes]


def check_load(senders, messages):
    """Check that the senders, on nodes 1 and up, all received every message in the same order."""
    outputs = [sender.communicate(timeout=2 * DEADLINE)[0] for sender in senders]
    assert not any(sender.returncode for sender in senders), outputs
    first, *others = map(json.loads, outputs)
    assert first["delivered"] == {str(number + 1): messages for number in range(len(senders))}
    assert others == [first] * len(others)
