"""The daemon forks only while it has one thread, since a child inherits the locks of other threads without their owners."""

import re
import signal

import pytest

from corosynclab import Lab
from corosynclab.lab import ENCRYPTED_KNET
from tests.support.replaced_files import use_everything

pytestmark = pytest.mark.extensive

TRACE = """
import os, sys

def report():
    threads = os.stat("/proc/self/task").st_nlink - 2  # Unlike the threading module, this also counts those of C libraries.
    os.write(2, f"fork in {sys._getframe(1).f_globals['__name__']} with {threads}\\n".encode())

os.register_at_fork(before=report)
"""


def test_no_process_forks_with_a_second_thread(customize):
    customize(TRACE)
    with Lab(2, totem=ENCRYPTED_KNET) as lab:
        lab.start()
        node = lab[1]
        lab.configure(node, totem={"knet_compression_model": "zstd"})  # A child tries the library first.
        node.signal(signal.SIGHUP)
        node.wait_logged("was reloaded")
        use_everything(lab)
        forks = re.findall(r"^fork in corosyncd\.(\S+) with (\d+)$", node.written(), re.MULTILINE)
    assert {module for module, _ in forks} >= {"config.helper", "daemon.children.fork_server", "daemon.children.lookups"}
    assert {threads for _, threads in forks} == {"1"}
