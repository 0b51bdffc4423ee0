"""How an engine's exit is described, and which clients are banned for causing it."""

from __future__ import annotations

import asyncio
import os
import signal
import socket
from collections.abc import Iterator
from types import SimpleNamespace
from typing import Any, cast

import pytest

from coroipc.server.client_ring import ClientProcess, MemoryNote
from corosyncd.daemon.children.engine_links import EngineLinks, _Child
from corosyncd.daemon.children.engine_specs import UPSTREAM_ENGINES
from corosyncd.daemon.children.fork_server import Exited
from corosyncd.daemon.engine_process.ipc_clients import IpcClients
from corosyncd.daemon.system.engine_options import EngineOptions
from corosyncd.engines.engine import Client, Description
from corosyncd.link.codec import TO_ENGINE
from corosyncd.link.frame_writer import FrameWriter
from corosyncd.link.frames import decode
from corosyncd.link.link import segment_bytes
from corosyncd.link.messages import Refuse
from corosyncd.log.api import make_logger
from tests.support.system_section import SYSTEM

pytestmark = pytest.mark.pure
STRANGER = os.getuid() + 4711
GROUP = 4712


class Ends:
    """Engines of a node that end one after the other."""

    def __init__(self) -> None:
        nothing = cast(Any, None)
        self.links = EngineLinks(nothing, nothing, (), {}, 1, {}, make_logger(lambda event: None), {}, nothing)

    def end(self, status: int, client: ClientProcess | None) -> tuple[str, bool]:
        """The reason, and whether a client is the cause that is refused from now on."""
        child = cast(
            Any, SimpleNamespace(end=SimpleNamespace(memory_note=SimpleNamespace(client=lambda: client)), by_client=False)
        )
        return self.links._describe(child, Exited("cpg", 7, status)), child.by_client

    def refused(self) -> tuple[set[int], set[int]]:
        """Users and groups that a restarted engine refuses."""
        return set(self.links._refused_users), set(self.links._refused_groups())


@pytest.mark.parametrize("number", [signal.SIGBUS, signal.SIGABRT])
def test_the_user_whose_memory_ended_an_engine_is_named_and_refused(number: signal.Signals) -> None:
    ends = Ends()
    reason, by_client = ends.end(-number, ClientProcess(77, STRANGER, GROUP))
    assert reason.startswith(f"killed by {number.name} while it used the memory of process 77 of user {STRANGER}")
    assert by_client
    assert ends.refused() == ({STRANGER}, set())


@pytest.mark.parametrize("user", [0, os.getuid()])
def test_root_and_the_daemons_own_user_are_named_and_not_refused(user: int) -> None:
    ends = Ends()
    reason, by_client = ends.end(-signal.SIGABRT, ClientProcess(77, user, GROUP))
    assert f"process 77 of user {user}" in reason
    assert not by_client
    assert ends.refused() == (set(), set())


@pytest.mark.parametrize(
    ("status", "client"),
    [(-signal.SIGKILL, ClientProcess(77, STRANGER, GROUP)), (-signal.SIGBUS, None), (70, ClientProcess(77, STRANGER, GROUP))],
)
def test_nobody_is_blamed_for_any_other_end(status: int, client: ClientProcess | None) -> None:
    ends = Ends()
    reason, by_client = ends.end(status, client)
    assert "memory" not in reason
    assert not by_client
    assert ends.refused() == (set(), set())


def test_a_group_is_refused_with_the_second_of_its_users() -> None:
    """With a range of subordinate user ids, one program can be as many users of its group as it likes."""
    ends = Ends()
    for user in (STRANGER, STRANGER, STRANGER + 1):
        assert ends.refused()[1] == set()
        ends.end(-signal.SIGBUS, ClientProcess(77, user, GROUP))
    assert ends.refused() == ({STRANGER, STRANGER + 1}, {GROUP})


def test_the_other_engines_are_told_which_user_is_refused() -> None:
    ends = Ends()
    writer = FrameWriter(TO_ENGINE)
    ends.links._children["cfg"] = other = _Child(cast(Any, SimpleNamespace(writer=writer)), cast(Any, None))
    other.loop = cast(Any, SimpleNamespace(flush=writer.seal))
    ends.end(-signal.SIGBUS, ClientProcess(77, STRANGER, GROUP))
    ends.links.flush()
    pieces = writer.head()
    assert pieces is not None
    assert decode(b"".join(pieces), TO_ENGINE).messages == [Refuse((STRANGER,), ())]


@pytest.fixture
def programs() -> Iterator[IpcClients]:
    """Of an engine that was started after one user of a group, and one of root's group, had ended others."""
    listener = socket.socket(socket.AF_UNIX)
    options = EngineOptions("", 1, {}, SYSTEM, serves_later=True, refused_users=(STRANGER,), refused_groups=(GROUP, 0))
    host = SimpleNamespace(
        allowed=lambda uid, gid: uid == 1000 or gid in (GROUP, GROUP + 1),
        logger=make_logger(lambda event: None),
        calls=SimpleNamespace(time=0.0),
    )
    loop = asyncio.new_event_loop()
    turns: Any = SimpleNamespace(begin_turn=lambda: host)
    programs = IpcClients(loop, listener, Description("toy", 9, "toy", "toy"), options, MemoryNote(), turns)
    programs._accepting = True
    yield programs
    loop.close()
    listener.close()


def test_a_refused_user_loses_its_connections_and_other_users_keep_theirs(programs: IpcClients) -> None:
    closed: list[int] = []
    clients = [(0, GROUP), (1000, GROUP), (1001, GROUP), (1002, GROUP + 1), (1003, GROUP + 1)]
    for number, (uid, gid) in enumerate(clients):
        connection = SimpleNamespace(close=lambda reason, uid=uid: closed.append(uid))
        programs._connected[number] = cast(Any, SimpleNamespace(client=Client(number, 7, uid, gid), connection=connection))
    programs.refuse([1003], [GROUP])
    assert closed == [1001, 1003]


def test_a_restarted_engine_still_refuses_the_refused_users_and_groups(programs: IpcClients) -> None:
    clients = [(0, 0), (0, GROUP), (1000, GROUP), (1001, GROUP + 1), (STRANGER, GROUP + 1), (1001, GROUP), (1001, 0)]
    assert [not programs.authorize(7, uid, gid) for uid, gid in clients] == [True, True, True, True, False, False, False]


def test_links_use_less_shared_memory_than_upstream() -> None:
    assert sum(segment_bytes(spec.ring_bytes) for spec in UPSTREAM_ENGINES) < 8 << 20
