"""The steps of every cluster change: lock, inspect, validate, stop the leaving node, write, reload, and set up joining nodes.

A rollout keeps no state and never rolls back. Each step is derived from what the nodes have now, so rerunning an interrupted
command completes it. Nothing is written until every node has validated its file, and nothing is reloaded until every node has
received its file. ``validate`` asks the guard, and must precede ``apply``.
"""

from __future__ import annotations

import argparse
import base64
import time
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import replace
from typing import Final, TypeVar

from corosyncctl import terminal
from corosyncctl.agent import operations
from corosyncctl.agent.client import Agents
from corosyncctl.agent.protocol import HostFailure, Message, Operation, Reply, Request
from corosyncctl.agent.state import State, facts_of, known_hosts
from corosyncctl.change import review
from corosyncctl.change.refusals import (
    refuse_bystanders,
    refuse_isolation,
    refuse_loopback,
    refuse_old_release,
    refuse_proxmox,
    refuse_unconfigured,
)
from corosyncctl.change.uploads import uploads
from corosyncctl.cluster.prediction import keys_from
from corosyncctl.cluster.snapshot import Snapshot
from corosyncctl.config_files.editor import Editor, editor
from corosyncctl.config_files.edits import TOTEM, settings_of, shared_settings, version_of
from corosyncctl.config_files.file_keys import all_keys_of, keys_of
from corosyncctl.guard.judge import judge
from corosyncctl.guard.steps import How, Reconfigure, Step, Stop
from corosyncctl.guard.verdict import Verdict
from corosyncctl.guard.vote_change import Participant, Plan
from corosyncctl.ssh import TargetHost
from corosyncctl.tool import Failed, listed, printable
from corosyncd.config.differences import differences

SETTLE_SECONDS: Final = 90.0
"""How long nodes may take to join, links to come up, or a reload to take effect."""
POLL_SECONDS: Final = 0.5
LONGEST_POLL: Final = 10
"""The factor up to which the pause between polls grows."""
FIRST_EXPLAIN_SECONDS: Final = 10.0
EXPLAIN_SECONDS: Final = 30.0
"""When a wait first prints its reason, and how often it repeats it."""

T = TypeVar("T")


