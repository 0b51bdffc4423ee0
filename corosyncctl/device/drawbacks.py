"""What an algorithm of the quorum device costs a cluster of a given size. The commands and ``doctor`` give the same advice."""

from __future__ import annotations

from typing import NamedTuple


class Drawback(NamedTuple):
    """A reason to remove the device, or to change its algorithm."""

    problem: str
    """A clause."""
    remedy: str
    """A sentence."""
    is_unsafe: bool = False
    """Whether two partitions can have quorum indefinitely."""


def drawback(algorithm: str, nodes: int, server: str, *, proxmox: bool = False) -> Drawback | None:
    """Return the drawback of a device on the host ``server``, or None if it suits the cluster."""
    tool = "pvecm qdevice" if proxmox else "corosyncctl device"
    if nodes % 2:
        remedy = f"A majority of {nodes} nodes needs no device: run {tool} remove"
    elif proxmox:
        remedy = f"To change to ffsplit, run {tool} remove, and then {tool} setup {server}"
    else:
        remedy = f"To change to ffsplit, run {tool} add {server} --algorithm ffsplit"
    if algorithm == "lms" and nodes > 2:
        return Drawback("with lms, the quorum device can leave two partitions quorate until they merge", remedy, is_unsafe=True)
    if algorithm == "lms" and nodes == 2:
        return Drawback("with lms, the quorum device may vote for a node with a bad network", remedy)
    if algorithm == "ffsplit" and nodes > 2 and nodes % 2:
        return Drawback(
            f"{nodes} nodes gain nothing from the quorum device, and survive one failure fewer while it is down", remedy
        )
    return None
