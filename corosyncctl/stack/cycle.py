"""The steps that take nodes down and bring them back. Each is derived from what runs, so it can be repeated."""

from __future__ import annotations

import time
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from typing import Final, NoReturn

from corosyncctl import terminal
from corosyncctl.agent.protocol import HostFailure, Message
from corosyncctl.change.command import Halted
from corosyncctl.cluster.snapshot import VOTING, Snapshot
from corosyncctl.guard.pacemaker import lost
from corosyncctl.guard.steps import How, Stop
from corosyncctl.guard.verdict import Refused
from corosyncctl.ssh import TargetHost
from corosyncctl.stack import attributes, checks, operations, preconditions
from corosyncctl.stack.cluster import FOR_GUARD, Cluster
from corosyncctl.stack.operations import (
    DAEMON,
    DEVICE,
    DLM,
    PACEMAKER,
    PACEMAKER_SECONDS,
    Record,
    Services,
    Stack,
    Stage,
    in_start_order,
)
from corosyncctl.stack.resources import Lost
from corosyncctl.tool import Failed, listed, printable

ONLINE_SECONDS: Final = 300.0
"""How long Pacemaker may take to come online on a node. The first nodes wait for dc-deadtime."""
PATIENCE_SECONDS: Final = 30.0
"""How long ``start`` waits for links and the quorum device."""


def store(cluster: Cluster, records: Mapping[TargetHost, Record | None]) -> None:
    """Store or delete the hosts' records."""
    cluster.session.agents.lock.verify()
    requests = {host: operations.Store(record) for host, record in records.items()}
    for host, reply in cluster.session.ask(operations.STORE, requests).items():
        if isinstance(reply, HostFailure):
            raise Failed(f"{host.name}: {reply.reason}")
        cluster.stacks[host] = replace(cluster.stacks[host], record=records[host], record_seconds=0)


def require_startable(cluster: Cluster, hosts: Collection[TargetHost]) -> None:
    """Raise Failed unless the installed daemons accept their files, and could join the ring with them."""
    cluster.session.step("check", operations.TEST, dict.fromkeys(hosts, Message()), lambda reply: reply.how)
    for host in () if cluster.session.force else hosts:
        preconditions.require_rejoin(cluster.stacks, host, cluster.ring(without=[host]) or hosts)


def take_down(cluster: Cluster, host: TargetHost, purpose: str, *, maintenance: bool = False) -> Record:
    """Wait until Pacemaker is idle, check that the node may stop, record its state, and stop it. Return the record."""
    step = checks.wait_stoppable(cluster, host, maintenance=maintenance)
    record = attributes.noted(cluster, host, _record(cluster.stacks[host], purpose))
    record = replace(record, roles=cluster.resources.expected or ())
    store(cluster, {host: record})
    attributes.pin(cluster, host, record)
    stop(cluster, [host], step)
    return record


def _record(stack: Stack, purpose: str) -> Record:
    """Describe a node that is about to stop. What an interrupted run found takes precedence over what it has left."""
    view = stack.state.snapshot
    has_device = bool(view and view.votes and view.votes.device is not None)
    services = [DEVICE, *stack.services] if has_device else stack.services
    if earlier := stack.unfinished:
        return replace(earlier, purpose=purpose, stage=Stage.STOPPING, services=in_start_order([*earlier.services, *services]))
    return Record(
        purpose,
        Stage.STOPPING,
        in_start_order(services),
        stack.enabled,
        _faults(view) if view else [],
        daemon=stack.state.version,
    )


