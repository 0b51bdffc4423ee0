"""Gives Pacemaker's key to a host that joins, and takes it from one that leaves. The functions raise Failed."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping

from corosyncctl.agent import operations
from corosyncctl.agent.protocol import HostFailure, Message
from corosyncctl.agent.session import ClusterSession, Leaver
from corosyncctl.agent.state import State, with_old_agent
from corosyncctl.pacemaker.host_files import KEY_FILE, PacemakerFiles
from corosyncctl.ssh import TargetHost
from corosyncctl.tool import Failed, listed, printable


def provide_key(session: ClusterSession, hosts: Collection[TargetHost], established: Collection[TargetHost] = ()) -> None:
    """Give the other hosts' key to these hosts, unless they have one of those keys, or are ``established`` and have any.

    Hosts that have the resources count first. If they disagree, the most common key wins, and then this node's.
    """
    if not hosts or session.states.keys() <= {*hosts} - {*established}:
        return
    files = _read(session, session.states)
    newcomers = [host for host in hosts if not (host in established and files[host].key)]
    keys = {host: found.key for host, found in files.items() if found.key and host not in newcomers}
    keys = {host: key for host, key in keys.items() if _has_resources(session.states[host])} or keys
    lacking = [host for host in newcomers if files[host].key not in keys.values()]
    if not (keys and lacking):
        return
    counts = Counter(keys.values())
    source = max(sorted(keys), key=lambda host: (counts[keys[host]], host.local))
    if len(counts) > 1 and any(map(_has_remote_nodes, session.states.values())):
        text = f"{KEY_FILE} differs among the nodes, and that of {source.name} is copied. Give all the key of the remote nodes"
        print(printable(f"Warning: {text}."))
    if session.dry_run:
        print(printable(f"{listed(host.name for host in lacking)} would get {KEY_FILE} from {source.name}."))
        return
    with session.agents.own_copy_on(with_old_agent(session.states)):
        key = session.agents.ask(operations.PACEMAKER_KEY, {source: Message()})[source]
        if isinstance(key, HostFailure):
            raise Failed(f"{source.name}: {key.reason}")
        session.step("key", operations.INSTALL_PACEMAKER_KEY, dict.fromkeys(lacking, key), lambda reply: reply.how)


def _has_resources(state: State) -> bool:
    return state.cib is not None and state.cib.has_resources


def _has_remote_nodes(state: State) -> bool:
    return bool(state.dependents and state.dependents.pacemaker and state.dependents.pacemaker.remote_nodes)


def mention_others(session: ClusterSession, joiner: TargetHost) -> None:
    """Name the other files that this node has, and that the joining host lacks or has in another version."""
    local = next(host for host in session.states if host.local)
    files = _read(session, {host: session.states[host] for host in (local, joiner)})
    if paths := [path for path, digest in files[local].others.items() if files[joiner].others.get(path) != digest]:
        print(printable(f"These files are missing or different on {joiner.name}, and are left to you: {', '.join(paths)}."))


class LeaversKey:
    """Pacemaker's key on a node that is being removed. It lets its holder run resource agents on every remote node."""

    def __init__(self, session: ClusterSession, leaver: Leaver, hosts: Collection[TargetHost]) -> None:
        """Look at the leaving node, if it was reached, and at the ``hosts`` that stay."""
        self._session = session
        self._leaver = leaver
        keys = {host: found.key for host, found in _read(session, leaver.states).items() if found.key}
        staying = _read(session, {host: session.states[host] for host in hosts}) if keys else {}
        self._copies = [found.key for found in staying.values() if found.key]
        self._holders = [host for host, key in keys.items() if key in self._copies]
        self.is_kept = len(keys) > len(self._holders)
        """Whether the node has a key that no remaining node has."""

    def announce(self) -> None:
        """Say what ``delete`` would do, for a dry run."""
        for host in self._holders:
            print(printable(f"{KEY_FILE} would be deleted on {host.name}."))

    def delete(self) -> None:
        """Have the stopped node delete its key, if another node has it."""
        session = self._session
        requests = dict.fromkeys(self._holders, operations.DeletePacemakerKey(self._copies))
        if requests:
            with session.agents.own_copy_on(with_old_agent(self._leaver.states)):
                session.step("key", operations.DELETE_PACEMAKER_KEY, requests, f"{KEY_FILE} is deleted")


def _read(session: ClusterSession, states: Mapping[TargetHost, State]) -> dict[TargetHost, PacemakerFiles]:
    current = {**states, **session.agents.states_from_own_copy(with_old_agent(states))}
    return {host: state.pacemaker_files or PacemakerFiles() for host, state in current.items()}
