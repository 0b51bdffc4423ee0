"""The lab cleans up after Corosync nodes."""

import signal

import pytest

from corosynclab import DEADLINE, Lab, wait_until
from corosynclab.processes import remove_shared_files, shared_files_of

pytestmark = pytest.mark.interop

STARTING = ["sh", "-c", "touch /dev/shm/qb-corosync-$$-blackbox-data && exec sleep 600"]
"""Stands in for Corosync in the few milliseconds after it creates its blackbox and before it changes its working directory."""


@pytest.mark.parametrize("interrupted", [False, True], ids=["started", "start interrupted"])
def test_a_daemon_that_is_still_starting_leaves_no_blackbox(interrupted, monkeypatch, request):
    with Lab(1, namespaces=True, upstream=[1]) as lab:
        node = lab[1]
        monkeypatch.setattr(node, "command", lambda *_options: STARTING)
        node.start()
        daemon = node.process
        request.addfinalizer(lambda: remove_shared_files(daemon.pid))
        wait_until(lambda: shared_files_of([daemon.pid]), "the blackbox", node.log)
        if interrupted:  # A signal handler that raises inside Popen leaves the node unaware of its daemon.
            node.process, node.pids = None, set()
    assert daemon.wait(DEADLINE) == -signal.SIGKILL
    assert shared_files_of([daemon.pid]) == []
