"""A link carries frames between two processes in order, whatever the rings' size and however often its readers sleep."""

from __future__ import annotations

import asyncio
import errno
import os
import select
import signal
import socket
import traceback
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import pytest
import sysv_ipc
import uvloop

from coroipc.ringbuffer import RingBuffer, RingCorrupt
from coroipc.semaphores import NamedSemaphore, SemaphoreOverflow, SystemVSemaphore
from coroipc.server.client_ring import ClientProcess, ClientRing
from corosyncd.link import segments
from corosyncd.link.codec import TO_ENGINE, TO_EXECUTIVE
from corosyncd.link.frames import PART, Frame
from corosyncd.link.link import SMALLEST_RING, LinkBroken, LinkEnd
from corosyncd.link.loop import LinkLoop
from corosyncd.link.messages import Credit, Deliver, Multicast, Stop, Stopped
from corosyncd.totem.events import RingId
from tests.support.series import series

RING = RingId(3, 12)
SMALL_RING = SMALLEST_RING
LIMIT_SECONDS = 60


def leftovers() -> list[str]:
    return [path.name for path in Path("/dev/shm").iterdir() if f"{segments.NAME_PREFIX}{os.getpid()}-" in path.name]


@contextmanager
def link_to(child: Callable[[LinkEnd], None], kind: str = "posix", ring_bytes: int = SMALL_RING) -> Iterator[LinkEnd]:
    """The executive's end; ``child`` runs in a process of its own with the engine's. Both are gone afterwards."""
    end, description, doorbell = LinkEnd.create("test", kind, ring_bytes)
    pid = os.fork()
    if pid == 0:
        status = 1
        try:
            end.doorbell.close()
            signal.alarm(LIMIT_SECONDS)
            child(LinkEnd.attach(description, doorbell))
            status = 0
        except BaseException:
            traceback.print_exc()
        finally:
            os._exit(status)
    doorbell.close()
    try:
        yield end
    finally:
        end.close()
        os.kill(pid, signal.SIGKILL)
        os.waitpid(pid, 0)
        assert leftovers() == []


@pytest.fixture
def ends() -> Iterator[tuple[LinkEnd, LinkEnd]]:
    """The executive's and the engine's end of a link, both in this process."""
    end, description, doorbell = LinkEnd.create("test", ring_bytes=SMALL_RING)
    with closing(end), closing(LinkEnd.attach(description, doorbell)) as peer:
        yield end, peer


def wait(end: LinkEnd) -> None:
    """Sleep until the doorbell rings, as a loop does."""
    if end.sleep_prepare():
        assert select.select([end.doorbell], [], [], LIMIT_SECONDS)[0], "nobody rang"
        end.read_doorbell()


def flush(end: LinkEnd) -> None:
    while not end.flush():
        os.sched_yield()


def read(end: LinkEnd) -> list[Frame]:
    while not (frames := end.receive(4)):
        if end.peer_gone:
            return []
        wait(end)
    return frames


def bodies(frame: Frame) -> list[bytes]:
    """The ring messages of a frame, in either direction."""
    found: list[bytes] = []
    for message in frame.messages:
        if isinstance(message, Deliver):
            found += [body for _source, _function, body in message.messages]
        elif isinstance(message, Multicast):
            found += message.bodies
    return found


def echo(end: LinkEnd) -> None:
    """Send every delivery back as a multicast."""
    while frames := read(end):
        signal.alarm(LIMIT_SECONDS)  # Limit a stall, not the run, whose length depends on the host's load.
        for frame in frames:
            end.writer.ring_id = frame.ring_id
            for body in bodies(frame):
                end.writer.multicast(0, (body,), len(body))
        flush(end)


@pytest.mark.parametrize("kind", series(["posix", "sysv"]))
def test_messages_come_back_in_order_through_rings_that_wrap_and_fill(kind: str) -> None:
    sizes = [(number * 3701) % 90_000 for number in range(160)]
    with link_to(echo, kind) as end:
        end.writer.ring_id = RING
        for number, size in enumerate(sizes):
            end.writer.send(Deliver([(number, 1, number.to_bytes(4, "little") + bytes(size))]))
        received: list[bytes] = []
        while len(received) < len(sizes):
            end.flush()
            for frame in end.receive(4):
                assert frame.ring_id == RING
                received += bodies(frame)
            os.sched_yield()
    assert received == [number.to_bytes(4, "little") + bytes(size) for number, size in enumerate(sizes)]


