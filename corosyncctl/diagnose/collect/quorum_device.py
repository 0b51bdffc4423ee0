"""Reads the quorum device's settings from the running daemon's map, and tries its heuristic."""

from __future__ import annotations

import os
import re
from collections.abc import Mapping
from typing import Final, NamedTuple

from corosyncctl.cluster.snapshot import VOTING, Snapshot
from corosyncctl.device import heuristic, probe, settings
from libcmap import Plain

_HEURISTICS: Final = f"{'.'.join(heuristic.SECTION)}."
_RUNNING_MODES: Final = ("sync", "on", "yes", "1")


class Device(NamedTuple):
    """A quorum device of the model net."""

    server: str
    algorithm: str
    nodes: int
    heuristic: str = "ours"
    """Which heuristic corosync-qdevice runs: "ours" from ``device add``, the administrator's "own", or "none".

    Turning the heuristics off explicitly counts as "own".
    """
    is_for_other_nodes: bool = False
    """Whether our heuristic was written for another nodelist."""
    is_outdated: bool = False
    """Whether ``device add`` would replace its ping command."""
    obstacle: str | None = ""
    """Why the configured pings fail here or, without a heuristic, those of ``device add``; None if they were not tried."""


def inspect(running: Mapping[str, Plain], snapshot: Snapshot) -> Device | None:
    """Return the cluster's quorum device, or None if it has none."""
    values = {key: str(value) for key, value in running.items()}
    if values.get("quorum.device.model") != "net" or not (server := values.get("quorum.device.net.host")):
        return None
    nodes = dict.fromkeys(found[0] for key in values if (found := re.match(r"nodelist\.node\.\d+\.", key)))
    device = Device(server, values.get("quorum.device.net.algorithm", settings.DEFAULT_ALGORITHM), len(nodes), obstacle=None)
    section = {key.removeprefix(_HEURISTICS): value for key, value in values.items() if key.startswith(_HEURISTICS)}
    command, mode = section.get(heuristic.KEY, ""), section.get("mode", "").lower()
    if section and (not heuristic.pinged_by(command) or mode not in ("", *_RUNNING_MODES)):
        return device._replace(heuristic="own")
    if mode:
        peers = heuristic.peer_command([values.get(f"{node}nodeid", "") for node in nodes]) or ""
        device = device._replace(
            is_for_other_nodes=len(nodes) > 2 or set(section.get(heuristic.PEER_KEY, peers).split()) != set(peers.split()),
            is_outdated=tuple(command.split()[:-1]) != heuristic.COMMAND,
        )
    else:
        device = device._replace(heuristic="none")
    own = snapshot.find(str(snapshot.node))
    # While the server is unreachable, failing pings say nothing about the heuristic.
    if len(nodes) != 2 or device.algorithm != "ffsplit" or os.geteuid() or own is None or own.device != VOTING:
        return device
    if mode:
        return device._replace(obstacle=probe.obstacle(command.split()))
    port = values.get("quorum.device.net.port", "")
    address, _ = probe.connect(server, int(port) if port.isdecimal() else settings.DEFAULT_PORT)
    return device._replace(obstacle=probe.obstacle((*heuristic.COMMAND, address))) if address else device
