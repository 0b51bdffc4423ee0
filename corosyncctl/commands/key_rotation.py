"""``corosyncctl key rotate --ssh``: a rotation finishes, rolls back, or is repaired by the next run.

Until every node has installed the new key file, a failure or an interrupt rolls the rotation back. After that point it is never
rolled back.
"""

from __future__ import annotations

import os
import signal
from collections.abc import Collection
from contextlib import suppress
from dataclasses import replace
from typing import Final, NoReturn

from coroipc.errors import CorosyncError, TryAgain
from corosyncctl.agent.eligibility import refuse_old_release
from corosyncctl.agent.operations import RELOAD, Reloaded
from corosyncctl.agent.protocol import Message
from corosyncctl.agent.session import ClusterSession
from corosyncctl.change import rollout
from corosyncctl.change.key_files import KeyFiles, Unfinished, checksum
from corosyncctl.change.plan import ChangePlan
from corosyncctl.cluster.encryption import fingerprint_in_force, fingerprint_of
from corosyncctl.cluster.reload import reload_cluster, table
from corosyncctl.cluster.snapshot import ANSWER_SECONDS, time_limit
from corosyncctl.ssh import TargetHost
from corosyncctl.tool import Failed, polling, printable
from corosyncd.config.problems import LoadedConfiguration
from corosyncd.knet.key import LARGEST_KEY

CHANGE_SECONDS: Final = 30.0
"""How long the ring may take to switch keys after a reload."""
POLL_SECONDS: Final = 0.1
_INTERRUPTS: Final = (signal.SIGINT, signal.SIGTERM)
_RERUN: Final = "Run 'corosyncctl key rotate --ssh' again before you restart any node."


def rotate(session: ClusterSession, hosts: list[TargetHost], path: str, loaded: LoadedConfiguration, key: bytes) -> None:
    """Install ``key`` at ``path`` on the locked hosts and bring it into force. ``loaded`` is the local file. Raises Failed."""
    files = KeyFiles(session.agents.ssh, hosts, path, session.agents.lock.verify)
    for number in _INTERRUPTS:
        signal.signal(number, _interrupt)
    try:
        members = _check_reload(session, hosts)
        _prepare(files, path, loaded)
    except Unfinished as failure:
        raise Failed(f"{failure}\nNothing was changed: every configured node must be able to take the new key.") from None
    _distribute(files, key)
    try:
        session.agents.lock.verify()
        confirmed = _activate(replace(loaded, knet_key=key))
    except (Unfinished, CorosyncError, Failed) as failure:
        raise Failed(f"{failure}\nEvery node has the new key file, but the ring may not use it yet. {_RERUN}") from None
    _step(4, "reload", "every node uses the new key" if confirmed else "every node reads the new key")
    _reload_others(session, [host for host in hosts if host.id not in members])
    try:
        files.remove_previous(checksum(key))
    except Unfinished as failure:
        for line in str(failure).splitlines():
            _say(f"{line}; remove {path}.old there")


def _reload_others(session: ClusterSession, hosts: list[TargetHost]) -> None:
    """Reload each of the other partitions once, because they could not rejoin with the old key."""
    rings = {host: tuple(node.id for node in view.nodes if node.member) for host, view in session.views.items() if host in hosts}
    replies = session.ask(RELOAD, dict.fromkeys({ring: host for host, ring in rings.items()}.values(), Message()))
    reloaded = {
        node for host, reply in replies.items() if isinstance(reply, Reloaded) and not reply.failed for node in rings[host]
    }
    for host in hosts:
        if host.id in reloaded:
            _say(f"{host.name} is in another partition, which was reloaded too.")
        else:
            _say(f"{host.name} is not a member. It has the new key file; if its daemon is running, reload it there.")


