"""The detection of spinning processes, which the fencing tests rely on."""

import contextlib
import subprocess
import sys

import pytest

from devtools.stack.failover import spinning


@contextlib.contextmanager
def running(statement):
    with subprocess.Popen(
        [sys.executable, "-c", f"import time; print(flush=True); {statement}"], stdout=subprocess.PIPE
    ) as child:
        try:
            child.stdout.readline()
            yield child.pid
        finally:
            child.kill()


@pytest.mark.extensive
def test_only_a_busy_loop_counts_as_spinning():
    with running("") as exited:
        pass
    with running("all(time.process_time() < 60 for _ in iter(int, 1))") as busy, running("time.sleep(60)") as asleep:
        assert spinning([exited, busy, asleep], 0.4) == [busy]
