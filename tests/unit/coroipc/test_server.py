"""The server's limits, its bookkeeping, and what happens when clients come and go."""

from __future__ import annotations

import asyncio
import errno
import os
import signal
import socket
import stat
import struct
import subprocess
import sys
from itertools import pairwise
from pathlib import Path
from typing import Any

import pytest

from coroipc.errors import AccessDenied, LibraryError, TryAgain
from coroipc.handshake import REQUEST, RESPONSE
from coroipc.messages import request, response
from coroipc.ringbuffer import RingBuffer
from coroipc.server.client_ring import ClientProcess, MemoryNote
from coroipc.server.connection import Connection
from coroipc.server.files import ConnectionFiles, pid_namespace, sweep
from coroipc.server.listener import close_listener, listen
from coroipc.server.pending_handshakes import PendingHandshakes
from coroipc.server.server import Server
from tests.support.coroipc_process import PATIENCE, ROOT, SERVICE, ServerProcess, raw_connection, running_server
from tests.support.coroipc_server import COUNT, ECHO, EVENTS, FLOW, RAISE

LIMITS = {"overflow_limit": 1 << 20, "user_connection_limit": 512}


def _events(number: int, size: int) -> bytes:
    return request(EVENTS, struct.pack("<II", number, size))


@pytest.mark.extensive
def test_a_client_is_authorised_by_its_real_ids_and_finds_its_files() -> None:
    with running_server() as server:
        client = server.raw_client()
        assert server.expect("authorize") == {"what": "authorize", "pid": os.getpid(), "uid": os.getuid(), "gid": os.getgid()}
        assert client.accepted.server_pid == server.pid
        directory = Path(client.accepted.prefixes[0]).parent
        assert directory.name.startswith(f"qb-{server.pid}-{os.getpid()}-")
        assert stat.S_IMODE(directory.stat().st_mode) == 0o770
        names = {f"qb-{kind}-{SERVICE}-{part}" for kind in ("request", "response", "event") for part in ("header", "data")}
        assert {path.name for path in directory.iterdir()} == names
        assert {stat.S_IMODE(path.stat().st_mode) for path in directory.iterdir()} == {0o600}
        client.close()
        server.expect("gone")
        assert server.ring_directories() == []


@pytest.mark.extensive
@pytest.mark.parametrize(
    ("number", "error"), [(errno.EAGAIN, TryAgain), (errno.EACCES, AccessDenied), (errno.ECONNREFUSED, LibraryError)]
)
def test_a_refused_client_learns_why(number: int, error: type[Exception]) -> None:
    with running_server(authorize=-number) as server:
        with pytest.raises(error):
            server.caller()
        assert server.ring_directories() == []


@pytest.mark.extensive
def test_the_wanted_message_size_is_granted_up_to_a_limit() -> None:
    with running_server() as server:
        sizes = (12328, 1 << 20, (1 << 20) + 1, (1 << 32) - 1)
        assert [server.raw_client(size).accepted.max_message_size for size in sizes] == [12328, 1 << 20, 1 << 20, 1 << 20]


@pytest.mark.extensive
def test_events_sent_on_connection_arrive_behind_the_response() -> None:
    with running_server(greet=3) as server, server.caller() as caller:
        assert caller.next_events(PATIENCE) == [response(9, body=b"%d" % index) for index in range(3)]


@pytest.mark.extensive
def test_wake_up_bytes_are_exactly_as_many_as_events_however_full_the_socket() -> None:
    with running_server(limits={"overflow_limit": 1 << 24}) as server, server.caller() as caller:
        for _ in range(600):
            caller.call(_events(1, 64), PATIENCE)
        caller.call(_events(400, 64), PATIENCE)
        assert [struct.unpack_from("<I", caller.next_event(PATIENCE) or b"", 24)[0] for _ in range(1000)] == [0] * 600 + list(
            range(400)
        )
        assert caller.next_event(0.0) is None