def _check_reload(session: ClusterSession, hosts: list[TargetHost]) -> Collection[int]:
    """Refuse if a reload, which applies each member's pending edits, would do harm. Return the members.

    A node without a usable corosyncctl is assumed to have this node's file, and to run Corosync.
    """
    states = session.agents.states(hosts, compare=False, details=True, installed=True)
    local = next(state for host, state in states.items() if host.local)
    if isinstance(local, str) or local.snapshot is None:
        raise Failed(f"Nothing was changed: {local if isinstance(local, str) else 'the daemon has stopped'}.")
    try:
        for host, state in states.items():
            if not isinstance(state, str):
                refuse_old_release(state, host.name)
    except Failed as refusal:
        raise Failed(f"Nothing was changed: {refusal}.") from None
    members = [node.id for node in local.snapshot.nodes if node.member]
    unknown = [host for host, state in states.items() if isinstance(state, str) and host.id in members]
    if not os.environ.get("COROSYNC_INSTANCE"):  # A member without corosyncctl is the most likely to run Corosync.
        with session.agents.own_copy_on(unknown):
            states |= session.agents.states(unknown, compare=False, details=True)
    for host, state in states.items():
        if isinstance(state, str) or state.node != host.id or state.errors:
            own = None if isinstance(state, str) else state.snapshot
            view = local.snapshot._replace(node=host.id, corosyncd=bool(own and own.corosyncd))
            state = replace(local, snapshot=view if host.id in members else None)
        session.assume({host: state})
    plan = ChangePlan({host: state.files for host, state in session.states.items()})
    try:
        session.obey(rollout.judge(session, plan, new_key=True))
    except Failed as refusal:
        raise Failed(f"Nothing was changed: a rotation reloads the configuration, and {refusal}.") from None
    return members


def _prepare(files: KeyFiles, path: str, loaded: LoadedConfiguration) -> None:
    """Repair an interrupted rotation, and verify with a reload that every member accepts its configuration."""
    found = files.survey()
    keys, previous = {checksums.key for checksums in found.values()}, {checksums.previous for checksums in found.values()}
    if len(keys) > 1 and len(previous) == 1 and previous < keys:
        files.roll_back(keys - previous)
        _say("An interrupted rotation had replaced only some key files; they were restored.")
    elif len(keys) > 1:
        own = next(checksums.key for host, checksums in found.items() if host.local)
        others = " and ".join(printable(host.name) for host, checksums in found.items() if checksums.key != own)
        source = "this node's" if fingerprint_in_force() == fingerprint_of(loaded) else "the one that 'corosyncctl doctor' passes"
        raise Failed(
            f"Nothing was changed: the key file on {others} differs from this node's.\n"
            f"Copy the key file that is in force ({source}) to every node, then rotate."
        )
    with open(path, "rb") as file:
        present = file.read()
    _activate(replace(loaded, knet_key=present[:LARGEST_KEY]))
    if previous != keys:
        files.remove_previous(checksum(present))


def _distribute(files: KeyFiles, key: bytes) -> None:
    """Install the key on every node, or on none. Interrupts are ignored once the installation has finished or failed."""
    everywhere = f"{len(files.hosts)} of {len(files.hosts)} nodes"
    try:
        try:
            files.stage(key)
            _step(1, "new key written next to the old one", everywhere)
            _step(2, "checksums compared", "equal")
            files.install(key)
        finally:
            _ignore_interrupts()
    except (Unfinished, OSError) as failure:
        try:
            files.roll_back([checksum(key)])
        except Unfinished as remaining:
            raise Failed(f"{failure}\n{_RERUN} These nodes may still have the new key file:\n{remaining}") from None
        raise Failed(f"{failure}\nEvery node has its old key file again, and the ring has not changed its key.") from None
    _step(3, "moved into place", everywhere)


def _activate(loaded: LoadedConfiguration) -> bool:
    """Reload, and wait until the key of ``loaded`` is in force. Return False for Corosync, which cannot report it."""
    if failed := [result for result in reload_cluster() if result.failed]:
        raise Unfinished(table(failed))
    for _ in polling(CHANGE_SECONDS, POLL_SECONDS):
        with suppress(TryAgain), time_limit(ANSWER_SECONDS):
            fingerprint = fingerprint_in_force()
            if fingerprint in (None, fingerprint_of(loaded)):
                return fingerprint is not None
    raise Unfinished("The ring has not switched keys: a member read a different key file, cipher or hash. The log names it.")


def _interrupt(number: int, _frame: object) -> NoReturn:
    _ignore_interrupts()
    raise Unfinished(f"Interrupted by {signal.Signals(number).name}.")


def _ignore_interrupts() -> None:
    for number in _INTERRUPTS:
        signal.signal(number, lambda _number, _frame: None)  # With SIG_IGN, Python complains about a signal already pending.


def _step(number: int, title: str, result: str) -> None:
    _say(f"{number} {title:38}{result}")


def _say(line: str) -> None:
    print(printable(line))
