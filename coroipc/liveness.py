"""Checks whether a process is still running, such as an IPC peer or the creator of leftover files."""

from __future__ import annotations

import os
import select

from coroipc.syscalls import pidfd_open


def is_dead(pid: int) -> bool:
    """Return whether ``pid`` does not exist or is a zombie. The pid is untrusted: it may come from a file name.

    Zombies count as dead because PID 1 of many containers never reaps orphans, such as the engines of a killed executive.
    """
    try:
        os.kill(pid, 0)
    except (ProcessLookupError, OverflowError):
        return True
    except PermissionError:
        pass
    try:
        descriptor = pidfd_open(pid)
    except ProcessLookupError:
        return True
    except OSError:
        return False  # The kernel or sandbox lacks pidfds. Assume that the process is alive, so that its files are kept.
    poll = select.poll()
    poll.register(descriptor, select.POLLIN)
    ended = bool(poll.poll(0))  # A pidfd becomes readable once all threads have exited; see pidfd_open(2).
    os.close(descriptor)
    return ended
