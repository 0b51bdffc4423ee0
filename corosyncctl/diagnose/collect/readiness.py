"""Inspects what only this host can tell about its part in a failover: its fence devices, and what it starts at boot."""

from __future__ import annotations

import os
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import NamedTuple

from coroipc.library import Deadline
from corosyncctl.cluster import init_system
from corosyncctl.cluster.pacemaker_presence import runs_pacemaker
from corosyncctl.cluster.programs import NoReply
from corosyncctl.cluster.snapshot import Snapshot
from corosyncctl.host import dlm, sbd, shutdown
from corosyncctl.pacemaker import fence_devices, fencer, tools
from corosyncctl.pacemaker.fence_devices import Device
from corosyncctl.pacemaker.state import State
from corosyncctl.tool import Failed


class FenceTest(NamedTuple):
    """The result of asking a fence device about a node."""

    device: str
    target: str
    works: bool | None
    """None if the device could not be tested."""


def fence_tests(snapshot: Snapshot | None) -> tuple[FenceTest, ...] | str:
    """Test each device with which this node would fence an online peer. A string says why that was not possible."""
    if snapshot is None or not runs_pacemaker():
        return ()
    try:
        if (state := tools.read_state()) is None:
            return "Pacemaker does not respond to this user"
        return _fence_tests(state, snapshot.node) if state.is_fencing_enabled else ()
    except Failed as failure:
        return str(failure)


def _fence_tests(state: State, own_id: int) -> tuple[FenceTest, ...]:
    here = next((name for name in state.hosts if state.id_of(name) == own_id), None)
    if here is None:
        raise Failed("this node is not online in Pacemaker")
    devices = [device for device in fence_devices.read(state) if here in device.users]
    peers, deadline = [name for name in state.hosts if name != here], Deadline(tools.SERVICE, fencer.TEST_SECONDS)
    targets: dict[str, list[str]] = {}
    for peer in peers:
        levels = fence_devices.levels(state, peer)
        for device in fence_devices.for_target(devices, peer, deadline):
            if not levels or any(device.name in level for level in levels):
                targets.setdefault(device.name, []).append(peer)

    def test(device: Device) -> list[FenceTest]:
        """Ask about one node at a time, as the fencer does, and stop at the first failure, which may have been a timeout."""
        found = []
        for target in targets.get(device.name, ()):
            works = fencer.test(device.name, device.agent, target, is_started=here in device.started_on)
            found.append(FenceTest(device.name, target, works))
            if not works:
                break
        return found

    with ThreadPoolExecutor(len(devices) or 1) as pool:
        return tuple(result for results in pool.map(test, devices) for result in results)


def at_boot(*, has_device: bool) -> Mapping[str, bool] | None:
    """Return whether each installed, unmasked service of the cluster starts at boot; None if the init system does not reply."""
    if os.environ.get("COROSYNC_INSTANCE"):
        return {}
    with suppress(NoReply):
        services = [shutdown.DAEMON, tools.SERVICE]
        if has_device:
            services.append("corosync-qdevice")
        if not init_system.is_masked(tools.SERVICE):  # A node that only votes needs neither.
            services += [sbd.SERVICE, dlm.SERVICE]
        return {service: enabled for service in services if (enabled := init_system.is_enabled(service)) is not None}
    return None
