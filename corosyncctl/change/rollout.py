"""Brings new configuration files into force on all nodes: inspect, validate, write, reload.

A rollout keeps no state and only moves forward. Each step is derived from what the nodes have now, so rerunning an interrupted
command completes it. Nothing is written until every node has validated its file, and nothing is reloaded until all have it.
"""

from __future__ import annotations

import argparse
import base64
import difflib
import hashlib
import signal
import time
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager
from typing import Final, NoReturn

from corosyncctl import terminal
from corosyncctl.change.agent import PROXMOX_FILE, Json
from corosyncctl.change.editor import Editor, editor
from corosyncctl.change.edits import TOTEM, redacted, shared_settings, version_of
from corosyncctl.change.hosts import Agents, Host, State
from corosyncctl.cluster.snapshot import Snapshot
from corosyncctl.tool import Failed, counted, listed, printable
from corosyncd.config.differences import differences

SETTLE_SECONDS: Final = 90.0
"""How long nodes may take to join, links to come up, or a reload to take effect."""
POLL_SECONDS: Final = 0.5


class Rollout:
    """One change. Callers fill ``files`` and ``keys``, then call the steps in order. Each raises Failed."""

    def __init__(self, config: str) -> None:
        """No host is contacted yet."""
        self.agents = Agents(config)
        self.states: dict[Host, State] = {}
        self.files: dict[Host, dict[str, str]] = {}
        """What each host is to have, by path."""
        self.keys: dict[Host, bytes] = {}
        """For the hosts that need the key."""
        self.superseded: dict[Host, list[str]] = {}
        """Files that are renamed when the host gets its configuration in the other format."""
        self.begun = False

    def step(self, title: str, operation: str, requests: Mapping[Host, Json], result: Callable[[Json], str]) -> dict[Host, Json]:
        """Run an operation and print a line per node. It fails if any reply has a ``failure`` or ``errors``."""
        with terminal.progress(title, (host.name for host in requests)) as finished:

            def done(host: Host, reply: Json) -> None:
                problem = _problem(operation, reply)
                finished(host.name, problem or result(reply), not problem)

            replies = self.agents.ask(operation, requests, done)
        if failed := [host.name for host, reply in replies.items() if _problem(operation, reply)]:
            raise Failed(f"the step '{title}' failed on {listed(failed)}")
        return replies

    def inspect(self, hosts: Iterable[Host], **request: object) -> None:
        """Read the state of hosts that must take part."""
        replies = self.step(
            "inspect", "inspect", dict.fromkeys(hosts, request), lambda each: f"{each['version']}, {each['daemon']}"
        )
        self.states |= {host: State.from_json(reply) for host, reply in replies.items()}
        for host, state in self.states.items():
            refuse_proxmox(state, host.name)
            if state.daemon == "hung":
                raise Failed(f"the daemon on {host.name} does not respond; see corosyncctl explain --ssh")

    @property
    def views(self) -> dict[Host, Snapshot]:
        """The snapshots of the running nodes."""
        return {host: state.snapshot for host, state in self.states.items() if state.snapshot}

    def edit(self, hosts: Iterable[Host], change: Callable[[Editor], None]) -> None:
        """Edit each host's own files, and verify that they then agree."""
        for host in hosts:
            if not self.states[host].files:
                raise Failed(f"{host.name} has no configuration; run corosyncctl config sync first")
            editors = [editor(path, text) for path, text in self.states[host].files.items()]
            for file in editors:
                change(file)
            self.files[host] = {file.name: file.text for file in editors}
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
        """Give all files this config_version, if the cluster uses that setting."""
        for files in self.files.values() if used else ():
            for path, text in files.items():
                file = editor(path, text)
                file.put(TOTEM, "config_version", str(version))
                files[path] = file.text

    def _each_file(self) -> Iterator[tuple[Host, str, bool]]:
        for host, files in self.files.items():
            yield from ((host, path, text != self.states[host].files.get(path)) for path, text in files.items())

    def validate(self, leaving: Collection[int] = ()) -> None:
        """Have every host check its file, and refuse what would cost quorum or cut a member off. Then show the change."""
        requests = {host: {"files": files, "node": host.id, "new_key": host in self.keys} for host, files in self.files.items()}
        replies = self.step("validate", "check", requests, lambda _: "valid")
        for host, reply in replies.items():
            if view := self.views.get(host):
                _refuse_harm(view, reply, leaving)
        self._show(next((reply for reply in replies.values() if "consequences" in reply), {}))

    def _show(self, reply: Json) -> None:
        screen = terminal.console()
        changed = [(host, path) for host, path, differs in self._each_file() if differs]
        for host, path in changed[:1]:
            before, after = (
                redacted(path, files.get(path, "")).splitlines() for files in (self.states[host].files, self.files[host])
            )
            screen.line()
            screen.print(terminal.text(f"{path} on {listed(each.name for each, _ in changed)}; the change on {host.name}:"))
            for line in list(difflib.unified_diff(before, after, n=1, lineterm=""))[2:]:
                screen.print(terminal.text(line.expandtabs(4), {"+": "green", "-": "red"}.get(line[0], "dim")), soft_wrap=True)
        for name, (before, after) in reply.get("consequences", {}).items():
            print(printable(f"{name}: {before} → {after}"))
        if reply.get("needs_restart"):
            print(printable(f"Takes effect only after a restart of every node: {', '.join(reply['needs_restart'])}"))
        print(flush=True)

    def write(self) -> None:
        """Install what has changed. The lowest node id goes first, so that of two concurrent commands one fails there."""
        requests: dict[Host, Json] = {}
        for host in sorted(self.files):
            state, files = self.states[host], {}
            if host in self.keys:
                files[state.key_file] = _upload(self.keys[host], state.key_digest) | {"mode": 0o400}
            for path, text in self.files[host].items():
                if text != (old := state.files.get(path)):
                    previous = None if old is None else hashlib.sha256(old.encode(errors="surrogateescape")).hexdigest()
                    files[path] = _upload(text.encode(errors="surrogateescape"), previous)
                    if old is None and redacted(path, text) != text:
                        files[path]["mode"] = 0o600
            if files:
                requests[host] = {"files": files, "superseded": self.superseded.get(host, [])}
        self.begun |= bool(requests)
        order = sorted(requests, key=lambda host: host.id)
        for hosts in filter(None, (order[:1], order[1:])):
            self.step("write", "write", {host: requests[host] for host in hosts}, lambda _: "written")

    def reload(self) -> None:
        """Reload each partition once, unless everything is in force, and verify the result on every running node."""
        views = {host: view for host, view in self.views.items() if host in self.files}
        if not self.begun and not any(self.states[host].pending for host in views):
            return
        self.begun = True
        partitions = {tuple(node.id for node in view.nodes if node.member): host for host, view in reversed(views.items())}
        self.step("reload", "reload", {host: {} for host in partitions.values()}, lambda _: "reloaded its partition")
        self.wait(
            "verify", views, "in force", lambda state: state.pending and f"not in force: {listed(state.pending)}", compare=True
        )

    def start(self, hosts: Iterable[Host]) -> None:
        """Start and enable the daemons."""
        self.begun = True
        self.step("start", "start", {host: {} for host in hosts}, lambda reply: str(reply["how"]))

    def wait(
        self, title: str, hosts: Iterable[Host], result: str, obstacle: Callable[[State], object], *, compare: bool = False
    ) -> None:
        """Poll each host until ``obstacle`` returns nothing for it."""
        waiting = list(hosts)
        deadline = time.monotonic() + SETTLE_SECONDS
        with terminal.progress(title, (host.name for host in waiting)) as finished:
            while waiting:
                late = time.monotonic() > deadline
                problems = {
                    host: state
                    if isinstance(state, str)
                    else obstacle(state)
                    if state.snapshot
                    else f"the daemon is {state.daemon}"
                    for host, state in self.agents.states(waiting, compare=compare).items()
                }
                for host, problem in problems.items():
                    if late or not problem:
                        finished(host.name, str(problem or result), not problem)
                waiting = [host for host, problem in problems.items() if problem]
                if waiting and late:
                    raise Failed(f"the step '{title}' did not finish within {SETTLE_SECONDS:g} s; see corosyncctl explain --ssh")
                time.sleep(POLL_SECONDS if waiting else 0)

    def wait_connected(self, hosts: Collection[Host]) -> None:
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

    def fetch_key(self, host: Host) -> bytes:
        """Return a host's key file."""
        reply = self.agents.ask("key", {host: {"key_file": self.states[host].key_file}})[host]
        if "failure" in reply:
            raise Failed(f"{host.name}: {reply['failure']}")
        return base64.b64decode(reply["data"])


