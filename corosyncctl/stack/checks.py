"""Before a stop, asks the guard with Pacemaker's forecast; afterwards, verifies the resources. The functions raise Failed."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from corosyncctl.agent.operations import Inspect
from corosyncctl.agent.protocol import HostFailure
from corosyncctl.change.command import Halted
from corosyncctl.diagnose.analysis.resources import problems
from corosyncctl.diagnose.model.findings import Finding
from corosyncctl.guard.facts import Forecast
from corosyncctl.guard.pacemaker import stranded
from corosyncctl.guard.steps import How, Stop
from corosyncctl.guard.verdict import OUTAGE, Verdict
from corosyncctl.ssh import TargetHost
from corosyncctl.stack import operations, resources
from corosyncctl.stack.cluster import FOR_GUARD, Cluster
from corosyncctl.stack.operations import PACEMAKER, PACEMAKER_SECONDS
from corosyncctl.tool import Failed, listed


def stop_of(
    cluster: Cluster, hosts: Collection[TargetHost], how: How, *, maintenance: bool = False, after: Sequence[TargetHost] = ()
) -> Stop:
    """Describe a stop of these hosts, which follows the restart of those in ``after``."""
    numbers, forecast = [host.id for host in hosts], None
    for viewer, view in () if maintenance else cluster.pacemakers.items():
        if any(number in view.nodes and view.nodes[number].online for number in numbers):
            request = operations.Stopping(numbers, [host.id for host in after])
            reply = cluster.session.agents.ask(operations.FORECAST, {viewer: request})[viewer]
            forecast = Forecast(error=reply.reason) if isinstance(reply, HostFailure) else reply.forecast
            break
    return Stop(numbers, how, forecast, maintenance, cluster.session.allowed_outages)


def wait_stoppable(cluster: Cluster, host: TargetHost, *, maintenance: bool) -> Stop:
    """Wait until Pacemaker is idle, and the node's resources can run elsewhere. Return the step that the guard has accepted."""
    step, force, earlier = None, cluster.session.force, cluster.stacks[host].unfinished

    def obstacle(_host: TargetHost) -> str:
        nonlocal step
        if busy := next(filter(None, (_busy(cluster, other) for other in cluster.stacks)), ""):
            return busy
        views = cluster.pacemakers
        if maintenance and not all(view.maintenance for view in views.values()):
            raise Failed("Pacemaker is not in maintenance mode: something else has turned it off")
        cluster.resources.expect(views, earlier.roles if earlier and not force else None)
        cluster.resources.require_sound_upgrade(views)
        if not earlier and (missing := cluster.resources.missing(views, instances=True)):
            return cluster.resources.reason_to_wait(views, missing, resources.describe(missing, views), patient=True)
        step = stop_of(cluster, [host], How.RESTART, maintenance=maintenance)
        found = cluster.judge([step]).obstacles
        Verdict([each for each in found if each.id != OUTAGE]).enforce(force=force)
        outage = "" if force else next((each.text for each in found), "")
        return cluster.resources.reason_to_wait(views, stranded(step) if outage else (), outage, patient=True)

    cluster.wait("guard", [host], "may stop", obstacle, seconds=PACEMAKER_SECONDS, watched=cluster.stacks, request=FOR_GUARD)
    assert step is not None
    return step


def verify_resources(
    cluster: Cluster, *, but: Collection[str] = (), instances: bool = True, seen_by: Collection[TargetHost] = ()
) -> None:
    """Wait until Pacemaker is idle, and require that what ran before runs now: with ``instances``, on as many nodes.

    Pacemaker is asked on one host, preferably one of ``seen_by``.
    """

    def obstacle(host: TargetHost) -> str:
        views = cluster.pacemakers
        if fenced := cluster.resources.fenced(views):
            raise Failed(f"{listed(fenced)} has failed")
        if busy := transition(cluster, host):
            return busy
        views = {host: views[host]}
        cluster.resources.require_sound_upgrade(views)
        missing = [role for role in cluster.resources.missing(views, instances=instances) if not role.is_among(but)]
        patient = instances and not views[host].maintenance
        return cluster.resources.reason_to_wait(views, missing, resources.describe(missing, views), patient=patient)

    if cluster.resources.expected:
        viewers = sorted(cluster.pacemakers, key=lambda host: host not in seen_by)
        cluster.wait("resources", viewers[:1], "sees no resource lost", obstacle, seconds=PACEMAKER_SECONDS)


def require_failover(cluster: Cluster, host: TargetHost) -> list[Finding]:
    """Raise Halted if a node's Pacemaker is stuck on a fence. Otherwise return the findings about its resources."""
    cluster.refresh([host], Inspect(compare=False, workload=True))
    workload = cluster.stacks[host].state.workload
    found = list(problems(workload, [other.id for other in cluster.stacks])) if workload else []
    if workload and workload.is_blocked:
        lines = (line for finding in found for line in finding.lines())
        raise Halted("\n".join(("the cluster is running, but Pacemaker cannot recover its resources.", *lines)))
    return found


def unsettled(cluster: Cluster, host: TargetHost) -> str:
    """Like ``transition``, but do not wait while Pacemaker retries a fence that keeps failing."""
    busy, view = transition(cluster, host), cluster.pacemakers.get(host)
    if busy and view and any(node.unclean for node in view.nodes.values()):
        require_failover(cluster, host)
    return busy


def offline(cluster: Cluster, host: TargetHost) -> str:
    """Return why a node that has started Pacemaker is not yet online; "" if it is."""
    if PACEMAKER not in cluster.stacks[host].services:
        raise Failed(f"Pacemaker has exited on {host.name}; see its log there")
    return "" if host in cluster.pacemakers else f"{host.name} is not online in Pacemaker"


def transition(cluster: Cluster, host: TargetHost) -> str:
    """Return why a node's Pacemaker is not idle; "" if it is."""
    return offline(cluster, host) or ("" if cluster.pacemakers[host].idle else "Pacemaker is busy; see crm_mon -1")


def _busy(cluster: Cluster, host: TargetHost) -> str:
    """Return why no node should stop yet. Pacemaker can fence a node that stops while it is still joining."""
    if PACEMAKER not in cluster.stacks[host].services:
        return ""
    if reason := offline(cluster, host):
        return f"{reason}; if it cannot join, interrupt this and run corosyncctl stop {host.name}"
    return transition(cluster, host)
