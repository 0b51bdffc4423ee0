"""Rolls a plan out: validate, stop the leaving node, write, reload, and set up the joining nodes.

A rollout stores no state and never rolls back. Each step is derived from what the nodes have now, so rerunning an interrupted
command completes it. Nothing is written until every node has validated its file, and nothing is reloaded until every node has
received its file. The functions raise Failed.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple

from corosyncctl.agent import operations
from corosyncctl.agent.protocol import Message
from corosyncctl.agent.session import ClusterSession
from corosyncctl.agent.state import State, facts_of, known_hosts
from corosyncctl.change import review
from corosyncctl.change.plan import ChangePlan
from corosyncctl.change.refusals import refuse_bystanders, refuse_isolation, refuse_loopback
from corosyncctl.change.uploads import uploads
from corosyncctl.cluster.prediction import keys_from
from corosyncctl.config_files.edits import cluster_name_of
from corosyncctl.config_files.file_keys import all_keys_of, keys_of
from corosyncctl.guard import vote_change
from corosyncctl.guard.judge import judge as judge_steps
from corosyncctl.guard.steps import How, Reconfigure, Step, Stop
from corosyncctl.guard.verdict import Verdict
from corosyncctl.ssh import TargetHost
from corosyncctl.tool import Failed, listed, printable


class Validated(NamedTuple):
    """A plan that every host and the guard have accepted."""

    plan: ChangePlan
    """The plan, with all of its joiners."""
    needs_restart: Sequence[str] = ()
    """The settings that a reload does not apply."""
    stand_alone: bool = False
    """Whether the node that stays must be allowed to continue alone before the leaving one stops."""


def validate(session: ClusterSession, plan: ChangePlan, *, device_stopped: bool = False) -> Validated:
    """Have every host check its file, show the change, and refuse it unless it is safe.

    ``device_stopped`` promises that the quorum device stops voting before the reload. A newly added device must not vote
    until after the reload.
    """
    requests = {
        host: operations.Check(files, host.id, host in plan.keys, plan.users.get(host, {})) for host, files in plan.files.items()
    }
    replies = session.step("validate", operations.CHECK, requests, "valid")
    review.show_diffs(session.states, plan.files)
    refuse_isolation(plan.files, replies)
    review.warn_of_lost_protection(session.states, plan.files)
    review.show_effects(plan.users, replies)
    refuse_loopback(replies)
    refuse_bystanders(session.views, replies, session.assumed_down, plan.leaver)
    verdict = judge(session, plan, device_stopped=device_stopped)
    session.obey(verdict)
    if not session.force:
        _refuse_to_discard(session, plan)
    needs_restart = [name for reply in replies.values() for name in reply.needs_restart]
    return Validated(replace(plan, joiners=_all_joiners(session.states, plan)), needs_restart, verdict.stand_alone)


def _refuse_to_discard(session: ClusterSession, plan: ChangePlan) -> None:
    """Refuse to replace a file that has content of its own."""
    replaced = [host for host in plan.files if host not in plan.edited and not session.states[host].has_only_example]
    if lost := review.discarded(session.states, plan.files, replaced, session.running_version):
        lines = "".join(f"{host.name} would lose {listed(items)}\n" for host, items in lost.items())
        raise Failed(f"{lines}Copy anything worth keeping into this node's file, or add --force to discard it")


def _all_joiners(states: Mapping[TargetHost, State], plan: ChangePlan) -> frozenset[TargetHost]:
    """Return the plan's joiners, and every other stopped host that has no file, or one with another cluster's name."""
    return plan.joiners.union(
        host
        for host, files in plan.files.items()
        if not states[host].snapshot and (not states[host].files or cluster_name_of(states[host].files) != cluster_name_of(files))
    )


def judge(session: ClusterSession, plan: ChangePlan, *, device_stopped: bool = False, new_key: bool = False) -> Verdict:
    """Ask the guard about the planned files and the leaving node. ``new_key`` says that the key file changes too."""
    steps: list[Step] = []
    if plan.files:
        keys = {host.id: all_keys_of(files) for host, files in plan.files.items()}
        switches_encryption = new_key or _switches_encryption(session.states, plan)
        steps.append(Reconfigure(keys, _vote_change(session, plan, device_stopped), plan.keeps_sbd_rules, switches_encryption))
    states = dict(session.states)
    if plan.leaver:
        states |= plan.leaver.states
        if plan.leaver.host.name not in session.assumed_down:
            steps.append(Stop([plan.leaver.host.id], How.REMOVE))
    return judge_steps(facts_of(states), steps)


def _switches_encryption(states: Mapping[TargetHost, State], plan: ChangePlan) -> bool:
    """Return whether the planned files have another key, cipher or hash than the ring uses.

    A node whose file has been edited by hand, and is edited again, may be returning to what is in force. The others tell.
    """
    running = [(states[host], files) for host, files in plan.files.items() if states[host].snapshot]
    edits = [(state.has_pending_encryption, state.changes_encryption(files)) for state, files in running]
    return any(by_hand != planned for by_hand, planned in edits) or set(edits) == {(True, True)}


def _vote_change(session: ClusterSession, plan: ChangePlan, device_stopped: bool) -> vote_change.Plan:
    """Describe the rollout to the guard, which counts the votes in each of its phases."""
    known = {host.name: host.id for state in session.states.values() for host in known_hosts(state)}
    joiners = _all_joiners(session.states, plan)
    participants = []
    for host, files in plan.files.items():
        state = session.states[host]
        in_force = keys_from(state.voting or {})
        current = None if host in joiners else keys_of(state.files)
        participants.append(vote_change.Participant(host.id, state.snapshot, in_force, current, keys_of(files)))
    return vote_change.Plan(
        participants,
        names={node: name for name, node in known.items()} | {host.id: host.name for host in plan.files},
        leaver=plan.leaver.host.id if plan.leaver and not plan.leaver.failure else None,
        assumed_down=[known[name] for name in session.assumed_down if name in known],
        two_node=plan.two_node,
        device_stopped=device_stopped,
    )


def retire(session: ClusterSession, change: Validated) -> operations.Retired:
    """Stop the leaving node for good, and wait until the others continue without it. The node must have been reached.

    Call it before ``apply``. Until then the files list the node, so that a rerun reaches it again.
    """
    assert change.plan.leaver is not None
    leaver = change.plan.leaver.host
    files = change.plan.leaver.states[leaver].files

    def obstacle(state: State) -> str:
        node = state.snapshot and state.snapshot.find(str(leaver.id))
        return f"{leaver.name} is still a member" if node and node.member else ""

    alone = list(session.views) if change.stand_alone else []
    if alone:
        session.step("prepare", operations.STAND_ALONE, dict.fromkeys(alone, operations.StandAlone(True)), "may continue alone")
        session.wait("prepare", alone, "needs one vote", _needs_partner)
    result = "stopped and disabled"
    if files:
        result += f"; its configuration is now {listed(f'{path}.removed' for path in files)}"
    try:
        retired = session.step("stop", operations.RETIRE, {leaver: Message()}, result)[leaver]
    except Failed:
        states = session.agents.states(alone, compare=False).values()
        if all(isinstance(state, State) and obstacle(state) for state in states):
            session.ask(operations.STAND_ALONE, dict.fromkeys(alone, operations.StandAlone(False)))
        raise
    session.wait("leave", session.views, f"continues without {leaver.name}", obstacle)
    return retired


def _needs_partner(state: State) -> str:
    return "" if state.snapshot and state.snapshot.votes and state.snapshot.votes.needed == 1 else "still needs the other node"


def apply(session: ClusterSession, change: Validated) -> None:
    """Write the files and bring them into force. A dry run does nothing."""
    if session.dry_run:
        return
    plan = change.plan
    has_written = _write(session, plan, (host for host in plan.files if host not in plan.joiners))
    running = [host for host in session.views if host in plan.files]
    if running and (has_written or any(session.states[host].pending for host in running)):
        _reload(session, running, "in force, except for what needs a restart" if change.needs_restart else "in force")
    _write(session, plan, plan.joiners)


def _write(session: ClusterSession, plan: ChangePlan, hosts: Iterable[TargetHost]) -> bool:
    """Install the files that differ on these hosts. Return whether there were any."""
    requests = {}
    is_private = any(state.private for host, state in session.states.items() if host.local)
    for host in sorted(hosts):
        state = session.states[host]
        private = is_private and (host in plan.joiners or (plan.copies_local_file and not state.private))
        key, users = plan.keys.get(host), plan.users.get(host, {})
        files = uploads(state, plan.files[host], key, users, private=private, is_added=host == plan.added)
        if files:
            requests[host] = operations.Write(files, plan.superseded.get(host, []), plan.backup)
    if requests:
        session.step("write", operations.WRITE, requests, "written")
    return bool(requests)


def _reload(session: ClusterSession, running: Sequence[TargetHost], result: str) -> None:
    """Reload each partition once, and wait until every running node has its file in force."""

    def obstacle(state: State) -> str:
        return f"not in force: {listed(state.pending)}" if state.pending else ""

    partitions = {tuple(node.id for node in session.views[host].nodes if node.member): host for host in reversed(running)}
    session.step("reload", operations.RELOAD, dict.fromkeys(partitions.values(), Message()), "reloaded its partition")
    session.wait("verify", running, result, obstacle, compare=True)


def start(session: ClusterSession, hosts: Iterable[TargetHost]) -> None:
    """Start and enable the daemons."""
    session.step("start", operations.START, dict.fromkeys(hosts, Message()), lambda reply: reply.how)


def summarize(session: ClusterSession, change: Validated) -> None:
    """After a command's last change, print what still needs a restart; in a dry run, the votes before and afterwards."""
    if session.dry_run:
        review.show_end_state(session.states, change.plan.files)
    elif change.needs_restart:
        print(printable(f"To apply {listed(change.needs_restart)}, run corosyncctl restart --all."))
