"""The conditions of DLM, from dlm_controld's member.c and the kernel's fs/dlm/lowcomms.c.

A node whose daemon exits under dlm_controld is fenced, even without a lockspace, yet dlm_controld does not object to a shutdown.
It gives the kernel a node's addresses only when that node joins. The kernel connects to the first with TCP, or to all with SCTP.
"""

from __future__ import annotations

from typing import Final

from corosyncctl.cluster.prediction import Keys, links_of
from corosyncctl.cluster.snapshot import Snapshot
from corosyncctl.guard.facts import Dlm, Node, Nodes, Pacemaker
from corosyncctl.guard.steps import How, Lose, Reconfigure, Step, Stop
from corosyncctl.guard.verdict import Obstacle, Verdict
from corosyncctl.tool import listed
from corosyncd.icmap.values import text_of

_STOP_DLM: Final = "Unmount its file systems and stop DLM on all nodes first; under Pacemaker, corosyncctl stop --all does both."


def check(nodes: Nodes, step: Step, verdict: Verdict) -> None:
    """Add this party's findings to the verdict."""
    for number, node in nodes.items():
        if (dlm := node.dependents.dlm) is None:
            continue
        if isinstance(step, Stop) and number in step.nodes:
            _check_stop(number, node, dlm, step, verdict)
        elif isinstance(step, Lose) and number == step.outlook.id:
            verdict.effects.append(f"If {node.name} runs DLM, it will be fenced, and its lockspaces will block until then.")
            if dlm.lockspaces and not node.dependents.runs_pacemaker:
                verdict.unknown = "DLM runs without Pacemaker, and its own fence devices are not examined"
        elif isinstance(step, Reconfigure) and number in step.keys and node.view:
            _check_change(node.view, dlm, step.keys[number], verdict)


def _check_stop(number: int, node: Node, dlm: Dlm, step: Stop, verdict: Verdict) -> None:
    pacemaker = node.dependents.pacemaker
    if not (pacemaker and pacemaker.dlm_resources):
        if dlm.lockspaces and not (pacemaker and _unmounts_all(pacemaker, number, dlm, step)):
            reason = f"{node.name} uses the DLM lockspace {listed(dlm.lockspaces)}, and would be fenced"
            verdict.refuse("dlm", reason, "Unmount or release it first.")
        elif step.how in (How.LEAVE, How.REMOVE):  # The other ways stop its service first.
            verdict.refuse("dlm", f"{node.name} runs dlm_controld, and would be fenced", "Run systemctl stop dlm there first.")
    elif step.maintenance or pacemaker.maintenance:
        reason = f"DLM is in use on {node.name}, and would not survive the daemon's stop in maintenance mode"
        verdict.refuse("dlm", reason, "Do without that mode.")
    elif kept := [name for name in pacemaker.dlm_resources if step.forecast and name in step.forecast.left_running]:
        reason = f"Pacemaker would leave DLM running on {node.name}"
        verdict.refuse("dlm", reason, f"Let it manage {listed(kept)} and what uses it first.")
    elif (own := pacemaker.nodes.get(number)) and (foreign := [it[0] for it in dlm.mounts if not {*it} & {*own.directories}]):
        reason = f"no resource has mounted {listed(foreign)} on {node.name}, so Pacemaker would fail to stop DLM, and fence it"
        verdict.refuse(
            "dlm", reason, "Unmount it first.", forceable=True
        )  # A resource may not name the directory that it mounts.


def _unmounts_all(pacemaker: Pacemaker, number: int, dlm: Dlm, step: Stop) -> bool:
    """Return whether Pacemaker releases every lockspace of a DLM that runs as a service of its own."""
    if step.maintenance or pacemaker.maintenance or (step.forecast and step.forecast.left_running):
        return False
    directories = pacemaker.nodes[number].directories if number in pacemaker.nodes else ()
    return sum(not set(points).isdisjoint(directories) for points in dlm.mounts) == len(dlm.lockspaces)


def _check_change(view: Snapshot, dlm: Dlm, keys: Keys, verdict: Verdict) -> None:
    (own,) = view.named([str(view.node)])
    before = sorted(link.number for link in own.links)
    after = links_of(keys).get(view.node) or before
    if removed := [str(link) for link in (before if dlm.sctp else before[:1]) if link not in after]:
        reason = f"DLM on {own.name} uses the addresses of link {listed(removed)}, and cannot change them"
        verdict.refuse("dlm-link", reason, _STOP_DLM)
    elif before and after[0] != before[0]:
        reason = f"DLM on {own.name} uses link {before[0]}, but a restarted node would use link {after[0]}"
        verdict.refuse("dlm-link", reason, f"Choose a higher number with --link, or do without DLM for the change. {_STOP_DLM}")
    elif len(after) > len(before) == 1 and not dlm.sctp:
        remedy = "Older kernels cannot mount again with several links, unless dlm.conf has protocol=sctp on all nodes."
        verdict.warnings.append(Obstacle("dlm-link", f"DLM keeps using only link {before[0]}", remedy))
    if dlm.mounts and (name := text_of(keys.get("totem.cluster_name"))) and name != view.cluster:
        reason = f"{dlm.mounts[0][0]} belongs to the cluster '{view.cluster}', and could not be mounted after a restart"
        verdict.refuse("dlm-name", f"{reason} until its lock table is renamed", _STOP_DLM)