def _problem(operation: str, reply: Json) -> str:
    problems = reply.get("errors" if operation == "check" else "failed", [])
    return str(reply.get("failure") or "; ".join(problems[:3]))


def _upload(data: bytes, previous: str | None) -> Json:
    return {"data": base64.b64encode(data).decode(), "previous": previous}


def refuse_proxmox(state: State, name: str) -> None:
    """Raise Failed on a host where pmxcfs would overwrite the file."""
    if state.proxmox:
        raise Failed(
            f"Proxmox VE manages the configuration of {name}: use pvecm (create, add, delnode), or edit {PROXMOX_FILE} as its "
            "manual describes"
        )


def _refuse_harm(view: Snapshot, reply: Json, leaving: Collection[int]) -> None:
    links, votes = ({int(node): value for node, value in reply[name].items()} for name in ("links", "votes"))
    staying = [node for node in view.nodes if node.member and node.id not in leaving]
    for node in staying:
        if node.id not in links:
            raise Failed(f"{node.name} is a member but not in the new nodelist; use corosyncctl node remove")
        if not any(link.connected and link.number in links[node.id] for link in node.links):
            raise Failed(f"{view.name(view.node)} would have no working link to {node.name}; bring another link up first")
    if view.quorate and view.votes:
        needed = int(reply.get("consequences", {}).get("votes needed", [0, view.votes.needed])[1])
        present = sum(votes[node.id] for node in staying) + view.votes.device_votes
        if present < needed:
            absent = listed(node.name for node in view.missing if node.id in links)
            advice = f"; bring back or remove {absent} first" if absent else ""
            raise Failed(f"the cluster would lose quorum: {counted(present, 'vote')} present, {needed} needed{advice}")


