"""The daemon on platforms whose Python, C library or kernel lacks a feature."""

import pytest

from corosynclab import Lab
from libcpg import Cpg

pytestmark = pytest.mark.extensive
LIKE_CONDA_ON_MUSL = """
import ctypes, os
for name in ("pidfd_open", "memfd_create", "MFD_CLOEXEC"):
    vars(os).pop(name, None)
find = ctypes.CDLL.__getitem__
ctypes.CDLL.__getitem__ = lambda library, name: find(library, "missing" if name in ("mallopt", "malloc_trim") else name)
"""
OLD_KERNEL = """
import errno
from coroipc import syscalls
def pidfd_open(pid):
    raise OSError(errno.ENOSYS, "Function not implemented")
syscalls.pidfd_open = pidfd_open
"""


def test_daemon_runs_without_the_optional_functions(customize, local_cluster):
    customize(LIKE_CONDA_ON_MUSL)
    lab = local_cluster(1)
    with lab[1].connect(Cpg) as cpg:
        assert cpg.local_nodeid() == 1


def test_kernel_without_pidfd_is_refused(customize):
    customize(OLD_KERNEL)
    with Lab(1) as lab:
        for option in ("-t", "-f"):
            done = lab[1].run(*lab[1].command(option), check=False)
            assert done.returncode == 13
            assert done.stderr.startswith("corosyncd: pidfd_open(2) failed: Function not implemented; Linux 5.3")