@pytest.mark.extensive
def test_a_client_that_does_not_read_is_reported_and_then_disconnected_alone() -> None:
    with running_server(limits={"overflow_limit": 8 << 20}) as server, server.caller() as slow, server.caller() as other:
        identifier = server.expect("connected")["identifier"]
        slow.call(_events(60, 100000), PATIENCE)
        report = server.expect("slow")
        assert report["queued_bytes"] >= 4 << 20
        assert server.statistics()[0]["queueing"] == 1
        server.command(events=(identifier, 60, 100000))
        assert "the limit is 8388608" in server.expect("gone")["reason"]
        assert other.call(request(ECHO, b"x"), PATIENCE) == response(ECHO, body=b"x")


@pytest.mark.extensive
def test_requests_wait_in_the_ring_while_flow_control_stops_them() -> None:
    with running_server(budget=0) as server, server.caller() as caller:
        for _ in range(300):
            caller.send(request(COUNT))
        assert server.statistics()[0]["requests"] == 0
        server.command(budget=1 << 20)
        assert caller.call(request(ECHO), PATIENCE) == response(ECHO)
        assert server.statistics()[0]["requests"] == 301


@pytest.mark.extensive
def test_a_request_beyond_the_budget_waits_for_a_larger_one() -> None:
    with running_server(budget=100) as server, server.caller() as caller:
        caller.call(request(ECHO, bytes(10)), PATIENCE)
        caller.send(request(COUNT, bytes(200)))
        assert server.statistics()[0]["requests"] == 1
        server.command(budget=1000)
        assert caller.call(request(ECHO), PATIENCE) == response(ECHO)
        assert server.statistics()[0]["requests"] == 3


@pytest.mark.extensive
@pytest.mark.parametrize("ends", [False, True])
def test_a_request_longer_than_any_budget_ends_its_connection(ends: bool) -> None:
    with running_server(budget=1048576) as server:
        client = server.raw_client()
        client.commit(request(COUNT, bytes(1048576)))
        if ends:
            client.close()
        else:
            client.wake()
        assert server.expect_gone(client)["reason"] == "its request is too long (1048592 bytes)"
        assert server.ring_directories() == []
        client.close()


@pytest.mark.extensive
def test_requests_that_a_client_sent_before_it_ended_are_handled_within_the_budget() -> None:
    with running_server(budget=0) as server:
        caller = server.caller()
        for number in range(300):
            caller.send(request(COUNT, b"%d" % number))
        caller.close()
        server.command(budget=1 << 20)
        report = server.expect("gone")
        assert report["counted"] == 300
        assert [bytes.fromhex(body) for body in report["bodies"]] == [b"%d" % number for number in range(300)]


@pytest.mark.extensive
def test_a_killed_client_is_drained_and_cleaned_up() -> None:
    code = (
        "import sys; from coroipc.caller import BlockingCaller; from coroipc.messages import request\n"
        f"caller = BlockingCaller({SERVICE!r}, socket_directory=sys.argv[1])\n"
        f"for number in range(100): caller.send(request({COUNT}, b'%d' % number))\n"
        "print('sent', flush=True); sys.stdin.read()"
    )
    with running_server() as server:
        client = subprocess.Popen(
            [sys.executable, "-c", code, server.directory],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            env={**os.environ, "PYTHONPATH": str(ROOT)},
        )
        try:
            assert client.stdout is not None
            assert client.stdout.readline() == b"sent\n"
        finally:
            client.kill()
            client.communicate()
        report = server.expect("gone")
        assert report["counted"] == 100
        assert report["reason"] == "the client has gone"
        assert server.ring_directories() == []


@pytest.mark.extensive
@pytest.mark.parametrize("with_uvloop", [False, True])
def test_client_exit_is_seen_after_its_last_request(with_uvloop: bool) -> None:
    with running_server(greet=10, uvloop=with_uvloop) as server:
        client = server.raw_client()
        assert client.socket.recv(1, socket.MSG_PEEK)
        os.kill(server.pid, signal.SIGSTOP)
        client.commit(request(COUNT))
        client.wake()
        client.close()  # Ten wake-ups were not read: the server's socket is in error, with a byte before it.
        os.kill(server.pid, signal.SIGCONT)
        report = server.expect_gone(client)
        assert (report["counted"], report["reason"]) == (1, "the client has gone")


