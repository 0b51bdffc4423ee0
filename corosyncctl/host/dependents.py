"""Gathers the guard's facts about the software on this host that depends on the daemon."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final

from corosyncctl.guard.facts import Dependents
from corosyncctl.host import dlm, sbd
from corosyncctl.pacemaker import stored_cib, tools, view

PROXMOX_WATCHDOG: Final = Path("/run/watchdog-mux.active")
"""watchdog-mux keeps this directory while Proxmox VE's HA manager is connected to it."""


def read() -> Dependents:
    """Return what runs above the daemon. None of it can connect to a named instance."""
    if os.environ.get("COROSYNC_INSTANCE"):
        return Dependents()
    live = view.read()
    return Dependents(
        pacemaker=live,
        stored_properties=None if live else stored_cib.stored_properties(),
        sbd=sbd.read(),
        dlm=dlm.read(),
        dlm_fences_at_start=dlm.fences_at_start(),
        proxmox_ha=PROXMOX_WATCHDOG.exists(),
        pacemaker_silent=live is None and tools.is_running(),
    )