def stop(cluster: Cluster, hosts: Collection[TargetHost], step: Stop) -> None:
    """Stop Pacemaker on all of these hosts while they still have quorum, and then the other services and the daemon.

    If the other nodes have not taken the resources over in between, bring the hosts back instead.
    """
    cluster.resources.expect(cluster.pacemakers)
    already_lost = [role.resource for role in cluster.resources.missing(cluster.pacemakers, instances=False)]
    services = {host: cluster.stacks[host].services for host in hosts}
    managers = [host for host in hosts if PACEMAKER in services[host]]
    cluster.session.step("stop", operations.STOP, dict.fromkeys(managers, Services([PACEMAKER])), lambda reply: reply.how)
    if managers and any(host not in hosts for host in cluster.running):
        try:
            _verify_takeover(cluster, step, already_lost)
        except (Lost, Refused) as failure:
            _bring_back(cluster, {host: services[host] for host in managers}, failure)
    order = [DLM, DEVICE, DAEMON]
    requests = {host: Services(order, [name for name in services[host] if name not in (*order, PACEMAKER)]) for host in hosts}
    cluster.session.step("stop", operations.STOP, requests, lambda reply: reply.how)


def _verify_takeover(cluster: Cluster, step: Stop, already_lost: Collection[str]) -> None:
    survivors = [host for host in cluster.pacemakers if host.id not in step.nodes]
    regardless = cluster.session.force and step.how is How.STOP
    in_maintenance = any(view.maintenance for view in cluster.pacemakers.values())
    if step.forecast and survivors and not (regardless or in_maintenance):
        stopping = (*lost(step.forecast.before, step.forecast.after), *(role for role in step.forecast.before if role.may_stop))
        foreseen = [*step.allowed_outages, *step.forecast.left_running, *(role.resource for role in stopping)]
        checks.verify_resources(cluster, but=[*foreseen, *already_lost], instances=False, seen_by=survivors)
    cluster.reinspect(FOR_GUARD)  # Moving the resources may have taken minutes.
    cluster.judge([replace(step, forecast=None)]).enforce(force=cluster.session.force)


def _bring_back(cluster: Cluster, services: Mapping[TargetHost, Sequence[str]], failure: Failed) -> NoReturn:
    """Start Pacemaker again on nodes to which nothing else has been done."""
    names = listed(host.name for host in services)
    print(printable(f"Bringing {names} back: {failure}."), flush=True)
    bring_up(cluster, services, strict=False, services=services)
    if not attributes.owns_maintenance(cluster):
        store(cluster, {host: None for host in services if cluster.stacks[host].unfinished})
    cluster.reinspect()
    missing = cluster.resources.missing(cluster.pacemakers, instances=False)
    outcome = f"but {listed(role.label for role in missing)} is still down" if missing else "and every resource runs again"
    raise Halted(
        f"the stop of {names} was undone: {failure}.\n{names} was brought back unchanged, {outcome}. "
        "Repair the other nodes before you rerun the command."
    )


def run(cluster: Cluster, host: TargetHost, command: operations.Command) -> None:
    """Run the administrator's command on a stopped node. Its output is shown only if it fails."""
    cluster.session.agents.lock.verify()
    cluster.resources.upgraded.add(host.id)
    with terminal.progress("run", [host.name]) as finished:
        ran = cluster.session.ask(operations.RUN, {host: command})[host]
        problem = ran.reason if isinstance(ran, HostFailure) else f"exit status {ran.status}" if ran.status else ""
        finished(host.name, problem or "the command has succeeded", not problem)
    for line in () if isinstance(ran, HostFailure) else (*(ran.output if problem else ()), *ran.adapted):
        print(printable(f"    {line}"))
    if problem:
        raise Failed(f"the step 'run' failed on {host.name}")
    cluster.reinspect()


def enable(cluster: Cluster, services: Mapping[TargetHost, Sequence[str]]) -> None:
    """Have these services start at boot, and say so. That ends the time in which a host counts as just added."""
    cluster.session.agents.lock.verify()
    requests = {host: Services(names) for host, names in services.items()}
    for host, reply in cluster.session.ask(operations.ENABLE, requests).items():
        if isinstance(reply, HostFailure):
            raise Failed(f"{host.name}: {reply.reason}")
        if services[host]:
            print(printable(f"Enabled {listed(services[host])} at boot on {host.name}."), flush=True)