@pytest.mark.extensive
@pytest.mark.timeout(600)  # On a busy host, each of the 80,000 wakeups waits for a time slice.
def test_100000_messages_survive_readers_that_sleep_after_every_frame() -> None:
    total, window = 100_000, 4
    with link_to(echo) as end:
        sent = back = 0
        turn = 0
        while back < total:
            turn += 1
            for _ in range(min(total - sent, window - (sent - back), turn % window + 1)):
                end.writer.send(Deliver([(1, 0, sent.to_bytes(4, "little"))]))
                sent += 1
            flush(end)
            frames = read(end)
            assert frames, f"the child stalled or died after {back} messages"
            for frame in frames:
                for body in bodies(frame):
                    assert int.from_bytes(body, "little") == back
                    back += 1


def test_a_full_ring_keeps_the_rest_queued_in_order(ends: tuple[LinkEnd, LinkEnd]) -> None:
    end, peer = ends
    for number in range(300):
        end.writer.send(Deliver([(number, 0, bytes(20_000))]))
    assert not end.flush()
    assert end.writer.backlog_bytes > 3_000_000
    sources: list[int] = []
    while len(sources) < 300:
        sources += [source for frame in peer.receive(1) for source, _function, _body in frame.messages[0].messages]
        end.flush()
    assert sources == list(range(300))
    assert end.writer.backlog_bytes == 0


def test_the_doorbell_rings_once_for_a_sleeper_and_not_for_the_wakeful(ends: tuple[LinkEnd, LinkEnd]) -> None:
    end, peer = ends
    assert peer.sleep_prepare()
    for number in range(3):
        end.writer.send(Credit(number))
        end.flush()
    assert peer.doorbell.recv(16, socket.MSG_PEEK) == b"\0"
    peer.read_doorbell()
    assert not peer.sleep_prepare()
    assert len(peer.receive(9)) == 3
    end.writer.send(Credit(4))
    end.flush()
    assert select.select([peer.doorbell], [], [], 0)[0] == []


@pytest.mark.parametrize("kind", ["posix", "sysv"])
def test_names_are_gone_once_both_sides_have_let_go(kind: str) -> None:
    end, description, doorbell = LinkEnd.create("test", kind, SMALL_RING)
    assert bool(leftovers()) == (kind == "posix")
    peer = LinkEnd.attach(description, doorbell)
    assert leftovers() == []
    end.close()
    peer.close()
    end.close()
    with pytest.raises(FileNotFoundError):
        segments.attach(description["segment"])


@pytest.mark.parametrize("kind", ["posix", "sysv"])
def test_the_executive_reads_whose_memory_its_engine_is_using(kind: str) -> None:
    end, description, doorbell = LinkEnd.create("test", kind, SMALL_RING)
    peer = LinkEnd.attach(description, doorbell)
    client = ClientProcess(0, 1000, 4_000_000_000)  # Of another PID namespace.
    seen = []

    def make() -> RingBuffer:
        seen.append(end.memory_note.client())
        raise RingCorrupt

    with pytest.raises(RingCorrupt):
        ClientRing(make, client, peer.memory_note)
    assert seen == [client]
    assert end.memory_note.client() is None
    peer.close()
    end.close()


@pytest.mark.parametrize("kind", ["posix", "sysv"])
def test_a_sweep_removes_what_a_killed_executive_left_and_nothing_else(kind: str) -> None:
    readable, writable = os.pipe()
    pid = os.fork()
    if pid == 0:
        _end, description, _doorbell = LinkEnd.create("test", kind, SMALL_RING)
        os.write(writable, repr(description["segment"]).encode())
        os._exit(0)
    os.waitpid(pid, 0)
    left = eval(os.read(readable, 1000))
    os.close(readable)
    os.close(writable)
    end, description, doorbell = LinkEnd.create("test", kind, SMALL_RING)
    segments.sweep()
    with pytest.raises(FileNotFoundError):
        segments.attach(left)
    LinkEnd.attach(description, doorbell).close()
    end.close()


def test_a_sweep_removes_a_system_v_segment_whose_semaphores_are_gone_already() -> None:
    readable, writable = os.pipe()
    pid = os.fork()
    if pid == 0:
        segment = segments.SystemVSegment.create(SMALL_RING)
        for semaphore in segment.semaphores:
            semaphore.unlink()  # type: ignore[attr-defined]
        os.write(writable, b"%d" % segment.description[1])
        os._exit(0)
    os.waitpid(pid, 0)
    key = int(os.read(readable, 20))
    os.close(readable)
    os.close(writable)
    segments.sweep()
    with pytest.raises(sysv_ipc.ExistentialError):
        sysv_ipc.SharedMemory(key)


def test_a_sweep_passes_over_names_that_others_have_put_there_to_trip_it(tmp_path: Path) -> None:
    live = tmp_path / f"corosyncd-{os.getpid()}-cpg-abcdef"
    stale = tmp_path / "corosyncd-4194305-cpg-abcdef"
    for path in (live, stale, tmp_path / "sem.corosyncd-4194305-cpg-abcdef-e", tmp_path / f"corosyncd-{'9' * 100}-cpg"):
        path.touch()
    (tmp_path / "corosyncd-4194305-x").mkdir()
    (tmp_path / "corosyncd-\N{SUPERSCRIPT TWO}-x").touch()
    segments.sweep(tmp_path)
    assert live.exists()
    assert not stale.exists()
    assert not (tmp_path / "sem.corosyncd-4194305-cpg-abcdef-e").exists()


