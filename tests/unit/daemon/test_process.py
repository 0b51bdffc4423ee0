"""The driver's view of an engine's process: only a runnable process can be starved of CPU time."""

from __future__ import annotations

import os
import signal
import subprocess

from corosyncd.daemon.system.process import runnable_cpu_time


def test_cpu_time_is_given_only_for_a_process_that_is_ready_to_run() -> None:
    with subprocess.Popen(["sh", "-c", "echo begins; while :; do :; done"], stdout=subprocess.PIPE) as child:
        try:
            assert child.stdout is not None
            child.stdout.readline()
            child.send_signal(signal.SIGSTOP)
            os.waitpid(child.pid, os.WUNTRACED)
            assert runnable_cpu_time(child.pid) is None
            child.send_signal(signal.SIGCONT)
            os.waitpid(child.pid, os.WCONTINUED)
            first = runnable_cpu_time(child.pid)
            assert first is not None
            while (now := runnable_cpu_time(child.pid)) is not None and now == first:
                os.sched_yield()
            assert now is not None
            assert now > first
        finally:
            child.kill()
    assert runnable_cpu_time(child.pid) is None