@pytest.mark.extensive
def test_a_request_that_the_handler_cannot_survive_costs_its_connection_only() -> None:
    with running_server() as server, server.caller() as bad, server.caller() as good:
        bad.send(request(RAISE))
        assert server.expect("gone")["reason"] == "its request could not be handled"
        assert good.call(request(ECHO), PATIENCE) == response(ECHO)


@pytest.mark.extensive
def test_the_disconnect_request_ends_the_connection() -> None:
    with running_server() as server, server.caller() as caller:
        caller.send(request(COUNT))
        caller.send(request(-3))
        report = server.expect("gone")
        assert (report["reason"], report["counted"]) == ("it has disconnected", 1)


@pytest.mark.extensive
def test_the_counters_have_the_names_of_the_stats_map() -> None:
    with running_server() as server, server.caller() as caller:
        caller.call(_events(7, 64), PATIENCE)
        caller.call(request(FLOW, struct.pack("<I", 2)), PATIENCE)
        (statistics,) = server.statistics()
        process = Path(f"/proc/{os.getpid()}/comm").read_text().strip()
        assert statistics == {
            "queueing": 0,
            "queued": 0,
            "sent": 7,
            "flow_control": 2,
            "procname": process,
            "invalid_request": 0,
            "overload": 0,
            "requests": 2,
            "responses": 2,
            "dispatched": 7,
            "send_retries": 0,
            "recv_retries": 0,
            "flow_control_count": 1,
        }


@pytest.mark.extensive
def test_half_open_connections_are_limited_in_number() -> None:
    with running_server(handshakes={"HALF_OPEN_LIMIT": 3}) as server:
        silent = [raw_connection(server.directory) for _ in range(5)]
        with server.caller() as caller:
            assert caller.call(request(ECHO), PATIENCE) == response(ECHO)
        assert [connection.recv(1) for connection in silent[:3]] == [b""] * 3
        for connection in silent:
            connection.close()


def test_a_handshake_has_no_time_limit() -> None:
    """As with libqb. On an overloaded host, a client can wait for the CPU between connecting and sending its request."""

    async def pending_after_an_hour() -> int:
        loop = asyncio.get_running_loop()
        pending = PendingHandshakes(loop, lambda connection, client, size: None)
        client, accepted = socket.socketpair()
        with client, accepted:
            accepted.setblocking(False)
            pending.add(accepted)
            clock = loop.time
            loop.time = lambda: clock() + 3600
            await asyncio.sleep(0.001)  # Earlier timers run first.
            return len(pending)

    assert asyncio.run(pending_after_an_hour()) == 1


def test_a_client_that_gives_up_during_its_handshake_is_forgotten_at_once() -> None:
    """It would keep a half-open place, and its socket would wake the server again and again."""

    async def connect_and_leave(first_bytes: bytes) -> int:
        pending = PendingHandshakes(asyncio.get_running_loop(), lambda connection, client, size: None)
        client, accepted = socket.socketpair()
        with client, accepted:
            accepted.setblocking(False)
            pending.add(accepted)
            assert len(pending) == 1
            client.send(first_bytes)
            client.close()
            for _ in range(3):
                await asyncio.sleep(0)
            left = len(pending)
            pending.close()
        return left

    assert asyncio.run(connect_and_leave(b"")) == 0
    assert asyncio.run(connect_and_leave(b"half a request")) == 0


@pytest.mark.extensive
def test_connections_that_ended_leave_no_descriptor_in_the_server() -> None:
    with running_server() as server:

        def connect_and_end() -> int:
            client = server.raw_client()
            client.close()
            server.expect_gone(client)
            assert server.statistics() == []  # Answered in a later turn: all that follows the end is done.
            return len(os.listdir(f"/proc/{server.pid}/fd"))

        first = connect_and_end()
        assert [connect_and_end() for _ in range(3)] == [first] * 3


