"""No process of the daemon is left at a priority at which the others, or a busy host, would starve it."""

import os

from corosynclab import Lab, Node


def test_every_process_runs_in_real_time():
    with Lab(1, system={"sched_rr": "yes"}) as lab:
        lab.start()
        levels = {role: os.sched_getparam(pid).sched_priority for pid, role in lab[1].processes().items()}
        assert (levels["fork server"], levels["log"], levels["ring id"], min(levels.values())) == (99, 98, 98, 98)


def test_every_process_takes_the_nice_value():
    with Lab(1, system={"sched_rr": "no", "priority": "-3"}) as lab:
        lab.start()
        assert {os.getpriority(os.PRIO_PROCESS, pid) for pid in lab[1].processes()} == {-3}


def test_a_node_that_is_denied_real_time_runs_and_warns_once(monkeypatch):
    command, denied = Node.command, ["prlimit", "--rtprio=0", "setpriv", "--bounding-set=-sys_nice", "--inh-caps=-sys_nice"]
    monkeypatch.setattr(Node, "command", lambda *given: [*denied, *command(*given)])
    with Lab(1, system={"sched_rr": "auto", "move_to_root_cgroup": "no"}) as lab:
        lab.start()
        assert lab[1].stop() == 0
        assert (lab[1].logged("Could not set real-time priority"), lab[1].logged("Engines run at normal priority")) == (1, 0)
