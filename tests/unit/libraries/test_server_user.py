"""The libraries verify the server's user, and send nothing to an impostor."""

from __future__ import annotations

import asyncio
import os
import socket
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from coroipc import handshake
from coroipc.channel import Channel
from coroipc.errors import InvalidParameter, SecurityError, TimedOut
from libcfg import AsyncCfg, Cfg
from libcmap import AsyncCmap, Cmap
from libcpg import AsyncCpg, Cpg
from libquorum import AsyncQuorum, Quorum
from libsam import Policy, Sam, supervised
from libvotequorum import AsyncVotequorum, Votequorum
from tests.support.coroipc_process import SERVICE, running_server

STRANGER = 65000


@contextmanager
def listening(path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[socket.socket]:
    """A socket on which another user than the caller listens. Only root can be another user; others ask as one."""
    with socket.socket(socket.AF_UNIX) as server:
        server.bind(os.path.relpath(path))
        if os.getuid() == 0:
            os.seteuid(STRANGER)
        else:
            monkeypatch.setattr(os, "geteuid", lambda: STRANGER)
        try:
            server.listen()
        finally:
            if os.getuid() == 0:
                os.seteuid(0)
        yield server


async def enter(library: Any) -> None:
    async with library:
        pass


LIBRARIES: dict[str, Callable[..., Any]] = {
    "cfg": Cfg,
    "cmap": Cmap,
    "cpg": Cpg,
    "quorum": Quorum,
    "votequorum": Votequorum,
    "cfg, asyncio": lambda **where: asyncio.run(enter(AsyncCfg(**where))),
    "cmap, asyncio": lambda **where: asyncio.run(enter(AsyncCmap(**where))),
    "cpg, asyncio": lambda **where: asyncio.run(enter(AsyncCpg(**where))),
    "quorum, asyncio": lambda **where: asyncio.run(enter(AsyncQuorum(**where))),
    "votequorum, asyncio": lambda **where: asyncio.run(enter(AsyncVotequorum(**where))),
    "quorum, libsam": lambda **where: Sam(**where).initialize(100, Policy.QUIT | Policy.QUORUM),
    "quorum, a block of libsam": lambda **where: supervised(100, Policy.QUIT | Policy.QUORUM, **where).__enter__(),
}


@pytest.mark.parametrize("name", LIBRARIES)
def test_every_library_names_a_server_of_another_user_and_sends_it_nothing(
    name: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with listening(tmp_path / name.partition(",")[0], monkeypatch) as server:
        with pytest.raises(SecurityError, match=rf"process {os.getpid()} of user \d+ is listening on the daemon's socket"):
            LIBRARIES[name](socket_directory=os.path.relpath(tmp_path))
        connection, _ = server.accept()
        with connection:
            assert connection.recv(1) == b""


def test_a_user_that_the_caller_names_is_accepted(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with listening(tmp_path / "cmap", monkeypatch) as server:
        listener = os.getuid() or STRANGER
        with pytest.raises(TimedOut):  # Nobody answers.
            Channel.connect("cmap", socket_directory=os.path.relpath(tmp_path), server_user=listener, timeout=0.05)
        connection, _ = server.accept()
        with connection:
            assert len(connection.recv(100)) == handshake.REQUEST.size


def test_the_environment_names_a_user_too_but_not_to_a_set_user_id_program(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("COROSYNC_SERVER_USER", raising=False)
    assert handshake.server_user() is None
    monkeypatch.setenv("COROSYNC_SERVER_USER", "root")
    assert (handshake.server_user(), handshake.server_user("17"), handshake.server_user(18)) == (0, 17, 18)
    monkeypatch.setattr(os, "geteuid", lambda: os.getuid() + 1)
    assert handshake.server_user() is None
    with pytest.raises(InvalidParameter, match="no-such-user"):
        handshake.server_user("no-such-user")


@pytest.mark.extensive
def test_a_server_of_another_user_cannot_hand_over_files_that_are_not_its_own() -> None:
    with running_server() as server:
        client = server.raw_client()
        with pytest.raises(SecurityError, match="not a regular file owned by user"):
            Channel(SERVICE, client.socket, client.accepted._replace(server_uid=os.getuid() + 1))