class _Quiet:
    """A handler that lets everybody in."""

    def authorize(self, pid: int, uid: int, gid: int) -> int:
        return 0

    def connected(self, connection: Connection) -> None: ...

    def not_connected(self, client: tuple[int, int, int], reason: str) -> None: ...

    def budget(self, connection: Connection) -> int:
        return 1 << 30

    def requests(self, connection: Connection, requests: list[bytes]) -> None: ...

    def slow(self, connection: Connection, queued_bytes: int) -> None: ...

    def missed(self, connection: Connection, reason: str) -> None: ...

    def gone(self, connection: Connection, reason: str) -> None: ...


def test_one_user_cannot_take_all_connections(tmp_path: Path) -> None:
    loop = asyncio.new_event_loop()
    listening = listen("tst", directory=os.path.relpath(tmp_path))
    server = Server("tst", listening, loop, _Quiet(), directory=str(tmp_path), user_connection_limit=2, overflow_limit=1 << 20)
    server.start()
    peers = []

    def connect(uid: int) -> int:
        """The error in the response that a process of that user gets."""
        own, peer = socket.socketpair()
        own.setblocking(False)
        peers.append(peer)
        server._complete(own, ClientProcess(os.getpid(), uid, uid), 100)
        error: int = RESPONSE.unpack(peer.recv(RESPONSE.size))[2]
        return error

    try:
        assert [connect(1000) for _ in range(3)] == [0, 0, -errno.EMFILE]
        assert connect(1001) == 0
        assert [connect(0) for _ in range(3)] == [0, 0, 0]
    finally:
        server.close()
        loop.close()
        for peer in peers:
            peer.close()
    assert list(tmp_path.iterdir()) == []


def test_running_out_of_descriptors_is_reported_with_the_largest_holder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    reasons = []
    handler = _Quiet()
    handler.not_connected = lambda _client, reason: reasons.append(reason)
    loop = asyncio.new_event_loop()
    listening = listen("tst", directory=os.path.relpath(tmp_path))
    server = Server("tst", listening, loop, handler, directory=str(tmp_path), on_accept_error=reasons.append, **LIMITS)
    peers = []

    def connect(pid):
        own, peer = socket.socketpair()
        peers.append(peer)
        server._complete(own, ClientProcess(pid, os.getuid(), os.getgid()), 100)
        return RESPONSE.unpack(peer.recv(RESPONSE.size))[2]

    def exhausted(_socket):
        raise OSError(errno.EMFILE, os.strerror(errno.EMFILE))

    try:
        assert [connect(pid) for pid in (os.getppid(), os.getpid(), os.getpid())] == [0, 0, 0]
        monkeypatch.setattr("coroipc.server.server.is_spare", lambda _descriptor: True)
        assert connect(os.getppid()) == -errno.EMFILE
        monkeypatch.setattr(socket.socket, "accept", exhausted)
        server._accept()
    finally:
        server.close()
        loop.close()
        for peer in peers:
            peer.close()
    command = Path("/proc/self/comm").read_text().strip()
    assert reasons == [f"Too many open files, and process {os.getpid()} ({command}) holds 2 of the 3 connections to tst"] * 2


