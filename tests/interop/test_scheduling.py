"""No process of the daemon is left at a priority at which the others, or a busy host, would starve it."""

import os
import subprocess
import sys

import pytest

from corosynclab import Lab, Node

AT_FIRST_SLOW_IMPORT = """
import os, sys
from corosyncd.daemon.main import main

def deny(*arguments):
    raise OSError

def report(event, arguments):
    if event == "import" and arguments[0] == "ctypes":
        print(os.sched_getparam(0).sched_priority, os.nice(0), flush=True)
        os._exit(0)

os.setpriority(os.PRIO_PROCESS, 0, 0)
{preparation}
sys.addaudithook(report)
main()
"""


def start_urgently(node):
    node.start(urgent=True)
    node.wait_ready()


def priorities(pids):
    return {(os.sched_getparam(pid).sched_priority, os.getpriority(os.PRIO_PROCESS, pid)) for pid in pids}


@pytest.mark.parametrize(
    ("option", "preparation", "level_and_nice"),
    [
        pytest.param("-f", "", "1 0", id="a start"),
        pytest.param("-ctest.conf", "", "1 0", id="a file name with a t"),
        pytest.param("-t", "", "0 0", id="a check"),
        pytest.param("-ft", "", "0 0", id="a check in a group of options"),
        pytest.param("-f", "os.sched_setscheduler = deny", "0 -20", id="no real-time budget"),
        pytest.param("-f", "os.sched_getscheduler = deny", "0 -20", id="musl"),
        pytest.param("-f", "os.sched_setscheduler = os.setpriority = deny", "0 0", id="no privileges"),
        pytest.param("-f", "os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(7))", "7 0", id="the caller's policy"),
    ],
)
def test_the_priority_of_the_imports(option, preparation, level_and_nice):
    command = [sys.executable, "-c", AT_FIRST_SLOW_IMPORT.format(preparation=preparation), option]
    assert subprocess.check_output(command, text=True).strip() == level_and_nice


def test_without_sched_rr_no_process_keeps_the_priority_of_the_start():
    with Lab(1, system={"sched_rr": "no"}) as lab:
        start_urgently(lab[1])
        assert priorities(lab[1].processes()) == priorities([0])


def test_a_daemon_waits_for_its_address_at_ordinary_priority():
    with Lab(1, namespaces=True) as lab:
        node = lab[1]
        lab.configure(node, nodelist={"node": [lab.nodelist[0] | {"name": "absent", "ring0_addr": "192.0.2.1"}]})
        node.start(urgent=True)
        node.wait_logged("waiting for")
        assert priorities([node.process.pid]) == priorities([0])


def test_every_process_runs_in_real_time():
    with Lab(1, system={"sched_rr": "yes"}) as lab:
        start_urgently(lab[1])
        levels = {role: os.sched_getparam(pid).sched_priority for pid, role in lab[1].processes().items()}
        assert set(levels.values()) == {99}


def test_every_process_takes_the_nice_value():
    with Lab(1, system={"sched_rr": "no", "priority": "-3"}) as lab:
        lab.start()
        assert {os.getpriority(os.PRIO_PROCESS, pid) for pid in lab[1].processes()} == {-3}


def test_a_node_that_is_denied_real_time_runs_and_warns_once(monkeypatch):
    command, denied = Node.command, ["prlimit", "--rtprio=0", "setpriv", "--bounding-set=-sys_nice", "--inh-caps=-sys_nice"]
    monkeypatch.setattr(Node, "command", lambda *given: [*denied, *command(*given)])
    with Lab(1, system={"sched_rr": "auto", "move_to_root_cgroup": "no"}) as lab:
        start_urgently(lab[1])
        assert lab[1].stop() == 0
        assert (lab[1].logged("Could not set real-time priority"), lab[1].logged("Engines run at normal priority")) == (1, 0)