def left_system_v_segment(monkeypatch, size: int, content: bytes = b"") -> sysv_ipc.SharedMemory:
    """A segment of our range whose creator is dead only to this process. Daemons of concurrent tests would sweep it otherwise."""
    monkeypatch.setattr(segments, "is_dead", lambda pid: pid == os.getpid())
    key = segments.KEY_PREFIX | int.from_bytes(os.urandom(2), "little")
    memory = sysv_ipc.SharedMemory(key, sysv_ipc.IPC_CREX, mode=0o600, size=size)
    memory.write(content)
    memory.detach()
    return memory


@pytest.fixture
def precious() -> Iterator[SystemVSemaphore]:
    """A semaphore of some other program."""
    semaphore = SystemVSemaphore(None)
    yield semaphore
    semaphore.unlink()


def test_a_sweep_removes_a_dead_executives_segment_that_an_exiting_engine_still_maps(monkeypatch) -> None:
    memory = left_system_v_segment(monkeypatch, 8)
    key = memory.key
    memory.attach()
    try:
        segments.sweep()
        with pytest.raises(sysv_ipc.ExistentialError):
            sysv_ipc.SharedMemory(key)
    finally:
        memory.remove()
        memory.detach()


def test_a_sweep_leaves_a_segment_that_is_too_short_to_name_semaphores(monkeypatch) -> None:
    memory = left_system_v_segment(monkeypatch, 4)
    try:
        segments.sweep()
    finally:
        memory.remove()


def test_a_sweep_removes_no_semaphore_that_another_users_segment_names(
    precious: SystemVSemaphore, monkeypatch: pytest.MonkeyPatch
) -> None:
    memory = left_system_v_segment(monkeypatch, 8, segments.KEY_WORDS.pack(precious.key, 0))
    user = os.geteuid()
    monkeypatch.setattr("corosyncd.link.segments.os.geteuid", lambda: user + 1)
    try:
        segments.sweep()
        assert precious.value() == 0
        precious.post()
        assert precious.value() == 1
    finally:
        memory.remove()


@pytest.mark.extensive
def test_messages_larger_than_the_ring_come_back_whole_and_in_order() -> None:
    sizes = (1, 1 << 20, 60_000, 70_000, 300_000, 5, 1 << 20)
    sent = [os.urandom(size) for size in sizes]
    with link_to(echo, ring_bytes=SMALLEST_RING) as end:
        for body in sent:
            end.writer.send(Deliver([(1, 1, body)]))
        received: list[bytes] = []
        while len(received) < len(sent):
            end.flush()
            received += [body for frame in end.receive(4) for body in bodies(frame)]
            os.sched_yield()
        assert end.writer.backlog_bytes == 0
    assert received == sent


@pytest.mark.parametrize(
    "chunks",
    [
        [PART + b"\0\0\0\0"],
        [PART + (100).to_bytes(4, "little") + b"ten behind", PART + (100).to_bytes(4, "little") + b"ten behind"],
        [PART + (100).to_bytes(4, "little") + b"ten behind", b"\1\0\0\0a frame of its own"],
        [PART + (1 << 30).to_bytes(4, "little") + b"a promise"],
    ],
)
def test_parts_that_make_no_frame_break_the_link(ends: tuple[LinkEnd, LinkEnd], chunks: list[bytes]) -> None:
    end, peer = ends
    for chunk in chunks:
        peer._outgoing.write([chunk])
    with pytest.raises(LinkBroken, match="part"):
        end.receive(4)


