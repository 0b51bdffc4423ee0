"""Detects Pacemaker without starting a program or loading a slow module, so that a cluster without it pays nothing."""

from __future__ import annotations

import os

from corosyncd.pacemaker_sockets import UNIX_SOCKETS, is_listening


def runs_pacemaker() -> bool:
    """Return whether Pacemaker runs above this daemon. It cannot connect to a named instance."""
    try:
        return not os.environ.get("COROSYNC_INSTANCE") and is_listening("", UNIX_SOCKETS)
    except OSError:
        return False