def test_a_connection_that_shared_memory_has_no_room_for_is_refused_in_one_sentence(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(descriptor: int, offset: int, length: int) -> None:
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    class Noting(_Quiet):
        def not_connected(self, client: tuple[int, int, int], reason: str) -> None:
            reasons.append((client, reason))

    reasons: list[tuple[tuple[int, int, int], str]] = []
    monkeypatch.setattr("coroipc.ringbuffer.os.posix_fallocate", refuse)
    loop = asyncio.new_event_loop()
    server = Server("tst", listen("tst", directory=os.path.relpath(tmp_path)), loop, Noting(), directory=str(tmp_path), **LIMITS)
    own, peer = socket.socketpair()
    with peer:
        server._complete(own, ClientProcess(7, 8, 9), 1 << 20)
        assert RESPONSE.unpack(peer.recv(RESPONSE.size))[2] == -errno.ENOSPC
    ((client, reason),) = reasons
    assert client == (7, 8, 9)
    assert reason.startswith(f"a connection to tst needs 3.0 MB in {tmp_path}, where ")
    server.close()
    loop.close()
    assert list(tmp_path.iterdir()) == []


def test_a_sweep_ends_in_time_however_many_names_others_have_put_there(tmp_path: Path) -> None:
    for number in range(20):
        (tmp_path / f"qb-4194305-{number}-{pid_namespace()}-abcdef").mkdir()
    asked: list[int] = []

    def dead(pid: int) -> bool:
        asked.append(pid)
        return True

    assert sweep(dead, str(tmp_path), seconds=-1.0) == []
    assert asked == []
    assert len(sweep(dead, str(tmp_path), seconds=60.0)) == 20


class _Witness:
    """A ring that remembers who was noted whenever anything of it was used."""

    def __init__(self, ring: RingBuffer, note: MemoryNote, seen: list[tuple[str, ClientProcess | None]]) -> None:
        self._ring, self._note, self._seen = ring, note, seen

    def __getattr__(self, name: str) -> Any:
        value = getattr(self._ring, name)
        if name == "semaphore":
            return _Witness(value, self._note, self._seen)

        def use(*arguments: Any, **options: Any) -> Any:
            self._seen.append((name, self._note.client()))
            return value(*arguments, **options)

        if not callable(value) and name != "largest":
            self._seen.append((name, self._note.client()))
        return use if callable(value) else value


@pytest.mark.pure
@pytest.mark.parametrize("answer_arrives", [True, False])
def test_memory_owner_is_recorded_for_lost_response(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, answer_arrives: bool
) -> None:
    """One that cuts its files ends the server at any of these places."""
    note, seen = MemoryNote(), list[tuple[str, ClientProcess | None]]()
    create = RingBuffer.create
    monkeypatch.setattr(RingBuffer, "create", lambda *arguments: _Witness(create(*arguments), note, seen))
    loop = asyncio.new_event_loop()
    server = Server(
        "tst", listen("tst", directory=os.path.relpath(tmp_path)), loop, _Quiet(), note=note, directory=str(tmp_path), **LIMITS
    )
    client = ClientProcess(os.getpid(), 1000, 1001)
    own, peer = socket.socketpair()
    own.setblocking(False)
    if not answer_arrives:
        peer.close()
    server._complete(own, client, 100)
    for connection in server.connections.values():
        connection.notify([response(9)])
        connection.respond(response(1))
        connection.set_flow_control(1)
        connection.statistics()
        connection.hang_up()
    server.close()
    loop.close()
    peer.close()
    used = {name for name, _ in seen}
    assert used == ({"write", "write_many", "refuse", "value", "user_word", "close"} if answer_arrives else {"close"})
    assert {who for _, who in seen} == {client}
    assert note.client() is None


def test_connection_burst_does_not_starve_clients(tmp_path: Path) -> None:
    loop = asyncio.new_event_loop()
    directory = os.path.relpath(tmp_path)
    server = Server("tst", listen("tst", directory=directory), loop, _Quiet(), directory=str(tmp_path), **LIMITS)
    server.start()
    peers = [socket.socket(socket.AF_UNIX) for _ in range(3)]
    present = []
    try:
        for peer in peers:
            peer.connect(f"{directory}/tst")
            peer.send(REQUEST.pack(-1, REQUEST.size, 100))
        while len(server.connections) < len(peers):
            loop.call_soon(loop.stop)
            loop.run_forever()
            present.append(len(server.connections))
        assert max(after - before for before, after in pairwise([0, *present])) == 1
    finally:
        server.close()
        loop.close()
        for peer in peers:
            peer.close()


@pytest.mark.extensive
def test_an_orderly_end_removes_files_and_socket() -> None:
    with running_server() as server, server.caller():
        assert server.stop() == {"what": "closed", "active": 0, "closed_count": 1}
        assert os.listdir(server.directory) == []


def _leave_files(server: ServerProcess) -> None:
    client = server.raw_client()
    server.kill()
    client.close()


@pytest.mark.extensive
def test_a_sweep_removes_what_a_killed_server_left_and_nothing_else() -> None:
    with running_server() as server:
        _leave_files(server)
        (left,) = server.ring_directories()
        other = Path(server.directory, f"qb-1-2-{pid_namespace()}-abcdef")
        other.mkdir()
        (other / "qb-request-tst-header").touch()
        precious = Path(server.directory, f"qb-99999-2-{pid_namespace()}-abcdef")
        precious.mkdir()
        (precious / "precious").touch()
        Path(server.directory, f"qb-99998-2-{pid_namespace()}-abcdef").symlink_to(other)
        dead = {server.pid, 99999, 99998}
        assert sweep(lambda pid: pid in dead, server.directory) == [os.path.join(server.directory, left)]
        assert (other / "qb-request-tst-header").exists()
        assert (precious / "precious").exists()


@pytest.mark.parametrize("third", [18, pid_namespace() + 1], ids=["libqb", "another pid namespace"])
def test_a_sweep_spares_servers_that_it_may_not_see(tmp_path: Path, third: int) -> None:
    header = tmp_path / f"qb-7-8-{third}-abcdef/qb-request-cpg-header"
    header.parent.mkdir()
    header.write_bytes(b"in use")
    assert (sweep(lambda _: True, str(tmp_path)), header.read_bytes()) == ([], b"in use")


def test_files_in_a_directory_that_took_the_place_of_a_connections_own_stay(tmp_path: Path) -> None:
    """The client owns its directory, and can rename it and another."""
    files = ConnectionFiles("tst", ClientProcess(os.getpid(), os.getuid(), os.getgid()), 1000, MemoryNote(), str(tmp_path))
    directory = Path(files.directory)
    names = os.listdir(directory)
    directory.rename(tmp_path / "moved")
    directory.mkdir()
    for name in names:
        (directory / name).touch()
    files.remove()
    assert sorted(os.listdir(directory)) == sorted(names)


@pytest.mark.extensive
def test_a_client_whose_requests_were_stopped_learns_of_the_servers_death() -> None:
    with running_server() as server, server.caller() as caller:
        client = server.raw_client()
        caller.call(request(FLOW, struct.pack("<I", 2)), PATIENCE)
        with pytest.raises(TryAgain):
            caller.send(request(COUNT), flow_limit=2)
        assert client.request_header[8204:8208] != bytes(4)
        server.kill()
        with pytest.raises(LibraryError):
            caller.send(request(COUNT), flow_limit=2)
        sweep(lambda pid: pid == server.pid, server.directory)
        assert client.request_header[8204:8208] == bytes(4), "libqb takes the connection for closed"
        client.close()


def test_a_listener_replaces_a_stale_path_and_removes_its_own(tmp_path: Path) -> None:
    directory = os.path.relpath(tmp_path)
    listen("tst", directory=directory).close()
    again = listen("tst", directory=directory)
    path = tmp_path / "tst"
    assert stat.S_IMODE(path.stat().st_mode) == 0o777
    assert again.getsockopt(socket.SOL_SOCKET, socket.SO_PASSCRED) == 1
    assert not again.getblocking()
    close_listener(again)
    assert not path.exists()


def test_a_second_listener_on_an_abstract_name_is_refused() -> None:
    name = f"coroipc-test-{os.getpid()}"
    first = listen(name)
    try:
        with pytest.raises(OSError, match=f"in use by process {os.getpid()} of user {os.getuid()}"):
            listen(name)
    finally:
        close_listener(first)
    close_listener(listen(name))
