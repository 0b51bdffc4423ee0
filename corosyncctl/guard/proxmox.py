"""The conditions of Proxmox VE's HA manager, whose watchdog resets a host that has not renewed its lock in /etc/pve."""

from __future__ import annotations

from typing import Final

from corosyncctl.cluster.timers import PROXMOX_WATCHDOG_SECONDS, Timers
from corosyncctl.guard.facts import Nodes
from corosyncctl.guard.steps import How, Reconfigure, Step, Stop
from corosyncctl.guard.verdict import Verdict

LONGEST_FAILOVER_SECONDS: Final = PROXMOX_WATCHDOG_SECONDS - 10
"""The locks are renewed every 10 s, but not during a failover."""


def check(nodes: Nodes, step: Step, verdict: Verdict) -> None:
    """Add this party's findings to the verdict."""
    for number, node in nodes.items():
        if not node.dependents.proxmox_ha:
            continue
        if isinstance(step, Stop) and number in step.nodes:
            if step.how is How.KILL:
                verdict.effects.append(f"If Proxmox VE's HA watchdog is armed on {node.name}, it will reset that host.")
            else:
                verdict.refuse(
                    f"Proxmox VE's HA watchdog is armed on {node.name}, and resets a node without quorum. Stop pve-ha-lrm on all "
                    "nodes, and then pve-ha-crm; afterwards, start them in the same order. From pve-ha-manager 5.1.3 on, "
                    "ha-manager crm-command disarm-ha and arm-ha can replace that"
                )
        elif isinstance(step, Reconfigure) and number in step.keys:
            before, after = (Timers.of(keys).ring_ms / 1000 for keys in (node.keys, step.keys[number]))
            if after > before and after >= LONGEST_FAILOVER_SECONDS:
                verdict.refuse(
                    f"a failover would take {after:.0f} s, during which Proxmox VE's HA watchdog resets every host. Keep token "
                    f"plus consensus below {LONGEST_FAILOVER_SECONDS} s"
                )