@contextmanager
def rolling_out(options: argparse.Namespace) -> Iterator[Rollout]:
    """Yield a rollout. A failure or an interrupt is reported with whether anything was changed."""

    def interrupt(number: int, _frame: object) -> NoReturn:
        raise Failed(f"interrupted by {signal.Signals(number).name}")

    rollout = Rollout(options.config)
    before = {number: signal.signal(number, interrupt) for number in (signal.SIGINT, signal.SIGTERM)}
    try:
        yield rollout
    except Failed as error:
        outcome = "The change is incomplete. Rerun the same command to finish it." if rollout.begun else "Nothing was changed."
        raise Failed(f"{error}.\n{outcome}") from None
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)


def participants(local: State, skipped: Collection[str]) -> list[Host]:
    """Return the configured nodes without the skipped ones, this node first."""
    refuse_proxmox(local, "this host")
    hosts = local.hosts()
    if not any(host.local for host in hosts):
        raise Failed(local.errors[0] if local.errors else "this host is not in its own nodelist; run the command on a node")
    members = {node.id for node in local.snapshot.nodes if node.member} if local.snapshot else set()
    for name in skipped:
        host = next((host for host in hosts if host.name == name), None)
        if host is None or host.local or host.id in members:
            raise Failed(f"--skip {name}: expected another configured node that is not a member")
    return sorted((host for host in hosts if host.name not in skipped), key=lambda host: not host.local)


def conclude(options: argparse.Namespace, message: str) -> int:
    """Print the outcome of a command, and return its exit status."""
    print(printable("Dry run: nothing was changed." if options.dry_run else message))
    if getattr(options, "skip", None) and not options.dry_run:
        print(printable(f"Run corosyncctl config sync before {listed(options.skip)} starts again."))
    return 0