def bring_up(
    cluster: Cluster,
    hosts: Collection[TargetHost],
    *,
    strict: bool = True,
    services: Mapping[TargetHost, Sequence[str]] | None = None,
) -> None:
    """Start the daemons and, once they are in the ring, the other services. Wait until all are ready.

    Unless ``strict``, a link or a device that does not come up is only a warning. ``services`` replaces the configured ones.
    """
    session, stacks = cluster.session, cluster.stacks
    wanted = services or {host: stacks[host].configured for host in hosts}
    session.step("start", operations.START, dict.fromkeys(hosts, Services([DAEMON])), lambda reply: reply.how)
    cluster.wait("join", hosts, "is a member", lambda host: _not_joined(cluster, host, hosts), watched=stacks)
    records = {host: record for host in hosts if (record := stacks[host].unfinished)}
    later = {host: attributes.noted(cluster, host, record) for host, record in records.items()}
    if changed := {host: record for host, record in later.items() if record != records[host]}:
        store(cluster, changed)
        records |= changed
    services = {host: records[host].services if host in records else wanted[host] for host in hosts}
    requests = {host: Services(names) for host, names in services.items() if names}
    session.step("start", operations.START, requests, lambda reply: reply.how)
    managers = [host for host in hosts if PACEMAKER in services[host]]
    cluster.wait("online", managers, "is online in Pacemaker", lambda host: checks.offline(cluster, host), seconds=ONLINE_SECONDS)
    cluster.wait(
        "settle",
        managers,
        "Pacemaker is idle",
        lambda host: checks.unsettled(cluster, host),
        seconds=PACEMAKER_SECONDS,
        just_seen=len(managers) == 1,
    )
    for host in records.keys() & managers:
        attributes.restore(cluster, host, records[host])
    warn_at = time.monotonic() + PATIENCE_SECONDS

    def obstacle(host: TargetHost) -> str:
        faults = _not_ready(cluster, host, records.get(host))
        if faults and not strict and host in cluster.running and time.monotonic() >= warn_at:
            print(printable(f"Warning: on {host.name}, {faults}."))
            return ""
        return faults

    cluster.wait("ready", hosts, "is ready" if strict else "is up", obstacle, just_seen=len(hosts) == len(managers) == 1)


def _not_joined(cluster: Cluster, host: TargetHost, starting: Collection[TargetHost]) -> str:
    view = cluster.stacks[host].state.snapshot
    if view is None:
        return f"the daemon is {cluster.stacks[host].state.daemon}"
    members = {node.id for node in view.nodes if node.member}
    absent = sorted(other.name for other in {*cluster.ring(without=starting), *starting} if other.id not in members)
    return f"not in a ring with {listed(absent)}" if absent else ""


def _not_ready(cluster: Cluster, host: TargetHost, record: Record | None) -> str:
    view = cluster.stacks[host].state.snapshot
    if view is None:
        return f"the daemon is {cluster.stacks[host].state.daemon}"
    if record:
        faults = [fault for fault in _faults(view) if fault not in record.faults]
    else:  # A partition that lacks nodes may have to wait for them before the device votes.
        faults = _faults(view, devices=[view.node] if view.quorate or not view.missing else [])
    others = (cluster.stacks[other].state.snapshot for other in cluster.ring(without=[host]))
    if not view.quorate and any(snapshot and snapshot.quorate for snapshot in others):
        faults.append("it has no quorum")
    return "; ".join(faults[:3])


def _faults(view: Snapshot, devices: Collection[int] | None = None) -> list[str]:
    """Return a node's links to members that are down, and the members (among ``devices``) whose device does not vote."""
    members = [node for node in view.nodes if node.member]
    voters = [node for node in members if devices is None or node.id in devices]
    return [
        *(f"link {link.number} to {node.name} is down" for node in members for link in node.links if not link.connected),
        *(f"the quorum device does not vote on {node.name}" for node in voters if node.device not in (None, VOTING)),
    ]
