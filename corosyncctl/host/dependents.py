"""Gathers the guard's facts about the software on this host that depends on the daemon."""

from __future__ import annotations

import os
from dataclasses import replace

from corosyncctl.guard.facts import Dependents
from corosyncctl.host import dlm, quorum_users, sbd
from corosyncctl.pacemaker import reader, stored_cib, tools, view
from corosyncctl.pacemaker.publication import Found
from corosyncctl.pacemaker.workload import Workload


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
        proxmox_ha=quorum_users.PROXMOX_WATCHDOG.exists(),
        pacemaker_silent=live is None and tools.is_running(),
    )


def workload(found: Found, seconds: float = reader.PATIENT_SECONDS) -> Workload:
    """Ask the running Pacemaker, and use the background reader's forecast while that is current."""
    return with_facts(reader.read(seconds, found.placements, found.workload.outages))


def with_facts(found: Workload) -> Workload:
    """Add what else on this host has a part in a failover."""
    if not (found.failover and found.failover.dependents):
        return found
    facts = replace(quorum_users.read(), pacemaker=found.failover.dependents.pacemaker)
    return replace(found, failover=replace(found.failover, dependents=facts))
