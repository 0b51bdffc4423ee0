"""Detects Pacemaker without starting a program or loading a slow module, so that a cluster without it pays nothing."""

from __future__ import annotations

import grp
import os
from contextlib import suppress
from typing import Final

from coroipc.errors import CorosyncError
from corosyncd.pacemaker_sockets import UNIX_SOCKETS, is_listening
from libcpg import Cpg

PACEMAKER_CIB: Final = "/var/lib/pacemaker/cib/cib.xml"


def runs_pacemaker() -> bool:
    """Return whether Pacemaker runs above this daemon. It cannot connect to a named instance."""
    try:
        return not os.environ.get("COROSYNC_INSTANCE") and is_listening("", UNIX_SOCKETS)
    except OSError:
        return False


def is_pacemaker_client() -> bool:
    """Return whether this user is in the group that may ask Pacemaker."""
    with suppress(KeyError):
        return grp.getgrnam("haclient").gr_gid in (os.getegid(), *os.getgroups())
    return False


def members_with_pacemaker(seconds: float) -> list[int] | None:
    """Return the members that run Pacemaker, whose controllers all join one process group; None if the query fails."""
    try:
        with Cpg(timeout=seconds) as cpg:
            return sorted({member.nodeid for member in cpg.iterate() if member.group.rstrip(b"\0") == b"crmd"})
    except CorosyncError:
        return None