class Rollout:
    """One change to the cluster's configuration.

    Call ``begin``, fill in ``files`` and ``keys``, and then call ``validate`` and ``apply``. Each method raises Failed.
    """

    def __init__(self, options: argparse.Namespace) -> None:
        """Initialise the rollout without contacting any host."""
        self.agents = Agents(options.config)
        self.dry_run: bool = getattr(options, "dry_run", False)
        self.force: bool = getattr(options, "force", False)
        """Whether content that only some nodes have may be discarded."""
        self.two_node: bool = getattr(options, "two_node", False)
        """Whether two_node may be turned on."""
        self.keeps_sbd_rules = False
        """Whether to refuse files that newly break a watchdog rule. The commands that change nodes or votes only warn of that."""
        self.copies_local_file = False
        """Whether every node gets a copy of this node's file, as a joining one does, and so must keep it as private."""
        self.allowed_outages: list[str] = getattr(options, "allow_outage", [])
        """The resources that may be down while a node is."""
        self._assumed_down: list[str] = getattr(options, "assume_down", [])
        self._skipped: list[str] = [*getattr(options, "skip", []), *self._assumed_down]
        self.states: dict[TargetHost, State] = {}
        self.files: dict[TargetHost, dict[str, str]] = {}
        """The planned content of each host's files, by path."""
        self.keys: dict[TargetHost, bytes] = {}
        """The key to install on each host that needs it."""
        self.users: dict[TargetHost, dict[str, str]] = {}
        """Files to put into uidgid.d, by name."""
        self.superseded: dict[TargetHost, list[str]] = {}
        """Files that are renamed when the host gets its configuration in the other format."""
        self.joiners: set[TargetHost] = set()
        """Stopped hosts that have no configuration for this cluster.

        They get their files last, so that they cannot vote early.
        """
        self.added: TargetHost | None = None
        """The joining host of ``node add``, which is marked for its first ``start``."""
        self.leaver: TargetHost | None = None
        """The node that is being removed."""
        self.leaver_failure = ""
        """Why the leaving node cannot be stopped; empty if it can."""
        self.leaver_states: dict[TargetHost, State] = {}
        """The leaving node's state, if it was reached."""
        self.leaver_has_key = True
        """False once the leaving node has deleted the key."""
        self.needs_restart: list[str] = []
        """The settings of the validated files that a reload does not apply."""
        self._effects: list[bool] = []
        self._may_skip = hasattr(options, "skip")
        self._edited: set[TargetHost] = set()
        self._said: set[str] = set()
        self._validated = False
        self._stand_alone = False
        self._backup = True
        self._edits_files = True

    def begin(
        self, *, joiner: TargetHost | None = None, leaver: str = "", check_names: bool = True, edits_files: bool = True
    ) -> list[TargetHost]:
        """Lock and inspect this node's cluster. Return the nodes that stay in it and are not skipped, this node first.

        A ``joiner``, and the ``leaver`` with this name or id, are locked as well, but are not returned. Without ``check_names``,
        the caller must call ``refuse_unknown`` itself. Without ``edits_files``, it may run on Proxmox VE.
        """
        self._edits_files = edits_files
        if self.agents.uses_copy:  # On busy hosts, the first result can take half a minute.
            print("Copying corosyncctl to the nodes, and inspecting them.", flush=True)
        before = self.agents.local_state()
        if edits_files:
            refuse_proxmox(before, "this host")
        configured = before.hosts()
        if not any(host.local for host in configured):
            raise Failed(before.errors[0] if before.errors else "this host is not in its own nodelist; run the command on a node")
        self.leaver = next((host for host in known_hosts(before) if leaver in (host.name, str(host.id))), None)
        if self.leaver and self.leaver.local:
            raise Failed(f"{self.leaver.name} is this node; run the command on a node that stays")
        apart = [*self._skipped, *(host.name for host in (joiner, self.leaver) if host)]
        hosts = sorted((host for host in configured if host.local or host.name not in apart), key=lambda host: not host.local)
        self.lock([*hosts, *([joiner] if joiner and joiner.name != hosts[0].name else [])], skippable=hosts)
        self.inspect(hosts)
        if known_hosts(self.local) != known_hosts(before):
            raise Failed("another command has just changed the nodes; check the result, and run this one again")
        if check_names:
            self.refuse_unknown()
        if self.leaver and not self.leaver_failure:
            self._inspect_leaver(self.leaver)
        return hosts

    def refuse_unknown(self, *, but: Collection[str] = ()) -> None:
        """Raise Failed if a node to skip is unknown. Nodes listed only in backups are accepted, so that a change can be rerun."""
        backups = [replace(state, files=state.previous_files) for state in self.states.values()]
        known = {host.name for state in (self.local, *backups) for host in known_hosts(state)}.union(but)
        known -= {host.name for host in self.states if host.local}
        for name in self._skipped:
            if name not in known:
                others = listed(host.name for host in self.local.hosts())
                raise Failed(f"cannot skip {name}: expected another node, such as {others}; omit a node that is already removed")

    def lock(self, hosts: Collection[TargetHost], *, skippable: Collection[TargetHost] = ()) -> None:
        """Take the cluster lock on these hosts, and on the leaving node if it is reachable. A dry run takes no locks."""
        if self.leaver and self.leaver.name in self._skipped:
            self.leaver_failure = "it is skipped"
        leavers = [self.leaver] if self.leaver and not self.leaver_failure else []
        failed = {} if self.dry_run else self.agents.lock.acquire([*hosts, *leavers])
        if self.leaver and self.leaver in failed:
            self.leaver_failure = failed.pop(self.leaver).error
        if failed:
            lines = "".join(f"{host.name}: {failed[host].error}\n" for host in sorted(failed))
            hint = _skip_hint(host for host in skippable if host in failed and failed[host].unreachable)
            if any(host.local and "Permission denied" in reply.error for host, reply in failed.items()):
                hint = "; run the command as root"
            raise Failed(f"{lines}The step 'lock' failed on {listed(host.name for host in sorted(failed))}{hint}")

    @property
    def local(self) -> State:
        """This node's state, as inspected under the lock."""
        return next(state for host, state in self.states.items() if host.local)

    @property
    def changed(self) -> bool:
        """Whether a host has been changed, or may have been by an action that failed or was interrupted."""
        return any(self._effects)

    @property
    def has_acted(self) -> bool:
        """Whether the command has got past its checks, to an action that can change a host."""
        return bool(self._effects)

    def act(self, action: Callable[[], T], is_change: Callable[[T], bool]) -> T:
        """Run an action that can change a host, and return its result. It counts as a change until ``is_change`` denies that."""
        self._effects.append(True)
        result = action()
        self._effects[-1] = is_change(result)
        return result

    def ask(
        self,
        operation: Operation[Request, Reply],
        requests: Mapping[TargetHost, Request],
        done: Callable[[TargetHost, Reply | HostFailure], None] | None = None,
    ) -> dict[TargetHost, Reply | HostFailure]:
        """Run an operation on these hosts in parallel, and record whether it has changed any. ``done`` gets each reply."""
        if not (operation.needs_lock and requests):
            return self.agents.ask(operation, requests, done)
        return self.act(
            lambda: self.agents.ask(operation, requests, done),
            lambda replies: any(isinstance(reply, HostFailure) or reply.changed for reply in replies.values()),
        )

    def step(
        self,
        title: str,
        operation: Operation[Request, Reply],
        requests: Mapping[TargetHost, Request],
        result: str | Callable[[Reply], str],
    ) -> dict[TargetHost, Reply]:
        """Run an operation and print a line per node. It fails if any host fails or reports a problem."""
        self.agents.lock.verify()
        with terminal.progress(title, (host.name for host in requests)) as finished:

            def done(host: TargetHost, reply: Reply | HostFailure) -> None:
                if isinstance(reply, HostFailure):
                    finished(host.name, reply.reason, False)
                elif reply.problems:
                    finished(host.name, "; ".join(reply.problems[:3]), False)
                else:
                    finished(host.name, result if isinstance(result, str) else result(reply), True)

            replies = self.ask(operation, requests, done)
        good = {host: reply for host, reply in replies.items() if not isinstance(reply, HostFailure) and not reply.problems}
        if failed := [host.name for host in replies if host not in good]:
            down = [host for host, reply in replies.items() if isinstance(reply, HostFailure) and reply.unreachable]
            hint = _skip_hint(down) if self._may_skip and not self.states else ""
            raise Failed(f"the step '{title}' failed on {listed(failed)}{hint}")
        return good

    def inspect(self, hosts: Iterable[TargetHost], *, key_file: str = "") -> None:
        """Read the state of hosts that must take part."""
        requests = dict.fromkeys(hosts, operations.Inspect(details=True, installed=True, key_file=key_file))
        self.states |= self.step("inspect", operations.INSPECT, requests, lambda each: f"{each.version}, {each.daemon}")
        for host, state in self.states.items():
            refuse_old_release(state, host.name)
            if self._edits_files:
                refuse_proxmox(state, host.name)
            if state.daemon == "hung":
                raise Failed(f"the daemon on {host.name} does not respond; see corosyncctl explain --ssh")

    @property
    def unaccounted(self) -> list[str]:
        """The nodes that the command has not reached, and that may be running with an old configuration."""
        names = [*self._skipped, *([self.leaver.name] if self.leaver and self.leaver_failure else [])]
        return [name for name in dict.fromkeys(names) if name not in self._assumed_down]

    def plan_again(self, hosts: Iterable[TargetHost]) -> None:
        """Begin another change under the same lock. Each FILE.bak keeps the content from before the first change."""
        self.files, self.keys, self.users, self.superseded, self.joiners = {}, {}, {}, {}, set()
        self._assumed_down = [name for name in self._assumed_down if not (self.leaver and self.leaver.name == name)]
        self.leaver, self.leaver_states, self._backup = None, {}, False
        self.inspect(hosts)

    def _inspect_leaver(self, leaver: TargetHost) -> None:
        state = self.agents.states([leaver], compare=False, installed=True, dependents=True)[leaver]
        if isinstance(state, str):
            self.leaver_failure = state
            return
        refuse_old_release(state, leaver.name)
        refuse_proxmox(state, leaver.name)
        cluster = {_cluster_name(each.files) for each in (state, self.local) if each.files}
        if state.node not in (None, leaver.id) or len(cluster) > 1 or _has_other_peers(state, self.local, leaver):
            raise Failed(
                f"the host that ssh reaches as {leaver.name} is another node, or belongs to another cluster; "
                f"to leave that host alone, add --skip {leaver.name}"
            )
        self.leaver_states = {leaver: state}

    def recall_leaver(self, leaver: TargetHost) -> None:
        """Record a node that an earlier run removed as the leaving node, and check whether its daemon was stopped."""
        state = "it is skipped" if leaver.name in self._skipped else self.agents.states([leaver], compare=False)[leaver]
        self.leaver = leaver
        self.leaver_failure = state if isinstance(state, str) else "" if state.daemon == "stopped" else "it is running"

    @property
    def views(self) -> dict[TargetHost, Snapshot]:
        """The snapshots of the running nodes."""
        return {host: state.snapshot for host, state in self.states.items() if state.snapshot}

    def edit(self, hosts: Iterable[TargetHost], change: Callable[[Editor], None]) -> None:
        """Edit each host's own files, and verify that they then agree."""
        for host in hosts:
            refuse_unconfigured(self.states, [host])
            if not self.states[host].files:
                raise Failed(f"{host.name} has no configuration; run corosyncctl config sync first")
            editors = [editor(path, text) for path, text in self.states[host].files.items()]
            for file in editors:
                change(file)
            self.files[host] = {file.name: file.text for file in editors}
            self._edited.add(host)
        (first, wanted), *others = (
            (host, shared_settings(*file)) for host, files in self.files.items() for file in files.items()
        )
        for host, settings in others:
            if rows := differences(wanted, settings):
                raise Failed(
                    f"the configurations of {first.name} and {host.name} differ in {listed(row.key for row in rows)}.\n"
                    "Rerun an interrupted command, or run corosyncctl config sync on a node with the correct file"
                )
        old = [(version_of(path, self.states[host].files[path]), changed) for host, path, changed in self._each_file()]
        done, todo = ([version for version, changed in old if changed is which] for which in (False, True))
        self.set_version(max([*done, max([*todo, self.running_version]) + bool(todo)]), any(done + todo))

    @property
    def running_version(self) -> int:
        """The highest config_version in force."""
        return max((node.config_version or 0 for view in self.views.values() for node in view.nodes if node.member), default=0)

    def set_version(self, version: int, used: bool) -> None:
        """Set config_version in all planned files, if the cluster uses that setting."""
        for files in self.files.values() if used else ():
            for path, text in files.items():
                file = editor(path, text)
                file.put(TOTEM, "config_version", str(version))
                files[path] = file.text

    def _each_file(self) -> Iterator[tuple[TargetHost, str, bool]]:
        for host, files in self.files.items():
            yield from ((host, path, text != self.states[host].files.get(path)) for path, text in files.items())

    def validate(self, *, device_stopped: bool = False) -> None:
        """Have every host check its file, show the change, and refuse it unless it is safe.

        ``device_stopped`` promises that the quorum device stops voting before the reload. A newly added device must not vote
        until after the reload.
        """
        requests = {
            host: operations.Check(files, host.id, host in self.keys, self.users.get(host, {}))
            for host, files in self.files.items()
        }
        replies = self.step("validate", operations.CHECK, requests, "valid")
        review.show_diffs(self.states, self.files)
        refuse_isolation(self.files, replies)
        review.warn_of_lost_protection(self.states, self.files)
        review.show_effects(self.users, replies)
        self.needs_restart = [name for reply in replies.values() for name in reply.needs_restart]
        refuse_loopback(replies)
        refuse_bystanders(self.views, replies, self._assumed_down, self.leaver, self.leaver_failure)
        verdict = self.judge(device_stopped=device_stopped)
        self.obey(verdict)
        self._stand_alone = verdict.stand_alone
        replaced = [host for host in self.files if not (host in self._edited or self.force or self.states[host].has_only_example)]
        if lost := review.discarded(self.states, self.files, replaced, self.running_version):
            lines = "".join(f"{host.name} would lose {listed(items)}\n" for host, items in lost.items())
            raise Failed(f"{lines}Copy anything worth keeping into this node's file, or add --force to discard it")
        self._validated = True

    def obey(self, verdict: Verdict, *, force: bool = False) -> None:
        """Raise Failed if the guard objects. Otherwise print whatever it has not said before."""
        verdict.enforce(force=force)
        for line in verdict.lines():
            if line not in self._said:
                self._said.add(line)
                print(printable(line), flush=True)

    def judge(self, *, device_stopped: bool = False, new_key: bool = False) -> Verdict:
        """Ask the guard about the planned files and the leaving node."""
        keys = {host.id: all_keys_of(files) for host, files in self.files.items()}
        switches = new_key or self._switches_encryption()
        steps: list[Step] = [Reconfigure(keys, self._plan(device_stopped), self.keeps_sbd_rules, switches)] if keys else []
        if self.leaver and self.leaver.name not in self._assumed_down:
            steps.append(Stop([self.leaver.id], How.REMOVE))
        return judge(facts_of(self.states | self.leaver_states), steps)

    def _switches_encryption(self) -> bool:
        """Return whether the planned files have another key, cipher or hash than the ring uses.

        A node whose file has been edited by hand, and is edited again, may be returning to what is in force. The others tell.
        """
        running = [(self.states[host], files) for host, files in self.files.items() if self.states[host].snapshot]
        edits = [(state.has_pending_encryption, state.changes_encryption(files)) for state, files in running]
        return any(by_hand != planned for by_hand, planned in edits) or set(edits) == {(True, True)}

    def _plan(self, device_stopped: bool) -> Plan:
        known = {host.name: host.id for state in self.states.values() for host in known_hosts(state)}
        participants = []
        for host, files in self.files.items():
            state = self.states[host]
            if not state.snapshot and (not state.files or _cluster_name(state.files) != _cluster_name(files)):
                self.joiners.add(host)
            current = None if host in self.joiners else keys_of(state.files)
            participants.append(Participant(host.id, state.snapshot, keys_from(state.voting or {}), current, keys_of(files)))
        return Plan(
            participants,
            names={node: name for name, node in known.items()} | {host.id: host.name for host in self.files},
            leaver=self.leaver.id if self.leaver and not self.leaver_failure else None,
            assumed_down=[known[name] for name in self._assumed_down if name in known],
            two_node=self.two_node,
            device_stopped=device_stopped,
        )

    def apply(self, *on_retired: Callable[[], None]) -> None:
        """Make the validated change. A dry run does nothing.

        ``on_retired`` are called once the leaving node has stopped. The files still list it then, so a rerun reaches it again.
        """
        assert self._validated
        if not self.dry_run:
            if self.leaver and not self.leaver_failure:
                self._retire(self.leaver)
                for clean_up in on_retired:
                    clean_up()
            has_written = self._write(host for host in self.files if host not in self.joiners)
            self._reload(has_written)
            self._write(self.joiners)
        self._validated = False

    def _retire(self, leaver: TargetHost) -> None:
        def obstacle(state: State) -> str:
            node = state.snapshot and state.snapshot.find(str(leaver.id))
            return f"{leaver.name} is still a member" if node and node.member else ""

        alone = list(self.views) if self._stand_alone else []
        if alone:
            self.step("prepare", operations.STAND_ALONE, dict.fromkeys(alone, operations.StandAlone(True)), "may continue alone")
            self.wait("prepare", alone, "needs one vote", _needs_partner)
        result = "stopped and disabled"
        if files := self.leaver_states[leaver].files:
            result += f"; its configuration is now {listed(f'{path}.removed' for path in files)}"
        try:
            self.leaver_has_key = self.step("stop", operations.RETIRE, {leaver: Message()}, result)[leaver].has_key
        except Failed:
            if not any(isinstance(each, str) or not obstacle(each) for each in self.agents.states(alone, compare=False).values()):
                self.ask(operations.STAND_ALONE, dict.fromkeys(alone, operations.StandAlone(False)))
            raise
        self.wait("leave", self.views, f"continues without {leaver.name}", obstacle)

    def _write(self, hosts: Iterable[TargetHost]) -> bool:
        """Install the changed files. Return whether there were any."""
        requests = {}
        is_private = any(state.private for host, state in self.states.items() if host.local)
        for host in sorted(hosts):
            private = is_private and (host in self.joiners or (self.copies_local_file and not self.states[host].private))
            key, users, is_added = self.keys.get(host), self.users.get(host, {}), host == self.added
            if files := uploads(self.states[host], self.files[host], key, users, private=private, is_added=is_added):
                requests[host] = operations.Write(files, self.superseded.get(host, []), self._backup)
        if requests:
            self.step("write", operations.WRITE, requests, "written")
        return bool(requests)

    def _reload(self, has_written: bool) -> None:
        """Reload each partition once, unless everything is in force, and verify the result on every running node."""
        views = {host: view for host, view in self.views.items() if host in self.files}
        if not views or not (has_written or any(self.states[host].pending for host in views)):
            return
        partitions = {tuple(node.id for node in view.nodes if node.member): host for host, view in reversed(views.items())}
        self.step("reload", operations.RELOAD, dict.fromkeys(partitions.values(), Message()), "reloaded its partition")
        result = "in force, except for what needs a restart" if self.needs_restart else "in force"
        self.wait("verify", views, result, lambda state: state.pending and f"not in force: {listed(state.pending)}", compare=True)

    def start(self, hosts: Iterable[TargetHost]) -> None:
        """Start and enable the daemons."""
        self.step("start", operations.START, dict.fromkeys(hosts, Message()), lambda reply: reply.how)

    def wait(
        self, title: str, hosts: Iterable[TargetHost], result: str, obstacle: Callable[[State], object], *, compare: bool = False
    ) -> None:
        """Poll each host until ``obstacle`` reports no reason to keep waiting for it."""

        def problem(state: State | str) -> str:
            if isinstance(state, str):
                return state
            return str(obstacle(state) or "") if state.snapshot else f"the daemon is {state.daemon}"

        def look(waiting: Collection[TargetHost]) -> dict[TargetHost, str]:
            return {host: problem(state) for host, state in self.agents.states(waiting, compare=compare).items()}

        self.poll(title, hosts, result, look)

    def poll(
        self,
        title: str,
        hosts: Iterable[TargetHost],
        result: str,
        look: Callable[[Collection[TargetHost]], Mapping[TargetHost, str]],
        seconds: float = 0,
    ) -> None:
        """Call ``look`` with the remaining hosts until it has reported no problem for each.

        The limit is ``seconds``, but at least SETTLE_SECONDS. A long wait prints its reason.
        """
        waiting, seconds = list(hosts), max(seconds, SETTLE_SECONDS)
        began = time.monotonic()
        explain_at = began + FIRST_EXPLAIN_SECONDS
        with terminal.progress(title, (host.name for host in waiting)) as finished:
            while waiting:
                self.agents.lock.verify()
                asked = time.monotonic()
                late = asked > began + seconds
                problems = look(waiting)
                for host, problem in problems.items():
                    if late or not problem:
                        finished(host.name, problem or result, not problem)
                waiting = [host for host, problem in problems.items() if problem]
                if waiting and late:
                    raise Failed(f"the step '{title}' did not finish within {seconds:g} s; see corosyncctl explain --ssh")
                if waiting and time.monotonic() > explain_at:
                    explain_at = time.monotonic() + EXPLAIN_SECONDS
                    print(printable(f"{'waiting':9} {waiting[0].name}  {problems[waiting[0]]}"), flush=True)
                if waiting:  # Each poll starts an agent, so pause longer in a long wait, and if the hosts are slow to reply.
                    factor = 1 + (asked - began) / 5 + 2 * (time.monotonic() - asked)
                    time.sleep(POLL_SECONDS * min(factor, LONGEST_POLL))

    def wait_connected(self, hosts: Collection[TargetHost]) -> None:
        """Wait until these hosts are members of one ring, with all links between them up."""
        ids = {host.id for host in hosts}

        def obstacle(state: State) -> str:
            assert state.snapshot is not None
            nodes = [node for node in state.snapshot.nodes if node.id in ids]
            if absent := [node.name for node in nodes if not node.member]:
                return f"not in a ring with {listed(absent)}"
            return listed(
                f"link {link.number} to {node.name} is down" for node in nodes for link in node.links if not link.connected
            )

        self.wait("connect", hosts, "a member, with all links up", obstacle)

    def fetch_key(self, host: TargetHost) -> bytes:
        """Return a host's key file."""
        reply = self.agents.ask(operations.KEY, {host: operations.KeyFile(self.states[host].key_file)})[host]
        if isinstance(reply, HostFailure):
            raise Failed(f"{host.name}: {reply.reason}")
        return base64.b64decode(reply.data)


def _skip_hint(hosts: Iterable[TargetHost]) -> str:
    flags = " ".join(f"--skip {host.name}" for host in hosts if not host.local)
    return flags and f"; to skip the nodes that are down, add {flags}"


def _needs_partner(state: State) -> str:
    return "" if state.snapshot and state.snapshot.votes and state.snapshot.votes.needed == 1 else "still needs the other node"


def _has_other_peers(state: State, local: State, leaver: TargetHost) -> bool:
    """Return whether the leaver's nodelist has none of the nodes that stay. Many clusters have the default name."""
    own, staying = known_hosts(state), [host for host in known_hosts(local) if host.id != leaver.id]
    return bool(own) and not any(one.name == other.name or one.address == other.address for one in own for other in staying)


def _cluster_name(files: Mapping[str, str]) -> str | None:
    return next((settings_of(*file).get("totem.cluster_name") for file in files.items()), None)