def test_shared_memory_without_room_is_an_error_that_says_what_to_do(monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(descriptor: int, offset: int, length: int) -> None:
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    monkeypatch.setattr("corosyncd.link.segments.os.posix_fallocate", refuse)
    with pytest.raises(OSError, match=r"engine test needs 4\.5 MB in /dev/shm, where .*: make it larger .*size="):
        LinkEnd.create("test")
    assert leftovers() == []


def test_garbage_in_the_ring_breaks_the_link(ends: tuple[LinkEnd, LinkEnd]) -> None:
    end, peer = ends
    peer._outgoing.write([b"\xff\xff\xff\xffnothing of the kind"])
    with pytest.raises(LinkBroken):
        end.receive(1)


def test_a_reader_that_finds_its_semaphore_at_the_maximum_ends_the_link(monkeypatch: pytest.MonkeyPatch) -> None:
    end, _description, doorbell = LinkEnd.create("test", ring_bytes=SMALL_RING)

    def refuse(semaphore: NamedSemaphore, count: int = 1) -> None:
        raise SemaphoreOverflow

    monkeypatch.setattr(NamedSemaphore, "post", refuse)
    try:
        with pytest.raises(LinkBroken, match="maximum"):
            end.sleep_prepare()
    finally:
        doorbell.close()
        end.close()


def test_an_unknown_kind_of_link_is_refused() -> None:
    with pytest.raises(ValueError):
        LinkEnd.create("test", "pipe")


def test_rings_too_small_for_their_own_words_are_refused() -> None:
    with pytest.raises(ValueError):
        LinkEnd.create("test", ring_bytes=4096)


class Collector:
    """Callbacks of a LinkLoop, and futures for what a test waits for."""

    def __init__(self, end: LinkEnd, wanted: int) -> None:
        loop = asyncio.get_running_loop()
        self.bodies: list[bytes] = []
        self.wanted = wanted
        self.all_here = loop.create_future()
        self.gone: asyncio.Future[str] = loop.create_future()
        self.turns = 0
        self.link = LinkLoop(loop, end, self.frames, self.turn_end, self.gone.set_result)

    def frames(self, frames: list[Frame]) -> None:
        for frame in frames:
            self.bodies += bodies(frame)
        if len(self.bodies) == self.wanted:
            self.all_here.set_result(None)

    def turn_end(self) -> None:
        self.turns += 1
        self.link.flush()


@pytest.mark.extensive
def test_in_an_event_loop_a_full_ring_is_retried_until_everything_came_back() -> None:
    async def run(end: LinkEnd) -> None:
        collector = Collector(end, 2000)
        for number in range(2000):
            end.writer.send(Deliver([(1, 0, number.to_bytes(4, "little") + bytes(3000))]))
        collector.link.flush()
        await collector.all_here
        assert [int.from_bytes(body[:4], "little") for body in collector.bodies] == list(range(2000))
        collector.link.close()

    with link_to(echo) as end:
        asyncio.run(run(end))


def test_a_polled_link_rings_no_doorbell_until_polling_ends() -> None:
    async def run() -> None:
        end, description, doorbell = LinkEnd.create("test", "posix", SMALL_RING)
        peer = LinkEnd.attach(description, doorbell)
        collector = Collector(end, 1)

        def say(body: bytes) -> None:
            peer.writer.multicast(0, (body,), len(body))
            peer.flush()

        try:
            await asyncio.sleep(0)  # The loop has read the empty link, and sleeps.
            collector.link.set_polled(True)
            say(b"polled")
            assert not select.select([end], [], [], 0)[0]
            assert [bodies(frame) for frame in collector.link.poll()] == [[b"polled"]]
            assert collector.link.poll() == []
            collector.link.set_polled(False)
            say(b"by callback")
            await asyncio.wait_for(collector.all_here, LIMIT_SECONDS)
            assert collector.bodies == [b"by callback"]
        finally:
            collector.link.close()
            peer.close()
            end.close()

    asyncio.run(run())


def say_goodbye_and_die(end: LinkEnd) -> None:
    end.writer.multicast(0, (b"last",), 4)
    end.writer.send(Stopped())
    end.flush()
    os.kill(os.getpid(), signal.SIGKILL)


def test_the_last_frames_of_a_peer_come_before_the_news_of_its_end() -> None:
    async def run(end: LinkEnd) -> None:
        collector = Collector(end, 1)
        assert await collector.gone == "the peer has exited"
        assert collector.bodies == [b"last"]

    with link_to(say_goodbye_and_die) as end:
        asyncio.run(run(end))


@pytest.mark.parametrize("new_loop", [asyncio.new_event_loop, uvloop.new_event_loop])
def test_peer_exit_follows_its_last_messages(
    new_loop: Callable[[], asyncio.AbstractEventLoop],
) -> None:
    async def run() -> None:
        end, description, doorbell = LinkEnd.create("test", "posix", SMALL_RING)
        peer = LinkEnd.attach(description, doorbell)
        collector = Collector(end, 1)
        try:
            assert peer.sleep_prepare()
            end.writer.send(Stop())
            await asyncio.sleep(0)  # The loop has read the empty link: both sleep.
            collector.link.flush()
            peer.writer.multicast(0, (b"last",), 4)
            peer.flush()
            peer.close()
            assert await asyncio.wait_for(collector.gone, LIMIT_SECONDS) == "the peer has exited"
            assert collector.bodies == [b"last"]
        finally:
            collector.link.close()
            end.close()

    with asyncio.Runner(loop_factory=new_loop) as runner:
        runner.run(run())
    assert leftovers() == []


def test_the_direction_decides_the_vocabulary(ends: tuple[LinkEnd, LinkEnd]) -> None:
    end, peer = ends
    assert (end.codec, peer.codec) == (TO_EXECUTIVE, TO_ENGINE)
