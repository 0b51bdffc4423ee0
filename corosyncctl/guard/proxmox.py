"""The conditions of Proxmox VE's HA manager, whose watchdog resets a host that has not renewed its lock in /etc/pve."""

from __future__ import annotations

from typing import Final

from corosyncctl.cluster.timers import PROXMOX_WATCHDOG_SECONDS, Timers
from corosyncctl.guard.facts import Nodes
from corosyncctl.guard.steps import Lose, Reconfigure, Step, Stop
from corosyncctl.guard.verdict import Verdict

LONGEST_FAILOVER_SECONDS: Final = PROXMOX_WATCHDOG_SECONDS - 10
"""The locks are renewed every 10 s, but not during a failover."""


def check(nodes: Nodes, step: Step, verdict: Verdict) -> None:
    """Add this party's findings to the verdict."""
    for number, node in nodes.items():
        if not node.dependents.proxmox_ha:
            continue
        if isinstance(step, Stop) and number in step.nodes:
            verdict.refuse(
                "proxmox-armed",
                f"Proxmox VE's HA watchdog is armed on {node.name}, and resets a node without quorum",
                "Stop pve-ha-lrm on all nodes, and then pve-ha-crm; afterwards, start them in the same order. From "
                "pve-ha-manager 5.1.3 on, ha-manager crm-command disarm-ha and arm-ha can replace that.",
            )
        elif isinstance(step, Lose) and number == step.outlook.id:
            verdict.effects.append(f"If Proxmox VE's HA watchdog is armed on {node.name}, it will reset that host.")
        elif isinstance(step, Lose):
            _check_timers(Timers.of(node.keys), verdict)
        elif isinstance(step, Reconfigure) and number in step.keys:
            after = Timers.of(step.keys[number])
            if after.ring_ms > Timers.of(node.keys).ring_ms:
                _check_timers(after, verdict)


def _check_timers(timers: Timers, verdict: Verdict) -> None:
    if (seconds := timers.ring_ms / 1000) >= LONGEST_FAILOVER_SECONDS:
        reason = f"a failover would take {seconds:.0f} s, during which Proxmox VE's HA watchdog resets every host"
        verdict.refuse("proxmox-timers", reason, f"Keep token plus consensus below {LONGEST_FAILOVER_SECONDS} s.")
