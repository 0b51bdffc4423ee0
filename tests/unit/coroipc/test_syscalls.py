"""The system calls that some builds of Python lack."""

import os
import select
import signal
import subprocess

import pytest

from coroipc.syscalls import memfd_create, pidfd_open, pidfd_send_signal


def test_process_descriptor_signals_and_reports_the_exit():
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as process, open(pidfd_open(process.pid), "rb") as descriptor:
        assert not os.get_inheritable(descriptor.fileno())
        assert select.select([descriptor], [], [], 0)[0] == []
        pidfd_send_signal(descriptor.fileno(), signal.SIGKILL)
        assert select.select([descriptor], [], [], 60)[0] == [descriptor]
        assert process.wait() == -signal.SIGKILL
        with pytest.raises(ProcessLookupError):
            pidfd_send_signal(descriptor.fileno(), signal.SIGKILL)
    with pytest.raises(ProcessLookupError):
        pidfd_open(process.pid)


def test_anonymous_file_is_not_inherited():
    with open(memfd_create("some name"), "rb") as file:
        assert os.readlink(f"/proc/self/fd/{file.fileno()}") == "/memfd:some name (deleted)"
        assert not os.get_inheritable(file.fileno())
