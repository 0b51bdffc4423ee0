"""Finds the software on this host, apart from Pacemaker, that would act if a node were lost now."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final

from coroipc.library import Deadline
from corosyncctl.guard.facts import Dependents
from corosyncctl.host import dlm
from corosyncd import sbd_processes

PROXMOX_WATCHDOG: Final = Path("/run/watchdog-mux.active")
"""watchdog-mux keeps this directory while Proxmox VE's HA manager is connected to it."""
ASK_SECONDS: Final = 2.0
"""How long sbd's disks and unit may take to be read."""


def read() -> Dependents:
    """Return the running sbd, DLM and HA manager. No program is started unless sbd runs."""
    if os.environ.get("COROSYNC_INSTANCE"):
        return Dependents()
    own = None
    if sbd_processes.inquisitor():
        from corosyncctl.host import sbd

        own = sbd.read(Deadline(sbd.SERVICE, ASK_SECONDS))
    return Dependents(sbd=own, dlm=dlm.read(), proxmox_ha=PROXMOX_WATCHDOG.exists())
