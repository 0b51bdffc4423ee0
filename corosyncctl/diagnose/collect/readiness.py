"""Inspects what only this host can tell about its part in a failover: its fence devices, its software and its boot."""

from __future__ import annotations

import os
import time
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from typing import Final, NamedTuple

from coroipc.library import Deadline
from corosyncctl.cluster import init_system
from corosyncctl.cluster.pacemaker_presence import runs_pacemaker
from corosyncctl.cluster.programs import NoReply
from corosyncctl.cluster.snapshot import Snapshot
from corosyncctl.guard.verdict import NodeLoss
from corosyncctl.host import dlm, sbd, shutdown
from corosyncctl.pacemaker import fence_devices, fencer, tools
from corosyncctl.pacemaker.fence_devices import Device
from corosyncctl.pacemaker.software import Checked, Host
from corosyncctl.pacemaker.state import State
from corosyncctl.pacemaker.validation import validate
from corosyncctl.tool import Failed

PARALLEL_VALIDATIONS: Final = 4
VALIDATIONS_SECONDS: Final = 120.0
"""The time after which no further validation begins."""


class FenceTest(NamedTuple):
    """The result of asking a fence device about a node."""

    device: str
    target: str
    works: bool | None
    """None if the device could not be tested."""
    timeout: int = 0
    """The seconds within which it has not replied; 0 if it has."""
    shares_power: bool = False
    """Whether the target has no fence but its own management controller."""
    target_id: int = 0


class Readiness(NamedTuple):
    """This host's part in the loss of another node."""

    name: str = ""
    """Its name in Pacemaker."""
    fence_tests: Sequence[FenceTest] = ()
    software: Mapping[str, Checked] = {}
    """The resources that a failover would start here."""
    unknown: str = ""
    """Why nothing was examined."""


def examine(snapshot: Snapshot | None, losses: Sequence[NodeLoss]) -> Readiness:
    """Test the devices with which this node would fence its peers, and the resources that these losses would start here."""
    if snapshot is None or not runs_pacemaker():
        return Readiness()
    try:
        if (state := tools.read_state()) is None:
            raise Failed("Pacemaker does not respond to this user")
        if not (here := state.name_of(snapshot.node)):
            raise Failed("this node is not online in Pacemaker")
        with ThreadPoolExecutor(1) as pool:
            software = pool.submit(_software, Host(state, here), losses)
            return Readiness(here, _fence_tests(state, here) if state.is_fencing_enabled else (), software.result())
    except Failed as failure:
        return Readiness(unknown=str(failure))


def _software(host: Host, losses: Sequence[NodeLoss]) -> dict[str, Checked]:
    found, deadline = host.check(host.arriving(losses)), Deadline(tools.SERVICE, VALIDATIONS_SECONDS)
    names = [name for name, result in found.items() if not any(result) and host.agents[name].startswith("ocf:")]

    def in_time(name: str) -> Checked:
        return validate(host, name) if deadline.left() else Checked(doubt="the other resources took too long")

    with ThreadPoolExecutor(PARALLEL_VALIDATIONS) as pool:
        return found | dict(zip(names, pool.map(in_time, names), strict=True))


def _fence_tests(state: State, here: str) -> list[FenceTest]:
    deadline = Deadline(tools.SERVICE, tools.TOOL_SECONDS)
    devices = fence_devices.read(state, deadline)
    planned: dict[str, list[FenceTest]] = {}
    for peer in (name for name in state.hosts if name != here):
        levels = fence_devices.levels(state, peer)
        own = [
            it for it in fence_devices.for_target(devices, peer, deadline) if not levels or any(it.name in on for on in levels)
        ]
        shares_power = fence_devices.shares_power(state, own, peer)
        for device in (device for device in own if here in device.users):
            planned.setdefault(device.name, []).append(FenceTest(device.name, peer, None, 0, shares_power, state.id_of(peer)))
    with ThreadPoolExecutor(len(devices) or 1) as pool:
        return [result for results in pool.map(partial(_test, state, here, planned), devices) for result in results]


def _test(state: State, here: str, planned: Mapping[str, Sequence[FenceTest]], device: Device) -> list[FenceTest]:
    """Ask about one node at a time, as the fencer does, and stop at the first failure, which may have been a timeout."""
    found, seconds = [], min(fence_devices.seconds_for(state, device.name), fencer.LONGEST_TEST_SECONDS)
    for test in planned.get(device.name, ()):
        began = time.monotonic()
        works = fencer.test(device.name, device.agent, test.target, seconds, is_started=here in device.started_on)
        is_late = not works and time.monotonic() - began >= seconds
        found.append(test._replace(works=False, timeout=seconds) if is_late else test._replace(works=works))
        if not works:
            break
    return found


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
